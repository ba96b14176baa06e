"""The leader's part in a rollout: when to switch, to which code, and from whose state.

Nothing here is replicated. Each step follows from the replicas' latest reports, so any leader can take the next.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

from quorate.actors.errors import ReplayDiffers
from quorate.actors.log import logger
from quorate.raft.changes import LEARNER, VOTER, Change
from quorate.raft.errors import ChangeInProgress, InvalidChange, ProposalRefused, TransferRefused
from quorate.raft.members.poll import other_replicas
from quorate.raft.quorum import reached

from .entries import Mark, Seal, backwards, encode
from .evidence import MAX_KEPT, contradictions
from .in_force import ReleaseInForce
from .phases import Fence, Fenced, Marked, Open, Phase, Resuming, Sealed, Switched, Vetoed
from .reports import LIFETIME, NO_PLAN, AtFence, Plan, Report
from .trust import Contradiction

if TYPE_CHECKING:
    from quorate.raft.leader import Leader

# In election timeouts:
ABSENT_GRACE = 1  # how long a leader that knows no holder waits for an unreachable replica, which may be one
REPLAYING_GRACE = 10  # the same for a reachable replica, and for any replica if the other code is known to disagree
FENCE_TIMEOUT = 3  # doubles after each fence that has timed out, so that a slow replica passes in the end
MAX_FENCE_STEP = 20  # the most that the fence's timeout grows by at once
FORCED_PAUSE = 60  # before the majority's code is tried again, after none of its holders could lead

LAST_CALL_HEARTBEATS = 2  # a new fence waits this long for every replica, even one whose grace period is over
MAX_TRANSFERS = 3  # of the leadership, before a leader that is no holder takes the state over itself
FENCE_PASSES = 20  # saving, sending, restoring and checking a state take several times as long as one pass over it
MARK_MS = 1000
MARK_PAUSE = 20  # between two marks, in multiples of the time that the last one took
FENCE_PAUSE = 4  # after a fence has timed out, in multiples of its timeout

Reports = dict[str, Report]


class Switching:
    """Decides the steps of a rollout, for one leader and one term.

    Args:
        diverged: returns the members that have failed their last comparison.
        stall_ms: how long this member takes to capture its state.
        inherited: the last leader's plan, if it was in the middle of a switch.
        unsaveable: see `Unsaveable.problem`.

    Attributes:
        reports: the latest report of each replica that has reported recently, including the leader.
        present_ms: when each replica last said that it is present, but waits for its disk; see `ReleaseNote`.
    """

    def __init__(
        self,
        leader: Leader,
        release: ReleaseInForce,
        machine: str,
        diverged: Callable[[], Collection[str]],
        *,
        stall_ms: int,
        inherited: Plan,
        unsaveable: str,
    ) -> None:
        self.leader = leader
        self.phase: Phase = Resuming() if inherited.target else Open()
        self.reports: Reports = {}
        self.present_ms: dict[str, int] = {}
        self._node = leader.node
        self._timeout_ms: int = leader.node.config.election_timeout_ms
        self._last_call_ms: int = LAST_CALL_HEARTBEATS * leader.node.config.heartbeat_interval_ms
        self._release = release
        self._machine = machine
        self._unsaveable = unsaveable
        self._diverged = diverged
        self._reported_ms: dict[str, int] = {}
        self._departing: dict[str, int] = {}  # until when each replica counts as leaving, since it is to be removed
        self._served_ms: int = leader.node.now  # when this leader was last fit to answer commands, or was elected
        self._transfers = 0
        self._has_fenced = False
        self._fence_timeout_ms = FENCE_TIMEOUT * self._timeout_ms
        self._stall_ms = stall_ms
        self._is_unreadable = False  # whether the last seal was of a state that cannot be saved
        self._retry_ms = 0  # no switch begins before this, unless it must
        self._mark_index = 0  # of the mark that is yet to be sealed
        # When that was logged, or else when the next is due. The commands that have waited for this leader go first.
        self._mark_ms: int = leader.node.now + MARK_MS
        self._refusal = ""
        self._evidence: dict[str, tuple[bytes, AtFence]] = {}  # each replica's code and replay, until the next switch
        # Start from the last leader's view. With no reports at all, the first step would abandon its switch.
        for id, code, label in inherited.others:
            self.receive(id, Report(code, label, is_leaving=False), leader.node.now)

    def receive(self, member: str, report: Report, now: int) -> None:
        """Record a replica's report."""
        is_departing = now < self._departing.get(member, 0)
        self.reports[member] = report._replace(is_leaving=True) if is_departing else report
        self._reported_ms[member] = now

    def is_fenced(self) -> bool:
        """Whether the leader must append no commands."""
        return not isinstance(self.phase, Open)

    def has_work(self) -> bool:
        """Whether applying entries has made the next step possible."""
        phase = self.phase
        if isinstance(phase, Fenced):
            return isinstance(phase, Switched) and phase.switch_index <= self._node.log.applied_index
        digest = self._release.digest_at(self._mark_index)
        return digest is not None and digest.state is not None

    def successor(self) -> str | None:
        """Return the holder that should lead after this leader."""
        return self._best_of(self._holders())

    def check_changes(self, changes: Sequence[Change], now: int) -> None:
        """Refuse a membership change that would leave no voter with the code in force.

        If the change removes the last holders, and another voter could take over, they count as leaving from now on.
        That starts a switch, after which a retry of the change succeeds.

        Raises:
            InvalidChange: the change would make one of the last holders a learner.
            ChangeInProgress: the caller should try again after the switch.
        """
        parts = {change.member: change.part for change in changes}
        holders = [id for id, each in self.reports.items() if each.code == self._release.code]
        seated = [id for id in holders if self._node.configuration.may_lead(id)]
        if not seated or any(parts.get(id, VOTER if id in seated else LEARNER) == VOTER for id in holders):
            return
        for id in seated:
            if parts[id] == LEARNER:
                raise InvalidChange(
                    id, "no voter would have the code in force; finish the deploy or roll it back first"
                )
        if self._candidates().keys() - seated:
            self._departing = dict.fromkeys(seated, now + LIFETIME * self._timeout_ms)
            raise ChangeInProgress(0)

    def step(self, now: int) -> Plan:
        """Take the next step, and return the plan. The leader must have applied all entries of earlier terms.

        Raises:
            ReplayDiffers: this is the only replica, and its replay contradicts its records.
        """
        self._forget_absent(now)
        self.leader.transfers.unfit = tuple(id for id, each in self.reports.items() if each.code != self._release.code)
        if isinstance(self.phase, Switched) and self.has_work():
            self.phase = Open()
            self._transfers = 0
            self._evidence = {}
        if self._release.trust.is_authoritative and not (self._own.is_leaving or isinstance(self.phase, Vetoed)):
            self._served_ms = now
        if isinstance(self.phase, Switched):
            return self._plan("its last log entry to commit")
        if veto := self._veto():
            self.phase = Vetoed()
            self._refusal = "" if self._awaited(lambda each: each.is_offered, now) else veto
            return self._plan("a majority whose replay agrees with its records")._replace(sources=(), is_switching=True)
        if isinstance(self.phase, Vetoed):
            self._refusal = ""
        if self._own.is_lost:
            # A leader cannot replace its state while it leads.
            self._transfer(self.successor() or self._best_of(self._sources()), now)
        target = self._target(now)
        if target:
            return self._plan(self._switch(target, now), target)
        self.phase = Open()
        self._refusal = ""
        if not self._release.trust.is_authoritative:
            self._transfer(self.successor(), now)
            return self._plan("a member with the code in force to lead")
        if all(each.code == self._release.code and each.is_certain for each in self.reports.values()):
            # Forget the pending mark, or the time until the next rollout would count as the cost of its digest.
            self._mark_index = 0
            return NO_PLAN
        self._verify(now)
        if self._majority():
            return self._plan("another attempt")
        # This is also the end of every rollout, when the release in force is the new one.
        return self._plan("most replicas to have another release; if the new one is in force, just finish the rollout")

    # Who has what

    @property
    def _own(self) -> Report:
        return self.reports[self._node.id]

    @property
    def _must_take_over(self) -> bool:
        """Whether this leader must switch to its own code, because its leadership transfers keep failing.

        That is never so if its release has an objection to the state.
        """
        return self._transfers >= MAX_TRANSFERS and not self._own.objection

    def _forget_absent(self, now: int) -> None:
        replicas = [self._node.id, *other_replicas(self._node)]
        since_ms = now - LIFETIME * self._timeout_ms
        current = [id for id in replicas if id in self.reports and self._reported_ms[id] >= since_ms]
        self.reports = {id: self.reports[id] for id in current}

    def _candidates(self) -> Reports:
        """Return the replicas that could lead from now on."""
        may_lead = self._node.configuration.may_lead
        able = {id: each for id, each in self.reports.items() if may_lead(id) and not each.is_leaving}
        if self._must_take_over and self._node.transfer is None and self._node.id in able:
            return {self._node.id: self._own}
        return able

    def _holders(self) -> list[str]:
        code = self._release.code
        return [id for id, each in self._candidates().items() if each.code == code and each.is_certain]

    def _sources(self) -> list[str]:
        """Return the replicas from which a certain state can be fetched, best first.

        Holders come first, because the next command does not make their state provisional. Among equals the leader
        comes last, because it has other work.
        """
        reports = self.reports
        code = self._release.code
        diverged = set(self._diverged()) - {self._node.id}  # a leader that has healed may have nobody to compare with
        certain = [id for id, each in reports.items() if each.is_certain and each.is_offered and id not in diverged]
        return sorted(certain, key=lambda id: (reports[id].code != code, reports[id].is_leaving, id == self._node.id))

    def _best_of(self, members: list[str]) -> str | None:
        node = self._node
        others = [id for id in members if id != node.id and node.configuration.may_lead(id)]
        heard = [id for id in others if self.leader.hears(id, node.now)]
        return heard[self._transfers % len(heard)] if heard else None

    def _awaited(self, has_answered: Callable[[Report], bool], now: int) -> list[str]:
        """Return the replicas that are still worth waiting for."""
        is_risky = any(each.at_fence and each.at_fence.has_disagreed for each in self.reports.values())
        # A replica that has returned in time learns of the leader only from its next heartbeat.
        is_last_call = isinstance(self.phase, Fenced) and now - self.phase.fence.began_ms < self._last_call_ms
        awaited = []
        for id in [self._node.id, *other_replicas(self._node)]:
            if id in self.reports and has_answered(self.reports[id]):
                continue
            is_heard = self.leader.hears(id, now)
            is_restoring = is_heard and id != self._node.id and self.leader.progress[id].restoring is not None
            is_stalled = id in self.present_ms and now - self.present_ms[id] <= self._timeout_ms
            grace = REPLAYING_GRACE if is_heard or is_stalled or is_risky else ABSENT_GRACE
            if is_restoring or is_last_call or now - self._served_ms < grace * self._timeout_ms:
                awaited.append(id)
        return awaited

    def _veto(self) -> str:
        """Return the complaint of a holder whose replay differs, unless a quorum has replayed its log without one."""
        lost = {id: each for id, each in self.reports.items() if each.code == self._release.code and each.is_lost}
        vetoes = {id: each.objection for id, each in lost.items() if each.objection}
        healthy = [id for id, each in self.reports.items() if each.is_offered and id not in vetoes]
        return next(iter(vetoes.values())) if vetoes and not self._is_quorum(healthy) else ""

    # Which code

    def _majority(self) -> bytes:
        """Return the other code that most replicas have, if one of them could lead and has no objection."""
        counts = Counter(each.code for each in self.reports.values() if not each.is_leaving)
        replicas = 1 + len(other_replicas(self._node))
        for each in self._candidates().values():
            if each.code != self._release.code and 2 * counts[each.code] > replicas and not each.objection:
                return each.code
        return b""

    def _target(self, now: int) -> bytes:
        """Return the code to switch to, or b"" if no switch is due.

        This may be the code in force itself, if the replicas that have it all lack a certain state.
        """
        majority = self._majority()
        is_serving = self._release.trust.is_authoritative and not self._own.is_leaving
        if is_serving or self._holders():
            # A fence would stop the writes for as long as a replica still replays its log.
            is_offered = all(each.is_offered for each in self.reports.values() if each.code == majority)
            return majority if (is_offered or self.is_fenced()) and now >= self._retry_ms else b""
        if majority:
            return majority
        may_find_holder = not (isinstance(self.phase, Fenced) or self._release.trust.is_authoritative)
        if may_find_holder and self._awaited(lambda each: each.is_offered, now):
            return b""
        candidates = self._candidates().values()  # the leader comes first, and wins a tie
        # As a last resort, those that have objected check again.
        codes = [each.code for each in candidates if not each.objection] or [each.code for each in candidates]
        return self._release.code if self._release.code in codes else max(codes, key=codes.count, default=b"")

    # The steps of a switch

    def _switch(self, target: bytes, now: int) -> str:
        """Take the next step towards a code, and return what it waits for."""
        phase = self.phase
        # A replica may compute its digest as late as at the seal, and the feature level selects the encoding.
        is_outdated = isinstance(phase, Marked) and phase.fence.level != self._node.configuration.feature_level
        if is_outdated or not isinstance(phase, Marked | Sealed):
            self.phase = Open()
            self._mark_index = 0
            if index := self._standing_mark() or self._propose(encode(Mark()), now):
                level = self._node.log.configurations.at(index).feature_level
                self.phase = Marked(Fence(index, level, now, now))
                self._has_fenced = True
            return "the replicas to apply the commands that came before it"
        fence = phase.fence
        fenced = {id: each for id, each in self.reports.items() if each.fence_index == fence.mark_index}
        if isinstance(phase, Marked):
            self._time_digest(fence, now)
        timeout_ms = self._fence_timeout_ms + FENCE_PASSES * max(fence.digest_ms, self._stall_ms)
        is_late = now - fence.since_ms > timeout_ms
        if isinstance(phase, Sealed):
            waits_for = self._confirm(phase, fenced, target, is_late, now)
        else:
            waits_for = self._seal(fence, fenced, target, now)
        if is_late and not (isinstance(self.phase, Switched) or self._refusal):
            logger.warning(
                "the switch of {} to the next release has timed out, waiting for {}; the leader will try again with a "
                "longer timeout. If this repeats, run `quorate status`, and look for a replica that is slow or down",
                self._machine,
                waits_for,
            )
            self.phase = Open()
            self._retry_ms = now + FENCE_PAUSE * timeout_ms
            self._fence_timeout_ms += min(self._fence_timeout_ms, MAX_FENCE_STEP * self._timeout_ms)
        return waits_for

    def _time_digest(self, fence: Fence, now: int) -> None:
        """Time the leader's digest, so that the fence's timeout can allow for the state's size and the load."""
        if self._own.has_digest or self._node.log.appliable_index < fence.mark_index:
            return
        if fence.committed_ms is None:
            fence.committed_ms = now
        fence.digest_ms = now - fence.committed_ms

    def _standing_mark(self) -> int:
        """Return the index of an earlier leader's mark that no command has followed, or 0.

        Such a mark can serve as this leader's fence, and the digests and snapshots that were made for it stay valid.
        """
        for index, entry in backwards(self._node.log):
            if not isinstance(entry, Seal):
                # Never reuse a fence within a term: a late report for the first attempt would pass for the second's.
                is_inherited = index < self.leader.first_index and not self._has_fenced
                return index if isinstance(entry, Mark) and is_inherited else 0
        return 0

    def _repeated_replay(self, seal: Seal) -> Seal | None:
        """If an earlier attempt at this switch has adopted the same replay, return its seal, updated for this fence.

        Replicas treat an adopted replay as certain, so a second attempt would log a plain seal, which claims that the
        code in force produced the state. That would contradict the holders that a rollback brings back. Return None if
        the state is another one, or if anything but marks has followed the earlier seal.
        """
        last = next((entry for _, entry in backwards(self._node.log) if not isinstance(entry, Mark)), None)
        if not (isinstance(last, Seal) and last.replayed_by and last.state):
            return None
        return last._replace(mark_index=seal.mark_index) if last.matches(seal.state, seal.results) else None

    def _seal(self, fence: Fence, fenced: Reports, target: bytes, now: int) -> str:
        # Of equally good states, one of the next code needs no transfer.
        ranked = sorted(fenced.items(), key=lambda item: item[1].code != target)
        states = {id: each.at_fence for id, each in ranked if each.at_fence is not None}
        # Keep each replica's evidence even after it stops, as it does when a refused deploy is rolled back.
        self._evidence |= {id: (fenced[id].code, state) for id, state in states.items()}
        certain = [id for id in states if fenced[id].is_certain]
        if self._own.is_certain:
            certain = [id for id in certain if id == self._node.id]  # its state has answered the callers
        if certain:
            seal = Seal(fence.mark_index, states[certain[0]].state, states[certain[0]].results, is_fence=True)
            if fenced[certain[0]].code != self._release.code:
                seal = self._repeated_replay(seal) or seal
        else:
            awaited = self._awaited(lambda each: each.fence_index == fence.mark_index and bool(each.at_fence), now)
            awaited += [id for id, each in fenced.items() if each.at_fence is None and id not in awaited]
            if awaited or self._node.id not in states:
                if not self._sources():
                    fence.since_ms = now  # no command could be applied anyway
                return f"the state of {', '.join(awaited) or self._node.id}"
            best = self._best_replay(states)
            if best is None:
                fence.since_ms = now
                return "a member with the code in force"
            state = states[best]
            seal = Seal(fence.mark_index, state.state, state.results, True, fenced[best].code, state.base_index)
        self._refusal = ""
        self._is_unreadable = not seal.state
        if seal_index := self._propose(encode(seal), now):
            self.phase = Sealed(fence, seal_index)
        if seal_index and seal.replayed_by:
            logger.warning(
                "no member has the code of {} that was in force for entries {} to {}, so other code has replayed them. "
                "An entry may have changed unnoticed if a power failure has lost its record, or only an absent member "
                "has that. During a deploy, stop members with close(), for example from a SIGTERM handler, so that "
                "only calls that got no answer are replayed",
                self._machine,
                seal.base_index + 1,
                seal.mark_index,
            )
        return "the log entry with the state's checksums to commit"

    def _best_replay(self, states: dict[str, AtFence]) -> str | None:
        """Choose whose provisional state to adopt, when no replica has a certain one.

        Only the replicas that have replayed the fewest entries qualify. Return one whose replay contradicts no
        replica's evidence, unless accept-changes allows that. If there is none, record the refusal, and return None.

        Raises:
            ReplayDiffers: there is none, and no other replica could bring the code in force back.
        """
        base_index = max(each.base_index for each in states.values())
        shortest = [id for id, each in states.items() if each.base_index == base_index]
        found = {id: self._objections(self.reports[id].code, states[id]) for id in shortest}
        best = min(found, key=lambda id: bool(found[id]))
        if not found[best]:
            return best
        index, what = min(found[best], key=lambda each: each.what.startswith("its"))  # prefer a name
        if any(each.accepts_loss for each in states.values()):
            logger.error("replaying entry {} changes {} in {}; accept-changes allows it", index, what, self._machine)
            return best
        error = self._replay_differs(index, what)
        if not other_replicas(self._node):
            raise error
        codes = {code for code, replay in self._evidence.values() if replay.contradiction}
        differing = ", ".join(id for id in sorted(states) if self.reports[id].code in codes)
        self._refusal = f"{error}. The replay differs on {differing}" if differing else str(error)
        return None

    def _objections(self, code: bytes, replay: AtFence) -> list[Contradiction]:
        """Return what the replicas hold against a replay by some code.

        A replica's own contradiction vetoes every replay, as only that replica has checked all its records. Once it
        has stopped, it speaks only against its own code, or a corrected release could not take over.
        """
        found = []
        for id, (their_code, theirs) in self._evidence.items():
            is_veto = (their_code == code or id in self.reports) and replay.base_index < theirs.contradicted_index
            if theirs.contradiction is not None and (is_veto or replay.base_index < theirs.min_base_index):
                found.append(Contradiction(*theirs.contradiction))
        for their_code, theirs in self._evidence.values():
            differing = contradictions(theirs.recorded, replay.replayed)
            found += [each for each in differing if each.at_index > replay.base_index]
            # Its report had no room for its older records, so those vouch only for its own state.
            is_cut = len(theirs.recorded) == MAX_KEPT and theirs.recorded[0][0] > replay.base_index + 1
            if is_cut and theirs.contradiction is None and their_code != code and theirs.state != replay.state:
                found.append(Contradiction(replay.base_index + 1, "the state after it, or a later entry does"))
        return found

    def _replay_differs(self, index: int, what: str) -> ReplayDiffers:
        return ReplayDiffers(self._machine, index, what, wanted=self._release.title, unsaveable=self._unsaveable)

    def _confirm(self, phase: Sealed, fenced: Reports, target: bytes, is_late: bool, now: int) -> str:
        takers = [id for id in self._candidates() if id in fenced and fenced[id].code == target and fenced[id].switch]
        is_unsaveable = is_late and not any(each.can_save or each.is_saved for each in fenced.values())
        is_stuck = is_unsaveable and not takers
        contradiction = self._release.trust.contradiction
        self._refusal = str(self._replay_differs(*contradiction)) if is_stuck and contradiction else ""
        if not takers:
            candidates = self._candidates()
            if all(id in fenced and fenced[id].takes_over and fenced[id].objection for id in candidates):
                self._refusal = next((each.objection for each in candidates.values()), "")
            return "a voter with the new code to have the state"
        saved = [id for id, each in fenced.items() if each.is_saved]
        is_durable = any(id in saved for id in takers) and self._is_quorum(saved)
        # The new release may be the very fix for a state that cannot be saved.
        is_hopeless = self._is_unreadable or is_unsaveable
        if not is_durable and not (is_hopeless and not self._holders()):
            return "a quorum to save the state"
        if switch_index := self._propose(fenced[takers[0]].switch, now):
            self.phase = Switched(phase.fence, phase.seal_index, switch_index)
        if self._must_take_over:
            self._retry_ms = now + FORCED_PAUSE * self._timeout_ms
        return "its last log entry to commit"

    def _is_quorum(self, members: list[str]) -> bool:
        configuration = self._node.configuration
        counted = {id: int(id in members or id in configuration.witnesses) for id in configuration.members}
        return bool(reached(counted, configuration.voter_sets))

    # Between switches

    def _verify(self, now: int) -> None:
        """While a replica is provisional, periodically log a mark and its seal, so that it can check its state."""
        if not self._mark_index:
            if now >= self._mark_ms and any(each.wants_mark for each in self.reports.values()):
                self._mark_index = self._propose(encode(Mark()), now)
                self._mark_ms = now
            return
        digest = self._release.digest_at(self._mark_index)
        if digest is None and self._node.log.applied_index >= self._mark_index:
            self._mark_index = 0
            self._mark_ms = now + MARK_MS
        elif digest is not None and digest.state is not None:
            self._propose(encode(Seal(digest.mark_index, digest.state, digest.results)), now)
            self._mark_index = 0
            self._mark_ms = now + max(MARK_MS, MARK_PAUSE * (now - self._mark_ms))

    def _transfer(self, member: str | None, now: int) -> None:
        self._mark_index = 0
        if member is not None and not self._must_take_over:
            with suppress(TransferRefused):
                self.leader.transfers.begin(0, member, now)
                self._transfers += 1

    def _propose(self, command: bytes, now: int) -> int:
        """Append an entry, also behind a fence; return its index, or 0 if the next step must try again."""
        try:
            return self.leader.propose(command, now)
        except ProposalRefused:
            return 0

    def _plan(self, waits_for: str, target: bytes = b"") -> Plan:
        reports = sorted(self.reports.items())
        phase = self.phase
        is_switching = bool(target) or self.is_fenced() or not self._release.trust.is_authoritative
        must_stay = is_switching and not self._refusal
        # Once a majority has the new code, keep new members unready until the switch, or the deploy would continue and
        # stop the last holder. The exception is a state that cannot be saved: its fix can take over in no other way.
        is_imminent = bool(self._majority()) and not self._is_unreadable
        return Plan(
            others=tuple((id, each.code, each.label) for id, each in reports if each.code != self._release.code),
            sources=tuple(self._sources()),
            dismissed=() if must_stay else tuple(id for id, each in reports if each.is_leaving),
            waits_for=waits_for,
            is_switching=is_switching or is_imminent,
            refusal=self._refusal,
            target=target,
            fence_index=phase.fence.mark_index if isinstance(phase, Fenced) else 0,
            seal_index=phase.seal_index if isinstance(phase, Sealed | Switched) else 0,
        )
