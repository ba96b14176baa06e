"""The rare paths of the parts that guard a replica: seals without a state, spare work, trials and failing copies."""

from types import SimpleNamespace

import pytest

from quorate.actors.machine import with_sessions
from quorate.actors.runtime import slices
from quorate.raft.features import RELEASE_LEVEL
from quorate.raft.members.checksum_comparison import AUDIT
from quorate.raft.members.poll import MAX_PAUSE
from quorate.typed.releases.entries import Seal, Switch, encode
from quorate.typed.releases.in_force import Digest
from quorate.typed.releases.trust import Lost, Provisional
from quorate.typed.safety.audit import _Base
from quorate.typed.safety.foresight import Foresight
from quorate.typed.safety.migration import _is_usable, _Trial
from quorate.typed.safety.notebook import Notebook
from quorate.typed.safety.recorder import FLUSH_MS
from quorate.typed.safety.spare_work import SpareWork
from quorate.typed.safety.trial_snapshots import TRIAL_BYTES, TRIAL_MS
from tests.support.logs import captured_log
from tests.typed.lockstep import started
from tests.typed.rollouts import SHOP, compiled, new_shop

pytestmark = pytest.mark.contract("T5")


@pytest.fixture
def shop():
    with new_shop() as shop:
        yield shop


@pytest.fixture
def guards(shop):
    """Those of a follower."""
    return shop.cluster.host("n3").replay


def apply(guards, entry):
    guards.typed.release.apply(guards.typed, encode(entry)[1:], 20)
    return guards.typed.release.trust


# Seals


@pytest.mark.parametrize(("is_own", "base_index", "agrees"), [(True, 3, True), (True, 2, False), (False, 3, False)])
def test_adopted_replay_without_checksums_is_matched_by_its_code_and_base(guards, is_own, base_index, agrees):
    release = guards.typed.release
    release.trust = Provisional(3)
    trust = apply(guards, Seal(10, b"", b"", True, release.own_code if is_own else b"other", base_index))

    assert (trust.is_certain, trust.is_lost) == (agrees, not agrees)


@pytest.mark.parametrize(("ran_index", "base_index"), [(10, 0), (11, 10)])
def test_seal_confirms_the_state_only_up_to_its_mark(guards, ran_index, base_index):
    release = guards.typed.release
    release.trust = Provisional(3)
    release.ran(ran_index)
    digest = release.digest = Digest(guards.typed, 10)

    assert apply(guards, Seal(10, digest.finish(), digest.results)).base_index == base_index


def test_holder_that_an_adopted_replay_overrules_says_so_and_is_wrong_from_the_switch_on(shop, guards):
    release = guards.typed.release
    digest = Digest(shop.cluster.host("n2").replay.typed, 10)
    seal = Seal(10, digest.finish(), digest.results, True, b"other", 3)
    shop.machine("n3").total += 1
    with captured_log() as lines:
        assert apply(guards, seal) == Lost(19, "the field total")
        assert apply(guards, seal._replace(replayed_by=b"third")) == Lost(19, "the field total")
    assert [line.count("replaying entries 4 to 10") for line in lines] == [1]

    trust = apply(guards, release.own_switch(guards.typed)._replace(code=b"other"))
    assert trust.contradiction == (20, "the field total")


def test_switch_with_a_malformed_schema_is_ignored(guards):
    assert apply(guards, Switch(b"other", "", "", {}, b"\x01")).is_authoritative


# Spare work


class RestingSlicer(slices.TimedSlicer):
    def rest_ms(self):
        return 10


def test_spare_work_rests_between_its_slices_and_cleans_up_when_it_is_cancelled():
    done = []

    def job():
        try:
            for step in range(3):
                done.append(step)
                slices.suspend()
        finally:
            done.append("end")

    work = SpareWork()
    work.begin(job, RestingSlicer())
    for now in 0, 9, 10:
        work.advance(now)
    assert (done, work.deadline(11)) == ([0, 1], 20)

    steps = work._steps  # so that no garbage collection closes it
    work.cancel()
    assert (done[-1], steps.gi_frame, work.deadline(11)) == ("end", None, None)


# Trials of a snapshot


def finish_trial(guards):
    """Run a trial, and return how long after a write it was due."""
    trials = guards.trials
    trials._tried_index = 0
    trials._due_ms = None
    due_ms = trials.deadline(0)
    trials.settle(due_ms - 1)
    assert trials.deadline(0) == due_ms
    while trials.deadline(due_ms) is not None:
        trials.settle(due_ms)
    return due_ms


def test_pause_before_a_trial_grows_with_the_size_of_the_last(guards, monkeypatch):
    monkeypatch.setattr(guards.typed, "trial", lambda: iter([bytes(TRIAL_BYTES)] * 2))

    assert [finish_trial(guards) for _ in range(3)] == [TRIAL_MS, 3 * TRIAL_MS, 3 * TRIAL_MS]


def test_state_that_cannot_be_saved_is_logged_once_and_holds_the_level_until_it_can(monkeypatch):
    with new_shop(feature_level=RELEASE_LEVEL) as shop:
        guards = shop.cluster.host("n3").replay
        node = shop.cluster.node("n3")
        shop.call("tip", 10)
        shop.cluster.run(100)
        monkeypatch.setattr(node.config, "feature_level", RELEASE_LEVEL + 1)
        shop.machine("n3").total = "text"
        with captured_log() as lines:
            finish_trial(guards)
            finish_trial(guards)
        assert [line.startswith("ERROR the state cannot be saved") for line in lines] == [True]
        assert ("total" in guards.trials.level_problem, node.features.is_held) == (True, True)

        shop.machine("n3").total = 90
        finish_trial(guards)
        assert (guards.trials.level_problem, node.features.is_held) == ("", False)


def test_provisional_state_gets_no_trial(shop, guards):
    guards.typed.release.trust = Provisional(3)
    shop.machine("n3").total = "text"
    finish_trial(guards)

    assert not guards.trials.level_problem


# Healing


def test_healing_continues_if_the_diverged_state_cannot_be_kept(shop, guards):
    assert guards.healing.begin(5, "the field total")
    shop.machine("n3").total = "text"
    with captured_log() as lines:
        guards.healing.keep_copy()

    assert not guards.healing.owes_copy
    assert [line.startswith("WARNING could not save the diverged state") for line in lines] == [True]


@pytest.mark.parametrize("is_replaced", [False, True])
def test_diverged_state_is_kept_unless_it_has_been_replaced(guards, is_replaced):
    guards.healing.begin(5, "the field total")
    assert not guards.notebook._frames
    assert guards.typed.release.trust.base_index == 0
    if is_replaced:
        guards.typed.release.restore(None)
    with captured_log() as lines:
        guards.healing.keep_copy()

    assert ["the diverged state of Shop is in" in line for line in lines] == [True] * (not is_replaced)


# Audits


def test_audit_that_cannot_replay_says_so_and_gives_its_base_up(shop, guards, monkeypatch):
    audit = guards.audit
    freed = []
    monkeypatch.setattr("quorate.typed.safety.audit.discard", freed.append)
    index = shop.cluster.node("n3").log.applied_index
    audit._keep([_Base(0, RELEASE_LEVEL, [b"no snapshot"]), _Base(1, RELEASE_LEVEL, None)])
    guards.typed.checksums.audited = index, b"own"
    with captured_log() as lines:
        audit._audit(index, b"own")

    assert [line.startswith("WARNING could not replay the log of Shop") for line in lines] == [True]
    assert ([base.index for base in audit._bases], len(freed)) == ([1], 1)
    assert guards.typed.checksums.tables[AUDIT] == (index, b"")


@pytest.mark.parametrize(
    ("nodes", "witnesses", "has_base"), [(1, [], False), (3, ["n3"], False), (3, [], True), (4, ["n3"], True)]
)
def test_only_three_replicas_or_more_keep_a_base_for_audits(nodes, witnesses, has_base):
    with new_shop(nodes, witnesses=witnesses) as shop:
        assert bool(shop.cluster.host("n1").replay.audit._bases) == has_base


@pytest.mark.parametrize("cause", ["restore", "full disk", "close"])
def test_audit_lets_its_snapshots_go(shop, guards, monkeypatch, cause):
    audit = guards.audit
    (base,) = audit._bases
    if cause == "restore":
        guards.typed.release.restores += 1
    elif cause == "full disk":
        monkeypatch.setattr(shop.cluster.node("n3").disk_space, "is_full", True)
    else:
        audit.close()
    audit.deadline(0)

    assert [each is base for each in audit._bases] == ([False] if cause == "restore" else [])


# Records


def test_follower_writes_its_outcomes_in_batches_and_a_snapshot_drops_them(shop, guards):
    def noted():
        return list(Notebook(shop.cluster.host("n3").notes).found)

    node = shop.cluster.node("n3")
    before = noted()
    shop.call("tip", 10)
    index = shop.cluster.node("n1").log.last_index
    shop.cluster.run_until(lambda: node.log.applied_index >= index)
    guards.recorder.settle(node.now)
    assert noted() == before

    shop.cluster.run(FLUSH_MS + 1)
    assert noted() == [*before, index]

    shop.cluster.run_until(lambda: node.snapshots.newest is not None and node.snapshots.newest.index >= index)
    shop.cluster.run(FLUSH_MS)
    assert not noted()


@pytest.mark.parametrize(
    ("id", "others", "is_new", "receivers"),
    [
        ("n1", [], False, []),
        ("n1", ["n1", "n2"], False, ["n2"]),
        ("n1", [], True, ["n2", "n3"]),
        ("n3", ["n2"], True, []),
    ],
)
def test_leader_shares_its_outcomes_with_other_code_or_at_first_with_all(
    shop, monkeypatch, id, others, is_new, receivers
):
    guards = shop.cluster.host(id).replay
    sent = []
    monkeypatch.setattr(shop.cluster.node(id).outbox, "send_in_term", lambda member, note: sent.append(member))
    guards.recorder.others = others
    guards.recorder._term -= is_new
    guards.typed.checksums.outcomes += 5, 1, 8

    assert (guards.recorder.flush(), sent) == (bool(receivers), receivers)
    assert not guards.recorder.flush()


# Copies for a trial of `migrate`


@pytest.mark.parametrize("step", ["snapshot", "restore"])
def test_copy_that_fails_applies_nothing_and_is_not_used(shop, guards, monkeypatch, step):
    copy = guards.migration._copy()
    shop.call("tip", 10)
    shop.cluster.run(100)
    with monkeypatch.context() as patch, captured_log() as lines:
        patch.setattr(type(guards.sessions), step, lambda *_: 1 / 0)
        copy.capture()
        assert copy.is_behind == (step == "restore")
        copy.collect(shop.cluster.node("n3").log.applied_index)
        assert copy.is_behind
        patch.setattr(type(guards.sessions), "apply", lambda *_: pytest.fail("applied"))
        copy.catch_up()

        assert not (copy.is_behind or _is_usable(copy))
    assert [line.startswith("WARNING migrate will run without a trial") for line in lines] == [True]


MIGRATING = SHOP + "\n    version = 2\n    def migrate(self, before): self.total //= self.total"


@pytest.fixture
def leader(shop):
    """The guards of a leader whose `migrate` waits for a member with the previous release."""
    shop.deploy(MIGRATING, "n2", "n3")
    shop.call("tip", 10)
    return shop.cluster.host(shop.cluster.leader()).replay


def allows(guards):
    now = guards._node.now
    return guards.migration.allows(SimpleNamespace(now_ms=lambda: now), [], now)


def begin_trial(guards):
    node = guards._node
    trial = guards.migration._trial = _Trial(guards.migration._copy(), node.term, node.now, node.now)
    trial.copy.capture()
    return trial


@pytest.mark.parametrize("cause", ["", "another term", "provisional", "not asked"])
def test_trial_ends_when_nobody_needs_its_result(leader, cause):
    trial = begin_trial(leader)
    now = trial.asked_ms + 2 * MAX_PAUSE * leader._node.config.election_timeout_ms + (cause == "not asked")
    trial.term -= cause == "another term"
    if cause == "provisional":
        leader.typed.release.trust = Provisional(3)

    assert leader.migration.deadline(now) == now  # to continue the copy, or to free it
    assert (leader.migration._trial is None) == bool(cause)
    for _ in range(20):
        now = leader.migration.deadline(now) or now
        leader.migration.settle(now)
    assert not trial.copy.is_behind


def test_node_that_stops_frees_its_trial_at_once(leader):
    trial = begin_trial(leader)
    leader.migration.close()

    assert (leader.migration._trial, trial.copy.is_behind) == (None, False)


def test_trial_waits_for_other_work_on_the_state(leader, monkeypatch):
    monkeypatch.setattr(leader.work, "is_busy", True)

    assert (allows(leader), leader.migration._trial) == (None, None)


def test_leader_that_a_trial_has_blocked_skips_the_next_unless_that_has_failed(leader):
    leader.migration._has_stalled = True
    with captured_log() as lines:
        assert allows(leader)
        leader.migration._problem = "it has failed"
        allows(leader)

    assert [line.startswith("WARNING migrate runs without a last trial") for line in lines] == [True]


def test_failure_of_migrate_counts_only_while_this_member_leads_and_is_ahead(shop, leader):
    follower = shop.cluster.host("n2" if leader._node.id == "n3" else "n3").replay
    for each in leader, follower:
        each.migration._problem = "it has failed"
    assert (leader.migration.has_failed, follower.migration.has_failed) == (True, False)

    leader.sessions.version.in_force = 2
    assert not leader.migration.has_failed


def test_migrate_at_version_1_gets_a_warning(shop):
    with captured_log() as lines:
        shop.start(SHOP, "n2")
        shop.start(MIGRATING.replace("version = 2", ""), "n3")
        shop.cluster.run(100)

    assert len([line for line in lines if "migrate never runs" in line]) == 1


# Replays


def test_new_release_that_needs_a_state_which_cannot_be_saved_is_told_why_once(guards):
    release = guards.typed.release
    release.trust = Provisional(3)
    release.was_ready = False
    guards.unsaveable._index, guards.unsaveable._text = 99, "the field total cannot be saved"
    assert not guards.replay.why_no_transfer()
    with captured_log() as lines:
        for index in 5, 6:
            guards.replay._contradict(index, "the result of pay")
    assert ["the field total cannot be saved" in line for line in lines] == [True]

    release.was_ready = True
    assert not guards.replay.why_no_transfer()


def test_noted_schema_is_judged_by_the_rules_of_a_switch_if_the_log_has_one(no_idle_snapshots, shop, guards):
    first, _ = started(SHOP)
    hooks = first.__quorate__
    hooks.change_schema(hooks.schema.decide([], is_complete=True, may_wait=False)[0])
    edited = compiled(SHOP.replace("total: int", "total: int | None = 0"))()

    Foresight(shop.cluster.node("n3"), with_sessions(edited, guards.sessions.limits), hooks.saved_schema())

    assert edited.__quorate__.schema.expects_switch


def test_rejected_call_is_named_as_such(guards):
    assert guards.replay._what_differs(5, "", "result") == "the result of a call that the class rejects"


def test_replay_without_notes_writes_them_again(no_idle_snapshots, shop):
    host = shop.cluster.host("n3")
    noted = Notebook(host.notes).found
    shop.cluster.kill("n3")
    host.notes.replace(b"")
    shop.deploy(SHOP, "n3")
    shop.cluster.run(2 * FLUSH_MS)

    assert noted
    assert Notebook(host.notes).found == noted


def test_restore_and_divergence_drop_the_outcomes_that_are_not_yet_noted(guards):
    guards.typed.checksums.outcomes += 5, 1, 8
    guards.replay._withheld += 6, 1, 8
    guards.replay.forget_state()
    guards.replay.restore(list(guards.snapshot()))
    guards.replay.end()

    assert guards.typed.checksums.outcomes == []
