"""What the run needs of a member beyond its public interface, which should not grow just for a benchmark."""

from __future__ import annotations

from collections import Counter
from typing import Any

import gevent

from quorate import Member
from quorate.typed.replica import Replica

POLL_S = 0.05


def has_own_copy(worker: Member[Any]) -> bool:
    """Whether an attached process answers local reads itself."""
    process: Any = worker._lifecycle.current()
    return process.attachment is not None and process.attachment.readable is not None


class Insides:
    """Counts a member's events, and brings its periodic work forward. Create and use it on the member's loop."""

    def __init__(self, member: Member[Any]) -> None:
        self._member = member
        self._counts: Counter[str] = Counter()
        self._seen: Counter[str] = Counter()  # the last event's number, for each run of the member
        self._history: Any = None
        self._count_captures()
        gevent.spawn(self._follow_events)

    def take_counts(self) -> Counter[str]:
        """Return the events since the last call: campaigns by their kind, the others by their class."""
        self._count_events()
        counts = self._counts
        self._counts = Counter()
        return counts

    def status(self) -> dict[str, Any]:
        actor = self._actor
        digest = actor._sessions.state
        scheduler = actor._raft.snapshots
        return {
            "snapshot_index": scheduler.covered,
            "digest_index": digest.index,
            "digest": digest.value,
            "is_busy": scheduler.is_busy or digest.is_running or actor._node.log.is_paused,
            "voters": actor.configuration.voters,
            "release": actor.release,
        }

    def snapshot(self) -> int:
        """Make a snapshot due, and return the index that it must cover."""
        index: int = self._actor.applied_index
        self._actor._raft.snapshots.hurry(index)
        return index

    def compare(self) -> int:
        """Propose a comparison as the leader's timer does, and return its index."""
        node = self._actor._node
        node.propose(self._actor._sessions.state.command(), node.now)
        return int(node.log.last_index)

    @property
    def _actor(self) -> Any:
        runtime = self._member._lifecycle.runtime
        assert runtime is not None
        return runtime.node

    def _count_captures(self) -> None:
        """Only a snapshot that is saved has an event; one for a digest, a worker or a trial has none."""
        capture = Replica.snapshot

        def counted(*args: Any, **kwargs: Any) -> Any:
            self._counts["capture"] += 1
            return capture(*args, **kwargs)

        Replica.snapshot = counted  # type: ignore[method-assign]

    def _follow_events(self) -> None:
        while True:  # the history keeps only the latest
            gevent.sleep(POLL_S)
            self._count_events()

    def _count_events(self) -> None:
        if runtime := self._member._lifecycle.runtime:
            self._history = runtime.history
        if history := self._history:
            for event in history.after(self._seen[history.run]):
                self._counts[event["kind"] if event["event"] == "CampaignBegun" else event["event"]] += 1
            self._seen[history.run] = history.newest
