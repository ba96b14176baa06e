"""Checks that leaders report exactly the followers that are stuck (contract R8).

A follower makes progress when it acknowledges more entries or receives more of a snapshot. The checker observes this in
the follower's messages to the leader. A follower is exempt while it installs a snapshot.
"""

from __future__ import annotations

from collections.abc import Sequence

from quorate.raft.events.observer import FollowerHealth
from quorate.raft.membership import Configuration
from quorate.raft.messages import AppendAccepted, SnapshotReceived
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.exemptions import Exemption
from quorate.transport_sim.world.host import Host


class Follower:
    """The progress of a follower, as known to its leader.

    Attributes:
        match_index: the highest acknowledged index.
        matched_ms: when `match_index` last increased.
        seen_index: `match_index` as of the previous heartbeat round.
        advanced_ms: when the follower last made progress or had every entry.
        is_stuck: whether the leader reports the follower as stuck.
    """

    def __init__(self, now_ms: int) -> None:
        self.match_index = 0
        self.matched_ms: int | None = None
        self.seen_index = 0
        self.advanced_ms = now_ms
        self.is_stuck = False


class Reign:
    """The checker's record of one node's leadership in one term.

    Attributes:
        round: the last observed round of heartbeats.
        last_index, commit_index: those of the leader's log as of that round.
        configuration: the leader's configuration as of its last batch.
        answers: the responses of bound members in this batch that the checker has not counted yet.
        answered: the followers whose responses the leader handles in this batch.
    """

    def __init__(self, term: int) -> None:
        self.term = term
        self.round = 0
        self.last_index = 0
        self.commit_index = 0
        self.configuration: Configuration | None = None
        self.followers: dict[str, Follower] = {}
        self.answers: list[AppendAccepted | SnapshotReceived] = []
        self.answered: set[str] = set()


class Health:
    """Raises `InvariantError` if a leader misreports the health of a follower.

    A follower is stuck after `timeout_ms` without progress. `longest_pause_ms` is the longest interval between a
    quiescent leader's heartbeats.
    """

    def __init__(self, hosts: Sequence[Host], timeout_ms: int, longest_pause_ms: int) -> None:
        self._hosts = hosts
        self._timeout_ms = timeout_ms
        self._grace_ms = timeout_ms + 2 * longest_pause_ms
        self._reigns: dict[str, Reign] = {}  # by leader

    def answers(self, host: Host, message: AppendAccepted | SnapshotReceived) -> None:
        """Record a response that a node is about to handle. It counts only if its sender is a member (M6, M9)."""
        reign = self._reigns.get(host.id)
        is_bound = host.node.configuration.has(message.sender, message.incarnation)
        is_ours = message.cluster in (0, host.node.configuration.cluster)
        if reign is not None and message.term == reign.term and is_bound and is_ours:
            reign.answers.append(message)

    def reported(self, host: Host, event: FollowerHealth) -> None:
        """Check a leader's report that a follower is stuck, or no longer stuck."""
        reign = self._reigns.get(host.id)
        leading = host.node.leading
        if reign is None or reign.term != host.node.term or leading is None or event.follower not in leading.progress:
            return
        self._take_answers(host, reign)
        follower = reign.followers.setdefault(event.follower, Follower(host.node.now))
        follower.is_stuck = event.stuck
        since_ms = follower.matched_ms
        progress = leading.progress[event.follower]
        if Exemption.IRREGULAR_FOLLOWER.covers(progress.has_lost):
            return  # the follower lost entries, so the leader counts its acknowledgements late
        if event.follower in reign.answered and progress.advanced_ms == host.node.now:
            return  # the leader reported the follower, then handled its response in the same batch
        if event.stuck and since_ms is not None and host.node.now - since_ms < self._timeout_ms:
            raise InvariantError(
                "R8",
                f"{host.id} reports {event.follower} as stuck, but it made progress {host.node.now - since_ms} ms ago",
            )

    def turn_ended(self, host: Host) -> None:
        node = host.node
        leading = node.leading
        if leading is None:
            if host.id in self._reigns:
                del self._reigns[host.id]
            return
        reign = self._reigns.get(host.id)
        if reign is None or reign.term != node.term:
            reign = self._reigns[host.id] = Reign(node.term)
        if node.configuration is not reign.configuration:
            reign.configuration = node.configuration
            gone = [id for id in reign.followers if id not in node.configuration.members]
            for id in gone:
                del reign.followers[id]
        if reign.answers:
            self._take_answers(host, reign)
        reign.answered.clear()
        if leading.round == reign.round:
            return
        reign.round = leading.round
        for id, progress in leading.progress.items():
            if not Exemption.IRREGULAR_FOLLOWER.covers(id in node.configuration.witnesses or progress.has_lost):
                self._check(host, reign, id)
        reign.last_index = node.log.last_index
        reign.commit_index = node.log.commit_index

    def _take_answers(self, host: Host, reign: Reign) -> None:
        now_ms = host.node.now
        members = host.node.configuration.members
        bound = host.node.configuration.incarnations
        for answer in reign.answers:
            reign.answered.add(answer.sender)
            if answer.sender not in members or bound.get(answer.sender, answer.incarnation) != answer.incarnation:
                continue  # may be a late response from a removed member that is later added again
            follower = reign.followers.setdefault(answer.sender, Follower(now_ms))
            if isinstance(answer, SnapshotReceived):
                follower.advanced_ms = now_ms
            elif answer.match_index > follower.match_index:
                follower.match_index = answer.match_index
                follower.advanced_ms = now_ms
                follower.matched_ms = now_ms
        reign.answers.clear()

    def _check(self, host: Host, reign: Reign, id: str) -> None:
        now_ms = host.node.now
        follower = reign.followers.get(id)
        if follower is None:
            follower = reign.followers[id] = Follower(now_ms)
        # A learner gets only committed entries until the first commit of the term (E4).
        gets_all = host.node.configuration.votes(id) or host.node.log.term_at(reign.commit_index) == reign.term
        offered = reign.last_index if gets_all else reign.commit_index
        if follower.match_index >= offered or Exemption.INSTALLING.covers(self._installs(id)):
            follower.advanced_ms = now_ms
        if not follower.is_stuck and now_ms - follower.advanced_ms >= self._grace_ms:
            raise InvariantError(
                "R8",
                f"{host.id} does not report {id} as stuck, "
                f"although it made no progress for {now_ms - follower.advanced_ms} ms",
            )
        if follower.is_stuck and follower.seen_index >= host.node.log.last_index:
            raise InvariantError("R8", f"{host.id} reports {id} as stuck, but {id} is fully caught up")
        follower.seen_index = follower.match_index

    def _installs(self, id: str) -> bool:
        host = next(host for host in self._hosts if host.id == id)
        return host.actor is not None and host.node.snapshots.installing is not None
