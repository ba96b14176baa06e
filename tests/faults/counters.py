"""A typed machine that shows a command that is applied twice, or lost."""

from quorate import Machine, command, query


class Counters(Machine):
    counts: dict[str, int]

    @command
    def add(self, key: str) -> int:
        self.counts[key] = self.counts.get(key, 0) + 1
        return self.counts[key]

    @query
    def value(self, key: str) -> int:
        return self.counts.get(key, 0)
