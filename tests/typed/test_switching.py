"""Each decision of a rollout's leader, from reports that the test writes. The leader n1 and its log are real."""

import pytest

from quorate.actors.errors import ReplayDiffers
from quorate.raft.changes import LEARNER, REMOVED, VOTER, Change
from quorate.raft.errors import ChangeInProgress, InvalidChange
from quorate.typed.releases.entries import Mark, Seal, encode
from quorate.typed.releases.evidence import MAX_KEPT
from quorate.typed.releases.phases import Marked, Sealed
from quorate.typed.releases.reports import NO_PLAN, Plan
from quorate.typed.releases.switching import MARK_MS, MAX_TRANSFERS
from quorate.typed.releases.trust import Authoritative, Provisional
from tests.support.logs import captured_log
from tests.typed.leaders import NEW, THIRD, Leader, at_fence, replaying
from tests.typed.rollouts import new_shop

pytestmark = pytest.mark.contract("T5")


@pytest.fixture
def shop():
    with new_shop() as shop:
        yield shop


# Which code


@pytest.mark.parametrize(
    ("codes", "target"),
    [
        ((None, NEW, NEW), NEW),
        ((None, NEW, None), b""),
        ((None, NEW, THIRD), b""),
        ((None, NEW, "absent"), b""),
        ((NEW, NEW, "absent"), NEW),
        ((NEW, THIRD, None), b""),
        ((NEW, THIRD, THIRD), THIRD),
        ((NEW, THIRD, b"fourth"), NEW),
    ],
)
def test_target_is_the_code_of_the_majority_or_else_of_a_leader_without_holders(shop, codes, target):
    assert Leader(shop, *codes).step().target == target


@pytest.mark.parametrize("fields", [{"is_leaving": True}, {"is_offered": False}])
def test_serving_leader_does_not_count_a_replica_that_leaves_or_replays(shop, fields):
    leader = Leader(shop, None, NEW, NEW)
    leader.hear("n3", **fields)

    assert not leader.step().target


def test_majority_that_objects_to_the_state_starts_no_switch(shop):
    leader = Leader(shop, None, NEW, NEW)
    leader.hear("n2 n3", objection="no")
    plan = leader.step()

    assert (plan.target, plan.is_switching) == (b"", False)


def test_serving_leader_that_gives_up_its_vote_starts_no_switch_to_a_minority(shop):
    leader = Leader(shop, None, NEW, THIRD)
    shop.cluster.demote("n1")
    shop.cluster.run_until(lambda: not leader.node.configuration.may_lead("n1"))

    assert not leader.step().target


def test_learner_with_the_code_in_force_does_not_hold_up_a_switch(shop):
    shop.cluster.expect_success(shop.cluster.demote("n2"))

    assert Leader(shop, NEW, None, THIRD).step().target == NEW


def test_leader_that_is_no_holder_waits_for_a_replay_while_another_holds(shop):
    leader = Leader(shop, NEW, NEW, None)
    leader.hear("n2", is_offered=False)

    assert not leader.step().target


def test_fence_stays_although_a_replica_replays_again(shop):
    leader = Leader(shop, None, NEW, NEW)
    leader.fence()
    leader.hear("n3", is_offered=False)

    assert leader.step().target == NEW


def test_last_holder_that_leaves_hands_over_at_once_to_a_code_without_objections(shop):
    leader = Leader(shop, None, NEW, THIRD)
    leader.hear("n1", is_leaving=True)
    leader.hear("n2", objection="no")
    leader.hear("n3", is_offered=False)
    plan = leader.step()
    assert (plan.target, plan.dismissed) == (THIRD, ())

    leader.hear("n3", objection="no")
    assert leader.step().target == NEW


def test_code_in_force_wins_among_replicas_without_a_certain_state(shop):
    leader = replaying(shop, NEW, THIRD, None)

    assert leader.step().target == leader.release.code


@pytest.mark.parametrize(("is_up", "timeouts"), [(False, 1), (True, 10)])
def test_leader_without_a_holder_waits_for_a_replica_that_may_be_one(shop, is_up, timeouts):
    if not is_up:
        shop.cluster.kill("n3")
        shop.cluster.run(2 * shop.cluster.election_timeout_ms)
    leader = Leader(shop, NEW, THIRD, "absent")

    plan = leader.step(timeouts - 0.1)
    assert (plan.target, plan.is_switching, plan.waits_for) == (b"", True, "a member with the code in force to lead")
    assert leader.step(0.2).target == NEW


def test_wait_for_a_holder_counts_from_when_the_leader_last_served(shop):
    leader = Leader(shop, None, THIRD, "absent")
    leader.step(11)
    leader.release.trust = Provisional(0)
    leader.hear("n1", is_certain=False)

    assert not leader.step(1).target


@pytest.mark.parametrize(
    ("present_ago", "has_disagreed", "is_awaited"),
    [(None, False, False), (None, True, True), (0.9, False, True), (1.1, False, False)],
)
def test_silent_replica_is_awaited_longer_if_its_disk_stalls_or_the_code_has_disagreed(
    shop, present_ago, has_disagreed, is_awaited
):
    shop.cluster.kill("n3")
    leader = replaying(shop, NEW, NEW, "absent")
    leader.fence()
    leader.step(2)
    leader.fence(n1=at_fence(), n2=at_fence(has_disagreed=has_disagreed))
    if present_ago:
        leader.switching.present_ms["n3"] = leader.now - present_ago * shop.cluster.election_timeout_ms

    assert (leader.step().waits_for == "the state of n3") == is_awaited


@pytest.mark.parametrize(("is_up", "target"), [(True, b""), (False, NEW)])
def test_replica_that_restores_is_awaited_for_as_long_as_it_is_heard(shop, is_up, target):
    if not is_up:
        shop.cluster.kill("n3")
    leader = Leader(shop, NEW, THIRD, "absent")
    leader.wait(10.1)
    leader.node.leading.progress["n3"].restoring = (1, 2)

    assert leader.step().target == target


def test_new_fence_waits_two_heartbeats_for_a_replica_whose_grace_period_is_over(shop):
    shop.cluster.kill("n3")
    leader = replaying(shop, NEW, NEW, "absent")
    leader.wait(2)
    leader.fence(n1=at_fence(), n2=at_fence())
    heartbeat = leader.node.config.heartbeat_interval_ms / shop.cluster.election_timeout_ms

    assert leader.step(1.9 * heartbeat).waits_for == "the state of n3"
    assert leader.step(0.2 * heartbeat).seal_index


# The plan


def test_plan_ends_when_all_have_the_code_in_force_and_a_certain_state(shop):
    leader = Leader(shop, None, None, None)
    assert leader.step() == NO_PLAN

    leader.hear("n3", is_certain=False)
    assert leader.step().sources == ("n2", "n1")


def test_report_expires(shop):
    leader = Leader(shop, None, None, NEW)
    leader.step()
    del leader.reports["n3"]

    assert leader.step(1.9).others == (("n3", NEW, ""),)
    assert leader.node.leading.transfers.unfit == ("n3",)
    assert leader.step(0.2) == NO_PLAN


def test_sources_are_holders_first_and_the_leaving_last(shop):
    leader = Leader(shop, None, NEW, None, diverged=["n1"])
    assert leader.step().sources == ("n3", "n1", "n2")

    leader.hear("n3", is_leaving=True)
    leader.hear("n2", is_offered=False)
    plan = leader.step()
    assert (plan.sources, plan.dismissed) == (("n1", "n3"), ("n3",))
    assert Leader(shop, None, NEW, None, diverged=["n3"]).step().sources == ("n1", "n2")


def test_last_holder_that_leaves_stays_although_its_mark_is_refused(shop):
    leader = Leader(shop, None, NEW, THIRD)
    leader.hear("n1", is_leaving=True)
    leader.node.leading.transfers.begin(0, "n2", leader.now)
    plan = leader.step()

    assert (plan.fence_index, plan.is_switching, plan.dismissed) == (0, True, ())


def test_new_leader_resumes_an_inherited_switch(shop):
    inherited = Plan(others=(("n2", NEW, ""), ("n3", NEW, "")), target=NEW)
    leader = Leader(shop, None, inherited=inherited)

    assert leader.switching.is_fenced()
    assert leader.step().target == NEW


def test_mark_is_logged_only_for_a_replica_that_wants_one_and_not_at_once(shop):
    leader = Leader(shop, None, None, NEW)
    leader.hear("n3", wants_mark=True)
    leader.step()
    leader.hear("n3", wants_mark=False)
    leader.step(MARK_MS / shop.cluster.election_timeout_ms)
    assert leader.last_entry is None

    leader.hear("n3", wants_mark=True)
    leader.step()
    assert leader.last_entry == Mark()


# The leadership


def test_leader_that_is_no_holder_hands_over_to_one_that_it_hears(shop):
    shop.cluster.kill("n2")
    leader = Leader(shop, NEW, None, None)
    leader.step(2)

    assert leader.node.transfer.target == "n3"


def test_lost_leader_hands_over_to_a_source_if_there_is_no_holder(shop):
    leader = Leader(shop, NEW, NEW, NEW)
    leader.hear("n1 n2", is_certain=False, is_lost=True)
    leader.step()

    assert leader.node.transfer.target == "n3"


@pytest.mark.parametrize(("objection", "target"), [("", NEW), ("no", b"")])
def test_leader_takes_over_after_failed_transfers_unless_it_objects(shop, objection, target):
    leader = Leader(shop, NEW, None, None)
    leader.hear("n1", objection=objection)
    asked = []
    for _ in range(MAX_TRANSFERS):
        leader.step()
        asked.append(leader.node.transfer.target)
        assert not leader.step().target  # the transfer may yet succeed
        leader.node.transfer = None

    assert asked == ["n2", "n3", "n2"]
    assert leader.step().target == target


def test_lost_leader_asks_only_holders_while_there_is_one_and_then_takes_over(shop):
    leader = Leader(shop, NEW, None, THIRD)
    leader.hear("n1", is_certain=False, is_lost=True)

    assert leader.fail_transfers() == ["n2"] * MAX_TRANSFERS
    assert leader.step().target == NEW
    assert leader.node.transfer is None


def test_lost_leader_passes_over_a_source_that_is_a_learner(shop):
    shop.cluster.expect_success(shop.cluster.demote("n2"))
    leader = Leader(shop, NEW, NEW, NEW)
    leader.hear("n1", is_certain=False, is_lost=True)

    assert leader.fail_transfers(1) == ["n3"]


def test_leader_that_leaves_does_not_take_over_after_failed_transfers(shop):
    leader = Leader(shop, NEW, None, None)
    leader.hear("n1", is_leaving=True)
    leader.fail_transfers()

    assert not leader.step().target


def test_leader_that_has_taken_over_names_a_successor_again(shop):
    leader = Leader(shop, NEW, None, None)
    leader.fail_transfers()
    leader.seal()
    leader.finish_switch()
    leader.release.trust = Authoritative()
    leader.hear("n1", code=leader.release.code)

    assert leader.step() == NO_PLAN
    assert leader.switching.successor() == "n2"


def test_any_membership_change_passes_if_no_voter_is_a_holder(shop):
    leader = Leader(shop, NEW, NEW, THIRD)
    leader.step()

    leader.switching.check_changes([Change("n3", REMOVED)], leader.now)


def test_last_holder_may_not_become_a_learner_and_is_removed_after_a_switch(shop):
    leader = Leader(shop, None, NEW, THIRD)
    leader.step()
    check = leader.switching.check_changes
    check([Change("n2", REMOVED)], leader.now)
    check([Change("n1", VOTER)], leader.now)
    with pytest.raises(InvalidChange):
        check([Change("n1", LEARNER)], leader.now)
    assert not leader.step().target

    with pytest.raises(ChangeInProgress):
        check([Change("n1", REMOVED)], leader.now)
    assert leader.step().target == NEW
    assert not leader.step(2.1).target  # nobody has tried again


# The seal


def test_certain_leader_seals_only_its_own_state(shop):
    leader = Leader(shop, None, NEW, NEW)
    leader.fence(n1=None, n2=at_fence(b"theirs"), n3=at_fence(b"theirs"))
    assert leader.step().waits_for == "the state of n1"

    leader.fence(n1=at_fence(b"own"))
    plan = leader.step()
    assert leader.last_entry == Seal(plan.fence_index, b"own", b"results", is_fence=True)


def test_provisional_leader_seals_a_certain_state_and_prefers_the_next_code(shop):
    leader = replaying(shop, NEW, None, NEW)
    leader.hear("n2 n3", is_certain=True)
    leader.fence(n1=at_fence(b"1"), n2=at_fence(b"2"), n3=at_fence(b"3"))
    plan = leader.step()

    assert leader.last_entry == Seal(plan.fence_index, b"3", b"results", is_fence=True)


def test_replica_at_the_fence_is_awaited_beyond_any_timeout_while_no_state_is_certain(shop):
    leader = replaying(shop)
    leader.fence(n1=at_fence(), n2=at_fence(), n3=None)

    for _ in range(6):
        plan = leader.step(2)
        assert (plan.waits_for, plan.fence_index) == ("the state of n3", leader.reports["n1"].fence_index)


def test_state_at_an_earlier_fence_does_not_count(shop):
    leader = replaying(shop)
    leader.fence(n1=at_fence(), n2=at_fence())
    leader.hear("n3", fence_index=1, at_fence=at_fence())

    assert leader.step().waits_for == "the state of n3"


def test_plan_names_each_awaited_replica_once(shop):
    leader = replaying(shop)
    leader.fence(n1=at_fence(), n2=None)

    assert leader.step().waits_for == "the state of n2, n3"


def test_no_replay_is_adopted_before_the_leader_has_reached_the_fence(shop):
    leader = replaying(shop)
    leader.wait(10)
    leader.fence(n2=at_fence(), n3=at_fence())

    assert leader.step(1).waits_for == "the state of n1"


@pytest.mark.parametrize(("is_certain", "warnings"), [(True, 0), (False, 1)])
def test_adopted_replay_is_logged_once_although_its_seal_is_refused_at_first(shop, is_certain, warnings):
    leader = Leader(shop, NEW, NEW, NEW, is_certain=is_certain)
    leader.fence(n1=at_fence(), n2=at_fence(), n3=at_fence())
    leader.node.leading.transfers.begin(0, "n2", leader.now)
    with captured_log() as lines:
        assert not leader.step().seal_index
        leader.node.transfer = None
        plan = leader.step()

    assert plan.waits_for == "the log entry with the state's checksums to commit"
    logged = [line for line in lines if "other code has replayed them" in line]
    assert len(logged) == warnings
    assert all(f"entries 3 to {plan.fence_index}," in line for line in logged)


@pytest.mark.parametrize(
    "earlier", [Seal(1, b"state", b"results"), Seal(1, b"", b"results", True, NEW, 2)], ids=["no replay", "unreadable"]
)
def test_earlier_seal_is_repeated_only_if_it_has_adopted_a_readable_replay(shop, earlier):
    leader = Leader(shop, NEW, NEW, NEW)
    leader.node.leading.propose(encode(earlier), leader.now)
    leader.seal(earlier.state)

    assert leader.last_entry == Seal(leader.step().fence_index, earlier.state, b"results", is_fence=True)


def test_shortest_replay_is_adopted_and_a_second_attempt_repeats_its_seal(shop):
    leader = replaying(shop)
    leader.fence(n1=at_fence(b"1"), n2=at_fence(b"2", base_index=3), n3=at_fence(b"3"))
    plan = leader.step()
    assert leader.last_entry == Seal(plan.fence_index, b"2", b"results", True, NEW, 3)

    for state, replayed_by in (b"2", NEW), (b"other", b""), (b"2", b""):
        again = Leader(shop, NEW, NEW, NEW)
        again.seal(state)
        assert (again.last_entry.mark_index, again.last_entry.replayed_by) == (again.step().fence_index, replayed_by)


OBJECTION = {"contradiction": (5, "the result of pay"), "contradicted_index": 5}
FULL = tuple((index, 1, 0) for index in range(10, 10 + MAX_KEPT))


@pytest.mark.parametrize(
    ("code", "theirs", "stays", "is_refused"),
    [
        (THIRD, OBJECTION, True, True),
        (NEW, OBJECTION, False, True),
        (THIRD, OBJECTION, False, False),
        (THIRD, OBJECTION | {"min_base_index": 5}, False, True),
        (THIRD, OBJECTION | {"contradicted_index": 2}, True, False),
        (THIRD, OBJECTION | {"accepts_loss": True}, True, False),
        (THIRD, {"recorded": ((3, 1, 8),)}, False, True),
        (THIRD, {"recorded": ((3, 1, 7), (3, 2, 8), (2, 1, 8))}, True, False),
        (THIRD, {"recorded": FULL, "state": b"other"}, True, True),
        (THIRD, {"recorded": FULL}, True, False),
        (NEW, {"recorded": FULL, "state": b"other"}, True, False),
        (THIRD, {"recorded": FULL[1:], "state": b"other"}, True, False),
        (THIRD, {"recorded": ((3, 1, 7), *FULL[1:]), "state": b"other"}, True, False),
        (THIRD, OBJECTION | {"recorded": FULL, "state": b"other"}, False, False),
    ],
)
def test_evidence_of_a_third_replica_refuses_a_replay(shop, code, theirs, stays, is_refused):
    leader = replaying(shop, NEW, NEW, code)
    replay = at_fence(replayed=((2, 1, 7), (3, 1, 7)))
    leader.fence(n1=replay, n2=None, n3=at_fence(base_index=1, **theirs))
    leader.step()
    if not stays:
        del leader.reports["n3"]
    for _ in range(4):
        leader.step(2.6)  # the grace period ends, but not the fence
    leader.fence(n2=replay)
    plan = leader.step()

    assert (bool(plan.refusal), bool(plan.seal_index)) == (is_refused, not is_refused)


def test_evidence_from_before_a_switch_refuses_no_later_replay(shop):
    leader = Leader(shop, None, NEW, NEW)
    leader.fence(n1=at_fence(), n2=at_fence(), n3=at_fence(**OBJECTION))
    leader.step()
    leader.finish_switch()
    del leader.reports["n3"]
    leader.release.trust = Provisional(0)
    leader.hear("n1 n2", code=NEW, is_certain=False)
    leader.wait(10.1)
    leader.fence(n1=at_fence(), n2=at_fence())

    assert leader.step(1).seal_index


def test_refusal_ends_when_a_holder_returns(shop):
    leader = replaying(shop, NEW, THIRD, b"fourth")
    leader.fence(n1=at_fence(**OBJECTION), n2=at_fence(), n3=at_fence())
    assert leader.step().refusal

    leader.hear("n3", code=leader.release.code, is_certain=True)
    assert not leader.step().refusal


def test_accepted_loss_is_logged(shop):
    leader = replaying(shop)
    leader.fence(n1=at_fence(**OBJECTION, accepts_loss=True), n2=at_fence(), n3=at_fence())
    with captured_log() as lines:
        assert leader.step().seal_index

    assert "ERROR replaying entry 5 changes the result of pay in Shop; accept-changes allows it" in "".join(lines)


def test_refusal_names_a_command_outlasts_the_timeout_and_dismisses_those_that_leave(shop):
    leader = replaying(shop)
    leader.hear("n3", is_leaving=True)
    unnamed = at_fence(contradiction=(4, "its result"), contradicted_index=4)
    leader.fence(n1=unnamed, n2=at_fence(**OBJECTION), n3=at_fence())
    plan = leader.step(4)
    assert "the result of pay" in plan.refusal
    assert (plan.waits_for, plan.dismissed) == ("a member with the code in force", ("n3",))

    leader.fence(n1=at_fence(), n2=at_fence())
    plan = leader.step()
    assert plan.seal_index
    assert not plan.refusal


def test_lone_replica_raises_its_refusal():
    with new_shop(1) as shop:
        leader = replaying(shop, NEW)
        leader.fence(n1=at_fence(**OBJECTION))

        with pytest.raises(ReplayDiffers, match="the result of pay"):
            leader.step(1)


def test_veto_holds_until_a_quorum_is_healthy(shop):
    leader = Leader(shop, None, None, None)
    leader.hear("n2", is_certain=False, is_lost=True, objection="it differs")
    leader.hear("n3", is_offered=False)
    plan = leader.step()
    assert (plan.sources, plan.is_switching, plan.refusal) == ((), True, "")
    assert leader.switching.is_fenced()

    leader.hear("n3", is_offered=True, is_certain=False, is_lost=True, objection="it differs")
    assert leader.step().refusal == "it differs"

    leader.hear("n3", objection="")
    plan = leader.step()
    assert (plan.sources, plan.is_switching, plan.refusal) == (("n1",), False, "")


def test_veto_becomes_the_refusal_although_a_replica_stays_absent(shop):
    leader = Leader(shop, None, None, "absent")
    leader.hear("n2", is_certain=False, is_lost=True, objection="it differs")

    assert [leader.step(each).refusal for each in (0, 10.1)] == ["", "it differs"]


def test_leader_that_leaves_during_a_veto_is_dismissed_after_the_grace_period(shop):
    leader = Leader(shop, None, None, "absent")
    leader.hear("n1", is_leaving=True)
    leader.hear("n2", is_certain=False, is_lost=True, objection="it differs")
    assert leader.step(9.9).dismissed == ()

    plan = leader.step(0.2)
    assert (plan.refusal, plan.dismissed) == ("it differs", ("n1",))


def test_switch_that_follows_a_veto_does_not_inherit_its_refusal(shop):
    leader = Leader(shop, None, None, None)
    leader.hear("n2 n3", is_certain=False, is_lost=True, objection="it differs")
    assert leader.step().refusal

    leader.hear("n2 n3", code=NEW, objection="")
    plan = leader.step()
    assert (plan.target, plan.refusal) == (NEW, "")


@pytest.mark.parametrize(("code", "is_lost"), [(NEW, True), (None, False)])
def test_only_a_lost_holder_vetoes(shop, code, is_lost):
    leader = Leader(shop, None, code, "absent")
    leader.hear("n2", is_certain=False, is_lost=is_lost, objection="no")

    assert not leader.step().is_switching


# The switch


@pytest.mark.parametrize(("saved", "switches"), [("n2", False), ("n1 n3", False), ("n1 n2", True)])
def test_switch_needs_the_state_on_the_disks_of_a_quorum_and_of_a_taker(shop, saved, switches):
    leader = Leader(shop, None, NEW, NEW)
    leader.seal()
    leader.offer_switch("n1 n2")
    leader.hear(saved, is_saved=True)
    leader.step()

    assert leader.has_switched == switches


def test_switch_is_logged_once_and_opens_the_fence_when_it_is_applied(shop):
    leader = Leader(shop, None, NEW, NEW)
    leader.seal()
    leader.offer_switch("n2")
    leader.hear("n1 n2", is_saved=True)
    leader.step(4)  # late, but complete
    last_index = leader.node.log.last_index
    assert leader.step().waits_for == "its last log entry to commit"
    assert not leader.switching.has_work()

    shop.cluster.run_until(leader.switching.has_work)
    leader.hear("n2 n3", code=leader.release.code)
    assert leader.step() == NO_PLAN
    assert leader.node.log.last_index == last_index


@pytest.mark.parametrize(
    ("own_code", "state", "can_save", "timeouts", "switches"),
    [
        (NEW, b"", True, 0, True),
        (None, b"", True, 0, False),
        (NEW, b"state", False, 0, False),
        (NEW, b"state", False, 4, True),
        (NEW, b"state", True, 4, False),
    ],
)
def test_state_that_cannot_be_saved_passes_only_without_holders(shop, own_code, state, can_save, timeouts, switches):
    leader = Leader(shop, own_code, NEW, NEW)
    leader.seal(state)
    leader.offer_switch("n2")
    leader.hear("n1 n2 n3", can_save=can_save)
    leader.step(timeouts)

    assert leader.has_switched == switches


def test_state_that_one_replica_has_saved_needs_a_quorum_however_late(shop):
    leader = Leader(shop, NEW, NEW, NEW)
    leader.seal()
    leader.offer_switch("n2")
    leader.hear("n1 n2 n3", can_save=False)
    leader.hear("n2", is_saved=True)

    assert leader.step(4).waits_for == "a quorum to save the state"


@pytest.mark.parametrize(
    ("is_contradicted", "can_save", "takers", "is_refused"),
    [(True, False, "", True), (False, False, "", False), (True, True, "", False), (True, False, "n2", False)],
)
def test_contradicted_leader_refuses_if_nobody_can_save_or_take_the_state(
    shop, is_contradicted, can_save, takers, is_refused
):
    leader = Leader(shop, NEW, NEW, NEW)
    leader.seal()
    if is_contradicted:
        leader.release.contradict(5, "the result of pay")
    leader.offer_switch(takers)
    leader.hear("n1 n2 n3", can_save=can_save)
    plan = leader.step(4)

    assert ("the result of pay" in plan.refusal) == is_refused
    assert (plan.waits_for == "a voter with the new code to have the state") == (not takers)


def test_deploy_may_continue_between_attempts_if_the_state_cannot_be_read(shop):
    leader = Leader(shop, None, NEW, NEW)
    leader.seal(b"")
    leader.step(4)
    plan = leader.step()

    assert (plan.waits_for, plan.is_switching) == ("another attempt", False)


def test_switch_is_refused_once_every_candidate_objects_to_the_sealed_state(shop):
    leader = Leader(shop, NEW, NEW, NEW)
    leader.seal()
    leader.hear("n1 n2 n3", takes_over=True)
    for fields in {"objection": ""}, {"objection": "no", "takes_over": False}:
        leader.hear("n1 n2", objection="no")
        leader.hear("n3", **fields)
        assert not leader.step().refusal

    leader.hear("n3", takes_over=True)
    assert leader.step(4).refusal == "no"
    assert isinstance(leader.switching.phase, Sealed)


def test_fence_that_times_out_is_tried_again_after_a_pause_and_for_longer(shop):
    leader = Leader(shop, None, NEW, NEW)
    leader.hear("n1", has_digest=True)
    leader.fence()
    assert leader.step(2.9).fence_index
    assert not leader.step(0.2).fence_index

    plan = leader.step(11.9)
    assert (plan.target, plan.waits_for, plan.is_switching) == (b"", "another attempt", True)
    assert leader.step(0.2).fence_index
    assert leader.step(5.9).fence_index
    assert not leader.step(0.2).fence_index


def test_fence_lasts_twenty_times_as_long_as_the_digest_of_the_leader(shop):
    leader = Leader(shop, None, NEW, NEW)
    leader.fence()
    leader.step()  # the wait for the commit does not count
    leader.step(1)
    leader.step(0.25)
    leader.hear("n1", has_digest=True)

    leader.step(6.5)
    assert isinstance(leader.switching.phase, Marked)
    assert not leader.step(0.5).fence_index
