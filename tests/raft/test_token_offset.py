"""The tokens of leader-only jobs keep growing across restores (H8)."""

import pytest

from quorate.actors.storage.bootstrap import MAX_GAP
from quorate.actors.storage.new_cluster import MAX_FLOOR
from quorate.raft.members.recovery import SKIPPED, found_new_cluster_with_a_backup
from quorate.raft.members.tenure import restored_cluster_id, token_offset
from quorate.raft.membership import Configuration
from quorate.raft.snapshot import Snapshot

pytestmark = pytest.mark.contract("H8")

NOW = 220_000_000_000_000
SECOND = 1_000_000
SUNDAY = Snapshot(100, 2, 0, Configuration(("n1",), cluster=77))
MONDAY = Snapshot(5_000_000_000, 9, 0, SUNDAY.configuration)


def restored(backup, floor, gap=SKIPPED, random=12345):
    cluster = restored_cluster_id(backup, gap, floor, random)
    return found_new_cluster_with_a_backup(backup, {"n1": 1}, {}, cluster, skipped=gap)


def token(snapshot):
    return token_offset(snapshot.configuration.cluster, snapshot.term) + snapshot.index


def test_tokens_follow_the_clock_whichever_backup_is_restored():
    first = restored(MONDAY, NOW)
    offline = Snapshot(first.index, first.term, 0, first.configuration.replaced(cluster=0))

    for seconds, backup in enumerate([SUNDAY, SUNDAY, first, offline, MONDAY], start=1):
        floor = NOW + seconds * SECOND
        assert floor <= token(restored(backup, floor)) < floor + SECOND // 50


@pytest.mark.parametrize("floor", [0, NOW - SECOND])
def test_tokens_skip_the_gap_if_the_clock_is_behind(floor):
    first = restored(SUNDAY, NOW)

    second = restored(first, floor)  # with the same random number

    assert token(second) == token(first) + SKIPPED
    assert second.configuration.cluster != first.configuration.cluster


def test_cluster_that_was_never_restored_has_no_offset_whatever_its_id():
    assert token_offset(restored(SUNDAY, NOW).configuration.cluster, SUNDAY.term) == 0


def test_cluster_that_an_earlier_release_restored_has_no_offset():
    assert token_offset(0x1234_5678_9ABC_DEF0, SKIPPED + 2) == 0


@pytest.mark.parametrize("gap", [SKIPPED, MAX_GAP])
@pytest.mark.parametrize("floor", [0, 1000, MAX_FLOOR - 1])
def test_tokens_stay_exact_as_floats(floor, gap):
    assert max(floor, MONDAY.index + gap) <= token(restored(MONDAY, floor, gap)) < 2**53
