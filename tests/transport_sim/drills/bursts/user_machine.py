"""Users' state machines with any combination of the optional methods."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from types import SimpleNamespace
from typing import Any

from quorate.raft.machines import result_codec
from quorate.raft.machines.capabilities import Capabilities
from quorate.raft.machines.errors import UnsupportedResult
from quorate.transport_sim.world.rng import RandomSource

from .damage import check_equal

RESULTS: tuple[object, ...] = (None, None, b"", b"long" * 30, "text", [1, {2: 3.5}], frozenset())
"""A command is an index into these."""
PERIOD_MS = 200

_OPTIONAL = (("read",), ("watcher",), ("pass_time", "due_ms"), ("encode_result", "decode_result"))
_CAPABILITIES = {
    "snapshots": ("snapshot", "restore"),
    "numbering": ("snapshot", "restore", "skip_numbers"),
    "command_name": ("command_name",),
}


class MachineError(Exception):
    """An injected failure of a machine's method."""


class Tally:
    """Keeps each command, and counts the periods of log time that have begun."""

    def __init__(self) -> None:
        self.state = b""
        self.is_failing = False

    def apply(self, command: bytes) -> object:
        self.state += command
        return RESULTS[command[0]]

    def read(self, query: object) -> object:
        return self.state

    def watcher(self, query: object) -> object:
        return lambda: self.state

    def pass_time(self, now_ms: int) -> None:
        if self.is_failing:
            raise MachineError
        self.state += b"." * (now_ms // PERIOD_MS - self.state.count(b"."))

    def due_ms(self) -> int:
        return PERIOD_MS * (self.state.count(b".") + 1)

    def encode_result(self, result: object) -> object:
        return result if isinstance(result, str) else repr(result).encode()  # a str is a mistake

    def decode_result(self, data: bytes) -> object:
        return data

    def snapshot(self) -> bytes | Iterator[bytes]:
        return self.state if len(self.state) % 2 else self._chunks()

    def _chunks(self) -> Iterator[bytes]:
        yield from filter(None, (self.state[:1], self.state[1:]))

    def restore(self, chunks: Iterable[bytes]) -> None:
        self.state = b"".join(chunks)


def draw_methods(rng: RandomSource) -> list[str]:
    """Return the names of the methods that a machine has."""
    return ["apply", "snapshot", "restore", *[name for names in _OPTIONAL if rng.happens(0.5) for name in names]]


def with_methods(names: Iterable[str]) -> Any:
    """Return a comparable machine that has only these methods of its `tally`."""
    tally = Tally()
    return SimpleNamespace(tally=tally, comparable=True, **{name: getattr(tally, name) for name in names})


def check_capabilities(rng: RandomSource) -> None:
    """A capability needs all its methods. An attribute that has the name of one does not count."""
    for capability, names in _CAPABILITIES.items():
        for lacking in (None, *names):
            machine = SimpleNamespace(**{name: rng.pick((None, 7)) if name == lacking else print for name in names})
            has_it = getattr(Capabilities(machine), capability) is not None
            check_equal("M14", f"whether a machine without {lacking} has {capability}", has_it, lacking is None)
    for unversioned, name in (Tally(), "Tally"), (SimpleNamespace(name="own", version=3), "own"):
        can = Capabilities(unversioned)
        found = can.display_name, can.declared_name, can.versions
        check_equal("M15", "how an unversioned machine is described", found, (name, "", (1, 1)))


class Reference:
    """Presents a machine and the store beside it to `SessionModel`."""

    typed = None
    oldest = 1
    in_force = 0
    commands = ()

    def __init__(self, machine: Any, side: Any) -> None:
        self.machine = machine
        self.side = side

    def __getattr__(self, name: str) -> Any:
        return getattr(self.machine, name)

    def encode_result(self, result: object) -> bytes:
        encoded = getattr(self.machine, "encode_result", result_codec.encode)(result)
        if not isinstance(encoded, bytes):
            raise UnsupportedResult(f"encode_result returned a {type(encoded).__name__}, not bytes")
        return encoded
