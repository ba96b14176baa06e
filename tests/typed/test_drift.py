"""Replicas whose names differ say where, and keep serving even if they differ for good."""

import pytest

from quorate.raft.members.releases import WHICH_PARTS, ReleaseNote
from quorate.typed.releases import rollout
from tests.support.logs import captured_log
from tests.typed.rollouts import DEARER, SHOP, new_shop

pytestmark = pytest.mark.contract("T5")

ALL = ("n1", "n2", "n3")


def drifted(id):
    return f"{SHOP}\n    def on_{id}(self): pass\n"


def differs_in(shop, at):
    return {id: each["differs_in"] for id, each in shop.status(at)["others"].items()}


def test_status_and_warning_name_the_parts_that_differ_from_the_release_in_force(monkeypatch):
    monkeypatch.setattr(rollout, "MIXED_WARNING_MS", 3000)
    with new_shop() as shop, captured_log() as log:
        shop.deploy(DEARER, "n2")
        shop.deploy(drifted("n3"), "n3")
        shop.cluster.run(4000)

        assert differs_in(shop, "n1") == {"n2": ["constant FEE"], "n3": ["function Shop.on_n3"]}
        assert differs_in(shop, "n2") == {"n2": ["constant FEE"], "n3": []}
        assert any(
            "on n2 (it differs in constant FEE), n3 (it differs in function Shop.on_n3);" in each for each in log
        )
        assert any("on n2 (it differs in constant FEE), n3;" in each for each in log)


@pytest.mark.parametrize(("level", "questions"), [(7, 0), (8, 3)])
def test_each_pair_of_names_is_compared_once_and_only_from_level_8(monkeypatch, level, questions):
    kinds = []
    receive = rollout.Rollout.on_release_note

    def counting(self, note: ReleaseNote, now):
        kinds.append((note.kind, note.sender))
        receive(self, note, now)

    monkeypatch.setattr(rollout.Rollout, "on_release_note", counting)
    with new_shop(feature_level=level) as shop:
        shop.deploy(DEARER, "n3")
        shop.cluster.run(5000)

    assert len({each for each in kinds if each[0] == WHICH_PARTS}) == questions
    assert sum(kind == WHICH_PARTS for kind, _ in kinds) <= 2 * questions


@pytest.mark.parametrize("returns_after_ms", [0, 5000])
def test_three_names_that_differ_for_good_survive_kills_of_the_leader(returns_after_ms):
    with new_shop() as shop:
        cluster = shop.cluster
        for id in ("n2", "n3", "n1"):
            shop.deploy(drifted(id), id)
        payment = shop.machine("n1")._typed.calls["pay"].encode((11,), {})
        total = shop.call("pay", 11)

        for _ in range(3):
            leader = cluster.leader()
            in_flight = [cluster.propose(payload=payment) for _ in range(3)]
            cluster.run(1)
            switches = shop.status(leader)["switches"]
            cluster.kill(leader)
            cluster.run(returns_after_ms)
            if returns_after_ms:
                total = shop.call("pay", 11)
            shop.deploy(drifted(leader), leader)
            before, total = total, shop.call("pay", 11)
            cluster.run(10_000)

            assert 1 <= total - before <= 1 + len(in_flight)
            assert shop.call("pay", 10) == total
            assert {shop.status(id)["switches"] for id in ALL} in ({switches}, {switches + 1})
            assert len({shop.status(id)["own_code"] for id in ALL}) == 3
