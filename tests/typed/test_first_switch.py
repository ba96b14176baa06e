"""A member gets edited code while it still has to replay a command from before the first switch."""

import pytest

from quorate.actors.errors import ReplayDiffers
from quorate.raft.messages import Append
from quorate.typed.releases.entries import backwards
from quorate.typed.releases.rollout import Rollout
from tests.deploys.releases import Releases
from tests.support.scenario import Scenario
from tests.typed.rollouts import DEARER, SHOP, Shop, compiled

pytestmark = [pytest.mark.contract("T5"), pytest.mark.usefixtures("no_idle_snapshots", "early_commands")]

DEAREST = SHOP.replace("FEE = 10", "FEE = 15")


@pytest.fixture
def shop(request):
    """A cluster that has taken 90 cents, and whose leader n1 is about to log the first switch."""
    releases = Releases(compiled(SHOP))
    with Scenario(5, machine=releases) as cluster:
        shop = Shop(cluster, releases)
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(Rollout, "_owes_first_switch", lambda self: False)
            cluster.elect("n1")
            cluster.run(2000)
            cluster.kill(*getattr(request, "param", ()))
            assert shop.call("pay", 100) == 90
            cluster.run(500)
        cluster.host("n5").failing_snapshots = 1.0
        yield shop
        cluster.abandon()


def test_member_fetches_the_state_if_the_switch_is_committed(shop):
    shop.wait_ready("n5")

    shop.deploy(DEARER, "n5")

    shop.cluster.run_until(lambda: shop.machine("n5").total == 90)
    assert shop.call("pay", 100) == 180


def test_member_is_refused_if_the_switch_is_lost(shop, monkeypatch):
    cluster = shop.cluster
    for id in ("n2", "n3", "n4"):
        cluster.drop(Append, sender="n1", receiver=id)
    cluster.run_until(lambda: any(entry for _, entry in backwards(cluster.node("n5").log)))
    cluster.run(50)
    shop.start(DEARER, "n5")
    cluster.run_until(lambda: shop.machine("n5").total == 88)
    monkeypatch.setattr(Rollout, "_owes_first_switch", lambda self: False)
    cluster.drop(sender="n5", matches=lambda _: cluster.leader() is None)

    cluster.kill("n1")

    with pytest.raises(ReplayDiffers, match="start the release that wrote it"):
        cluster.run(10_000)


@pytest.mark.parametrize("shop", [["n4"]], indirect=True, ids=["n4 is down"])
@pytest.mark.parametrize("code", [DEARER, DEAREST], ids=["the same edit", "another edit"])
def test_member_without_notes_does_not_overrule_those_that_have_them(shop, code):
    cluster = shop.cluster
    holders = ("n1", "n2", "n3", "n5")
    for id in holders:
        cluster.fail_snapshots(id)
    shop.wait_ready(*holders)
    cluster.kill(*holders)
    for id in holders:
        cluster.fail_snapshots(id, 0)

    shop.start(DEARER, *holders)
    shop.start(code, "n4")

    cluster.run_until(lambda: "start the release that wrote it" in shop.why_not_ready("n2"))
    shop.deploy(SHOP, "n1")
    shop.wait_ready(*holders, "n4")
    assert shop.query("n2", "revenue") == 90
