"""The releases of a typed machine that the workers reload, and those that their members must refuse."""

from quorate import command, query
from quorate.transport_sim.workloads.vault import Vault


class First(Vault):
    name = "Tally"
    count: int

    @command
    def add(self) -> int:
        self.count += 1
        return self.count

    @query
    def share(self, parts: int) -> int:
        count = self.count
        if self.is_careless:
            self.count = 0
            self.customers.clear()
        return count // parts

    def _overreach(self):
        self.add()


class Second(First):
    @command
    def add(self) -> int:
        self.count = 1 + self.count
        return self.count


class Third(First):
    @command
    def add(self) -> int:
        self.count -= -1
        return self.count

    @query
    def is_even(self) -> bool:
        return self.count % 2 == 0


class Breaking(First):
    """Once its version is in force, T4 refuses every other release."""

    version = 2


class Extended(First):
    added_ms: float

    @command
    def add(self) -> int:
        self.added_ms = self.now_ms
        self.count += 1
        return self.count


class Migrating(Extended):
    """Once it has run the member, `Extended` cannot."""

    version = 2


class Retyped(Vault):
    """T4 refuses it wherever there is a schema."""

    name = "Tally"
    count: str

    @command
    def add(self) -> int:
        return 0


def rewriting(number, is_noted):
    """Return a release that changes one earlier result, while a member has a note of it. T5 refuses that replay."""

    class Rewriting(First):
        @command
        def add(self) -> int:
            self.count += 1
            return -1 if self.count == number and is_noted() else self.count

    return Rewriting
