"""Compares the store's answers and watchers with `store_model` (contract C6, C7)."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable
from functools import partial
from typing import Any, NamedTuple, Protocol

from quorate.raft.machines import kv_history
from quorate.raft.machines.kv import COMPACTED, DONE, INVALID, KeyValue, Result
from quorate.raft.machines.kv_history import DETAILED, PREVIOUS
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.exemptions import Exemption

from .queue_model import Queue
from .store_model import EVICTABLE, Answer, Command, State

_PROMISES = {
    "queue-add": "Q1",
    "queue-cancel": "Q1",
    "queue-exchange": "Q2",
    "queue-requeue": "Q3",
    "queue-count": "Q4",
    "queue-wait": "Q3",
}


class Replica(Protocol):
    """What a checked watcher needs of a `store.CheckedStore`."""

    store: KeyValue
    expected: State
    jumps: list[int]
    kept_previous_bytes: int

    @property
    def events(self) -> tuple[Event, ...]: ...


def check_answer(command: Command, result: Result | None, expected: Answer | None) -> None:
    """Raise `InvariantError` unless a result is the one that the model expects."""
    found = result and (result.outcome, result.value)
    if found != expected:
        promise = _PROMISES.get(command[0], "C6")
        raise InvariantError(promise, f"the store answers {command} with {found} instead of {expected}")


def is_refused(state: State, poll: Callable[[], Result | None]) -> bool:
    """Whether a watch after a read at revision 0 is refused. It must be if a key was written before counting began."""
    result = poll()
    if result is not None and result.outcome == COMPACTED:
        return True
    if any(item.revision <= 1 for item in state.items.values()):
        raise InvariantError("C7", "a watch from revision 1 silently omits changes that have no revision")
    return False


class Event(NamedTuple):
    """A change with its details.

    Attributes:
        step: identifies the atomic step that made it; None below feature level 5.
        part: the index of the history that has taken it.
    """

    revision: int
    key: bytes
    value: bytes | None
    previous: bytes | None
    step: int | None
    part: int


def events_between(before: State, after: State) -> tuple[Event, ...]:
    """Return the events of the step that led from one state of the model to another."""
    events = []
    written: dict[bytes, bytes | None] = {}
    for revision, key, value in after.changes[len(before.changes) :]:
        previous = written.get(key, before.items[key].value if key in before.items else None)
        step = before.revision if revision <= after.swept else max(before.revision, after.swept)
        events.append(Event(revision, key, value, previous, step if after.is_level_5 else None, after.history_of(key)))
        written[key] = value
    return tuple(events)


class CheckedWatcher:
    """Checks each result of a watcher, including the decision to keep waiting. It is polled after every change."""

    def __init__(self, replica: Replica, query: Command) -> None:
        self._replica = replica
        self._query = query
        self._flags: int = query[4] if query[4:] else 0
        self._watcher = self._new_watcher()

    def _new_watcher(self) -> Any:
        return self._replica.store.watcher(kv_history.changes(*self._query[1:]))

    def __call__(self) -> Result | None:
        result: Result | None = self._watcher()
        self._check(result)
        if result is not None and result.outcome == DONE:  # the next call continues from there
            self._query = *self._query[:3], result.value[0], self._flags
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
            if not self._may_stop_at(stop, start):
                raise self._violation(f"returns {stop} as the next revision, which is out of range")
            expected = [change for change in self._changes(pending) if change[0] < stop]
            if found != expected:
                raise self._violation(f"gets {found} instead of {expected}")
            sizes = [64 + sum(len(part or b"") for part in change[1:4]) for change in found]
            limits = state.limits.kv_history
            if len(found) > limits.MAX_REPORTED or sum(sizes[:-1]) >= limits.MAX_REPORTED_BYTES:
                raise self._violation(f"gets {found}, which is too much for one response")
            is_full = len(found) == limits.MAX_REPORTED or sum(sizes) >= limits.MAX_REPORTED_BYTES
            if not found and (pending or self._should_wait()):
                raise self._violation("gets a progress response that it does not need")
            has_jumped = any(to >= start for to in self._replica.jumps)
            if len(found) < len(pending) and not (is_full or Exemption.REPLACED_HISTORY.covers(has_jumped)):
                raise self._violation(f"gets only {found}, although more would fit")
            if self._flags & PREVIOUS and any(is_last is None for *_, is_last in found):
                raise self._violation("gets previous values from before they were recorded")
        elif not any(self._may_refuse(result, part, pending) for part in self._parts()):
            raise self._violation(f"gets {result} instead of the changes it is watching for")

    def _may_stop_at(self, stop: int, start: int) -> bool:
        return start < stop <= max(self._replica.expected.revision, 1) + 1

    def _should_wait(self) -> bool:
        return all(self._is_known_quiet(part, 1) for part in self._parts())

    def _parts(self) -> range:
        """Return the indexes of the histories that concern this watch. Nothing in another may end it."""
        _, key, is_prefix = self._query[:3]
        may_be_evictable = key.startswith(EVICTABLE) or (is_prefix and EVICTABLE.startswith(key))
        return range(len(self._replica.expected.histories) if may_be_evictable else 1)

    def _may_refuse(self, result: Result, part: int, pending: list[Event]) -> bool:
        """Whether one history justifies an error."""
        history = self._replica.expected.histories[part]
        oldest = next((event for event in pending if event.part == part), None)
        if (result.outcome, result.value) == (COMPACTED, history.first) and self._query[3] < history.first:
            return oldest is not None or not self._is_known_quiet(part, len(history.checkpoints))
        return bool(self._flags & PREVIOUS and oldest and self._lacks_previous(oldest, result))

    def _is_known_quiet(self, part: int, summaries: int) -> bool:
        """Whether the newest summaries of a history must show that nothing has changed for this watch."""
        _, key, is_prefix, start = self._query[:4]
        checkpoints = self._replica.expected.histories[part].checkpoints[-summaries - 1 :]
        if not checkpoints or start < checkpoints[0]:
            return False
        events = [event for event in self._replica.events if event.part == part]
        if is_prefix:  # a summary may confuse it with the keys around it
            return all(event.key[: len(key)] > key for event in events)
        # A summary finds a revision by counting back from its end, so the other history's changes make it go too far.
        at = bisect_left(checkpoints, start + 1)
        if at == len(checkpoints):
            return True
        summarized = [event.key for event in events if checkpoints[at - 1] <= event.revision < checkpoints[at]]
        return key not in summarized[start - checkpoints[at] :]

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

    def _lacks_previous(self, event: Event, result: Result) -> bool:
        """Whether the store may report with this error that it does not have an event's previous value."""
        if event.step is None:
            return result.outcome == INVALID
        since = [each for each in self._replica.events if each.part == event.part and each.revision >= event.revision]
        size_bytes = sum(len(later.previous or b"") for later in since)
        is_over_budget = size_bytes > self._replica.kept_previous_bytes
        return is_over_budget and result.outcome == COMPACTED and result.value > event.revision

    def _violation(self, what: str) -> InvariantError:
        return InvariantError("C7", f"at revision {self._replica.expected.revision}, {self._query} {what}")


class CheckedRead(CheckedWatcher):
    """Checks the answer to a query for changes that is read, and so does not wait."""

    def _new_watcher(self) -> Any:
        return partial(self._replica.store.read, kv_history.changes(*self._query[1:]))

    def _may_stop_at(self, stop: int, start: int) -> bool:
        return super()._may_stop_at(stop, start) or stop == start > self._replica.expected.revision

    def _should_wait(self) -> bool:
        return False


class WakingWatcher(CheckedWatcher):
    """A `CheckedWatcher` that is polled only when the store wakes it."""

    _waiting_since: int | None = None  # the number of the replica's `jumps` when the watcher was last polled

    def __call__(self) -> Result | None:
        result = super().__call__()
        jumps, start = self._replica.jumps, self._query[3]
        may_be_behind = self._waiting_since is None or any(to >= start for to in jumps[self._waiting_since :])
        if self._is_compacted(result) and not may_be_behind:
            raise self._violation("is compacted while it waits: its next revision was discarded")
        self._waiting_since = len(jumps) if result is None else None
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


class QueueWatcher:
    """Checks each result of a watcher that waits for a job in one of some queues."""

    def __init__(self, replica: Replica, names: tuple[bytes, ...], watcher: Any) -> None:
        self._replica = replica
        self._names = names
        self._watcher = watcher
        self.start_waking = watcher.start_waking
        self.stop_waking = watcher.stop_waking

    def __call__(self) -> Result | None:
        result: Result | None = self._watcher()
        self._check(result)
        return result

    def check_waiting(self) -> None:
        """Check that the watcher has missed no job."""
        self._check(None)

    def _check(self, result: Result | None) -> None:
        ready = sorted({name for name in self._names if Queue(self._replica.expected, name).ready()})
        check_answer(("queue-wait", self._names), result, (DONE, ready) if ready else None)
