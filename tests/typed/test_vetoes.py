"""Whose replay may become the cluster's state, once every holder has been killed."""

from io import StringIO

import pytest

from quorate.typed.releases import evidence, switching
from quorate.typed.releases.entries import Switch, backwards
from tests.deploys.releases import Releases
from tests.support.scenario import Scenario
from tests.typed import rollouts
from tests.typed.rollouts import DEARER, REFACTORED, SHOP, Shop, compiled, new_shop

pytestmark = [pytest.mark.contract("T5"), pytest.mark.usefixtures("no_idle_snapshots")]

ALL = "n1", "n2", "n3"
REFUSED = "start the release that wrote it"
WITH_INDEX = SHOP.replace("    total: int", "    total: int\n    tips: dict[int, list[int]]").replace(
    "int) -> None:\n", "int) -> None:\n        self.tips.setdefault(cents, []).append(self.total)\n"
)
REMINDING = SHOP.replace(
    "    @query", "    @command\n    def later(self) -> None:\n        self.alarm(50, self.tip, 20)\n\n    @query"
)


@pytest.fixture
def shop():
    with new_shop(snapshot_entries=10_000) as shop:
        yield shop


def lose_notes(shop, id):
    shop.cluster.kill(id)
    shop.cluster.host(id).notes.replace(b"")


def expect_refusal(shop, words, *ids):
    shop.cluster.run_until(lambda: all(words in shop.why_not_ready(id) for id in ids))
    shop.cluster.run(5000)
    assert not any(shop.cluster.node(id).leading and shop.cluster.node(id).may_propose() for id in ids)


@pytest.mark.parametrize("absent", [(), ("n3",)], ids=["all are up", "one is down"])
def test_first_command_follows_the_first_switch(absent):
    releases = Releases(compiled(SHOP))
    with Scenario(3, machine=releases) as cluster:
        shop = Shop(cluster, releases)
        cluster.kill(*absent)
        cluster.elect("n1")

        assert shop.call("pay", 100) == 90

        entries = [each for _, each in backwards(cluster.node("n1").log)]
        assert entries[0] is None
        assert any(isinstance(each, Switch) for each in entries)
        cluster.abandon()


def test_first_command_does_not_wait_for_a_member_whose_disk_has_stalled():
    releases = Releases(compiled(SHOP))
    with Scenario(3, machine=releases) as cluster:
        shop = Shop(cluster, releases)
        nodes = [cluster.node(id) for id in ALL]
        cluster.run_until(lambda: all(node.term and node.outbox.hard_state_is_durable for node in nodes))
        cluster.run_until(cluster.leader)
        cluster.stall_disk(next(node.id for node in nodes if not node.leading), 600_000)
        cluster.run(5 * cluster.election_timeout_ms)

        assert shop.call("pay", 100) == 90
        cluster.abandon()


def test_first_command_waits_until_the_replicas_have_one_class_and_says_so():
    releases = Releases(compiled(SHOP))
    releases.classes["n3"] = compiled(WITH_INDEX)
    with Scenario(3, machine=releases) as cluster:
        shop = Shop(cluster, releases)
        cluster.elect("n1")
        outcome = cluster.propose(payload=shop.machine("n1")._typed.calls["pay"].encode((100,), {}))

        cluster.expect_settled(outcome)

        assert "have the same class; finish the deploy" in str(outcome.error)
        shop.deploy(WITH_INDEX, "n1", "n2")
        assert shop.call("pay", 100) == 90
        cluster.abandon()


def test_effect_of_a_command_without_a_result_is_checked(shop):
    shop.call("tip", 100)

    shop.start(SHOP.replace("None:\n        self.total += cents - FEE", "None:\n        self.total += cents"), *ALL)

    expect_refusal(shop, f"changes the effect of tip; {REFUSED}", *ALL)
    shop.deploy(SHOP, "n2")
    shop.wait_ready(*ALL)
    assert shop.query("n1", "revenue") == 180


@pytest.mark.parametrize("edit", ["self.total += cents", "raise ValueError"])
def test_effect_of_an_alarm_is_checked(shop, edit):
    shop.deploy(REMINDING, *ALL)
    shop.call("later")
    shop.cluster.run_until(lambda: shop.machine(shop.cluster.leader()).total == 100)

    shop.start(REMINDING.replace("None:\n        self.total += cents - FEE", f"None:\n        {edit}"), *ALL)

    expect_refusal(shop, f"changes the effect of tip; {REFUSED}", *ALL)


@pytest.mark.parametrize("source", [REFACTORED, WITH_INDEX], ids=["a refactoring", "a new field"])
def test_harmless_edit_starts_by_itself(shop, source):
    for _ in range(3):
        shop.call("tip", 100)

    shop.deploy(source, *ALL)

    assert shop.query("n1", "revenue") == 360


def test_edit_that_fills_a_new_field_of_a_record_starts_by_itself(shop):
    till = "@dataclass\nclass Till:\n    cents: int = 0\n{}\nclass Shop("
    source = "from dataclasses import dataclass\n" + SHOP.replace("class Shop(", till)
    source = source.replace("    total: int", "    total: int\n    till: Till")
    source = source.replace("int) -> None:\n", "int) -> None:\n        self.till.cents += cents{}\n")
    shop.deploy(source.format("", ""), *ALL)
    shop.call("tip", 100)

    added = "    tips: list[int] = field(default_factory=list)", "; self.till.tips.append(cents)"
    shop.deploy("from dataclasses import field\n" + source.format(*added), *ALL)

    assert shop.query("n1", "revenue") == 180


def test_rollback_replays_an_alarm_whose_record_has_an_unused_new_field(shop):
    till = "@dataclass\nclass Till:\n    cents: int = 0\n{}\nclass Shop("
    source = "from dataclasses import dataclass\n" + REMINDING.replace("class Shop(", till)
    source = source.replace("self.tip, 20)", "self.empty, Till(20))")
    source = source.replace(
        "    @query", "    def empty(self, till: Till) -> None:\n        self.total += till.cents\n\n    @query"
    )
    shop.deploy(source.format(""), *ALL)
    shop.deploy(source.format("    note: str = ''"), *ALL)
    shop.call("later")
    shop.cluster.run(500)

    shop.deploy(source.format(""), *ALL)

    assert shop.query("n1", "revenue") == 110


@pytest.fixture
def _short_reports(monkeypatch):
    monkeypatch.setattr(evidence, "MAX_KEPT", 2)
    monkeypatch.setattr(switching, "MAX_KEPT", 2)


@pytest.mark.usefixtures("_short_reports")
@pytest.mark.parametrize(
    "own", [DEARER, SHOP.replace("FEE = 10", "FEE = 15"), REFACTORED], ids=["same", "other", "right"]
)
def test_one_member_with_records_vetoes_those_that_have_none(shop, own):
    for _ in range(3):
        shop.call("nothing")
    lose_notes(shop, "n2")
    lose_notes(shop, "n3")

    shop.start(own, "n1")
    shop.start(DEARER, "n2", "n3")

    if own is REFACTORED:
        shop.wait_ready(*ALL)  # its own replay is adopted
    else:
        expect_refusal(shop, REFUSED, *ALL)
        shop.deploy(REFACTORED, *ALL)
    assert shop.query("n2", "revenue") == 90


@pytest.fixture
def fees(monkeypatch):
    """A fee for each member that no release's name covers."""
    source = SHOP.replace("cents - FEE", "cents - int(SETTING.getvalue())")

    def start(shop, fee, *ids):
        for id in ids:
            names = {"__name__": "shop", "SETTING": StringIO(str(fee))}
            exec(source, names)
            monkeypatch.setattr(rollouts, "compiled", lambda _, names=names: names["Shop"])
            shop.start(source, id)

    return start


@pytest.fixture
def cached(shop, fees):
    fees(shop, 10, *ALL)
    shop.wait_ready(*ALL)
    assert shop.call("pay", 100) == 180
    shop.cluster.run(500)
    return shop


def test_holder_whose_replay_differs_fetches_the_state_of_a_healthy_majority(cached, fees):
    fees(cached, 12, "n2")

    cached.wait_ready("n2")

    assert cached.machine("n2").total == 180
    assert cached.status("n2")["transfers"] == 1


@pytest.mark.parametrize("has_notes", [True, False])
def test_holders_whose_replays_differ_take_no_state_from_a_minority(cached, fees, has_notes):
    if not has_notes:
        lose_notes(cached, "n3")

    fees(cached, 12, *ALL)

    expect_refusal(cached, "so something that Shop uses has changed", "n1", "n2")
    fees(cached, 10, *ALL)
    cached.wait_ready(*ALL)
    assert cached.query("n1", "revenue") == 180
