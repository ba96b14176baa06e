"""What a replica in a rollout sends, begins and allows, and when. The situations are those of `test_rollout.py`."""

from copy import copy
from itertools import repeat

import pytest

from quorate.raft.changes import LEARNER, Change
from quorate.raft.errors import InvalidChange, ProposalRefused
from quorate.raft.features import RELEASE_LEVEL, TRANSACTION_LEVEL
from quorate.raft.members.releases import PLAN, PRESENT, REPORT, RESULTS, SWITCH_PENDING, WHICH_PARTS, ReleaseNote
from quorate.typed.releases import entries, reports
from quorate.typed.releases.entries import Mark, Seal
from quorate.typed.releases.in_force import Digest
from quorate.typed.releases.reports import NO_PLAN, Report
from quorate.typed.releases.rollout import MIXED_WARNING_MS, Rollout
from quorate.typed.releases.switching import MARK_MS
from quorate.typed.releases.trust import Contradiction, Provisional
from tests.support.logs import captured_log
from tests.typed.followers import OTHER, Replica
from tests.typed.rollouts import new_shop

pytestmark = pytest.mark.contract("T5")


class DrivenReplica(Replica):
    """Takes notes and steps as the machine's actor hands them out, on a clock that the test moves."""

    def become(self, situation, **fields):
        rollout = super().become(situation, **fields)
        self._monkeypatch.setattr(self.node.outbox, "messages", [])
        self.release = self.guards.typed.release
        self.period_ms = self.node.config.election_timeout_ms // reports.SENDS_PER_TIMEOUT
        if self.node.leading is None:
            self.hear_plan()
            self.notes()
        return rollout

    def _traits(self):
        release = self.guards.typed.release
        return super()._traits() | {
            "first": {"_release.code": b"", "_first_switch_term": 0, "_due_ms": 0},  # the log names no release yet
            "new": {"_fitness._has_met_certain_state": False},
            "later": {"_first_switch_term": 0},  # an earlier leader has logged the first switch
            "healing": {"_guard.healing.owes_copy": True},
            "held": {"_node.log.is_held": True},
            "mute": {"_node.outbox.hard_state_is_unstaged": True},
            "contradicted": {"_release.trust": release.trust.contradicted(Contradiction(1, "its result"))},
            "saved": {"_scheduler.__class__": type("Saved", (type(self.rollout._scheduler),), {"covered": self.index})},
            "before-releases": {"_node.configuration": self._at_level(RELEASE_LEVEL - 1)},
            "before-transactions": {"_node.configuration": self._at_level(TRANSACTION_LEVEL - 1)},
        }

    def _plan_fields(self):
        return super()._plan_fields() | {"idle": NO_PLAN._asdict()}

    def _at_level(self, level):
        configuration = copy(self.node.configuration)
        configuration.feature_level = level
        return configuration

    def wait(self, milliseconds):
        self._monkeypatch.setattr(self.node, "now", self.node.now + milliseconds)

    def hear(self, sender, kind, content=b""):
        self.rollout.on_release_note(ReleaseNote(sender, self.node.term, kind, content), self.node.now)

    def hear_plan(self):
        self.hear("n1", PLAN, reports.encode(self.plan))

    def hear_report(self, sender, code, **fields):
        self.hear(sender, REPORT, reports.encode(Report(code, "", False, is_offered=True, is_certain=True, **fields)))

    def notes(self):
        """Return the notes that it has sent since the last call, each with its receiver."""
        return [(receiver, note) for receiver, note in self.node.outbox.take() if isinstance(note, ReleaseNote)]

    def step(self, after_ms=0):
        """Run the duty, and return the kinds of the notes that it sends."""
        self.wait(after_ms)
        self.rollout.settle(self.node.now)
        return [note.kind for _, note in self.notes()]

    def report(self):
        """Run the duty, and return the report that it sends."""
        self.rollout.settle(self.node.now)
        (content,) = (note.content for _, note in self.notes() if note.kind == REPORT)
        return reports.decode_report(content)

    def idle_ms(self):
        deadline = self.rollout.deadline(self.node.now)
        return None if deadline is None else deadline - self.node.now

    def digest(self, index, *, is_complete):
        digest = self.release.digest = Digest(self.guards.typed, index)
        digest.finish()
        if not is_complete:
            digest.state = None
            digest._chunks = repeat(b"")

    def spy(self, part, name):
        """Replace a method, and return the list that collects the arguments of its calls."""
        calls = []
        self._monkeypatch.setattr(part, name, lambda *arguments: calls.append(arguments))
        return calls


@pytest.fixture(scope="module")
def shop():
    with new_shop() as shop:
        yield shop


@pytest.fixture
def replica(shop, monkeypatch):
    return DrivenReplica(shop, monkeypatch)


@pytest.fixture
def unshared():
    """A replica in a cluster of its own, for a test that changes the log or the records."""
    with new_shop() as shop, pytest.MonkeyPatch.context() as monkeypatch:
        yield DrivenReplica(shop, monkeypatch)


@pytest.fixture
def started(replica, monkeypatch):
    """A follower whose rollout has taken no step yet."""
    old = replica.become("idle")
    monkeypatch.setattr(replica.node, "extensions", dict(replica.node.extensions))
    replica.rollout = Rollout(replica.node, replica.guards, old._scheduler, old._fetch, old._reads, tuple)
    return replica


# What the actor asks


@pytest.mark.parametrize(
    ("situation", "may_append"), [("leader", True), ("leader held", False), ("leader foreign before-releases", True)]
)
def test_leader_needs_a_readable_state_to_append_once_the_cluster_has_releases(replica, situation, may_append):
    assert replica.become(situation).may_append() == may_append


def test_permission_to_append_lasts_until_the_next_step_of_a_rollout(replica):
    rollout = replica.become("leader idle")
    rollout.open_term = 0
    assert rollout.may_append()
    replica.step()
    assert rollout.open_term == replica.node.term

    replica.hear_report("n2", b"other")
    replica.step()
    assert rollout.open_term == 0

    assert rollout.may_append()
    replica.step(replica.period_ms - 1)
    assert rollout.open_term == replica.node.term


def test_member_starts_without_a_plan_or_an_open_term_even_if_its_clock_starts_at_zero(started):
    started.wait(-started.node.now)

    assert (started.rollout.pending_switch, started.rollout.open_term) == ("", 0)


@pytest.mark.parametrize(("code", "successor"), [(b"other", "n3"), (None, None)])
def test_rollout_chooses_the_successor_only_while_the_code_is_mixed(replica, code, successor):
    rollout = replica.become("leader idle")
    replica.hear_report("n2", code or replica.release.code)
    replica.hear_report("n3", replica.release.code)
    replica.step()

    assert rollout.successor() == successor


def test_follower_judges_neither_successors_nor_membership_changes(replica):
    rollout = replica.become("no-holder")
    rollout.check_changes([Change("n1", LEARNER)], replica.node.now)

    assert rollout.successor() is None


def test_leader_counts_as_the_last_holder_only_while_the_code_is_mixed(replica):
    rollout = replica.become("leader idle")
    demotion = [Change("n1", LEARNER)]
    rollout._due_ms = replica.node.now
    replica.step()  # holders do not report outside a rollout, so the leader knows only of itself
    rollout.check_changes(demotion, replica.node.now)

    replica.hear_report("n2", b"other")
    replica.step()
    with pytest.raises(InvalidChange, match="no voter would have the code in force"):
        rollout.check_changes(demotion, replica.node.now)


def test_holder_stops_at_once_outside_a_rollout(replica):
    rollout = replica.become("idle")
    must_wait = rollout.leave()
    rollout.stay()

    assert not must_wait


def test_waiting_callers_learn_of_a_refusal(replica):
    assert replica.become("switching refused").pending_switch == f"{SWITCH_PENDING}: no"


def test_election_after_a_rollout_is_no_pending_switch(replica, monkeypatch):
    rollout = replica.become("idle")
    monkeypatch.setattr(replica.node, "term", replica.node.term + 1)

    assert rollout.pending_switch == ""


@pytest.mark.parametrize(("situation", "waits_for"), [("no-holder switching", "it"), ("switching", None)])
def test_status_shows_what_mixed_code_waits_for(replica, situation, waits_for):
    assert replica.become(situation).status()["waits_for"] == waits_for


# Notes


@pytest.mark.parametrize(
    ("situation", "kind", "is_answered"),
    [("mute", PLAN, True), ("", PLAN, False), ("mute", RESULTS, False), ("mute before-transactions", PLAN, False)],
)
def test_replica_that_cannot_store_its_term_answers_a_plan_in_the_leaders_term(replica, situation, kind, is_answered):
    rollout = replica.become(situation)
    term = replica.node.term - 1
    rollout.on_release_note(ReleaseNote("n1", term, kind, reports.encode(replica.plan)), replica.node.now)

    assert [(id, note.kind, note.term) for id, note in replica.notes()] == [("n1", PRESENT, term)] * is_answered


def test_leader_records_when_a_stalled_replica_was_last_present(replica):
    rollout = replica.become("leader")
    replica.hear_report("n2", b"other")
    replica.hear("n3", PRESENT)

    assert rollout._switching.present_ms == {"n3": replica.node.now}


@pytest.mark.parametrize(("situation", "asks"), [("no-holder", True), ("no-holder before-transactions", False)])
def test_differences_are_asked_for_only_if_every_member_knows_the_question(replica, situation, asks):
    replica.become(situation)

    assert (WHICH_PARTS in replica.step()) == asks


def test_repeated_plan_does_not_bring_the_next_report_forward(replica):
    replica.become("")
    assert replica.step() == [REPORT]
    replica.wait(1)
    replica.hear_plan()

    assert replica.idle_ms() == replica.period_ms - 1


def test_leader_repeats_its_plan_once_in_a_period(replica):
    replica.become("leader idle")
    counts = []
    for after_ms in 0, 1, replica.period_ms:
        replica.wait(after_ms)
        replica.hear_report("n2", b"other")
        counts.append(replica.step().count(PLAN))

    assert counts == [2, 0, 2]


def test_leader_does_not_repeat_the_end_of_a_rollout(replica):
    replica.become("leader")
    counts = []
    for after_ms in 0, replica.period_ms:
        replica.wait(after_ms)
        replica.hear_report("n2", replica.release.code)
        counts.append(replica.step().count(PLAN))

    assert counts == [2, 0]


# Before the first switch


def test_follower_without_a_release_in_force_reports_only_its_name_and_only_if_asked(replica):
    replica.become("first idle")
    assert (replica.step(), replica.idle_ms()) == ([], None)

    replica.become("first")
    replica.release.own = copy(replica.release.own)
    replica.release.own.label = None
    assert replica.report() == Report(replica.release.own_code, "", is_leaving=False)


@pytest.mark.parametrize(("situation", "count"), [("first", 1), ("first before-releases", 0), ("later", 0)])
def test_first_switch_is_proposed_without_a_plan_if_the_log_can_have_one_and_has_none(replica, situation, count):
    rollout = replica.become(f"leader idle {situation}")
    proposed = replica.spy(replica.node, "propose")
    rollout._due_ms = replica.node.now

    assert replica.step() == []
    assert len(proposed) == count


def test_refused_first_switch_is_proposed_again_after_a_period(replica, monkeypatch):
    def refuse(command, now):
        raise ProposalRefused

    replica.become("leader idle first")
    monkeypatch.setattr(replica.node, "propose", refuse)
    replica.step()

    assert replica.idle_ms() == replica.period_ms


# Work on the whole state


@pytest.mark.parametrize(("situation", "is_checked"), [("new", False), ("new first", True), ("new replaying", True)])
def test_only_a_verified_holder_is_spared_the_check_when_other_code_takes_over(replica, situation, is_checked):
    rollout = replica.become(situation)
    replica.step()
    replica.release.is_foreign = True

    assert rollout._fitness.is_unchecked == is_checked


@pytest.mark.parametrize(("situation", "count"), [("foreign", 1), ("foreign working", 0), ("sealed target", 0)])
def test_check_begins_only_for_other_code_and_after_other_work(replica, situation, count):
    replica.become(situation)
    begun = replica.spy(replica.guards.work, "begin")
    replica.step()

    assert len(begun) == count


@pytest.mark.parametrize(("situation", "is_copied"), [("healing", True), ("healing restoring", False)])
def test_diverged_state_is_not_copied_during_a_restore(replica, situation, is_copied):
    replica.become(situation)
    begun = replica.spy(replica.guards.work, "begin")
    replica.step()

    assert begun == [(replica.guards.healing.keep_copy,)] * is_copied


@pytest.mark.parametrize(("situation", "idle_ms"), [("foreign", 0), ("foreign working", 3)])
def test_pending_check_is_due_at_once_or_with_the_next_slice_of_other_work(replica, monkeypatch, situation, idle_ms):
    replica.become(situation)
    replica.spy(replica.guards.work, "begin")
    monkeypatch.setattr(replica.guards.work, "due_ms", replica.node.now + 3)
    replica.step()

    assert replica.idle_ms() == idle_ms


@pytest.mark.parametrize("is_complete", [False, True])
def test_digest_at_the_fence_is_read_without_pause_and_only_then_reported_and_saved(replica, is_complete):
    rollout = replica.become("fenced")
    goals = replica.spy(rollout._scheduler, "hurry")
    replica.digest(replica.index, is_complete=is_complete)

    assert (replica.report().has_digest, bool(goals), replica.idle_ms() > 0) == (is_complete,) * 3


def test_digest_is_not_reported_after_the_seal(replica):
    rollout = replica.become("sealed")
    replica.spy(rollout._scheduler, "hurry")
    replica.digest(replica.index, is_complete=True)

    assert replica.report().at_fence is None


def test_report_at_the_fence_includes_the_outcomes_that_are_not_flushed_yet(unshared):
    unshared.become("fenced")
    outcome = unshared.index, unshared.node.term, 7
    unshared.release.trust = Provisional(unshared.index - 1)
    unshared.guards.typed.checksums.outcomes.extend(outcome)
    unshared.digest(unshared.index, is_complete=True)

    assert unshared.report().at_fence.replayed == (outcome,)


def test_report_carries_the_veto_of_a_replay(replica, monkeypatch):
    replica.become("")
    monkeypatch.setattr(
        replica.guards.replay, "__class__", type("Vetoing", (type(replica.guards.replay),), {"veto": "no"})
    )

    assert replica.report().objection == "no"


def test_leader_seals_its_mark_as_soon_as_the_digest_is_complete(unshared):
    unshared.become("leader idle")
    unshared.hear_report("n2", b"other")
    unshared.wait(MARK_MS)
    unshared.hear_report("n2", b"other", wants_mark=True)
    unshared.step()
    assert unshared.idle_ms() > 0

    unshared.digest(unshared.node.log.last_index, is_complete=True)
    assert unshared.idle_ms() == 0


@pytest.mark.parametrize(
    ("situation", "age_ms", "is_wanted"),
    [("provisional", 0, True), ("provisional", 10 * MARK_MS, False), ("contradicted", 0, False)],
)
def test_no_digest_is_spent_on_an_old_mark_or_a_state_known_to_be_wrong(
    replica, monkeypatch, situation, age_ms, is_wanted
):
    rollout = replica.become(situation)
    log = replica.node.log
    monkeypatch.setattr(type(log), "last_stamp_ms", log.stamp_at(replica.index) + age_ms)

    assert rollout.wants_digest(replica.index) == is_wanted


def test_large_state_is_digested_for_the_last_seal_that_adopts_no_replay(unshared):
    rollout = unshared.become("leader provisional large")
    node = unshared.node
    marks = []
    for replayed_by in b"", b"", b"other":
        marks.append(node.leading.propose(entries.encode(Mark()), node.now))
        node.leading.propose(entries.encode(Seal(marks[-1], b"", b"", replayed_by=replayed_by)), node.now)

    assert [rollout.wants_digest(index) for index in marks] == [False, True, False]


# Transfers


@pytest.mark.parametrize(
    ("situation", "is_for_disk"),
    [
        ("foreign checked lacking unsaved sealed", [True]),
        ("foreign checked provisional lacking unsaved sealed", [False]),
        ("foreign checked queried", [False]),
        ("foreign checked lacking saved sealed", []),
    ],
)
def test_transfer_keeps_the_state_in_memory_only_if_that_is_certain_and_cannot_be_saved(
    replica, situation, is_for_disk
):
    rollout = replica.become(situation)
    replica.spy(rollout._scheduler, "hurry")
    begun = replica.spy(rollout._fetch, "begin")
    replica.step()

    assert [each for _, _, each in begun] == is_for_disk


def test_next_transfer_waits_for_as_long_as_the_last_one_took(replica):
    rollout = replica.become("foreign checked provisional queried")
    begun = replica.spy(rollout._fetch, "begin")  # so each transfer has ended by the next step
    began_ms = replica.node.now
    replica.step()
    replica.step(20)
    for _ in range(25):
        rollout._due_ms = replica.node.now  # the duty also runs for other reasons
        replica.step(1)

    assert [now - began_ms for _, now, _ in begun][:2] == [0, 40]


def test_duty_outlasts_the_plan_until_the_transfer_has_ended(replica):
    replica.become("idle replacing installing")
    replica.step()

    assert replica.idle_ms() is not None


# Progress


def test_log_names_the_new_release_by_its_label(replica):
    rollout = replica.become("")
    rollout._logged = b"old", ""
    replica.release.label = "v2"
    with captured_log() as lines:
        replica.step()

    assert lines == ["INFO release v2 of Shop is in force\n"]


def test_member_that_starts_during_a_stalled_rollout_warns(started):
    started.plan = started.plan._replace(others=(OTHER,))
    with captured_log() as lines:
        for after_ms in 0, MIXED_WARNING_MS:
            started.wait(after_ms)
            started.hear_plan()
            started.step()

    assert [line.split()[:4] for line in lines] == [["WARNING", "for", "15", "minutes,"]]


def test_each_rollout_is_timed_from_its_own_start(replica):
    for situation in "no-holder", "idle", "no-holder":
        rollout = replica.become(situation)
        replica.step(replica.period_ms)
    replica.wait(100)

    assert rollout.status()["mixed_s"] == 0.1
