"""How a leader carries out a membership change (thesis section 4).

New voters first catch up as learners, in rounds. Each round replicates all entries that were in the log when it began;
once a round takes less than an election timeout, the next will be short too (section 4.2.1). The leader then appends
the new configuration, either directly or once a joint configuration is committed (section 4.3). Any leader that finds a
joint configuration in its log completes the change, no matter who started it.

A configuration takes effect as soon as it is in the log, and only a majority of its own voters can revert it. Just
before changing the voters, the leader therefore checks with a fresh heartbeat round that a majority of the new voters
is reachable.
"""

from . import const, errors
from .changes import changed, next_step, with_learners
from .entries import CONFIGURATION
from .errors import (
    ChangeInProgress,
    InvalidConfig,
    OutcomeUnknown,
    TermNotCommitted,
    TransferInProgress,
)
from .features import BASE_LEVEL, Upgrade
from .quorum import majority

TYPE_CHECKING = False
if TYPE_CHECKING:
    from .changes import Change
    from .leader import Leader
    from .membership import Configuration

_MAX_ROUNDS = const(10)
_STUCK_TIMEOUTS = const(10)  # election timeouts without any progress after which a new voter has failed to catch up


class CatchUp:
    """A new voter that is catching up.

    Attributes:
        member: the new voter's id.
        goal: the index that the member must reach to finish the current round.
        began_ms: when that round began.
        asked_ms: when the first round began.
        rounds: how many rounds took too long.
    """

    __slots__ = ("asked_ms", "began_ms", "goal", "member", "rounds")

    def __init__(self, member: str, goal: int, now: int) -> None:
        self.member = member
        self.goal = goal
        self.began_ms = now
        self.asked_ms = now
        self.rounds = 0


class Reconfiguration:
    """The membership change that a leader carries out, if any.

    Attributes:
        ticket: identifies the change in its `Answer`; 0 if no request is pending.
        upgrade: raises the feature level while no change is in progress.
        roll_call: the heartbeat round that the new voters must acknowledge, and the deadline; None at other times.
    """

    def __init__(self, leader: "Leader", now: int) -> None:
        self._leader = leader
        self.ticket = 0
        self.upgrade = Upgrade(leader, now)
        self._target: "Configuration | None" = None  # the final configuration, entered once new voters catch up
        self._catching_up: "list[CatchUp]" = []
        self.roll_call: "tuple[int, int] | None" = None
        self._final_index = 0  # the entry that completes the current change, once it is in the log
        self._handed_over = False  # whether a leader that is being removed has tried to transfer leadership

    def begin(self, changes: "list[Change]", ticket: int, now: int) -> None:
        """Begin a change; the ticket is answered when it ends.

        Raises:
            ChangeRefused: nothing has changed.
            TransferInProgress: ask the next leader.
        """
        leader = self._leader
        node = leader.node
        known = node.log.configurations
        if node.transfer is not None:
            raise TransferInProgress(node.transfer.target)
        if not leader.is_serving:  # a change would keep the level from rising
            raise TermNotCommitted(node.term)
        if known.newest.joint or known.newest_index > node.log.commit_index:
            raise ChangeInProgress(known.newest_index)
        if self._target is not None:
            raise ChangeInProgress(0)
        self._answer()  # the last change may have been committed in this batch
        configuration = known.newest
        target = changed(configuration, changes)
        if target == configuration:
            node.answer(ticket, None, known.newest_index)
            return
        future = [voter for voter in target.voters if voter not in configuration.voters]
        strangers = [voter for voter in future if voter not in configuration.members]
        try:
            joined = with_learners(configuration, target, strangers)
            next_step(joined, target, node.id)
            problem = None
        except InvalidConfig as error:
            problem = error
        if problem is not None:
            raise errors.InvalidChange(
                str(problem.value), f"during the change, {problem.field} must be {problem.bound}"
            )
        self.ticket = ticket
        self._target = target
        self._final_index = 0
        node.tracer.change_begun(target)
        if strangers:
            self._enter(joined, now)
            if joined.feature_level > BASE_LEVEL:
                leader.beat(now)  # learn their feature levels first: an outdated member would stop
        self._catching_up = [CatchUp(voter, leader.sendable_to(voter), now) for voter in future]

    def advance(self, now: int) -> bool:
        """Take the next step if it is due; return False if this node has just stopped leading."""
        leader = self._leader
        node = leader.node
        known = node.log.configurations
        committed = known.newest_index <= node.log.commit_index
        if self._catching_up:
            self._follow_rounds(now)
        if not committed or not leader.has_committed:
            return True
        if not known.newest.votes(node.id):
            # This leader's removal from the voters is committed, so it steps down (thesis section 4.2.2).
            self._answer()
            leader.transfers.resign(now)
            node.become_follower(node.term, None, now, "it is no voter any more")
            return False
        # Binding a late member gives it a vote, so binding has the same preconditions as any other voter change.
        if node.identity.unbound and node.transfer is None and leader.bind(now):
            return True
        if self._target is not None and not self._catching_up:
            if node.transfer is not None:
                self.roll_call = None  # another entry would make the transfer's target fall behind again
            elif self._has_quorum(self._target, now):
                self._enter_target(self._target, now)
            return True
        if known.newest.joint:
            if self._has_handed_over(now):
                self._final_index = self._enter(known.newest.left(), now)
            return True
        if self.ticket:
            self._answer()
        if self._target is None and node.transfer is None:
            self.upgrade.advance(now)
        return True

    def _has_quorum(self, target: "Configuration", now: int) -> bool:
        """Whether a majority of the new voters, with a full member among them, has acknowledged a fresh round (M17).

        If that takes longer than an election timeout, the change fails.
        """
        leader = self._leader
        node = leader.node
        if target.voters == node.configuration.voters:
            return True
        if self.roll_call is None:
            leader.beat(now)
            self.roll_call = (leader.round, now + node.config.election_timeout_ms)
        round, deadline = self.roll_call
        timeout_ms = node.config.election_timeout_ms + 2 * node.eligibility.slowest_write_ms
        silent = []
        for id in target.voters:
            progress = leader.progress.get(id)  # None for this leader
            # Heartbeat responses do not wait for the disk, so also check that the voter can store the change.
            if progress is None:
                if node.disk_space.is_full or node.eligibility.disk_is_stalled(now):
                    silent.append(id)
            elif progress.echoed_round < round or progress.no_room or progress.is_stuck(now, timeout_ms):
                silent.append(id)
        is_majority = len(target.voters) - len(silent) >= majority(len(target.voters))
        has_quorum = is_majority and any(id not in silent for id in target.full_voters(target.voters))
        if now < deadline:
            return has_quorum
        self.roll_call = None  # this leader may have been paused: the responses may be old, so ask again
        if not has_quorum:
            self._fail(errors.SilentVoters(silent, target.voters))
        return False

    def _enter_target(self, target: "Configuration", now: int) -> None:
        node = self._leader.node
        bound = dict(target.incarnations)
        bound.update(node.configuration.incarnations)  # members may have been bound in the meantime
        target = target.replaced(incarnations=bound, cluster=node.configuration.cluster)
        self._target = self.roll_call = None
        step = next_step(node.configuration, target, node.id)
        index = self._enter(step, now)
        self._final_index = 0 if step.joint else index

    def _answer(self) -> None:
        """Answer the request once the entry that completes the change is committed."""
        node = self._leader.node
        if self.ticket and self._final_index and self._final_index <= node.log.commit_index:
            node.answer(self.ticket, None, self._final_index)
            node.tracer.change_ended(self._final_index, None)
            self.ticket = 0

    def _enter(self, configuration: "Configuration", now: int) -> int:
        return self._leader.append(CONFIGURATION, configuration.encode(), now)

    def _follow_rounds(self, now: int) -> None:
        leader = self._leader
        timeout_ms = leader.node.config.election_timeout_ms
        for one in list(self._catching_up):
            progress = leader.progress.get(one.member)
            if progress is None:
                continue
            level = leader.node.configuration.feature_level
            # The member may have been upgraded or rolled back: only reports since the change began count.
            told = progress.feature_level if progress.heard_ms >= one.asked_ms else 0
            if 0 < told < level:
                self._fail(errors.MemberTooOld(one.member, level, told))
                return
            grace_ms = _STUCK_TIMEOUTS * timeout_ms
            if progress.restoring is not None:
                # Its log may be complete, but it cannot lead yet, so restart the round once the restore finishes.
                one.goal = leader.sendable_to(one.member)
                one.began_ms = now
                if now - max(progress.restored_ms, one.asked_ms) >= grace_ms:
                    self._fail(errors.NotCaughtUp(one.member, progress.match_index, leader.node.log.last_index))
                    return
                continue
            is_short = now - one.began_ms < timeout_ms
            if progress.match_index >= one.goal and is_short and max(told, BASE_LEVEL) >= level:
                self._catching_up.remove(one)
                leader.node.tracer.caught_up(one.member, progress.match_index)
            elif progress.match_index >= one.goal and not is_short:
                one.rounds += 1
                one.goal = leader.sendable_to(one.member)
                one.began_ms = now
            since_ms = max(one.asked_ms, progress.restored_ms)
            is_stuck = now - since_ms >= grace_ms and progress.is_stuck(now, grace_ms)
            if one.rounds >= _MAX_ROUNDS or is_stuck:
                self._fail(errors.NotCaughtUp(one.member, progress.match_index, leader.node.log.last_index))
                return

    def _has_handed_over(self, now: int) -> bool:
        """Whether this leader may leave the joint configuration; a removed leader first tries a transfer (M5)."""
        leader = self._leader
        node = leader.node
        if node.id in node.configuration.voters:
            return True
        if node.transfer is None and not self._handed_over:
            self._handed_over = True
            target = leader.transfers.best(now)
            if target is not None:
                leader.transfers.begin(0, target, now)
        return node.transfer is None

    def _fail(self, error: Exception) -> None:
        ticket, self.ticket = self.ticket, 0
        self._target = self.roll_call = None
        self._catching_up = []
        if ticket:
            self._leader.node.answer(ticket, error, None)
            self._leader.node.tracer.change_ended(0, error)

    def withdraw(self, error: Exception) -> None:
        """Fail the request if it is still waiting for a new voter to catch up."""
        if self._catching_up:
            self._fail(error)

    def abandon(self) -> None:
        """Fail the request with `OutcomeUnknown`: the next leader decides whether the change takes effect."""
        self._fail(OutcomeUnknown("leadership was lost during the membership change"))
