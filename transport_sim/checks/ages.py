"""Checks the staleness that a node reports for stale reads (`Node.staleness_ms`).

A node derives its staleness from the heartbeat rounds that it sent or received. For each round, the checker records the
true time up to which the leader knew of every commit. It compares the reported staleness with these times and with each
entry's commit time.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Sequence

from quorate.raft.messages import Heartbeat
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.host import Host

UNNOTICED_TIMEOUTS = 3  # how long a heartbeat may wait for a suspended node, and still count as new (L5)


class Known:
    """The checker's record of the heartbeat rounds that a node has seen since it last started.

    Attributes:
        moments_ms: when the node sent or received each round, by its own clock.
        since_us: for each round, a point in virtual time; the round covers every entry committed before that point.
        heard: heartbeats received but not yet handled, each with the time of its arrival.
        newest: the term and number of a round that has made the node current; no round up to that may do so again.
        round: the last round that the node sent.
        current_ms: when the node last claimed to be up to date.
    """

    def __init__(self) -> None:
        self.moments_ms: list[int] = []
        self.since_us: list[int] = []
        self.heard: list[tuple[Heartbeat, int]] = []
        self.newest = (0, 0)
        self.round = 0
        self.current_ms: int | None = None

    def add(self, moment_ms: int, since_us: int) -> None:
        """Record a round. If several fall in the same millisecond, keep the earliest `since_us`."""
        if self.moments_ms and self.moments_ms[-1] == moment_ms:
            self.since_us[-1] = min(self.since_us[-1], since_us)
        else:
            self.moments_ms.append(moment_ms)
            self.since_us.append(since_us)


class Ages:
    """Checks stale reads: raises `InvariantError` if a node's state is older than the node reports.

    `committed` is the checker's live list of committed prefixes. A deposed leader may take up to `timeout_ms` to notice
    that it was deposed.
    """

    def __init__(self, now_us: Callable[[], int], committed: Sequence[int], timeout_ms: int) -> None:
        self._now_us = now_us
        self._committed = committed
        self._timeout_ms = timeout_ms
        self._committed_us = [0]  # when each index was committed
        self._known: dict[str, Known] = {}
        self._rounds: dict[int, tuple[list[int], list[int]]] = {}  # term -> (leader's times, true times)

    def branch(self, committed: Sequence[int]) -> Ages:
        other = Ages(self._now_us, committed, self._timeout_ms)
        other._known = self._known
        return other

    def started(self, host: Host) -> None:
        self._known[host.id] = Known()

    def heard(self, host: Host, heartbeat: Heartbeat) -> None:
        self._known[host.id].heard.append((heartbeat, max(host.now_ms, host.node.now)))

    def turn_ended(self, host: Host) -> None:
        while len(self._committed_us) < len(self._committed):
            self._committed_us.append(self._now_us())
        known = self._known[host.id]
        leading = host.node.leading
        if leading is None:
            known.round = 0
        if known.heard or (leading is not None and leading.round != known.round):
            self._follow(host, known)
        current_ms = host.node.reads.current_ms
        if current_ms is not None and current_ms != known.current_ms:
            self._check(host, known, current_ms)
            known.current_ms = current_ms

    def told(self, host: Host, staleness_ms: int | None) -> None:
        """Check the staleness that a node reports with a stale read."""
        if staleness_ms is None:
            return
        known = self._known[host.id]
        moment_ms = host.node.now - staleness_ms
        if moment_ms != known.current_ms:
            self._follow(host, known)
            self._check(host, known, moment_ms)

    def _follow(self, host: Host, known: Known) -> None:
        """Record the rounds that a node has sent and received."""
        node = host.node
        leading = node.leading
        if leading is not None:
            known.round = leading.round
            moments_ms, true_us = self._rounds.setdefault(node.term, ([], []))
            while len(moments_ms) < leading.round:
                moments_ms.append(node.now)
                true_us.append(self._now_us())
                known.add(node.now, self._now_us())
        tolerated_ms = (UNNOTICED_TIMEOUTS + node.config.quiescent_timeouts) * node.config.election_timeout_ms
        for heartbeat, arrived_ms in known.heard:
            if (heartbeat.term, heartbeat.round) > known.newest:
                has_waited = node.now - arrived_ms > tolerated_ms
                known.add(arrived_ms if has_waited else node.now, self._covered_until(heartbeat))
        if known.heard and node.reads.current_ms == node.now != known.current_ms and leading is None:
            if known.moments_ms[-1] != node.now:
                raise InvariantError("L5", f"{host.id} counts as current because of the late {known.heard[-1][0]!r}")
            known.newest = max(known.newest, min((each.term, each.round) for each, _ in known.heard))
        known.heard.clear()

    def _covered_until(self, heartbeat: Heartbeat) -> int:
        """Return when a heartbeat's leader last heard from a quorum; the heartbeat covers all earlier commits."""
        # A round is not recorded if its leader steps down in the same batch; use the previous round instead.
        moments_ms, true_us = self._rounds.get(heartbeat.term, ([0], [0]))
        heard_ms = moments_ms[min(heartbeat.round, len(moments_ms)) - 1] - self._timeout_ms
        return true_us[bisect_right(moments_ms, heard_ms)]

    def _check(self, host: Host, known: Known, moment_ms: int) -> None:
        """Check that a node has applied every entry that its heartbeat rounds cover as of `moment_ms`."""
        position = bisect_right(known.moments_ms, moment_ms) - 1
        if not known.moments_ms:
            raise InvariantError("L5", f"{host.id} reports its staleness without having heard from a leader")
        bounds_us = known.since_us[position + 1 :]  # a node may backdate a round that has waited for it
        if position >= 0:
            # Clocks show whole milliseconds, and the round may have begun at the very end of one.
            elapsed_ms = max(moment_ms - known.moments_ms[position] - 1, 0)
            bounds_us.append(known.since_us[position] + host.lasts_us(elapsed_ms))
        since_us = min(*bounds_us, self._now_us())  # a clock jump can push a bound into the future
        owed = bisect_left(self._committed_us, since_us) - 1
        applied = host.node.log.applied_index
        if applied < owed:
            age_us = self._now_us() - self._committed_us[applied + 1]
            raise InvariantError(
                "L5",
                f"{host.id} reports a staleness of {host.node.now - moment_ms} ms, but lacks entry {applied + 1}, "
                f"committed {age_us // 1000} ms ago",
            )
