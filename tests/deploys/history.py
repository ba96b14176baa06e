"""The model of the `releases` workload: one index per switch must explain all that callers saw, and the last state.

It runs no machine, and shares no code with the product.
"""

from bisect import bisect_left, bisect_right
from dataclasses import dataclass
from itertools import accumulate
from math import inf
from typing import NamedTuple

from quorate.transport_sim.world.checker_state import InvariantError


class Event(NamedTuple):
    """An item of the shop's trail."""

    method: str
    number: int
    value: int
    stamp_ms: int


class Report(NamedTuple):
    """The answer to a linearizable query, and what had happened when the query began."""

    length: int
    total: int
    counts: dict[str, int]
    acknowledged: frozenset[int]
    reported_length: int
    commit_index: int


@dataclass(frozen=True)
class Window:
    """Entries that other code had to replay, because no state of the code in force was within reach.

    Attributes:
        first, last: their indexes.
        releases: those that ran at the time.
        noted: the entries whose records were within reach, so that their results and effects must stand.
    """

    first: int
    last: int
    releases: frozenset
    noted: frozenset[int]


class History:
    """What a run has committed and answered. Calls are known by their numbers.

    Attributes:
        stamps_ms: the log time of each committed entry.
        commands: the method and the index of each committed call, in the order of the log.
        switches: by index, the release that applies the entries after it.
        results: those that were acknowledged.
    """

    def __init__(self, first):
        self.stamps_ms = [0]
        self.commands = {}
        self.switches = {0: first}
        self.windows = []
        self.results = {}
        self.reports = []

    @property
    def commit_index(self):
        return len(self.stamps_ms) - 1

    @property
    def in_force(self):
        return self.switches[max(self.switches)]

    def check(self, trail, fields):
        """Check the last state, in which no alarm is pending. Return how many events a window has changed."""
        events = [Event(*each) for each in trail]
        self._check_order(events)
        replayed = {}  # by length of the trail: the windows that contain the event
        changed = 0
        for length, event in enumerate(events, 1):
            first, last = self._indexes(event)
            windows = [each for each in self.windows if each.first <= last and first <= each.last]
            replayed[length] = windows
            written = {name for name, lengths in fields.items() if length in lengths}
            in_force = {self._release_at(index) for index in range(first, last + 1)}
            if any(_explains(release, event) and written == fields.keys() & release.fields for release in in_force):
                continue
            changed += 1
            unchecked = [each for each in windows if not each.noted.issuperset(range(first, last + 1))]
            others = {release for window in unchecked for release in window.releases}
            if not any(_explains(release, event) for release in others):
                raise InvariantError("T5", f"{in_force} cannot explain {event} in entry {first}, which wrote {written}")
        self._check_results(events, replayed)
        self._check_reports(events, fields, replayed)
        return changed

    def _check_order(self, events):
        commands = [(each.method, each.number) for each in events if each.method != "ring"]
        if commands != [(method, number) for number, (method, _) in self.commands.items()]:
            raise InvariantError("T5", f"the state has the commands {commands}, but the log has {self.commands}")
        rung = sorted(each.number for each in events if each.method == "ring")
        if rung != sorted(number for method, number in commands if method == "remind"):
            raise InvariantError("T5", f"the alarms {rung} have fired after the commands {commands}")

    def _check_results(self, events, replayed):
        paid = 0
        total = 0
        for length, event in enumerate(events, 1):
            total += event.value
            if event.method == "pay":
                paid += event.value
            if event.method == "ring" or event.number not in self.results:
                continue
            result = self.results[event.number]
            implied = {"pay": paid, "audit": total}.get(event.method)
            _, index = self.commands[event.number]
            if result != implied and all(index in window.noted for window in replayed[length]):
                raise InvariantError("T5", f"{event} has returned {result}, but the state implies {implied}")

    def _check_reports(self, events, fields, replayed):
        totals = [0, *accumulate(each.value for each in events)]
        for report in self.reports:
            shown = {each.number for each in events[: report.length]}
            if not (report.reported_length <= report.length <= len(events) and report.acknowledged <= shown):
                raise InvariantError("L1", f"a query is stale: {report}")
            if any(report.commit_index < self._end_of(window) for window in replayed.get(report.length, ())):
                continue  # nothing records what a query has shown
            counts = {name: bisect_right(fields[name], report.length) for name in report.counts if name in fields}
            if report.total != totals[report.length] or not counts.items() <= report.counts.items():
                implied = totals[report.length], counts
                raise InvariantError("T5", f"a query has shown {report[:3]}, but the state implies {implied}")

    def _indexes(self, event):
        """Return the first and the last entry that may have caused an event."""
        if event.method == "ring":
            return bisect_left(self.stamps_ms, event.stamp_ms), bisect_right(self.stamps_ms, event.stamp_ms) - 1
        _, index = self.commands[event.number]
        return index, index

    def _release_at(self, index):
        return self.switches[max((each for each in self.switches if each < index), default=0)]

    def _end_of(self, window):
        """Return the index of the switch that has made a replay permanent."""
        return min((index for index in self.switches if index > window.last), default=inf)


def _explains(release, event):
    return event.value == event.number * release.factors[event.method]
