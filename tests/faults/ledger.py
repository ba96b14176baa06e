"""The machine of the web services under faults, and their record of events."""

import json
import os
import time

from quorate import Machine, command, query


class Ledger(Machine):
    values: dict[str, str]
    counters: dict[str, int]
    token: int

    @command
    def put(self, key: str, value: str) -> None:
        self.values[key] = value

    @command
    def cas(self, key: str, value: str, expected: str | None) -> bool:
        matches = self.values.get(key) == expected
        if matches:
            self.values[key] = value
        return matches

    @command
    def add(self, key: str, value: int) -> int:
        self.counters[key] = self.counters.get(key, 0) + value
        return self.counters[key]

    @command
    def fence(self, token: int) -> None:
        self.token = max(self.token, token)

    @query
    def get(self, key: str) -> str | int | None:
        return self.counters.get(key, self.values.get(key))

    @query
    def everything(self) -> dict[str, str | int]:
        return {**self.values, **self.counters}

    @query
    def progress(self) -> int:
        """Return a number that no command lowers."""
        return len(self.values) + sum(self.counters.values())


def record(event, token=None):
    with open(os.environ["EVENTS"], "a", encoding="utf-8") as events:
        events.write(json.dumps([time.monotonic(), os.getpid(), event, token]) + "\n")
