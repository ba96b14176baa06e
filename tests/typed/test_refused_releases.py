"""A release that cannot take the state is refused, and the previous one carries on, whenever that turns out."""

import pytest

from quorate import SchemaDiffers
from quorate.raft.messages import TimeoutNow
from tests.support.logs import captured_log
from tests.typed.rollouts import DEARER, SHOP, new_shop

pytestmark = pytest.mark.contract("T4", "T5")

ALL = ("n1", "n2", "n3")
MIGRATE = """
    version = 2

    def migrate(self, before):
        self.total = 10_000 // (self.total - 180)
"""
FRAGILE = DEARER + MIGRATE  # fails after the second payment, and only then
NOTING = SHOP + "\n    notes: int\n\n    @command\n    def note(self) -> None:\n        self.notes += 1\n"
FORGETFUL = SHOP + "\n    @command\n    def note(self) -> None:\n        pass\n"


@pytest.fixture
def shop():
    with new_shop() as shop:
        yield shop


def expect_refusal(shop, source, id):
    with pytest.raises(SchemaDiffers, match=r"ZeroDivisionError|the field notes"):
        shop.deploy(source, id)


@pytest.mark.parametrize("restore_ms", [0, 300], ids=["small", "large"])
def test_canary_whose_replay_disagrees_tries_migrate_on_the_state_that_it_fetches(shop, restore_ms):
    shop.cluster.slow_restores("n3", restore_ms)
    shop.call("pay", 100)
    shop.cluster.run(100)  # the followers note the result

    expect_refusal(shop, FRAGILE, "n3")

    assert shop.call("pay", 100) == 270


def test_migrate_that_fails_at_the_switch_stops_no_member_that_was_ready(shop):
    shop.deploy(FRAGILE, "n3")
    shop.call("tip", 100)

    with captured_log() as lines:
        expect_refusal(shop, FRAGILE, "n2")
        assert shop.call("pay", 100) == 270

    assert not shop.refusals
    assert sum("cannot take over" in line and "ZeroDivisionError" in line for line in lines) == 1


def test_member_that_has_objected_takes_over_once_the_data_allows_it(shop):
    shop.deploy(FRAGILE, "n3")
    shop.call("tip", 100)
    expect_refusal(shop, FRAGILE, "n2")
    shop.deploy(SHOP, "n2")
    shop.call("tip", 100)
    shop.cluster.run(2000)

    shop.deploy(FRAGILE, "n2")
    shop.deploy(FRAGILE, "n1")

    shop.cluster.run_until(lambda: [shop.machine(id).total for id in ALL] == [10_000 // 90] * 3)


def test_leader_that_objects_keeps_trying_to_hand_over(shop):
    cluster = shop.cluster
    shop.deploy(FRAGILE, "n3")
    shop.call("tip", 100)
    handovers = cluster.drop(TimeoutNow, sender="n3")
    cluster.expect_success(cluster.transfer("n3"))
    cluster.run(10 * cluster.election_timeout_ms)

    cluster.release(handovers)

    assert shop.call("pay", 100) == 270


def test_revert_of_a_field_that_has_got_data_meanwhile_stops_no_member_that_was_ready(shop):
    shop.deploy(NOTING, *ALL)
    shop.cluster.run(6000)
    leader = shop.cluster.leader()
    canary = next(id for id in ALL if id != leader)
    shop.deploy(FORGETFUL, canary)
    shop.cluster.run(6000)
    shop.call("note")
    shop.cluster.run(10)

    expect_refusal(shop, FORGETFUL, leader)

    assert shop.call("pay", 100) == 180
    assert not shop.refusals


def test_last_holder_need_not_wait_for_a_member_that_objects_and_can_come_back():
    with new_shop(witnesses=["n3"]) as pair:
        pair.deploy(FRAGILE, "n2")
        pair.call("tip", 100)

        assert pair.cluster.host("n1").hand_over_code()
        pair.cluster.run(500)
        assert not pair.cluster.host("n1").hand_over_code()
        pair.cluster.kill("n1")
        pair.cluster.run_until(lambda: "ZeroDivisionError" in pair.why_not_ready("n2"))

        pair.deploy(SHOP, "n1")
        assert pair.call("pay", 100) == 270
        assert not pair.refusals
        assert not pair.why_not_ready("n2")
