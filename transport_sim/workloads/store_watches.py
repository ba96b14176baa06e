"""Checks the store's watchers against the model (contract C7)."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable
from typing import Any, NamedTuple, Protocol

from raft.machines.kv import COMPACTED, DONE, INVALID, Result
from raft.machines.kv_history import DETAILED, PREVIOUS
from transport_sim.world.checker_state import InvariantError

from .store_model import Command, State


class Event(NamedTuple):
    """A change with its details. `step` identifies the atomic step that made it; None below feature level 5."""

    revision: int
    key: bytes
    value: bytes | None
    previous: bytes | None
    step: int | None


def events_between(before: State, after: State) -> tuple[Event, ...]:
    """Return the events of the step that led from one state of the model to another."""
    events = []
    written: dict[bytes, bytes | None] = {}
    for revision, key, value in after.changes[len(before.changes) :]:
        previous = written.get(key, before.items[key].value if key in before.items else None)
        events.append(Event(revision, key, value, previous, before.revision if after.is_level_5 else None))
        written[key] = value
    return tuple(events)


class Replica(Protocol):
    """What a watcher needs to know about its store.

    Attributes:
        replacements: how often the contents were restored or renumbered.
        kept_previous_bytes: how many bytes of the latest previous values are certain to be kept.
    """

    replacements: int
    kept_previous_bytes: int

    @property
    def expected(self) -> State:
        """The model's state."""

    @property
    def events(self) -> tuple[Event, ...]:
        """All events so far, according to the model."""


class CheckedWatcher:
    """Checks each result of a watcher, including the decision to keep waiting. It is polled after every change.

    Args:
        new_watcher: returns a watcher of the real store for `query`.
    """

    def __init__(self, replica: Replica, query: Command, new_watcher: Callable[[], Any]) -> None:
        self._replica = replica
        self._query = query
        self._flags: int = query[4] if query[4:] else 0
        self._new_watcher = new_watcher
        self._watcher = new_watcher()

    def __call__(self) -> Result | None:
        result: Result | None = self._watcher()
        self._check(result)
        return result

    def _check(self, result: Result | None) -> None:
        state, events = self._replica.expected, self._replica.events
        _, key, is_prefix, start = self._query[:4]
        since = events[bisect_left(events, (start,)) :]
        pending = [event for event in since if event.key == key or (is_prefix and event.key.startswith(key))]
        if result is None:
            if pending:
                raise self._violation(f"keeps waiting, and misses {pending}")
        elif result.outcome == DONE:
            stop, found = result.value
            if not start < stop <= max(state.revision, 1) + 1:
                raise self._violation(f"returns {stop} as the next revision, which is out of range")
            expected = [change for change in self._changes(pending) if change[0] < stop]
            if found != expected:
                raise self._violation(f"gets {found} instead of {expected}")
            sizes = [64 + sum(len(part or b"") for part in change[1:4]) for change in found]
            limits = state.limits.kv_history
            if len(found) > limits.MAX_REPORTED or sum(sizes[:-1]) >= limits.MAX_REPORTED_BYTES:
                raise self._violation(f"gets {found}, which is too much for one response")
        elif (result.outcome, result.value) == (COMPACTED, state.first_kept) and start < state.first_kept:
            if not (pending or is_prefix) and state.checkpoints and start >= state.checkpoints[0]:
                raise self._violation("is compacted, although the summaries show that its key has not changed")
        elif not (self._flags & PREVIOUS and pending and self._lacks_previous(pending[0], since, result)):
            raise self._violation(f"gets {result} instead of the changes it is watching for")

    def _changes(self, pending: list[Event]) -> list[tuple[Any, ...]]:
        if not self._flags & DETAILED:
            return [event[:3] for event in pending]
        last_of_step = {event.step: event for event in pending}
        return [
            (
                *event[:3],
                event.previous if self._flags & PREVIOUS else None,
                None if event.step is None else last_of_step[event.step] is event,
            )
            for event in pending
        ]

    def _lacks_previous(self, event: Event, since: tuple[Event, ...], result: Result) -> bool:
        """Whether the store may report with this error that it does not have an event's previous value."""
        if event.step is None:
            return result.outcome == INVALID
        size_bytes = sum(len(later.previous or b"") for later in since if later.revision >= event.revision)
        is_over_budget = size_bytes > self._replica.kept_previous_bytes
        return is_over_budget and result.outcome == COMPACTED and result.value > event.revision

    def _violation(self, what: str) -> InvariantError:
        return InvariantError("C7", f"at revision {self._replica.expected.revision}, {self._query} {what}")


class WakingWatcher(CheckedWatcher):
    """A `CheckedWatcher` that is polled only when the store wakes it."""

    _waiting_since: int | None = None  # the replica's `replacements` when the watcher was last polled

    def __call__(self) -> Result | None:
        result = super().__call__()
        if self._is_compacted(result) and self._waiting_since == self._replica.replacements:
            raise self._violation("is compacted while it waits: its next revision was discarded")
        self._waiting_since = self._replica.replacements
        return result

    def start_waking(self, wake: Callable[[], None]) -> None:
        self._watcher.start_waking(wake)

    def stop_waking(self) -> None:
        self._watcher.stop_waking()

    def check_waiting(self) -> None:
        """Check that the watcher has missed nothing, and that its client could resume if it lost this member."""
        self._check(None)
        if self._is_compacted(self._new_watcher()()):
            raise self._violation("got no progress response, and could not resume on another member")

    def _is_compacted(self, result: Result | None) -> bool:
        # A watch from revision 1 is also refused once a change has been made without a revision.
        return result is not None and result.outcome == COMPACTED and self._query[3] > 1
