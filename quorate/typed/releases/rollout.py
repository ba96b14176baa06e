"""Every replica's part in a rollout: it reports to the leader, follows its plan, and fetches a state if it must."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any, Protocol

from quorate.actors.errors import SchemaDiffers
from quorate.actors.log import logger
from quorate.raft.errors import ProposalRefused
from quorate.raft.features import RELEASE_LEVEL, TRANSACTION_LEVEL
from quorate.raft.members.poll import other_replicas
from quorate.raft.members.releases import (
    PARTS,
    PLAN,
    PRESENT,
    REPORT,
    RESULTS,
    SWITCH_PENDING,
    WHICH_PARTS,
    ReleaseNote,
)

from . import reports
from .differences import Differences
from .entries import Seal, backwards
from .evidence import Evidence, latest
from .fitness import Fitness
from .in_force import Digest, ReleaseInForce
from .reports import LIFETIME, NO_PLAN, SENDS_PER_TIMEOUT, AtFence, Plan, Report
from .switching import MARK_MS, Switching

if TYPE_CHECKING:
    from quorate.raft.changes import Change
    from quorate.raft.driver.certain_reads import CertainReads
    from quorate.raft.driver.sliced_work import SlicedWork
    from quorate.raft.driver.snapshot_schedule import SnapshotScheduler
    from quorate.raft.leader import Leader
    from quorate.raft.members.state_transfer import StateFetch
    from quorate.raft.node import Node

    from ..safety.migration import Migration
    from ..safety.recorder import Recorder
    from ..safety.replay_check import ReplayCheck
    from ..safety.unsaveable import Unsaveable
    from .healing import Healing

MIXED_WARNING_MS = 15 * 60_000
LARGE_BYTES = 1 << 20  # of a snapshot, about 50,000 small records; a pass over a smaller state delays little
FETCH_PAUSE = 10  # between two transfers that are not urgent, in multiples of the time that the last one took
MAX_LOG_GROWTH = 4  # in snapshot thresholds; a provisional replica cannot take a snapshot, so it then fetches one


class Guard(Protocol):
    """What a `Rollout` needs of the member's `Guards`."""

    oversize: str
    evidence: Evidence
    healing: Healing
    migration: Migration
    recorder: Recorder
    replay: ReplayCheck
    unsaveable: Unsaveable
    work: SlicedWork

    @property
    def typed(self) -> Any: ...

    def may_report_class(self) -> bool: ...


class Rollout:
    """One replica's side of a rollout. The machine's actor runs it as a duty; see `raft.driver.log_timer`.

    Attributes:
        open_term: a term in which the node is known to be free to append commands; a shortcut for `may_append`.
        is_replacing: whether a transfer, or the restore that ends it, is in progress.
    """

    def __init__(
        self,
        node: Node,
        guard: Guard,
        scheduler: SnapshotScheduler,
        fetch: StateFetch,
        reads: CertainReads,
        diverged: Callable[[], Collection[str]],
    ) -> None:
        node.extensions[ReleaseNote] = self
        self.open_term = 0
        self.is_replacing = False
        self._node = node
        self._guard = guard
        self._typed = guard.typed
        self._release: ReleaseInForce = guard.typed.release
        self._scheduler = scheduler
        self._fetch = fetch
        self._reads = reads
        self._diverged = diverged
        self._switching: Switching | None = None
        self._plan = NO_PLAN
        self._last_plan = NO_PLAN  # even if it has expired
        self._plan_term = 0
        self._plan_ms = 0
        self._sent: tuple[int, str | None, Report] | None = None  # with the term and the leader
        self._due_ms: int | None = 0  # of the next periodic step; None outside a rollout
        self._differences = Differences(self._release.own)
        self._ask_ms = 0  # when to repeat a question about them
        self._first_switch_term = 0  # in which this leader has proposed it
        self._is_leaving = False
        self._fitness = Fitness(node, guard.typed, guard.migration)
        self._fetch_ms: int = node.now - MARK_MS  # when the last transfer began, and then when it ended
        self._fetch_took_ms = 0
        self._mixed_ms: int | None = None
        self._warnings = 0
        self._logged: tuple[bytes, str] = (b"", "")  # the code in force, and the refusal

    # For the actor

    def may_append(self) -> bool:
        """Whether this node may append a command now.

        A leader may not while a switch is in progress, or unless it has the code in force and a certain state: it
        answers the caller with its own result. Other nodes append nothing anyway, so for them this is true.
        """
        node = self._node
        if node.leading is None or node.configuration.feature_level < RELEASE_LEVEL:
            return True
        if not (self._is_open(node.leading) and self._release.trust.is_authoritative):
            return False
        if self._release.code:
            self.open_term = node.term
        return True

    def may_append_for_store(self) -> bool:
        """Whether this stand-in leads without the code in force, and may append a command for the store."""
        leader = self._node.leading
        return leader is not None and self._release.is_foreign and self._is_open(leader)

    def _is_open(self, leader: Leader) -> bool:
        """Whether no switch is in progress, and the leader has applied the entries of earlier terms."""
        return not self._is_fenced() and self._node.log.readable_index >= leader.first_index

    def _is_fenced(self) -> bool:
        """Whether this node leads, and holds commands for a switch of its own or of an earlier leader."""
        switching = self._begin_switching() if self._last_plan.target else self._current_switching()
        return switching is not None and switching.is_fenced()

    def successor(self) -> str | None:
        """Return the member that should lead next, if the rollout decides that."""
        switching = self._current_switching()
        return None if switching is None or self._plan == NO_PLAN else switching.successor()

    def check_changes(self, changes: Sequence[Change], now: int) -> None:
        """See `Switching.check_changes`."""
        switching = self._current_switching()
        if switching is not None and self._plan.others:
            switching.check_changes(changes, now)

    def leave(self) -> bool:
        """Announce that this member is stopping; return whether it should wait, because a switch may need its state."""
        self._is_leaving = self._reads.is_leaving = True
        plan = self._current_plan()
        return self._release.trust.is_authoritative and plan != NO_PLAN and self._node.id not in plan.dismissed

    def stay(self) -> None:
        """Undo `leave`."""
        self._is_leaving = self._reads.is_leaving = False

    def why_not_started(self) -> str:
        """Return why this member is not ready yet, or "". A rolling deploy waits for that before it moves on."""
        release = self._release
        plan = self._current_plan()
        if not release.code:
            is_due = self._node.configuration.feature_level >= RELEASE_LEVEL
            return "it waits for the leader to record its release in the log" if is_due else ""
        if release.trust.is_authoritative:
            return ""
        if plan.is_switching:
            return f"the switch between releases waits for {plan.waits_for}"
        if not release.is_foreign:
            return "it waits until its state has been checked against the cluster's, or replaced by it"
        if self._fitness.is_unchecked:
            return "it is checking that its release can take the state over"
        if self._guard.migration.is_untried:
            return "it waits for a copy of the cluster's state, to try migrate on it"
        is_known = any((id, code) == (self._node.id, release.own_code) for id, code, _ in plan.others)
        return "" if is_known else "it waits for the members to compare their code"

    @property
    def refusal(self) -> str:
        """Why no replica can take the state over, or ""."""
        return self._current_plan().refusal

    @property
    def pending_switch(self) -> str:
        """What to tell the callers that a switch keeps waiting, or "" if there is no such switch."""
        plan = self._current_plan()
        if not plan.is_switching:
            return ""
        cause = plan.refusal or f"it waits for {plan.waits_for}; if that lasts, run `quorate status`"
        return f"{SWITCH_PENDING}: {cause}"

    @property
    def is_working(self) -> bool:
        """Whether the state is being transferred, or handed to the next code."""
        plan = self._current_plan()
        return self.is_replacing or (plan.fence_index > 0 and not plan.refusal)

    @property
    def is_pressed(self) -> bool:
        """Whether to skip routine checks of the state, because it is large and a stop or a switch is waiting."""
        if not (self._is_leaving or self._plan.fence_index):
            return False
        return self._scheduler.size_bytes >= LARGE_BYTES

    @property
    def is_last_resort(self) -> bool:
        """Whether a switch needs this replica to save its own state, because no holder has it."""
        plan = self._current_plan()
        return 0 < plan.seal_index <= self._node.log.applied_index and not _has_holder(plan)

    def status(self) -> dict[str, Any]:
        """Return what `NodeView.release` shows."""
        release = self._release
        plan = self._current_plan()
        mixed_ms = self._mixed_ms if plan.others else None
        return {
            "code": release.code.hex(),
            "label": release.label or None,
            "own_code": release.own_code.hex(),
            "own_label": release.own.label or None,
            "provisional": not release.trust.is_certain,
            "others": {
                id: {"code": code.hex(), "label": label or None, "differs_in": self._differs_in(code)}
                for id, code, label in plan.others
            },
            "waits_for": self._waits_for(plan),
            "mixed_s": 0.0 if mixed_ms is None else (self._node.now - mixed_ms) / 1000,
            "switches": release.switches,
            "transfers": self._fetch.completed,
        }

    def _differs_in(self, code: bytes) -> list[str]:
        """Return the parts in which a release differs from that in force, if this replica has one of them and knows."""
        release = self._release
        if not release.is_foreign:
            return self._differences.by_code.get(code, [])
        return self._differences.by_code.get(release.code, []) if code == release.own_code else []

    def _ask_for_differences(self, now: int) -> None:
        release = self._release
        plan = self._current_plan()
        if self._node.configuration.feature_level < TRANSACTION_LEVEL or now < self._ask_ms:
            return
        others = {id: code for id, code, _ in plan.others}
        holders = {id: release.code for id in plan.sources if id not in others}
        for id, code in (holders if release.is_foreign else others).items():
            if code not in self._differences.by_code:
                self._send(id, WHICH_PARTS, self._differences.question())
                self._ask_ms = now + self._node.config.election_timeout_ms

    def _waits_for(self, plan: Plan) -> str | None:
        if plan.others:
            return plan.waits_for
        if self._guard.migration.has_failed:
            # Leave the error out: it may quote the state, and the status can be read without a key.
            return f"migrate to succeed; the log of {self._node.id} has its error"
        return None

    # Messages

    def on_release_note(self, note: ReleaseNote, now: int) -> None:
        """Record a report, a plan, the leader's checksums, or that a replica is present; or compare two names."""
        node = self._node
        is_mute = not node.outbox.hard_state_is_durable
        if note.kind == PLAN and is_mute and node.configuration.feature_level >= TRANSACTION_LEVEL:
            node.outbox.send(note.sender, ReleaseNote(node.id, note.term, PRESENT, b""))
        if note.term != node.term:
            return
        try:
            if note.kind == RESULTS:
                self._guard.recorder.add_shared(note.content)
            elif note.kind == PLAN and node.leading is None:
                self._follow(reports.decode_plan(note.content), now)
                self._due_ms = self._due_ms or now
            elif note.kind == REPORT and (switching := self._begin_switching()) is not None:
                switching.receive(note.sender, reports.decode_report(note.content), now)
                self._due_ms = now
            elif note.kind == PRESENT and (switching := self._current_switching()) is not None:
                switching.present_ms[note.sender] = now
            elif note.kind == WHICH_PARTS:
                self._send(note.sender, PARTS, self._differences.answer(note.content))
            elif note.kind == PARTS:
                self._differences.record(note.content)
        except ValueError, TypeError:
            node.drop("malformed", "the content of a release note")

    def _send(self, member: str, kind: int, content: bytes) -> None:
        node = self._node
        if member != node.id:
            node.outbox.send_in_term(member, ReleaseNote(node.id, node.term, kind, content))

    def _current_plan(self) -> Plan:
        node = self._node
        is_fresh = node.now - self._plan_ms <= LIFETIME * node.config.election_timeout_ms
        if not is_fresh:
            return NO_PLAN
        if self._plan_term == node.term or self._plan == NO_PLAN:
            return self._plan
        return Plan(self._plan.others, self._plan.sources, waits_for="the new leader", is_switching=True)

    def _follow(self, plan: Plan, now: int) -> None:
        self._guard.recorder.others = [id for id, _, _ in plan.others]
        self._plan = self._last_plan = plan
        self._plan_term = self._node.term
        self._plan_ms = now
        self._fetch.redirect(self._sources(), now)

    def _current_switching(self) -> Switching | None:
        switching = self._switching
        return switching if switching is not None and switching.leader is self._node.leading else None

    def _begin_switching(self) -> Switching | None:
        leader = self._node.leading
        if leader is not None and self._current_switching() is None:
            self._switching = Switching(
                leader,
                self._release,
                self._typed.name,
                self._diverged,
                stall_ms=self._scheduler.stall_ms,
                inherited=NO_PLAN if self._last_plan.target in (b"", self._release.code) else self._last_plan,
                unsaveable=self._guard.unsaveable.problem,
            )
        return self._current_switching()

    # As a duty

    def deadline(self, now: int) -> int | None:
        """Return when `settle` must be called next. Outside a rollout, that is never."""
        release = self._release
        if self._due_ms is None:
            if self._may_idle():
                return None
            self._due_ms = now
        if not release.code and self._plan is NO_PLAN:
            return max(now, self._due_ms) if self._owes_first_switch() else None
        switching = self._current_switching()
        has_news = self._sent != self._addressed_report() or (switching is not None and switching.has_work())
        if has_news or self._is_digesting():
            return now
        deadlines = self._due_ms, self._fetch_deadline(now), self._work_deadline(now)
        return min(each for each in deadlines if each is not None)

    def settle(self, now: int) -> None:
        """Take the steps that are due.

        Raises:
            SchemaDiffers, ReplayDiffers: this release cannot take the state.
        """
        deadline = self.deadline(now)
        if deadline is None or deadline > now:
            return
        node = self._node
        is_due = self._due_ms is not None and self._due_ms <= now
        if is_due:
            self._due_ms = now + max(1, node.config.election_timeout_ms // SENDS_PER_TIMEOUT)
            self._ask_for_differences(now)
        if self._owes_first_switch():
            with suppress(ProposalRefused):
                node.propose(self._typed.switch_command(), now)
                self._first_switch_term = node.term
        self._work_on_state()
        self._replace_state(now)
        if is_due or self._sent != self._addressed_report() or node.leading is not None:
            self._exchange(now)
        self._log_progress(now)
        if self._current_plan() == NO_PLAN:
            self._plan = NO_PLAN
            self._guard.recorder.others = ()
            if self._may_idle() and not self.is_replacing:
                self._due_ms = None

    def _may_idle(self) -> bool:
        """Whether this replica needs no periodic steps, unless a plan or a report arrives.

        A new leader inherits a fence from its last plan, however old. If that switch was rolled back meanwhile, no
        replica reports, and only the leader's own next step lifts the fence.
        """
        release = self._release
        return bool(release.code) and release.trust.is_authoritative and not self._is_fenced()

    def _owes_first_switch(self) -> bool:
        """Whether this leader has yet to put its release in force, in a log that names none."""
        node = self._node
        if self._release.code or self._first_switch_term == node.term:
            return False
        if not (self._release.trust.is_authoritative and self._has_applied_term()):
            return False
        schema = self._typed.schema
        has_schema = schema.schema is not None and not schema.is_lacking
        return has_schema and node.configuration.feature_level >= RELEASE_LEVEL and self._guard.may_report_class()

    def _has_applied_term(self) -> bool:
        leader = self._node.leading
        return leader is not None and self._node.log.applied_index >= leader.first_index

    # Reports

    def _addressed_report(self) -> tuple[int, str | None, Report]:
        node = self._node
        is_early = node.leading is not None and not self._has_applied_term()
        return node.term, None if is_early else node.role.leader, self._report()

    def _report(self) -> Report:
        """Return the report without its large fields, which `_detailed` adds."""
        release = self._release
        report = Report(release.own_code, release.own.label or "", self._is_leaving or self._node.is_stand_in)
        if self._node.snapshots.restoring is not None or not release.code:
            return report
        report = report._replace(
            is_offered=self._guard.may_report_class() and not self._fitness.is_unchecked,
            is_certain=release.trust.is_certain,
            is_lost=release.trust.is_lost,
            wants_mark=not release.trust.is_certain or bool(self._reads.parked),
            can_save=self._scheduler.can_save(),
        )
        plan = self._current_plan()
        applied_index = self._node.log.applied_index
        if not 0 < plan.fence_index <= applied_index:
            return report
        digest = release.digest_at(plan.fence_index)
        is_sealed = release.trust.is_certain and 0 < plan.seal_index <= applied_index
        is_checked = not release.is_foreign or self._fitness.seal_index == plan.seal_index
        covered = self._scheduler.covered
        return report._replace(
            fence_index=plan.fence_index,
            has_digest=not plan.seal_index and digest is not None and digest.state is not None,
            takes_over=report.is_offered and is_checked and bool(self._seal_to_take()),
            # A class that cannot read the state is never certain, but keeps what it has fetched.
            is_saved=(is_sealed and covered >= plan.fence_index) or 0 < plan.seal_index <= covered,
        )

    def _detailed(self, report: Report) -> Report:
        report = report._replace(objection=self._guard.replay.veto or self._fitness.objection)
        if report.takes_over:
            return report if report.objection else report._replace(switch=self._typed.switch_command())
        if not report.has_digest:
            return report
        release = self._release
        assert release.digest is not None
        self._guard.recorder.flush()
        evidence = self._guard.evidence
        at_fence = AtFence(
            state=release.digest.finish(),
            results=release.digest.results,
            base_index=release.trust.base_index,
            contradiction=release.trust.contradiction,
            has_disagreed=release.has_disagreed,
            recorded=latest(evidence.recorded),
            replayed=latest(evidence.replayed),
            accepts_loss=self._guard.replay.accepts_results,
            min_base_index=release.trust.min_base_index,
            contradicted_index=release.trust.contradicted_index,
        )
        if self._node.is_stand_in and not report.is_certain and self._current_plan().target != release.own_code:
            at_fence = self._as_evidence_only(at_fence)
        return report._replace(at_fence=at_fence)

    def _as_evidence_only(self, replay: AtFence) -> AtFence:
        """Keep the leader from adopting this replay by code that no server has, or any replay that begins earlier."""
        what = f"a state that is only on the disk of {self._node.id} (start the server on the host of {self._node.id})"
        return replay._replace(
            base_index=0,
            min_base_index=max(replay.base_index, replay.min_base_index),
            contradiction=replay.contradiction or (replay.base_index, what),
        )

    def _exchange(self, now: int) -> None:
        """Send this replica's report to the leader. On the leader, record it, and take the next step of the plan."""
        self._sent = _, leader, report = self._addressed_report()
        if report.is_offered and self._release.is_foreign and self._guard.oversize:
            raise SchemaDiffers(self._typed.name, [self._guard.oversize])  # no entry could put it in force
        # The others wait for the seal, and so for the digest, before they can save the state.
        if report.fence_index and report.is_certain and not (self._lacks_digest() or self._is_digesting()):
            self._scheduler.hurry(report.fence_index)
        if leader is None or not (self._release.code or self._plan != NO_PLAN):
            return
        switching = self._begin_switching()
        if switching is not None:
            switching.receive(leader, self._detailed(report), now)
            self._lead(switching, now)
        elif not self._release.trust.is_authoritative or self._plan != NO_PLAN:
            self._send(leader, REPORT, reports.encode(self._detailed(report)))

    def _lead(self, switching: Switching, now: int) -> None:
        node = self._node
        self.open_term = 0
        plan = switching.step(now)
        is_stale = SENDS_PER_TIMEOUT * (now - self._plan_ms + 1) >= node.config.election_timeout_ms
        if plan != self._current_plan() or (plan != NO_PLAN and is_stale):
            self._follow(plan, now)
            for member in other_replicas(node):
                self._send(member, PLAN, reports.encode(plan))

    # Work on the whole state

    def _next_work(self) -> Callable[[], None] | None:
        """Return the next job that needs the whole state, if one is due. No entry is applied while such a job runs."""
        if self._node.snapshots.restoring is not None:
            return None
        if self._guard.healing.owes_copy:
            return self._guard.healing.keep_copy
        if self._release.is_foreign and self._guard.may_report_class():
            seal_index = self._seal_to_take()
            if self._fitness.is_unchecked or seal_index not in (0, self._fitness.seal_index):
                return partial(self._fitness.check, seal_index)
        return self._begin_digest if self._lacks_digest() else None

    def _work_deadline(self, now: int) -> int | None:
        if self._next_work() is None:
            return None
        work = self._guard.work
        # Other work may end with its next slice, and the entry after it may make the state provisional.
        return max(now, work.due_ms) if work.is_busy else now

    def _work_on_state(self) -> None:
        release = self._release
        if release.code and not release.is_foreign and self._guard.may_report_class():
            self._fitness.waive()
        if not self._guard.work.is_busy and (work := self._next_work()) is not None:
            self._guard.work.begin(work)
        if release.digest is not None:
            release.digest.advance()

    def _seal_to_take(self) -> int:
        """Return the index of the seal, if the switch is to this replica's code and it has the sealed state; else 0."""
        plan = self._current_plan()
        has_state = self._release.trust.is_certain and plan.seal_index <= self._node.log.applied_index
        return plan.seal_index if has_state and plan.target == self._release.own_code else 0

    def _is_unchecked(self) -> bool:
        return not self._release.trust.is_certain and self._release.trust.contradiction is None

    def wants_digest(self, index: int) -> bool:
        """Whether to compute the digest for the `Mark` that is being applied."""
        node = self._node
        is_unchecked = self._is_unchecked()
        is_old = node.log.last_stamp_ms - node.log.stamp_at(index) > MARK_MS + node.config.election_timeout_ms
        if is_old or not self._scheduler.is_short():
            # Digests are expensive, so skip them for old marks and large states. The last sealed mark is the
            # exception: it may show that the state is wrong, and a restart must not lose that evidence.
            seals = (each for _, each in backwards(node.log) if isinstance(each, Seal) and not each.replayed_by)
            return is_unchecked and next((each.mark_index for each in seals), 0) == index
        return is_unchecked or node.leading is not None

    def _lacks_digest(self) -> bool:
        """Whether this replica needs a digest at the fence: to check itself, or because the leader may seal it."""
        plan = self._current_plan()
        node = self._node
        is_needed = self._is_unchecked() or node.leading is not None or node.role.leader not in plan.sources
        is_asked = is_needed and not plan.seal_index
        is_at_fence = 0 < plan.fence_index <= node.log.applied_index and node.snapshots.restoring is None
        return is_asked and is_at_fence and self._release.digest_at(plan.fence_index) is None

    def _is_digesting(self) -> bool:
        digest = self._release.digest
        return digest is not None and digest.state is None

    def _begin_digest(self) -> None:
        self._release.digest = Digest(self._typed, self._plan.fence_index)

    # Transfers

    def _sources(self) -> list[str]:
        return [each for each in self._current_plan().sources if each != self._node.id]

    def _saves_by_fetching(self, plan: Plan) -> bool:
        """Whether this replica must fetch a holder's snapshot to get the state at the fence on disk.

        Its class lacks a part of the state, so a snapshot of its own would not be exact.
        """
        if not (plan.seal_index and self._typed.schema.is_lacking) or self._scheduler.covered >= plan.fence_index:
            return False
        return _has_holder(plan)

    def _is_fetch_harmful(self) -> bool:
        """Whether this node is a candidate or a leader that should not fetch a state.

        A transfer would cost it its election or its leadership, so it fetches only if it cannot continue without one.
        Queries that wait here are not stuck: a leader that is no holder soon takes the state over, or transfers its
        leadership.
        """
        release = self._release
        if self._node.role.name == "follower" or release.trust.is_lost or self._saves_by_fetching(self._current_plan()):
            return False
        return release.trust.is_certain or release.is_foreign

    def _fetch_deadline(self, now: int) -> int | None:
        node = self._node
        release = self._release
        if node.snapshots.restoring is not None or node.snapshots.installing is not None:
            return None
        if self.is_replacing:
            return self._fetch.deadline(now) or now
        plan = self._current_plan()
        if not self._sources() or self._is_leaving or self._scheduler.is_busy or node.transfer is not None:
            return None
        if self._guard.work.is_busy:
            return None  # an entry may be half applied, and the restore would abandon a check
        if node.log.applied_index < plan.fence_index:
            return None  # an earlier state would be of no use
        if self._is_fetch_harmful():
            return None
        if self._saves_by_fetching(plan) or (release.trust.is_lost and (plan.fence_index or not release.is_foreign)):
            return self._fetch_ms + node.config.heartbeat_interval_ms
        if not (release.trust.is_certain or release.is_foreign or plan.fence_index):
            return self._fetch_ms + 2 * MARK_MS  # a leader with a large state logs no seals
        if self._reads.parked:
            return self._fetch_ms + self._fetch_took_ms
        if release.trust.is_lost or (not self._scheduler.can_save() and self._scheduler.has_grown(MAX_LOG_GROWTH)):
            is_needed = release.is_foreign and not plan.is_switching
            return self._fetch_ms + max(MARK_MS, FETCH_PAUSE * self._fetch_took_ms) if is_needed else None
        return None

    def _replace_state(self, now: int) -> None:
        if self.is_replacing and self._is_fetch_harmful():
            self._fetch.cancel()
        due_ms = self._fetch_deadline(now)
        if due_ms is None or due_ms > now:
            return
        if not self.is_replacing:
            sources = self._sources()
            self.is_replacing = True
            self._fetch_ms = now
            is_for_disk = self._release.trust.is_certain and self._saves_by_fetching(self._current_plan())
            self._fetch.begin(sources[self._fetch.failed % len(sources)], now, is_for_disk)
        elif self._fetch.deadline(now) is not None:
            failed = self._fetch.failed
            self._fetch.settle(now)
            if self._fetch.failed > failed:
                self._fetch_ms = now  # do not count the wait for a silent source as transfer time
        else:
            self.is_replacing = False
            self._fetch_took_ms = now - self._fetch_ms
            self._fetch_ms = now

    def _log_progress(self, now: int) -> None:
        release = self._release
        plan = self._current_plan()
        name = self._typed.name
        code, refusal = self._logged
        self._logged = release.code, plan.refusal
        if code and code != release.code:
            logger.info("release {} of {} is in force", release.label or release.code.hex(), name)
        if plan.refusal and not refusal:
            logger.error("{} takes no commands: {}", name, plan.refusal)
        if not plan.others:
            self._mixed_ms = None
            self._warnings = 0
        elif self._mixed_ms is None:
            self._mixed_ms = now
        elif (now - self._mixed_ms) // MIXED_WARNING_MS > self._warnings:
            self._warnings += 1
            logger.warning(
                "for {} minutes, {} has had other code than the release in force on {}; finish the deploy, or roll it "
                "back. If no deploy is in progress, make the hosts equal; see Stalled rollout in docs/runbook.md",
                (now - self._mixed_ms) // 60_000,
                name,
                ", ".join(self._with_differences(id, code) for id, code, _ in plan.others),
            )

    def _with_differences(self, member: str, code: bytes) -> str:
        parts = self._differs_in(code)
        return f"{member} (it differs in {', '.join(parts)})" if parts else member


def _has_holder(plan: Plan) -> bool:
    """Whether one of the sources has the code in force."""
    return bool(set(plan.sources) - {id for id, _, _ in plan.others})
