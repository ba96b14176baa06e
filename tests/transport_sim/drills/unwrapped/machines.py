"""The releases that members are started with, rightly or by mistake."""

from collections.abc import Iterable
from typing import Any

from quorate import Machine, command, query
from quorate.raft.machines.kv import KeyValue, Result

ADD = b"add"


class Visits(Machine):
    """The machine that a store adds."""

    total: int

    @command
    def visit(self) -> tuple[int, int, float]:
        self.total += 1
        return self.total, self.version_in_force, self.now().timestamp()

    @command
    def fail(self) -> None:
        raise ValueError("a bug")

    @command
    def relax(self) -> None:
        pass

    @query
    def count(self) -> int:
        return self.total


class LaterVisits(Visits):
    """Shares no version with `Visits`."""

    name = "Visits"
    oldest = 2
    version = 3


class Migrating(Visits):
    """Cannot migrate every state."""

    name = "Visits"
    version = 2

    def migrate(self, before: int) -> None:
        if self.total % 2:
            raise ValueError("the total is odd")


class Misnamed(Visits):
    """Has a typo in its name."""

    name = "Vistis"


class Namesake(Machine):
    """Has the name of the store. It reads no clock, so below feature level 6 its log begins like the store's."""

    name = KeyValue.name

    @command
    def visit(self) -> None:
        pass


class Subclass(KeyValue):
    """A store with a command of its own."""

    def apply(self, command: bytes) -> Result:
        return Result("done") if command == ADD else super().apply(command)


class Unnamed:
    """An untyped machine from before there were versions."""

    comparable = True

    def __init__(self) -> None:
        self.total = 0
        self.in_force = 1
        self.captures = 0

    def apply(self, command: bytes) -> list[int]:
        self.total += command == ADD
        return [self.total, self.in_force]

    def snapshot(self) -> Iterable[bytes]:
        self.captures += 1
        return [b"%d" % self.total]

    def restore(self, chunks: Iterable[bytes]) -> None:
        self.total = int(b"".join(chunks))


class _Versioned(Unnamed):
    def use_version(self, version: int) -> None:
        self.in_force = version


def tally(oldest: int, version: int, name: str = "Tally") -> type[Any]:
    """Return a later release of `Unnamed`."""
    return type(f"{name} {oldest} to {version}", (_Versioned,), {"name": name, "oldest": oldest, "version": version})
