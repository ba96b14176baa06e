"""Replays recorded steps on a fresh state machine. Runs in the second process, so it keeps its imports minimal."""

from __future__ import annotations

import hashlib
import pickle
import sys
import time
from bisect import bisect_right
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from operator import attrgetter
from typing import Any, NamedTuple

from quorate.raft.features import FEATURE_LEVEL
from quorate.raft.machines import result_codec
from quorate.raft.machines.capabilities import Capabilities
from quorate.raft.machines.chunks import chunks_of

APPLY = "apply"
USE_LEVEL = "__quorate__.use_level"
STORE_LEVEL = "__quorate_level__"
STORE_TIME = "__quorate_time__"  # its argument is a tuple of the method's own
RESTART = "restart"  # in place of a method; its argument is a `Restart`
Step = tuple[str, Any]  # a method of the machine, and its argument
Request = tuple[str, tuple[Any, ...]]  # a method of `Replayer`, and its arguments

# A start is slow if loading the first machine takes the CPU time beyond SLOW_START_S, and multiplies it by
# SLOW_START_RATIO. Without the ratio, a system on which every process starts slowly would try fewer hash seeds.
SLOW_START_S = 0.4
SLOW_START_RATIO = 3


class Restart(NamedTuple):
    """A release of a typed machine takes over: it starts from a snapshot, if any, and replays some calls."""

    release: int
    snapshot: bytes | None
    calls: Sequence[Step]


def call(machine: Any, method: str, argument: Any) -> None:
    """Take a step that has no result. The store's hooks also reach a store that the machine wraps."""
    can: Any = Capabilities(machine)
    if method == STORE_LEVEL:
        can.use_level(argument)
    elif method == STORE_TIME:
        can.clocked.__quorate_time__(*argument)
    else:
        attrgetter(method)(machine)(argument)


def restarted(makes: Sequence[Callable[[], Any]], restart: Restart) -> Any:
    """Return the machine after a restart, given the factory of each release."""
    machine = makes[restart.release]()
    machine.__quorate__.silence()
    if restart.snapshot is not None:
        machine.__quorate__.use_level(FEATURE_LEVEL)
        machine.restore([restart.snapshot])
    for method, argument in restart.calls:
        attrgetter(method)(machine)(argument)
    return machine


class Replayer:
    """Serves the requests of a `SecondProcess`."""

    def __init__(self) -> None:
        self._makes: Any = None
        self._problem = ""
        self._started_slowly: bool | None = None

    def __call__(self, request: Request) -> tuple[Any, str, bool]:
        """Handle a request; return its result, any error from loading the machine, and whether the start was slow."""
        method, arguments = request
        return getattr(self, f"_{method}")(*arguments), self._problem, bool(self._started_slowly)

    def _load(self, path: list[str], machine: bytes) -> None:
        sys.path[:] = path
        before_s = time.process_time()
        try:
            self._makes, self._problem = pickle.loads(machine), ""
        except BaseException as error:  # a module may even exit when it is imported
            self._makes, self._problem = (
                None,
                f"a second process cannot load the machine: {type(error).__name__}: {error}",
            )
        if self._started_slowly is None:
            self._started_slowly = time.process_time() >= max(SLOW_START_S, SLOW_START_RATIO * before_s)

    def _digests(self, steps: list[Step], probes: Collection[int]) -> list[bytes]:
        return [digest(output) for output in outputs(self._makes, steps, probes)]

    def _output(self, steps: list[Step], probes: Collection[int], index: int) -> bytes:
        return list(outputs(self._makes, steps, probes))[: index + 1][-1]


def digest(contents: bytes) -> bytes:
    """Return a short digest of a result or a snapshot."""
    return hashlib.blake2b(contents, digest_size=16).digest()


def outputs(makes: Sequence[Callable[[], Any]], steps: Sequence[Step], probes: Collection[int]) -> Iterator[bytes]:
    """Yield each command's encoded result, and a snapshot after each step in `probes`. An exception ends the series."""
    try:
        machine = makes[-1]()
        encode = Capabilities(machine).encode_result
        for number, (method, argument) in enumerate(steps):
            if method == RESTART:
                machine = restarted(makes, argument)
            elif method == APPLY:
                yield _encoded(encode, machine.apply(argument))
            else:
                call(machine, method, argument)
            if number in probes:
                yield _state(makes, machine)
    except Exception as error:
        yield f"{type(error).__name__}: {error}".encode()


def _state(makes: Sequence[Callable[[], Any]], machine: Any) -> bytes:
    """Return the state in the form that replicas compare."""
    if Capabilities(machine).typed is None:
        return b"".join(chunks_of(machine.snapshot()))
    typed = machine.__quorate__
    if typed.schema.is_lacking:  # from an adopted replay until its switch; this class's form would omit some fields
        matches = [make().__quorate__.release.own.matches(typed.release.code) for make in makes]
        if any(matches):
            in_force = Restart(matches.index(True), b"".join(machine.snapshot()), ())
            typed = restarted(makes, in_force).__quorate__
    return b"".join(typed.comparable()[1])


def _encoded(encode: Callable[[Any], Any], result: object) -> bytes:
    try:
        encoded = encode(result)
    except result_codec.UnsupportedResult as error:
        return str(error).encode()
    return encoded if type(encoded) is bytes else b""


# The calls that a state machine received during a run, and their results.


class Journal:
    """A record of the calls to the checker's reference state machine: each committed entry once, in order."""

    def __init__(self) -> None:
        self.steps: list[Step] = []
        self._results: dict[int, bytes] = {}  # step number -> encoded result
        self._positions: list[int] = []  # the machine's position after each step, see `Machine`

    def add(self, method: str, argument: object, position: int, result: bytes = b"") -> None:
        """Record a call: the state machine method, its argument and, for a command, the encoded result."""
        if method == APPLY:
            self._results[len(self.steps)] = result
        self.steps.append((method, argument))
        self._positions.append(position)

    def up_to(self, position: int) -> Restart:
        """Return what brings a typed machine to the state that it had at a position."""
        end = bisect_right(self._positions, position)
        last = max(number for number in range(end) if self.steps[number][0] == RESTART)
        restart: Restart = self.steps[last][1]
        return restart._replace(calls=[*restart.calls, *self.steps[last + 1 : end]])

    def calls_after(self, position: int) -> list[Step]:
        """Return the calls that lead from a position to the present, beginning with its level; all of them for 0."""
        begin = bisect_right(self._positions, position) if position else 0
        levels = [step for step in self.steps[:begin] if step[0] == USE_LEVEL]
        return levels[-1:] + [step for step in self.steps[begin:] if step[0] != RESTART]

    def probes(self, states: Mapping[int, bytes]) -> dict[int, bytes]:
        """Return the snapshot digests keyed by journal index instead of by state machine position."""
        found = {bisect_right(self._positions, position) - 1: state for position, state in sorted(states.items())}
        found.pop(-1, None)  # before the first step
        return found

    def digests(self, probes: Mapping[int, bytes]) -> list[bytes]:
        """Return a digest of each result and snapshot, in the order of `replay.outputs`."""
        return [
            probes[number] if is_state else digest(self._results[number])
            for number, is_state in origins(self.steps, probes)
        ]


def origins(steps: Sequence[Step], probes: Collection[int]) -> list[tuple[int, bool]]:
    """Map each item of `replay.outputs` to its step's index, and to whether it is a snapshot."""
    found = []
    for number, (method, _) in enumerate(steps):
        if method == APPLY:
            found.append((number, False))
        if number in probes:
            found.append((number, True))
    return found
