"""The typed machine of the drills, in three releases."""

from quorate import Machine, command, query


class Journal(Machine):
    """The release that bootstraps the cluster."""

    name = "Journal"
    lines: int

    @command
    def write(self) -> None:
        self.lines += 1

    @query
    def length(self) -> int:
        return self.lines


class Revised(Journal):
    """Computes another state, which no result shows, and has a query of its own."""

    @command
    def write(self) -> None:
        self.lines += 100

    @query
    def size(self) -> int:
        return self.lines


class Titled(Journal):
    """Has a field that the other releases lack. It stays empty, so a rollback loses nothing."""

    title: str

    @command
    def write(self) -> None:
        self.lines += 1 + len(self.title)


def encoded(method: str) -> bytes:
    """Return the call of a command or a query."""
    return Revised._typed.calls[method].encode((), {})
