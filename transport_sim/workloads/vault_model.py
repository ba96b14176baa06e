"""Predicts each command, alarm and query of a `Vault`, on every replica, from its state just before.

The model runs the same `Rules` on a copy made of built-in containers, and has its own alarms. To undo a call, it goes
back to an earlier copy. So it shares nothing with the product's transactions, and needs no history: it works after any
restore or deploy.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from quorate.raft.features import TRANSACTION_LEVEL
from quorate.transport_sim.world.captures import at_once
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.typed.encoding import REQUEST_2
from quorate.typed.errors import CommandFailed, FailedHalfway, Refused

from .vault import Customer, Rules, Vault

FIELDS = ("free", "customers", "lobby", "waiting", "is_careless")
PROMISE = "T2"

_Alarm = tuple[int, tuple[Any, ...]]  # when `expire` is due, and its arguments


class _Boxes(set[int]):
    """A set that iterates in ascending order, and pops its least item."""

    def __iter__(self) -> Iterator[int]:
        return iter(sorted(super().__iter__()))

    def pop(self) -> int:
        self.remove(least := min(self))
        return least


class _Model(Rules):
    """A copy of a vault.

    Attributes:
        alarms: in the order in which they will fire.
    """

    def __init__(self, vault: Rules, alarms: list[_Alarm], level: int, now_ms: int) -> None:
        self.level = level
        self.now_ms = now_ms
        self._copy(vault, alarms)

    def _copy(self, vault: Rules, alarms: list[_Alarm]) -> None:
        copies: dict[int, Any] = {}
        vars(self).update({name: _copied(getattr(vault, name), copies) for name in FIELDS})
        self.alarms = list(alarms)

    def run(self, name: str, arguments: Iterable[Any], is_query: bool = False) -> Any:
        """Return the result of a call, or the class of its caller's error."""
        before = _Model(self, self.alarms, self.level, self.now_ms)
        try:
            outcome = getattr(self, name)(*arguments)
        except Refused:
            outcome = Refused
        except KeyError, RuntimeError:
            outcome = CommandFailed if self.level >= TRANSACTION_LEVEL else FailedHalfway
        if is_query or (outcome in (Refused, CommandFailed) and self.level >= TRANSACTION_LEVEL):
            self._copy(before, before.alarms)
        return outcome

    def alarm(self, after_ms: int, method: object, *arguments: Any) -> None:
        self.cancel_alarm(method, *arguments)
        self.alarms.append((self.now_ms + after_ms, arguments))
        self.alarms.sort(key=lambda alarm: alarm[0])

    def cancel_alarm(self, method: object, *arguments: Any) -> bool:
        count = len(self.alarms)
        self.alarms = [alarm for alarm in self.alarms if alarm[1] != arguments]
        return len(self.alarms) < count

    def _level(self) -> int:
        return self.level

    def _transgress(self, ending: str, customer: Any) -> None:
        if self.level >= TRANSACTION_LEVEL:
            raise RuntimeError(ending)


def _copied(value: Any, copies: dict[int, Any]) -> Any:
    """Return a deep copy with the same shared references."""
    if isinstance(value, int | tuple | None):
        return value
    if id(value) not in copies:
        if isinstance(value, Customer):
            copies[id(value)] = copy = object.__new__(Customer)
            vars(copy).update({name: _copied(each, copies) for name, each in vars(value).items()})
        elif isinstance(value, dict):
            copies[id(value)] = {key: _copied(each, copies) for key, each in value.items()}
        else:
            kind = list if isinstance(value, list) else deque if isinstance(value, deque) else _Boxes
            copies[id(value)] = kind([_copied(each, copies) for each in value])
    return copies[id(value)]


def _described(value: Any, numbers: dict[int, int]) -> Any:
    """Return a value as plain data with its order. An object that has appeared before is replaced with its number."""
    if isinstance(value, int | float | str | tuple | None):
        return value
    if id(value) in numbers:
        return f"#{numbers[id(value)]}"
    numbers[id(value)] = len(numbers)
    if isinstance(value, Customer):
        value = {name: getattr(value, name) for name in Customer.__annotations__}
    if isinstance(value, dict):
        return [(key, _described(each, numbers)) for key, each in value.items()]
    return [_described(each, numbers) for each in value]


def _state(vault: Rules, alarms: list[_Alarm], level: int) -> dict[str, Any]:
    numbers: dict[int, int] = {}
    state = {name: _described(getattr(vault, name), numbers) for name in FIELDS}
    if level < TRANSACTION_LEVEL:
        state["free"].sort()
    return state | {"alarms": alarms}


class CheckedVault:
    """Passes one call on to a typed machine, and checks it if that is a vault. Implements `world.typed.Checked`."""

    def __init__(self, machine: Any, level: int) -> None:
        self._machine = machine
        self._level = level

    def apply(self, request: bytes) -> bytes:
        return self._call(self._machine.apply, Vault._typed.commands, request)

    def read(self, request: bytes) -> bytes:
        return self._call(self._machine.read, Vault._typed.queries, request)

    def pass_time(self, now_ms: int) -> int:
        alarms = self._alarms()
        if not alarms or alarms[0][0] > now_ms:
            self._machine.pass_time(now_ms)
            return 0
        model = _Model(self._machine, alarms, self._level, now_ms)
        fired = []
        while model.alarms and model.alarms[0][0] <= now_ms:
            _, arguments = model.alarms.pop(0)
            fired.append((arguments, model.run("expire", arguments)))
        self._machine.pass_time(now_ms)
        self._compare(model, "the alarm " + " and ".join(f"expire{arguments}" for arguments, _ in fired))
        return sum(outcome in (CommandFailed, FailedHalfway) for _, outcome in fired)

    def _call(self, call: Callable[[bytes], bytes], known: Any, request: bytes) -> bytes:
        machine = self._machine
        name = known.name(request) if isinstance(machine, Vault) else None
        if name is None:
            return call(request)
        _, arguments = known.parse(request, 1, REQUEST_2)
        model = _Model(machine, self._alarms(), self._level, machine.now_ms)
        predicted = model.run(name, arguments, is_query=not known.are_commands)
        answer = call(request)
        result = known.answered(request, answer)
        outcome = type(result) if isinstance(result, Exception) else result
        text = f"the {'command' if known.are_commands else 'query'} {name}{tuple(arguments)}"
        if outcome != predicted:
            raise InvariantError(PROMISE, f"at level {self._level}, {text} gives {result!r} instead of {predicted}")
        self._compare(model, text)
        return answer

    def _alarms(self) -> list[_Alarm]:
        pending = at_once(self._machine._inside.alarms.saved)
        return [(due_ms, arguments) for due_ms, method, arguments in pending if method == "expire"]

    def _compare(self, model: _Model, call: str) -> None:
        found = _state(self._machine, self._alarms(), self._level)
        for name, predicted in _state(model, model.alarms, self._level).items():
            if found[name] != predicted:
                problem = f"leaves {name} as {found[name]} instead of {predicted}"
                raise InvariantError(PROMISE, f"at level {self._level}, {call} {problem}")
