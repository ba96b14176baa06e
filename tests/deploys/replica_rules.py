"""Holds what a replica sends, fetches and claims to its state, and to the last plan that it has got (contract T5)."""

from contextlib import suppress
from functools import partial
from math import inf
from unittest.mock import patch

from quorate.raft.members.releases import PARTS, PLAN, REPORT, WHICH_PARTS, ReleaseNote
from quorate.raft.outbox import Outbox
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.typed import guards
from quorate.typed.releases import rollout
from quorate.typed.releases.reports import NO_PLAN, decode_plan, decode_report
from quorate.typed.releases.switching import Switching
from tests.deploys.plan_rules import PlanRules

MAX_REPEATS = 8  # of one note within an election timeout; four are periodic


def enforce_rules(service):
    """Put every member that starts from now on under the rules. They see each note as it is made or handled."""
    replicas = {}
    send_in_term = Outbox.send_in_term

    def new_rollout(node, *parts):
        replicas[node.id] = ReplicaRules(node, *parts)
        return replicas[node.id].rollout

    def new_switching(leader, release, *arguments, **keywords):
        switching = Switching(leader, release, *arguments, **keywords)
        switching.step = partial(replicas[leader.node.id].lead, switching, PlanRules(switching, release))
        return switching

    def send(outbox, receiver, message):
        if type(message) is ReleaseNote:
            replicas[message.sender].check_note(receiver, message)
        send_in_term(outbox, receiver, message)

    service.enter_context(patch.object(guards, "Rollout", new_rollout))
    service.enter_context(patch.object(rollout, "Switching", new_switching))
    service.enter_context(patch.object(Outbox, "send_in_term", send))


class ReplicaRules:
    """Creates the `Rollout` of one node, and watches it."""

    def __init__(self, node, guard, snapshots, fetch, reads, diverged):
        self.rollout = rollout.Rollout(node, guard, snapshots, fetch, reads, diverged)
        self.rollout.on_release_note = partial(self._receive, self.rollout.on_release_note)
        self.rollout.why_not_started = partial(self._why_not_started, self.rollout.why_not_started)
        fetch.begin = partial(self._fetch, fetch.begin)
        guard.typed.objection = partial(self._examine, guard.typed.objection)
        self.rollout.wants_digest = partial(self._wants_digest, self.rollout.wants_digest)
        self._node = node
        self._guard = guard
        self._release = guard.typed.release
        self._snapshots = snapshots
        self._reads = reads
        self._timeout_ms = node.config.election_timeout_ms
        self._sent = {}  # by receiver and kind: the last note, and when it was sent lately
        self._fetched_ms = -inf
        self._plan = None
        self._adopt(NO_PLAN)

    def _forbid(self, is_broken, complaint):
        if is_broken:
            raise InvariantError("T5", f"{self._node.id} {complaint}, under {self._plan}")

    def _adopt(self, plan):
        if plan == NO_PLAN != self._plan:
            self._sent.clear()
        self._plan = plan
        self._plan_term = self._node.term
        self._plan_ms = self._node.now

    def _has_plan(self, timeouts):
        """Whether the plan is from this term, and no older than this."""
        return self._plan_term == self._node.term and self._node.now - self._plan_ms <= timeouts * self._timeout_ms

    def _receive(self, receive, note, now):
        if note.kind == PLAN and note.term == self._node.term and self._node.leading is None:
            with suppress(TypeError):  # a drill sends garbage
                self._adopt(decode_plan(note.content))
        receive(note, now)

    def lead(self, switching, rules, now):
        self._forbid(self._node.log.applied_index < switching.leader.first_index, "plans from an outdated state")
        self._check_report(switching.reports[self._node.id])
        self._adopt(rules.step(now))
        return self._plan

    def check_note(self, receiver, note):
        node = self._node
        is_for_anyone = note.kind in (WHICH_PARTS, PARTS)
        is_misdirected = not is_for_anyone and (note.kind == REPORT) == bool(node.leading)
        self._forbid(receiver in (None, node.id) or is_misdirected, "misdirects a note")
        content = note.term, note.content, self._plan
        last, times_ms = self._sent.get((receiver, note.kind), (None, ()))
        times_ms = [each for each in times_ms if last == content and each > node.now - self._timeout_ms]
        self._sent[receiver, note.kind] = content, [*times_ms, node.now]
        self._forbid(len(times_ms) > MAX_REPEATS, f"keeps repeating a note of kind {note.kind}")
        if note.kind == REPORT:
            self._forbid(self._release.trust.is_authoritative and self._plan == NO_PLAN, "reports outside a rollout")
            self._check_report(decode_report(note.content))

    def _check_report(self, report):
        node = self._node
        has_state = node.snapshots.restoring is None and bool(self._release.code)
        self._forbid(report.label != self._release.own.label, "misreports its label")
        self._forbid(report.is_certain != (has_state and self._release.trust.is_certain), "misreports its state")
        is_waiting = has_state and bool(self._reads.parked or not report.is_certain)
        self._forbid(report.wants_mark != is_waiting, "misreports whether it waits for a certain state")
        self._forbid(report.is_offered and not self._guard.may_report_class(), "offers a release during its replay")
        self._forbid(self.rollout.is_replacing and not self.rollout.is_working, "does not count a transfer as work")
        is_at_fence = has_state and 0 < self._plan.fence_index <= node.log.applied_index
        if report.fence_index:
            self._forbid(not (is_at_fence and self._has_plan(timeouts=2)), "reports a fence at which it is not")
            self._check_at_fence(report)
        else:
            self._forbid(is_at_fence and self._has_plan(timeouts=1), "does not report the fence")
        is_idle = not (self.rollout.is_replacing or self._plan.fence_index)
        self._forbid(is_idle and self.rollout.is_working, "claims to work on its state")

    def _check_at_fence(self, report):
        plan = self._plan
        covered = self._snapshots.covered
        is_sealed = 0 < plan.seal_index <= self._node.log.applied_index
        has_sealed_state = is_sealed and report.is_certain
        may_take_over = has_sealed_state and report.is_offered and report.code == plan.target
        self._forbid(report.takes_over and not may_take_over, "would take over without the sealed state")
        self._forbid(report.at_fence and plan.seal_index, "sends its evidence after the seal")
        needed_index = plan.fence_index if has_sealed_state else plan.seal_index or inf
        self._forbid(report.is_saved != (covered >= needed_index), f"misreports its snapshot of entry {covered}")
        has_holder = set(plan.sources) - {id for id, _, _ in plan.others}
        self._forbid(self.rollout.is_last_resort != (is_sealed and not has_holder), "misjudges who can save the state")
        self._forbid(self.rollout.is_pressed, "skips the checks of a small state")
        if not self.rollout.is_replacing:
            self._forbid(self.rollout.is_working == bool(plan.refusal), "misreports whether a switch is at work")

    def _why_not_started(self, ask):
        why = ask()
        release = self._release
        if not why and not release.trust.is_authoritative:
            is_listed = any(each[:2] == (self._node.id, release.own_code) for each in self._plan.others)
            is_settled = is_listed and self._has_plan(timeouts=2) and not self._plan.is_switching
            self._forbid(release.code and (not is_settled or self._guard.migration.is_untried), "is ready too early")
        return why

    def _examine(self, objection):
        is_due = self._release.is_foreign and self._guard.may_report_class()
        self._forbid(not is_due, "checks a state that it is not going to take over")
        return objection()

    def _wants_digest(self, ask, index):
        is_judged = not (self._release.trust.is_certain or self._release.trust.contradiction)
        self._forbid(ask(index) and not (is_judged or self._node.leading), "computes a digest that nobody needs")
        return ask(index)

    def _fetch(self, begin, source, now, is_for_disk):
        node = self._node
        release = self._release
        plan = self._plan if self._has_plan(timeouts=2) else NO_PLAN
        self._forbid(source == node.id or source not in self._plan.sources, f"asks {source} for the state")
        is_occupied = self._guard.work.is_busy or self._snapshots.is_busy or node.snapshots.restoring or node.transfer
        is_useless = self._reads.is_leaving or node.log.applied_index < plan.fence_index
        self._forbid(is_occupied or is_useless, "fetches the state at the wrong moment")
        is_unsaved = plan.seal_index and self._snapshots.covered < plan.fence_index
        must_save = is_unsaved and self._guard.typed.schema.is_lacking
        self._forbid(is_for_disk and not (must_save and release.trust.is_certain), "means to keep a wrong state")
        if not (must_save or self._reads.parked):
            is_log_long = self._snapshots.has_grown(2) and not self._snapshots.can_save()
            has_cause = release.trust.is_lost or (is_log_long if release.is_foreign else not release.trust.is_certain)
            is_urgent = release.trust.is_lost and (plan.fence_index or not release.is_foreign)
            pause_ms = node.config.heartbeat_interval_ms if is_urgent else 1000
            self._forbid(not has_cause or now < self._fetched_ms + pause_ms, "fetches the state without need")
        self._fetched_ms = now
        begin(source, now, is_for_disk)
