"""A machine whose commands, queries and restores can be paused halfway, to test who sees what meanwhile."""

import time
from collections import Counter

from quorate import Machine, Refused, command, query
from tests.member.members import T

HOOKS = {}
"""Functions to call at the named points, on every member."""
CALLS = Counter()


def reach(point):
    CALLS[point] += 1
    HOOKS.get(point, lambda: None)()


def pause_until(event, entered=None):
    """Return a hook that sets `entered`, and then blocks its whole thread until `event` is set."""

    def hook():
        if entered is not None:
            entered.set()
        assert event.wait(T)

    return hook


class Ledger(Machine):
    """Its two accounts add up to 0, except in the middle of a change."""

    accounts: dict[str, int]
    notes: dict[str, list[str]]

    @command
    def move(self, amount: int) -> int:
        self.accounts["from"] = self.accounts.get("from", 0) - amount
        reach("command")
        time.sleep(0)  # lets other threads run
        self.accounts["to"] = self.accounts.get("to", 0) + amount
        return self.accounts["to"]

    @command
    def move_later(self, amount: int) -> None:
        self.alarm(1, self.move, amount)

    @command
    def note(self, topic: str, text: str) -> None:
        self.notes.setdefault(topic, []).append(text)

    @query
    def total(self) -> int:
        return sum(self.accounts.values())

    @query
    def moved(self) -> int:
        reach("query")
        return self.accounts.get("to", 0)

    @query
    def about(self, topic: str) -> list[str]:
        if topic not in self.notes:
            raise Refused(f"nothing about {topic}")
        return self.notes[topic]

    def restore(self, chunks):
        self.accounts["from"] = -1_000_000
        reach("restore")
        super().restore(chunks)
