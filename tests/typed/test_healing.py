"""A replica that differs takes the state that the log explains."""

import pytest

from quorate.raft.members.checksum_comparison import AUDIT, ChecksumReport
from quorate.typed.releases.healing import MAX_HEALS
from quorate.typed.safety import audit
from tests.support.logs import captured_log
from tests.typed.rollouts import DEARER, new_shop

pytestmark = pytest.mark.contract("M16")

ALL = ("n1", "n2", "n3")
RARELY_MS = 5000
OFTEN_SAVED = {"compare_ms": RARELY_MS, "snapshot_entries": 10, "snapshot_tail_entries": 0}


@pytest.fixture
def shop():
    with new_shop(compare_ms=2000) as shop:
        yield shop


def corrupt(shop, command, **amounts):
    for id, amount in amounts.items():
        shop.machine(id).total += amount
    shop.call(command, 100)
    shop.call(command, 100)
    shop.cluster.run(5000)


@pytest.mark.parametrize(("id", "command"), [("n3", "pay"), ("n3", "tip"), ("n1", "pay"), ("n1", "tip")])
def test_replica_that_differs_heals_and_keeps_a_copy(shop, id, command):
    with captured_log() as lines:
        corrupt(shop, command, **{id: 1})

    assert [shop.machine(each).total for each in ALL] == [270] * 3
    assert shop.status(id)["heals"] == 1
    assert b"\xa5total\xcd\x01\x0f" in shop.cluster.host(id).notes.kept_state  # 271
    assert [line for line in lines if line.startswith("ERROR Shop has diverged") and "the field total" in line]


def test_leader_that_has_healed_passes_its_state_on_to_the_next_release(shop):
    cluster = shop.cluster
    corrupt(shop, "tip", n1=1)
    cluster.expect_success(cluster.transfer("n1"))
    cluster.kill("n3")
    assert shop.call("pay", 100) == 360

    shop.deploy(DEARER, "n2", "n3")

    assert shop.call("pay", 100) == 448


def test_replica_that_keeps_differing_stops(shop):
    for _ in range(MAX_HEALS):
        corrupt(shop, "tip", n3=1)
    assert not shop.stopped

    corrupt(shop, "tip", n3=1)

    assert shop.stopped == ["n3"]


def totals(shop):
    return [shop.machine(id).total for id in ALL]


def heals(shop):
    return [shop.status(id)["heals"] for id in ALL]


@pytest.mark.parametrize("command", ["pay", "tip"])
@pytest.mark.parametrize("right", ["n1", "n3"])
def test_majority_that_was_changed_outside_the_log_heals_towards_the_minority(shop, right, command):
    with captured_log() as lines:
        corrupt(shop, command, **{id: 1 for id in ALL if id != right})

    assert totals(shop) == [270] * 3
    assert heals(shop) == [int(id != right) for id in ALL]
    assert [line for line in lines if "differs from a replay of its own log in the field total" in line]
    assert shop.call("pay", 100) == 360


def corrupt_and_save(shop):
    """Change n1 and n2 between two comparisons, and write until their snapshots have the change."""
    cluster = shop.cluster
    cluster.run(2 * RARELY_MS)
    for id in ("n1", "n2"):
        shop.machine(id).total += 1
    changed_index = cluster.node("n1").log.last_index
    for _ in range(30):
        shop.call("tip", 10)
    cluster.run(1000)
    assert all(cluster.node(id).log.base_index > changed_index for id in ALL)
    assert totals(shop) == [91, 91, 90]


def test_snapshots_that_have_saved_the_change_do_not_vouch_for_it():
    with new_shop(**OFTEN_SAVED) as shop:
        corrupt_and_save(shop)
        shop.cluster.run(2 * RARELY_MS)

        assert totals(shop) == [90] * 3


def test_follower_survives_a_save_that_ends_while_it_restores_the_leaders_snapshot(monkeypatch):
    with new_shop(**OFTEN_SAVED) as shop:
        cluster = shop.cluster
        disk = cluster.host("n3").disk
        end_save = disk._saved
        held = []
        monkeypatch.setattr(disk, "_saved", lambda *save: held.append(save))
        while not held:
            shop.call("tip", 10)
        monkeypatch.undo()
        cluster.isolate("n3")
        for _ in range(30):
            shop.call("tip", 10)
        cluster.slow_restores("n3", 1000)
        cluster.heal()
        cluster.run_until(lambda: cluster.node("n3").snapshots.restoring is not None)

        end_save(*held[0])
        cluster.run(3000)

        assert not shop.stopped
        assert len(set(totals(shop))) == 1


def test_audit_whose_reports_are_lost_is_repeated_from_the_same_snapshot():
    with new_shop(**OFTEN_SAVED) as shop:
        corrupt_and_save(shop)
        lost = shop.cluster.drop(ChecksumReport, matches=lambda report: report.kind == AUDIT)
        shop.cluster.run(3 * RARELY_MS)
        assert totals(shop) == [91, 91, 90]

        shop.cluster.release(lost)
        shop.cluster.run(2 * RARELY_MS)

        assert totals(shop) == [90] * 3


def test_majority_decides_if_the_log_since_the_last_comparison_was_too_long_to_keep(monkeypatch):
    monkeypatch.setattr(audit, "MAX_KEPT_BYTES", 1000)
    with new_shop(**OFTEN_SAVED) as shop:
        corrupt_and_save(shop)
        shop.cluster.run(2 * RARELY_MS)

        assert totals(shop) == [91] * 3


def test_nothing_is_overwritten_if_no_replica_has_the_state_that_the_log_explains(shop):
    corrupt(shop, "tip", n1=1, n2=1, n3=2)

    assert totals(shop) == [271, 271, 272]
    assert ["diverged" in shop.why_not_ready(id) for id in ALL] == [False, False, True]


def test_majority_decides_without_an_audit_below_level_8():
    with new_shop(compare_ms=2000, feature_level=7) as shop:
        corrupt(shop, "pay", n2=1, n3=1)

        assert totals(shop) == [271] * 3
        assert b"\xa5total\xcd\x01\x0e" in shop.cluster.host("n1").notes.kept_state  # 270


def test_nothing_is_overwritten_without_a_majority(shop):
    corrupt(shop, "tip", n2=1, n3=2)

    assert [shop.machine(id).total for id in ALL] == [270, 271, 272]
    assert ["diverged" in shop.why_not_ready(id) for id in ALL] == [False, True, True]


def test_results_that_differ_while_the_states_agree_are_no_divergence(shop):
    with captured_log() as lines:
        for _ in range(3):
            shop.call("clock")
            shop.cluster.run(2000)

    assert [shop.why_not_ready(id) for id in ALL] == [""] * 3
    assert not [line for line in lines if line.startswith("ERROR")]
