"""A running replica outlasts a value that only the next release can read."""

import pytest

from quorate import SchemaDiffers
from quorate.actors.runtime.gevent_actor import describe
from quorate.raft.errors import ReadFailed
from tests.typed.rollouts import SHOP, new_shop

pytestmark = pytest.mark.contract("T4")

NULLABLE = SHOP.replace("total: int", "total: int | None").replace(
    "None:\n        self.total += cents - FEE", "None:\n        self.total = cents or None"
)


@pytest.fixture
def shop():
    """n1 has the previous release, and has fetched a state with None in it."""
    with new_shop() as shop:
        shop.deploy(NULLABLE, "n3")
        shop.deploy(NULLABLE, "n2")
        shop.call("tip", 0)
        shop.cluster.run(3000)
        assert shop.status("n1")["transfers"]
        yield shop


def test_replica_votes_and_passes_queries_on_until_it_is_replaced(shop):
    shop.cluster.kill("n3")
    shop.call("tip", 0)

    assert not shop.why_not_ready("n1")
    assert isinstance(shop.query("n1", "revenue"), ReadFailed)
    shop.deploy(NULLABLE, "n1")
    assert shop.machine("n1").total is None


def test_rollback_works_once_the_value_is_gone(shop):
    shop.call("tip", 7)
    shop.cluster.run(3000)

    shop.deploy(SHOP, "n2", "n3")

    assert shop.call("pay", 100) == 97


def test_rollback_is_refused_while_the_value_is_there(shop):
    with pytest.raises(SchemaDiffers, match="until no such value is left") as refusal:
        shop.deploy(SHOP, "n2")

    assert describe(refusal.value).startswith("SchemaDiffers: ")


def test_outdated_field_is_not_adopted_when_the_code_in_force_is_gone():
    with new_shop(witnesses=["n3"]) as shop:
        shop.deploy(NULLABLE, "n1", "n2")
        shop.deploy(SHOP, "n1")
        shop.call("tip", 0)
        shop.cluster.run(3000)

        shop.cluster.kill("n2")
        shop.cluster.run_until(lambda: "total" in shop.why_not_ready("n1"))

        shop.deploy(NULLABLE, "n2")
        shop.deploy(NULLABLE, "n1")
        assert shop.machine("n1").total is None
