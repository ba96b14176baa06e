"""The marks of a rollout's leader: which one serves as a fence, and when it logs others for provisional replicas."""

import pytest

from quorate.raft.features import RELEASE_LEVEL
from quorate.typed.releases.entries import Mark, Seal, encode
from quorate.typed.releases.in_force import Digest
from quorate.typed.releases.switching import MARK_MS, MARK_PAUSE
from tests.typed.leaders import NEW, Leader
from tests.typed.rollouts import new_shop

pytestmark = pytest.mark.contract("T5")


@pytest.fixture
def shop():
    with new_shop() as shop:
        yield shop


def step_after(leader, pause_ms):
    return leader.step(pause_ms / leader.cluster.election_timeout_ms)


def log_mark(leader, after_ms=2 * MARK_MS):
    """Have a mark logged for n3; return the leader's digest, which is incomplete."""
    leader.hear("n3", wants_mark=True)
    step_after(leader, after_ms)
    assert leader.last_entry == Mark()
    leader.release.digest = Digest(leader.typed, leader.node.log.last_index)
    return leader.release.digest


def assert_next_mark_after(leader, pause_ms):
    last_index = leader.node.log.last_index
    step_after(leader, pause_ms - 1)
    assert leader.node.log.last_index == last_index
    step_after(leader, 1)
    assert (leader.node.log.last_index, leader.last_entry) == (last_index + 1, Mark())


# Between switches


@pytest.mark.parametrize(("digest_ms", "pause_ms"), [(10, MARK_MS), (100, 100 * MARK_PAUSE)])
def test_mark_is_sealed_when_its_digest_is_complete_and_a_slow_digest_delays_the_next(shop, digest_ms, pause_ms):
    leader = Leader(shop, None, None, NEW)
    digest = log_mark(leader)
    step_after(leader, digest_ms)
    assert not leader.switching.has_work()

    digest.finish()
    assert leader.switching.has_work()
    leader.step()
    assert leader.last_entry == Seal(digest.mark_index, digest.state, digest.results)
    assert_next_mark_after(leader, pause_ms)


def test_mark_that_is_applied_without_a_digest_is_replaced_after_a_pause(shop):
    leader = Leader(shop, None, None, NEW)
    log_mark(leader)
    leader.release.digest = None
    leader.step(1)

    assert_next_mark_after(leader, MARK_MS)


@pytest.mark.parametrize(
    ("id", "fields"),
    [("n3", {"code": None}), ("n2", {"code": NEW}), ("n1", {"is_lost": True})],
    ids=["the rollout ends", "a switch begins", "the leader hands over"],
)
def test_pending_mark_is_not_sealed_after_an_interruption(shop, id, fields):
    leader = Leader(shop, None, None, NEW)
    digest = log_mark(leader)
    before = dict(leader.reports)
    leader.hear(id, **{name: value or leader.release.code for name, value in fields.items()})
    leader.step()
    leader.reports = before
    leader.node.transfer = None
    digest.finish()
    leader.step()

    assert leader.last_entry == Mark()


def test_member_that_has_failed_to_take_the_lead_is_still_passed_over_after_a_seal(shop):
    leader = Leader(shop, None, None, None)
    step_after(leader, MARK_MS)
    leader.hear("n1", is_certain=False, is_lost=True)
    assert leader.fail_transfers(1) == ["n2"]
    leader.hear("n1", is_lost=False)
    log_mark(leader, after_ms=0).finish()
    leader.step()

    assert leader.switching.successor() == "n3"


# The fence


@pytest.mark.parametrize(
    ("entries", "is_inherited", "is_reused"),
    [([Mark()], True, True), ([Mark(), Seal(1, b"", b"")], True, True), ([], True, False), ([Mark()], False, False)],
)
def test_mark_of_an_earlier_leader_serves_as_the_first_fence_only(shop, entries, is_inherited, is_reused):
    node = shop.cluster.node("n1")
    indexes = [node.leading.propose(encode(entry), node.now) for entry in entries]
    if is_inherited:
        shop.cluster.elect("n2")
        shop.cluster.elect("n1")
    leader = Leader(shop, None, NEW, NEW)
    fresh_index = node.log.last_index + 1
    first = leader.step().fence_index
    assert first == (indexes[0] if is_reused else fresh_index)

    leader.hear("n3", is_leaving=True)
    assert not leader.step().fence_index
    leader.hear("n3", is_leaving=False)
    assert leader.step().fence_index > first


def test_fence_is_given_up_and_logged_again_when_the_feature_level_rises(monkeypatch):
    with new_shop(feature_level=RELEASE_LEVEL) as shop:
        leader = Leader(shop, None, NEW, NEW)
        first = leader.step().fence_index
        for id in leader.reports:
            monkeypatch.setattr(shop.cluster.node(id).config, "feature_level", RELEASE_LEVEL + 1)
        shop.cluster.run_until(lambda: leader.node.configuration.feature_level > RELEASE_LEVEL)
        leader.node.leading.transfers.begin(0, "n2", leader.now)  # no mark can be logged meanwhile
        assert not leader.step().fence_index

        leader.node.transfer = None
        assert leader.step().fence_index > first
