"""Each decision of a replica in a rollout. The test puts a real replica into a situation, and hands it a plan."""

import pytest

from quorate.actors.errors import SchemaDiffers
from quorate.raft.members.releases import PLAN, REPORT, RESULTS, ReleaseNote
from quorate.typed.releases import reports
from quorate.typed.releases.reports import Plan
from quorate.typed.releases.rollout import MIXED_WARNING_MS
from quorate.typed.releases.switching import MARK_MS
from tests.support.logs import captured_log
from tests.typed.followers import OTHER, TOOK_MS, Replica
from tests.typed.rollouts import new_shop

pytestmark = pytest.mark.contract("T5")


@pytest.fixture(scope="module")
def shop():
    with new_shop() as shop:
        yield shop


@pytest.fixture
def replica(shop, monkeypatch):
    return Replica(shop, monkeypatch)


URGENT = "a heartbeat"


@pytest.mark.parametrize(
    ("situation", "pause_ms"),
    [
        ("", None),
        ("lost", URGENT),
        ("leader lost", URGENT),
        ("leader foreign lost fenced", URGENT),
        ("foreign lost fenced", URGENT),
        ("foreign lost", MARK_MS),
        ("foreign lost switching", None),
        *((f"lost {obstacle}", None) for obstacle in ("restoring", "installing", "alone", "leaving", "saving")),
        *((f"lost {obstacle}", None) for obstacle in ("transferring", "working", "behind")),
        ("provisional", 2 * MARK_MS),
        ("leader provisional", 2 * MARK_MS),
        ("provisional fenced", None),
        ("provisional fenced grown", None),
        ("foreign provisional", None),
        ("foreign provisional queried", TOOK_MS),
        ("leader foreign provisional queried", None),
        ("leader queried", None),
        ("foreign provisional grown", MARK_MS),
        ("foreign grown", None),
        ("foreign lacking unsaved sealed", URGENT),
        ("leader foreign lacking unsaved sealed", URGENT),
        ("foreign lacking unsaved sealed no-holder", None),
        ("foreign lacking unsaved fenced", None),
        ("foreign unsaved sealed", None),
    ],
)
def test_pause_between_transfers(replica, situation, pause_ms):
    rollout = replica.become(situation)
    if pause_ms == URGENT:
        pause_ms = replica.node.config.heartbeat_interval_ms

    assert rollout._fetch_deadline(replica.node.now) == (pause_ms and rollout._fetch_ms + pause_ms)


def test_finished_transfer_is_timed(replica):
    rollout = replica.become("replacing")
    began_ms = rollout._fetch_ms
    rollout._replace_state(began_ms + 300)

    assert (rollout.is_replacing, rollout._fetch_took_ms, rollout._fetch_ms) == (False, 300, began_ms + 300)


@pytest.mark.parametrize(
    ("question", "yes", "no"),
    [
        ("is_working", ["replacing", "fenced"], ["", "fenced refused"]),
        ("is_pressed", ["large leaving", "large fenced"], ["large", "leaving fenced"]),
        ("is_last_resort", ["sealed no-holder"], ["sealed", "sealing no-holder", "fenced no-holder"]),
        ("pending_switch", ["switching"], ["refused"]),
        ("leave", [""], ["dismissed", "foreign"]),
        ("may_append", ["leader", "foreign"], ["leader foreign", "leader resuming"]),
        (
            "_lacks_digest",
            ["fenced", "leader fenced", "provisional fenced"],
            ["", "behind", "sealed", "fenced restoring"],
        ),
        ("_seal_to_take", ["sealed target"], ["sealed", "sealing target", "provisional sealed target"]),
        (
            "_next_work",
            ["foreign", "fenced"],
            ["", "foreign restoring", "foreign replaying", "foreign checked", "foreign checked sealed target"],
        ),
    ],
)
def test_conditions(shop, question, yes, no):
    def answer(situation):
        with pytest.MonkeyPatch.context() as monkeypatch:
            rollout = Replica(shop, monkeypatch).become(situation)
            found = getattr(rollout, question)
            found = found() if callable(found) else found
            rollout.stay()
            return found

    assert [each for each in yes + no if answer(each)] == yes


@pytest.mark.parametrize(
    ("situation", "needs_digest"), [("fenced", False), ("provisional fenced", True), ("leader fenced", True)]
)
def test_only_a_leader_and_unchecked_replicas_digest_while_the_leader_is_a_source(replica, situation, needs_digest):
    rollout = replica.become(situation, sources=("n1",))

    assert rollout._lacks_digest() == rollout.wants_digest(replica.index) == needs_digest


@pytest.mark.parametrize("situation", ["leader large", "provisional large"])
def test_large_state_gets_no_digest_for_an_unsealed_mark(replica, situation):
    assert not replica.become(situation).wants_digest(replica.index)


@pytest.mark.parametrize(
    ("situation", "flags"),
    [
        ("", "is_offered is_certain can_save"),
        ("restoring leaving", "is_leaving"),
        ("queried", "is_offered is_certain can_save wants_mark"),
        ("lost", "is_offered is_lost wants_mark"),
        ("foreign", "is_certain can_save"),
        ("behind", "is_offered is_certain can_save"),
        ("unsaved sealed", "is_offered is_certain can_save fence_index"),
        ("unsaved sealed target", "is_offered is_certain can_save fence_index takes_over"),
        ("foreign checked unsaved sealed target", "is_offered is_certain can_save fence_index takes_over"),
        ("replaying unsaved sealed target", "is_certain can_save fence_index"),
    ],
)
def test_report(replica, situation, flags):
    report = replica.become(situation)._report()

    assert {name for name, value in report._asdict().items() if value} == {"code", *flags.split()}


@pytest.mark.parametrize(
    ("situation", "reason"),
    [
        ("switching", ""),
        ("foreign switching", "the switch between releases waits for it"),
        ("provisional", "it waits until its state has been checked"),
        ("foreign", "it is checking that its release"),
        ("foreign checked", "it waits for the members to compare"),
    ],
)
def test_reason_for_not_being_ready(replica, situation, reason):
    found = replica.become(situation).why_not_started()

    assert (found[: len(reason)], bool(found)) == (reason, bool(reason))


def test_stop_that_is_cancelled_is_not_reported(replica):
    rollout = replica.become("")
    rollout.leave()
    assert (rollout._report().is_leaving, rollout._reads.is_leaving) == (True, True)

    rollout.stay()
    assert (rollout._report().is_leaving, rollout._reads.is_leaving) == (False, False)


def test_plan_of_an_earlier_term_waits_for_the_new_leader_until_it_expires(replica):
    rollout = replica.become("no-holder sealed")
    rollout._plan_term -= 1
    assert rollout._current_plan() == Plan((OTHER,), ("n2",), waits_for="the new leader", is_switching=True)

    rollout._plan_ms -= reports.LIFETIME * replica.node.config.election_timeout_ms + 1
    assert rollout._current_plan() == reports.NO_PLAN


@pytest.mark.parametrize(("situation", "age", "is_followed"), [("", 0, True), ("", 1, False), ("leader", 0, False)])
def test_only_a_follower_takes_a_plan_and_only_of_its_term(replica, situation, age, is_followed):
    rollout = replica.become(situation)
    plan = reports.encode(Plan(others=(OTHER,), refusal="no"))
    rollout.on_release_note(ReleaseNote("n2", replica.node.term - age, PLAN, plan), replica.node.now)

    assert (rollout.refusal == "no") == (replica.guards.recorder.others == ["n2"]) == is_followed


@pytest.mark.parametrize(("kind", "content"), [(REPORT, b"\x01"), (RESULTS, b""), (RESULTS, b"short")])
def test_malformed_note_is_dropped(replica, monkeypatch, kind, content):
    rollout = replica.become("leader")
    dropped = []
    monkeypatch.setattr(replica.node, "drop", lambda why, what: dropped.append(why))
    rollout.on_release_note(ReleaseNote("n2", replica.node.term, kind, content), replica.node.now)

    assert dropped == ["malformed"]


def test_release_whose_switch_fits_into_no_entry_is_refused(replica):
    rollout = replica.become("foreign checked")
    replica.guards.oversize = "it is too large"

    with pytest.raises(SchemaDiffers, match="it is too large"):
        rollout._exchange(replica.node.now)


@pytest.mark.parametrize("situation", ["", "foreign"])
def test_size_refuses_neither_the_code_in_force_nor_a_release_that_is_not_offered_yet(replica, situation):
    rollout = replica.become(situation)
    replica.guards.oversize = "it is too large"
    sent = []
    rollout._send = lambda member, kind, content: sent.append(kind)
    rollout._exchange(replica.node.now)

    assert sent == [REPORT]


@pytest.mark.parametrize(("label", "shown"), [("v2", "v2"), ("", None)])
def test_status_shows_each_label_or_none(replica, monkeypatch, label, shown):
    rollout = replica.become("", others=(("n2", b"other", label),))
    release = replica.guards.typed.release
    release.label = label
    monkeypatch.setattr(release.own, "label", label)
    status = rollout.status()

    assert [status["label"], status["own_label"], status["others"]["n2"]["label"]] == [shown] * 3
    assert rollout._report().label == label


def test_refusal_and_switch_are_logged_once(replica):
    rollout = replica.become("refused")
    rollout._logged = b"", ""  # as at a start
    with captured_log() as lines:
        for code in b"old", b"old", b"new", b"new":
            replica.guards.typed.release.code = code
            rollout._log_progress(replica.node.now)

    assert lines == ["ERROR Shop takes no commands: no\n", f"INFO release {b'new'.hex()} of Shop is in force\n"]


def test_each_mixed_rollout_warns_once_in_every_period(replica):
    for _ in range(2):
        rollout = replica.become("no-holder")
        with captured_log() as lines:
            for periods in 0, 0.9, 1, 1.9, 2:
                rollout._log_progress(replica.node.now + int(periods * MIXED_WARNING_MS))
        assert [line.split()[2] for line in lines] == ["15", "30"]
        replica.become("")._log_progress(replica.node.now)


def test_leader_proposes_the_first_switch_once_in_a_term(replica, monkeypatch):
    rollout = replica.become("leader", sources=())
    proposed = []
    monkeypatch.setattr(replica.node, "propose", lambda command, now: proposed.append(command))
    replica.guards.typed.release.code = b""
    rollout._first_switch_term = 0
    assert "waits for the leader to record its release" in rollout.why_not_started()
    for timeouts in 1, 2:
        rollout.settle(replica.node.now + timeouts * replica.node.config.election_timeout_ms)

    assert proposed == [replica.guards.typed.switch_command()]


@pytest.mark.parametrize("situation", ["", "leader replaying", "leader provisional", "leader lacking"])
def test_only_a_verified_leader_with_the_whole_state_owes_the_first_switch(replica, situation):
    rollout = replica.become(situation)
    replica.guards.typed.release.code = b""
    rollout._first_switch_term = 0

    assert not rollout._owes_first_switch()


@pytest.mark.parametrize(("situation", "is_idle"), [("", True), ("foreign checked", False)])
def test_duty_of_a_holder_ends_with_the_plan(replica, monkeypatch, situation, is_idle):
    rollout = replica.become(f"no-holder {situation}")
    now = replica.node.now
    sent = []
    rollout._send = lambda member, kind, content: sent.append(kind)
    rollout._due_ms = now
    rollout._plan_ms -= reports.LIFETIME * replica.node.config.election_timeout_ms + 1
    rollout.settle(now)

    assert (rollout.deadline(now) is None, replica.guards.recorder.others) == (is_idle, ())
    assert rollout._plan == reports.NO_PLAN


def test_report_is_sent_when_it_changes_and_otherwise_periodically(replica):
    rollout = replica.become("foreign checked")
    now = replica.node.now
    period_ms = replica.node.config.election_timeout_ms // reports.SENDS_PER_TIMEOUT
    sent = []
    rollout._send = lambda member, kind, content: kind == REPORT and sent.append(member)
    counts = []
    for after_ms, is_leaving in (0, False), (1, False), (2, True), (period_ms - 1, True), (period_ms, True):
        rollout._is_leaving = is_leaving
        rollout.settle(now + after_ms)
        counts.append(len(sent))

    assert (counts, set(sent)) == ([1, 1, 2, 2, 3], {"n1"})


@pytest.mark.parametrize(("situation", "asked"), [("", ["n2"]), ("foreign", ["n1"])])
def test_replica_asks_the_other_side_how_their_names_differ_until_it_knows(replica, monkeypatch, situation, asked):
    rollout = replica.become(f"no-holder {situation}", sources=("n1", "n2"))
    sent = []
    rollout._send = lambda member, kind, content: sent.append(member)
    timeout_ms = rollout._node.config.election_timeout_ms
    for now in 0, timeout_ms - 1, timeout_ms:
        rollout._ask_for_differences(now)
    monkeypatch.setattr(rollout._differences, "by_code", {OTHER[1]: ["a"], replica.guards.typed.release.code: ["b"]})
    rollout._ask_for_differences(2 * timeout_ms)

    assert sent == 2 * asked
    assert rollout._differs_in(OTHER[1]) == ([] if situation else ["a"])


@pytest.mark.parametrize(
    ("situation", "hurries"),
    [("sealed", True), ("fenced", False), ("provisional sealed", False), ("", False)],
)
def test_certain_state_is_saved_at_the_fence_once_its_digest_is_done(replica, monkeypatch, situation, hurries):
    rollout = replica.become(situation)
    goals = []
    rollout._send = lambda *note: None
    monkeypatch.setattr(rollout._scheduler, "hurry", goals.append)
    rollout._exchange(replica.node.now)

    assert goals == [replica.index] * hurries


@pytest.mark.parametrize(
    ("situation", "fence_offset", "covered_offset", "is_saved"),
    [
        ("sealed", -1, -1, True),
        ("sealed", -1, -2, False),
        ("provisional sealed", -1, -1, False),
        ("provisional sealed", -1, 0, True),
        ("fenced", 0, 0, False),
        ("sealing", 0, 0, False),
    ],
)
def test_snapshot_must_cover_the_fence_or_if_the_state_is_provisional_the_seal(
    replica, monkeypatch, situation, fence_offset, covered_offset, is_saved
):
    rollout = replica.become(situation)
    rollout._plan = replica.plan._replace(fence_index=replica.index + fence_offset)
    monkeypatch.setattr(type(rollout._scheduler), "covered", replica.index + covered_offset)

    assert rollout._report().is_saved == is_saved


# Whether the release can take the state over


def test_release_that_has_been_ready_objects_instead_of_stopping_until_a_sealed_state_fits(replica, monkeypatch):
    fitness = replica.become("foreign")._fitness
    typed = replica.guards.typed
    with monkeypatch.context() as patch:
        patch.setattr(type(typed), "objection", lambda _: "it loses data", raising=False)
        typed.release.was_ready = False
        with pytest.raises(SchemaDiffers, match="it loses data"):
            fitness.check(0)
        typed.release.was_ready = True
        with captured_log() as lines:
            fitness.check(0)
    assert (len(lines), fitness.is_unchecked) == (1, False)

    fitness.check(0)
    assert "it loses data" in fitness.objection
    fitness.check(9)
    assert (fitness.objection, fitness.seal_index) == ("", 9)


@pytest.mark.parametrize(
    ("situation", "objection", "is_due"),
    [
        ("foreign provisional", "", True),
        ("foreign provisional", "no", False),
        ("foreign lost", "", False),
        ("", "", False),
    ],
)
def test_untried_migrate_is_checked_on_any_state_but_a_lost_one(replica, monkeypatch, situation, objection, is_due):
    rollout = replica.become(situation)
    monkeypatch.setattr(type(replica.guards.migration), "is_untried", True)
    rollout._fitness.objection = objection

    assert rollout._fitness.is_unchecked == is_due
    assert ("to try migrate" in rollout.why_not_started()) == (bool(situation) and not is_due)


@pytest.mark.parametrize(
    ("is_untried", "seal_index", "is_tried"), [(True, 0, True), (False, 9, True), (False, 0, False)]
)
def test_migrate_is_tried_once_and_again_at_a_seal(replica, monkeypatch, is_untried, seal_index, is_tried):
    fitness = replica.become("foreign")._fitness
    replica.guards.typed.release.was_ready = True
    monkeypatch.setattr(type(replica.guards.migration), "is_untried", is_untried)
    monkeypatch.setattr(replica.guards.migration, "problem", lambda: "migrate raises")
    fitness.check(seal_index)

    assert bool(fitness.objection) == is_tried


def test_code_in_force_drops_its_objection(replica):
    rollout = replica.become("")
    rollout._fitness.objection = "no"
    rollout._work_on_state()

    assert not rollout._fitness.objection
