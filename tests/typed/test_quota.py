"""Beyond its quota, a typed machine refuses the commands that do not delete."""

import os
from collections import Counter
from unittest.mock import Mock

import pytest

from quorate import Simulation, StateTooLarge
from quorate.actors.quota_warnings import quota_warnings
from quorate.raft.machines import machine_quota
from quorate.raft.machines.session_commands import in_session, register
from quorate.transport_sim.world.machine import addressed
from quorate.typed.quota import meter, size
from tests.deploys.releases import Releases
from tests.support.scenario import Scenario
from tests.typed.rollouts import Shop, compiled

pytestmark = pytest.mark.contract("N13")

ALL = ("n1", "n2", "n3")
QUOTA = 100_000
NOTICE_MS = 1500
AT_LEVEL_6 = {"programs": dict.fromkeys(ALL, 6)}
SHELVES = """
from quorate import Machine, command, query

class Shop(Machine):
    shelves: dict[int, bytes]

    @command
    def stock(self, first: int, count: int, size: int) -> int:
        self.shelves.update(dict.fromkeys(range(first, first + count), bytes(size)))
        return len(self.shelves)

    @command(frees=True)
    def clear(self, first: int, count: int) -> None:
        for each in range(first, first + count):
            self.shelves.pop(each, None)

    @command
    def clear_later(self, after_ms: int) -> None:
        self.alarm(after_ms, self.clear, 0, 1000)

    @query
    def count(self) -> int:
        return len(self.shelves)
"""
Shelves = compiled(SHELVES)


@pytest.fixture(autouse=True)
def small_default(monkeypatch):
    monkeypatch.setattr(meter, "DEFAULT_BYTES", QUOTA)


@pytest.fixture
def shop(request):
    releases = Releases(Shelves)
    with Scenario(machine=releases, **getattr(request, "param", {"nodes": 3})) as cluster:
        shop = Shop(cluster, releases)
        cluster.elect("n1")
        cluster.run(NOTICE_MS)
        yield shop
        assert not shop.refusals and not shop.stopped
        cluster.abandon()


def is_full(shop):
    shop.cluster.run(NOTICE_MS)
    try:
        shop.call("stock", 0, 0, 0)
    except StateTooLarge:
        return True
    return False


def fill(shop):
    shop.call("stock", 0, 100, 1000)
    assert is_full(shop)


@pytest.mark.parametrize("shop", [{"nodes": 1}, {"nodes": 3}], indirect=True, ids=["alone", "three"])
def test_full_machine_says_why_and_can_be_read_and_emptied(shop):
    fill(shop)
    with pytest.raises(StateTooLarge, match="reached 110,660 bytes, and its quota is 100,000; delete data with"):
        shop.call("stock", 100, 1, 0)
    assert shop.query("n1", "count") == 100

    shop.call("clear", 0, 20)
    assert not is_full(shop)


def test_alarms_fire_in_a_full_machine(shop):
    shop.call("clear_later", 3000)
    fill(shop)
    shop.cluster.run(3000)
    assert not is_full(shop)


@pytest.mark.parametrize("quota", [2 * QUOTA, None])
def test_raised_quota_takes_effect_at_once(shop, quota):
    fill(shop)
    shop.submit(machine_quota.set_quota(quota))
    assert shop.call("stock", 100, 1, 0) == 101
    assert not is_full(shop)

    shop.submit(machine_quota.set_quota(QUOTA))
    assert is_full(shop)


def test_retry_of_the_command_that_filled_the_machine_gets_its_result(shop):
    declared = Shelves._typed.calls["stock"]
    session = shop.submit(register()).value
    entry = in_session(session, 1, 1, addressed("script-retried", declared.encode((0, 100, 1000), {})))
    first = shop.submit(entry)
    assert is_full(shop)
    assert shop.submit(entry).value == first.value


def test_quota_survives_a_restart_from_snapshots(shop):
    shop.submit(machine_quota.set_quota(QUOTA // 10))
    shop.call("stock", 0, 20, 1000)
    assert is_full(shop)
    index = shop.cluster.node("n1").log.applied_index
    nodes = [shop.cluster.node(id) for id in ALL]
    shop.cluster.run_until(
        lambda: all(each.snapshots.newest and each.snapshots.newest.index >= index for each in nodes)
    )
    shop.deploy(SHELVES, *ALL)
    assert is_full(shop)


def test_mark_takes_effect_with_the_release_that_adds_it(shop):
    marked = SHELVES.replace("@command\n    def stock", "@command(frees=True)\n    def stock")
    fill(shop)
    shop.deploy(marked, "n3")
    with pytest.raises(StateTooLarge):
        shop.call("stock", 100, 1, 0)
    shop.deploy(marked, "n2")
    shop.deploy(marked, "n1")
    assert shop.call("stock", 200, 1, 0) == 101
    assert [shop.query(id, "count") for id in ALL] == [101] * 3


def test_mark_is_part_of_the_code_above_a_decorator_of_the_standard_library():
    marked = "import functools" + SHELVES.replace("(frees=True)", "(frees=True)\n    @functools.singledispatch")
    unmarked = marked.replace("(frees=True)", "")
    assert compiled(marked)().__quorate__.release.own_code != compiled(unmarked)().__quorate__.release.own_code


def upgrade(shop):
    for id in ALL:
        shop.cluster.upgrade(id, level=7)
        shop.cluster.run(NOTICE_MS)
    shop.wait_ready(*ALL)


@pytest.mark.parametrize("shop", [AT_LEVEL_6], indirect=True)
def test_state_that_is_too_large_at_the_upgrade_grows_until_a_quota_is_set(shop):
    shop.submit(machine_quota.set_quota(QUOTA))  # has no effect at this level
    shop.call("stock", 0, 100, 1000)
    assert not is_full(shop)
    upgrade(shop)
    assert not is_full(shop)
    shop.call("clear", 0, 30)
    assert not is_full(shop)
    shop.call("stock", 0, 100, 1000)
    assert not is_full(shop)
    (warning,) = quota_warnings({"machine": shop.cluster.host("n2").actor.behaviour.meter.status()})
    assert "111% of its quota of 100,000 bytes, which is not enforced" in warning.text

    shop.submit(machine_quota.set_quota(QUOTA))
    assert is_full(shop)


@pytest.mark.parametrize("shop", [AT_LEVEL_6], indirect=True)
def test_state_that_fits_at_the_upgrade_gets_the_default(shop):
    shop.call("stock", 0, 10, 1000)
    upgrade(shop)
    assert not is_full(shop)
    fill(shop)


def test_data_that_no_sample_sees_is_counted(shop):
    shop.call("stock", 0, 200, 0)
    shop.call("stock", 100, 1, QUOTA)
    assert shop.machine("n1").__quorate__.estimate_size().size_bytes < QUOTA / 2
    shop.cluster.run_until(lambda: shop.machine("n1").__quorate__.quota.full_bytes, 2 * meter.MAX_REST_MS)
    shop.call("clear", 100, 1)
    assert not is_full(shop)


def test_misleading_samples_cause_ever_fewer_counts(shop, monkeypatch):
    shop.call("stock", 0, 300, 0)
    shop.call("stock", 0, 1, QUOTA // 50)
    counts = Mock(wraps=size.count)
    monkeypatch.setattr(size, "count", counts)
    for round in range(30):  # the same data moves into the sample, and out again
        shop.call("stock", 0, 1, round % 2 * QUOTA // 2)
        shop.call("stock", 150, 1, (1 - round % 2) * QUOTA // 2)
        shop.cluster.run(2 * meter.CLOSE_ESTIMATE_MS)
    assert counts.call_count < len(ALL) * 10


def test_misleading_sample_refuses_nothing(shop):
    shop.call("stock", 0, 300, 0)
    shop.call("stock", 0, 1, QUOTA // 2)
    assert shop.machine("n1").__quorate__.estimate_size().size_bytes > 2 * QUOTA
    assert not is_full(shop)


@pytest.mark.long
def test_replicas_refuse_the_same_commands_under_faults(monkeypatch):
    seeds = range(int(os.environ.get("QUORATE_SEEDS", "6")))
    monkeypatch.setattr(meter, "DEFAULT_BYTES", 3000)
    monkeypatch.setattr(meter, "ESTIMATE_MS", 20)
    monkeypatch.setattr(size, "SAMPLE_ITEMS", 2)
    seen = Counter()

    def hoard(client):
        shop = Shelves.on(client)
        was_refused = False
        while True:
            try:
                yield shop.stock(client.rng.between(0, 20), 3, client.rng.between(0, 400))
                seen["recoveries"] += was_refused
                was_refused = False
            except StateTooLarge:
                was_refused = True
                yield shop.clear(client.rng.between(0, 10), 12)
            yield client.sleep(client.rng.unit() / 10)

    for seed in seeds:
        Simulation(seed, (3, 5, 1)[seed % 3], seconds=4, machine=Shelves, clients=[hoard, hoard]).run().check()
    assert seen["recoveries"] >= len(seeds)


def test_count_that_meets_a_changed_collection_is_repeated(shop, monkeypatch):
    disturbed = Mock(side_effect=RuntimeError("dictionary changed size during iteration"))
    with monkeypatch.context() as patch:
        patch.setattr(size, "count", disturbed)
        shop.call("stock", 0, 200, 1000)
        shop.cluster.run(NOTICE_MS)
    assert disturbed.called

    shop.cluster.run(meter.ROUTINE_REST * meter.MIN_COUNT_MS)

    assert is_full(shop)
