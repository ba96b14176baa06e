"""A member bootstraps a cluster, adds itself to one, or leaves it, through the peer ports (contract M18, M20, M21).

Joining takes two membership changes. The first adds the member as a learner, and names its incarnation. The second
promotes it once it has caught up, and names none, so the leader refuses it if the member has been removed in between. A
file in the data directory records the step, so that a restart resumes an unfinished join, and undoes no later change.

With `join="auto"` the node starts without a configuration, so it neither campaigns nor helps to bootstrap. It gets one
when all its peers have answered that they are empty.
"""

from __future__ import annotations

from contextlib import suppress
from itertools import cycle

from quorate.actors.client.deadline import Deadline
from quorate.actors.log import logger
from quorate.actors.runtime.loop import TimedOut
from quorate.actors.storage.small_file import SmallFile
from quorate.raft.changes import LEARNER, REMOVED, VOTER, Change
from quorate.raft.driver.requests import ChangeMembership
from quorate.raft.errors import (
    ChangeInProgress,
    ChangeRefused,
    InvalidChange,
    NotLeader,
    OutcomeUnknown,
    QuorateError,
    TermNotCommitted,
)
from quorate.raft.membership import Configuration
from quorate.runtime.advice import ADD_AGAIN
from quorate.runtime.options import AUTO
from quorate.transport_zmq.sockets.address import is_board

from .census import Census
from .origin import Parts

ANSWER_S = 1.0  # the changes are idempotent, so asking again is harmless
RETRY_S = 0.05
REFUSED_RETRY_S = 2.0
GRACE_TIMEOUTS = 5  # election timeouts after which a member logs whom it waits for

# The steps, as the file records them.
_ADD = "add"
_PROMOTE = "promote"
_BOOTSTRAP = "bootstrap"


class Joining:
    """Keeps one member in its cluster, as far as its `join` setting asks for that.

    Attributes:
        problem: why the member has not joined yet; empty once it has, or if it is not joining.
        is_newcomer: whether it has asked to be added since it started, other than in place of its own lost disk.
    """

    def __init__(self, parts: Parts, census: Census, file: SmallFile) -> None:
        settings = parts.settings
        self._parts = parts
        self._loop = parts.loop
        self._actor = parts.actor
        self._settings = settings
        self._transport = parts.forwarding.transport
        self._census = census
        self._file = file
        self._peers = {id: at for id, at in settings.peers.items() if id != settings.name and not is_board(at)}
        self._timeout_s = settings.election_timeout_ms / 1000

        # The line names the incarnation, so a step that another disk has recorded does not count.
        self._recorded = file.read()
        self._step: str | None = None
        for step in (_ADD, _PROMOTE):
            if self._recorded == self._line(step):
                self._step = step
        self._role = Change(settings.name, VOTER)  # what it asks for once it has been added
        self._was_member = False  # whether it has followed a leader as a member since it started
        self._is_leaving = False
        self._has_removed_itself = False  # to be added again, after a copy of its directory has taken its place
        self.is_newcomer = False
        self._answers: dict[str, str] = {}  # each member's last answer
        self._logged = ""  # the last obstacle that was logged
        self._began_s = self._loop.now_s()  # when the current step began

        # A daemon with --join waits for an operator to add it.
        adds_itself = settings.join is True and settings.is_embedded
        if adds_itself and self._peers and not self._actor.configuration.members:
            if self._step is None:
                self._step = _ADD
            # Before the node runs: once it has stored entries meant for its predecessor, it no longer looks new.
            with suppress(OSError):  # `run` tries again, and reports the error
                file.write_now(self._line(self._step))
        self.problem = "" if self._step is None else "it is joining the cluster"

    async def run(self) -> None:
        """Run until the member stops. The leader may still complete a change that it has begun by then."""
        while True:
            try:
                if not self._is_leaving:
                    must_join = self._step is not None  # an unfinished join resumes, whatever the settings say now
                    if not must_join:
                        must_join = await self._must_join()
                    if must_join:
                        await self._join()
                        continue
            except OSError as error:
                self.problem = f"it cannot record its progress in joining the cluster: {error}"
                self._warn(self.problem)
            is_settled = self._was_member or self._settings.join != AUTO
            await self._loop.sleep(self._timeout_s if is_settled else self._retry_s)

    async def leave(self, deadline: Deadline) -> None:
        """Remove this member from its cluster; see `Member.leave`."""
        actor = self._actor
        name = self._settings.name
        if not actor.configuration.members:
            raise InvalidChange(
                name, "it has not joined a cluster; if one lists this name, remove it at another member"
            )

        async def ask_if_removed() -> None:  # the leader does not answer a former member
            while True:
                await self._loop.sleep(2 * RETRY_S)
                actor.ask_if_removed()

        removal = Change(name, REMOVED, incarnation=actor.incarnation)
        roll_call_s = self._timeout_s + ANSWER_S  # for the leader to report silent voters (contract M17)
        self._is_leaving = True  # and it stays so after a success, or `run` could join again
        stop_asking = self._loop.spawn(ask_if_removed)
        try:
            while not actor.is_removed:
                if not deadline.left_s:
                    raise OutcomeUnknown(f"{name} saw no leader confirm its removal within {deadline.timeout_s:g} s")
                error = await self._ask(actor.leader or name, removal, min(roll_call_s, deadline.left_s))
                if error is None:
                    break
                # The remaining cluster needs a voter that is silent. It may be restarting, so wait (contract M20).
                needs_other = isinstance(error, InvalidChange) and error.member != name
                may_wait = needs_other and deadline.left_s > roll_call_s
                if _is_refusal(error) and not may_wait:
                    raise error
                await self._loop.sleep(min(4 * RETRY_S, deadline.left_s))
        except BaseException:
            self._is_leaving = False
            raise
        finally:
            stop_asking()

    # Deciding

    async def _must_join(self) -> bool:
        """Return whether this member has to ask a cluster to add it. If there is none, bootstrap one when it may."""
        actor = self._actor
        name = self._settings.name
        self.problem = ""
        if self._is_vindicated:
            part = LEARNER if name in actor.configuration.learners else VOTER
            self._role = Change(name, part, priority=actor.configuration.priority(name))
            logger.warning("{} has all the entries that were missing on a copy of its directory, and joins again", name)
            return True
        if self._settings.join != AUTO:
            return False
        if self._is_bound(actor.configuration) and not actor.is_removed:
            if actor.leader is not None:
                self._was_member = True
            return False
        if self._is_bound(actor.configuration) and self._other_disk:  # it was rolled back, copied or replaced
            self.problem = self._settings.spelled(f"its id belongs to another data directory; {ADD_AGAIN}")
            return False
        if self._was_member or actor.is_removed:
            return self._may_return
        clusters = self._find_clusters()
        if clusters:
            self.problem = "it waits for the leader of its cluster"  # who binds an initial member by itself
            return not all(self._is_bound(each) or self._is_awaited(each) for each in clusters)
        now_s = self._loop.now_s()
        if any(now_s > seen_s + 2 * self._timeout_s for seen_s in self._census.seen_s.values()):
            return True  # a peer has a cluster, but does not answer: members of earlier releases send no reports
        if not actor.configuration.members:
            await self._bootstrap()
        return False

    def _find_clusters(self) -> list[Configuration]:
        """Ask the peers again, and return the configurations of existing clusters that are known so far."""
        self._transport.introduce(self._peers)
        for peer in self._peers:
            self._census.ask(peer)
        known = [self._actor.configuration, *(report.configuration for report in self._census.answers.values())]
        return [each for each in known if each is not None and each.cluster]

    async def _bootstrap(self) -> None:
        """Give the node its initial configuration, unless a peer has not answered that it is empty."""
        initial = self._census.initial
        name = self._settings.name
        if initial is None:
            self.problem = f"it waits for a cluster to join at {', '.join(self._peers)}, as it is not among its peers"
            return
        line = f"{self._line(_BOOTSTRAP)} {_names(initial)!a}"
        findings = [self._obstacle(id, initial) for id in initial.members if id != name]
        obstacles = [text for text in findings if text]
        # Once an election has begun, the answers hold across a restart: a member must be able to vote again.
        has_decided = self._recorded == line and self._actor.status().term > 0
        if obstacles and not has_decided:
            self.problem = (
                f"it bootstraps a cluster only when all peers answer that they are empty: {', '.join(obstacles)}"
            )
            if self._loop.now_s() > self._began_s + GRACE_TIMEOUTS * self._timeout_s:
                self._warn(self.problem)
            return
        problem = "" if has_decided else self._parts.why_not_bootstrap()
        if problem:
            self.problem = f"it refuses to bootstrap a cluster: {problem}"
            self._warn(self.problem)
            return
        await self._file.write(line)  # before the node can vote, so that `has_decided` holds after any crash
        self._recorded = line
        # Each member's entry for itself is the one that it listens at; another's may have a typo.
        addresses = dict(initial.addresses)
        for id, report in self._census.answers.items():
            if report.configuration and report.configuration.addresses.get(id):
                addresses[id] = report.configuration.addresses[id]
        self._actor.bootstrap(initial.replaced(addresses=addresses))

    def _obstacle(self, id: str, initial: Configuration) -> str:
        """Return how a peer keeps this member from bootstrapping, or "". Silence is never an answer (contract M18)."""
        report = self._census.answers.get(id)
        if id not in self._peers:
            return f"{id} is a board, which cannot answer (bootstrap without QUORATE_JOIN)"
        if report is None:
            return f"{id} {self._parts.why_unreachable(id) or 'has not answered'}"
        if report.configuration is None or _names(report.configuration) != _names(initial):
            return f"{id} lists other peers or witnesses"
        return ""

    def _is_bound(self, configuration: Configuration) -> bool:
        """Whether a configuration gives this member's id to this disk."""
        return configuration.incarnations.get(self._settings.name) == self._actor.incarnation

    def _is_awaited(self, configuration: Configuration) -> bool:
        """Whether a configuration lists this member's id, and has not given it to any disk yet."""
        name = self._settings.name
        return name in configuration.members and name not in configuration.incarnations

    @property
    def _may_return(self) -> bool:
        """Whether to undo a removal. One that happened while this member ran was deliberate, unless for absence."""
        return self._settings.join == AUTO and (not self._was_member or bool(self._settings.remove_absent_after_ms))

    @property
    def _is_vindicated(self) -> bool:
        """Whether it is refused for having lost entries, and yet has them (contract M21).

        A copy of its directory has run in its place, and lacked acknowledged entries. The leader has then bound the id
        to the incarnation XOR the acknowledged index; see `raft.leader.lost_acknowledged`.
        """
        bound = self._other_disk
        if bound == 0:
            return False
        acknowledged_index = bound ^ self._actor.incarnation
        return 0 < acknowledged_index <= self._actor.status().last_index

    @property
    def _other_disk(self) -> int:
        """The incarnation that has this member's id, if a peer has refused it for that reason; otherwise 0."""
        refused = self._parts.supervisor.status().refused
        return self._actor.replaced_by if refused is None else refused.bound

    @property
    def _is_added(self) -> bool:
        """Whether its committed configuration has this disk, and no peer has said that this is out of date."""
        if self._actor.is_removed or self._is_vindicated:
            return False
        _, committed = self._actor.committed
        return self._is_bound(committed)

    # Joining

    async def _join(self) -> None:
        """Take the steps that are left. Each is recorded before it begins, so that a restart resumes it."""
        name = self._settings.name
        self.problem = "it is joining the cluster"
        if self._step != _PROMOTE:
            await self._record(_ADD)
            was_added = await self._add()
            if not was_added:
                await self._record(None)
                return
            await self._record(_PROMOTE)
            logger.info("{} has been added to the cluster, and is catching up", name)
        was_promoted = await self._promote()
        if was_promoted:
            await self._record(None)
            self.problem = ""
            self._was_member = True
            logger.info("{} has joined the cluster as a {}", name, self._role.part)
        else:
            self._step = _ADD

    async def _add(self) -> bool:
        """Return True once this member has been added, or False if the cluster has vanished."""
        actor = self._actor
        name = self._settings.name
        add = Change(name, LEARNER, self._transport.book.own, actor.incarnation, witness=actor.machine is None)
        known = dict.fromkeys([*self._peers, *actor.configuration.members])
        candidates = [id for id in known if id != name]
        others = cycle(candidates or [name])  # it may know no leader, so it asks round robin until one is named
        target = next(others)
        self.is_newcomer = True
        while not self._is_added and not self._is_leaving:
            if self._settings.join == AUTO and not actor.configuration.cluster:
                clusters = self._find_clusters()
                have_all_answered = self._peers.keys() <= self._census.answers.keys()
                if have_all_answered and not clusters:
                    return False
            self._transport.introduce({target: "", **self._peers})
            error = await self._ask(target, add)
            if error is None:
                return True
            if self._is_vindicated and isinstance(error, (InvalidChange, TimedOut)):
                # Until the removal, answers go to the copy's address, if the cluster has recorded that.
                self.is_newcomer = False
                self._has_removed_itself = True
                error = await self._ask(target, Change(name, REMOVED))
                if error is not None:
                    target = next(others)
            elif isinstance(error, InvalidChange) and self._other_disk:
                # The leader sends answers to the address that it has for this id. This one has arrived here, so the
                # member that used to have the id is not running.
                logger.warning("{} replaces the member with the same name and address, whose disk is gone", name)
                self.is_newcomer = False
                error = await self._ask(target, Change(name, REMOVED))
            elif isinstance(error, NotLeader) and error.leader not in (None, name, target):
                target = str(error.leader)
            else:
                target = next(others)
            await self._pause(error)
        return not self._is_leaving

    async def _promote(self) -> bool:
        """Return True once this member has its role, or False if it has to be added again."""
        actor = self._actor
        name = self._settings.name
        self._answers.clear()
        self.problem = "it has been added to the cluster, and is catching up"
        is_granted = False  # its own log may be from before a removal
        while not self._is_leaving:
            _, committed = actor.committed
            has_role = name in committed.voters or self._role.part != VOTER
            if is_granted and self._is_bound(committed) and has_role:
                return True
            await self._loop.sleep(REFUSED_RETRY_S if actor.is_removed else self._retry_s)
            if actor.is_removed and (self._may_return or self._has_removed_itself):
                return False
            if actor.leader is not None:
                error = await self._ask(actor.leader, self._role)
                is_granted = error is None
                await self._pause(error)
        return False

    async def _ask(self, member: str, change: Change, wait_s: float = ANSWER_S) -> Exception | None:
        """Request a change from a member, and return its error, if any."""
        future = self._loop.future()
        connection = self._parts.forwarding.connection(member)
        connection.ask(ChangeMembership([change], future.answer))
        try:
            await self._loop.outcome(future, wait_s)
        except (QuorateError, TimedOut) as error:
            if self._step is not None:  # `leave` asks too, and raises its errors instead
                self._note(member, error)
            return error
        return None

    def _note(self, member: str, error: Exception) -> None:
        """A member has not granted a step. Keep its answer in `problem`, where a readiness check shows it."""
        self._answers[member] = "no answer" if isinstance(error, TimedOut) else str(error)
        answers = "; ".join(f"{id}: {answer}" for id, answer in sorted(self._answers.items()))
        self.problem = f"it has not joined the cluster yet ({answers})"
        if self._step == _ADD and not isinstance(error, ChangeRefused):
            self.problem += (
                "; check that a majority of the members is running, that they and this member can reach each other, "
                f"and that no member at another address is named {self._settings.name}"
            )

    async def _pause(self, error: Exception | None) -> None:
        """Pause after a request that has failed: for longer, and with a warning, if the leader objects to it."""
        if _is_refusal(error):
            self._warn(str(error))
            await self._loop.sleep(REFUSED_RETRY_S)
        elif error is not None:
            await self._loop.sleep(self._retry_s)

    @property
    def _retry_s(self) -> float:
        """A pause that grows with the wait, which may last for days."""
        waited_s = self._loop.now_s() - self._began_s
        return max(RETRY_S, min(waited_s / 10, self._timeout_s / 2))

    def _warn(self, obstacle: str) -> None:
        if obstacle != self._logged:
            self._logged = obstacle
            logger.warning("{} cannot join the cluster yet: {}", self._settings.name, obstacle)

    async def _record(self, step: str | None) -> None:
        """Durably record the next step, or with None that the member has joined."""
        await self._file.write("joined" if step is None else self._line(step))
        self._step = step
        self._began_s = self._loop.now_s()

    def _line(self, step: str) -> str:
        return f"{step} {self._actor.incarnation:x}"


def _names(configuration: Configuration) -> tuple[tuple[str, ...], ...]:
    return configuration.members, configuration.witnesses


def _is_refusal(error: Exception | None) -> bool:
    """Whether the leader objects to a change itself, and not just to its timing."""
    return isinstance(error, ChangeRefused) and not isinstance(error, (ChangeInProgress, TermNotCommitted))
