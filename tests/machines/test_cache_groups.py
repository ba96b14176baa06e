"""What a flood of evictable keys leaves alone, from feature level 8 on."""

import pytest

from quorate.raft.machines import kv_commands, kv_eviction, kv_history, kv_quota, kv_transactions, kv_windows
from quorate.raft.machines.kv import COMPACTED, INVALID
from quorate.raft.machines.kv_commands import EVICTABLE_ROOT, LIMITS_ROOT
from quorate.raft.machines.kv_updates import Hit, Use
from tests.machines.timed import Timed

CACHE, SESSIONS, TASKS = (EVICTABLE_ROOT + name for name in (b"cache:pages/", b"sessions/", b"tasks/"))
BUDGET = 30_000
HOUR_MS = 3_600_000


@pytest.fixture
def timed():
    timed = Timed()
    timed.apply(kv_quota.set_budget(BUDGET))
    return timed


def groups(timed):
    return {name.decode(): (evictions, losses) for name, _, _, evictions, losses in timed.store.group_usage()}


def read_session(timed, name):
    """Return whether the session exists, and whether its read has cost a command."""
    value, wants_use, _ = timed.store.read(kv_commands.GET_USED + SESSIONS + name).value
    if wants_use:
        timed.apply(Use(SESSIONS + name).encode())
    return value is not None, wants_use


def hit(timed, limit, name=b"ann", amount=1, period_ms=HOUR_MS):
    result = timed.apply(Hit(LIMITS_ROOT + name + b"/window", period_ms, amount, limit).encode())
    return result.value or result.problem


@pytest.mark.contract("C6")
@pytest.mark.parametrize("knows_time", [True, False])
def test_pages_evict_neither_a_lock_nor_a_throttle_even_from_before_level_8(knows_time):
    timed = Timed(knows_time=knows_time)
    timed.apply(kv_quota.set_budget(BUDGET))
    timed.put(CACHE + b"lock", b"holder")
    timed.put(CACHE + b"throttle", bytes(900))
    timed.put(LIMITS_ROOT + b"ann/count", b"5")
    timed.set_time(0)

    for page in range(20):
        timed.put(CACHE + b"%d" % page, bytes(3000))

    assert all(map(timed.has, (CACHE + b"lock", CACHE + b"throttle", LIMITS_ROOT + b"ann/count", CACHE + b"19")))
    assert groups(timed) == {"cache:pages": (13, 0), "limits": (0, 0)}


@pytest.mark.contract("J3")
def test_crawlers_do_not_evict_a_session_whose_reads_have_cost_one_command(timed):
    timed.put(SESSIONS + b"ann", b"logged in", HOUR_MS)
    assert read_session(timed, b"ann") == (True, True)
    timed.put(SESSIONS + b"ann", b"with a basket", HOUR_MS)

    for crawler in range(100):
        timed.put(SESSIONS + b"%d" % crawler, b"", HOUR_MS)
        assert read_session(timed, b"ann") == (True, False)

    assert groups(timed) == {"sessions": (59, 0)}


@pytest.mark.contract("J3")
def test_crawlers_with_cookies_displace_neither_an_active_user_nor_a_new_login_and_count_as_losses(timed):
    timed.put(SESSIONS + b"ann", b"", HOUR_MS)
    commands = 0
    for crawler in range(120):
        exists, has_written = read_session(timed, b"ann")
        commands += has_written
        timed.put(SESSIONS + b"%d" % crawler, b"", HOUR_MS)
        assert exists and read_session(timed, b"%d" % crawler)[0]

    assert commands <= 120 // 5
    assert groups(timed) == {"sessions": (79, 79)}


@pytest.mark.contract("J4")
def test_evicted_results_of_tasks_are_losses(timed):
    for task in range(5):
        timed.put(TASKS + b"%d" % task, bytes(9000))

    assert groups(timed) == {"tasks": (2, 2)}


def test_usage_lists_few_groups_and_adds_up(timed, monkeypatch):
    monkeypatch.setattr(kv_eviction, "MAX_GROUPS", 3)
    hit(timed, 1)
    for group in range(60):
        timed.put(EVICTABLE_ROOT + b"%d/key" % group, bytes(group))

    rows = [row for row in timed.store.group_usage() if row[0] != b"limits"]
    assert len(rows) <= 7 and "limits" in groups(timed)
    assert (sum(row[1] for row in rows), BUDGET, sum(row[3] for row in rows)) == timed.store.eviction_usage()


@pytest.mark.contract("J5")
def test_window_counts_each_hit_through_its_period_and_through_downtime(timed):
    assert hit(timed, 3, amount=2) == (True, 2, 0)
    timed.wait(1000)
    assert hit(timed, 3, amount=2) == (False, 2, 1000)
    assert hit(timed, 3) == (True, 3, 1000)

    timed.set_time(HOUR_MS - 1000)
    assert hit(timed, 3) == (False, 3, HOUR_MS)
    timed.wait(1)
    assert hit(timed, 3, amount=0) == (False, 1, HOUR_MS - 999)
    assert hit(timed, 3, amount=2) == (True, 3, HOUR_MS - 999)


@pytest.mark.contract("J5")
@pytest.mark.parametrize("is_full", [False, True])
def test_large_window_stays_small_and_within_its_limit(is_full):
    timed = Timed(has_twin=False)
    admitted = [timed.now_ms]
    hit(timed, 3000, period_ms=10_000)
    timed.apply(kv_quota.set_budget(1000 if is_full else None))
    for _ in range(15_000):
        timed.wait(2)
        if hit(timed, 3000, period_ms=10_000)[0]:
            admitted.append(timed.now_ms)

    assert all(later - earlier > 10_000 for earlier, later in zip(admitted, admitted[3000:], strict=False))
    assert len(admitted) == 9000
    [(_, window)] = timed.store.items()
    assert len(window) <= 12 * (20 if is_full else kv_windows.EXACT_MARKS + kv_windows.SLICES + 2)


@pytest.mark.contract("J5")
def test_no_write_takes_the_limits_beyond_twice_their_space(timed):
    users = [user for user in range(50) if hit(timed, 2, b"%d" % user)[0] is True]

    assert users == list(range(41))
    assert "raise the eviction budget" in hit(timed, 2, b"new")
    assert timed.apply(kv_commands.put(LIMITS_ROOT + b"new", b"")).outcome == INVALID
    assert timed.put(LIMITS_ROOT + b"0/window", bytes(BUDGET + 2000)).outcome == INVALID
    assert hit(timed, 2, b"1")[0] is True
    assert groups(timed) == {"limits": (0, 12)}
    assert timed.store.used_bytes == 0


@pytest.mark.parametrize("value", [b"", b"text", b"\xff" * 24, bytes(range(36))])
@pytest.mark.parametrize("ttl_ms", [0, 1000])
def test_any_value_may_be_taken_for_a_window(timed, value, ttl_ms):
    timed.put(LIMITS_ROOT + b"ann/window", value, ttl_ms)
    timed.put(LIMITS_ROOT + b"ann/total", value)

    assert hit(timed, kv_windows.MAX_COST)[0]


def watch(timed, prefix, revision, flags=0):
    return timed.store.watcher(kv_history.changes(prefix, True, revision, flags))()


@pytest.mark.contract("C7")
@pytest.mark.parametrize(("count", "size"), [(30, 150_000), (2 * kv_history.MAX_CHANGES, 0)])
def test_cache_traffic_compacts_only_watches_of_the_cache(count, size):
    timed = Timed(has_twin=False)
    timed.put(b"news", b"first")
    timed.put(b"news", b"second")
    second = timed.store.revision
    for page in range(count):
        timed.put(CACHE + b"%d" % (page % 50), bytes(size))
    timed.store.restore(timed.store.snapshot())

    flags = kv_history.DETAILED | kv_history.PREVIOUS
    changes = [(second, b"news", b"second", b"first", True)]
    assert watch(timed, b"news", second, flags).value == (timed.store.revision + 1, changes)
    assert watch(timed, CACHE, second).outcome == COMPACTED


@pytest.mark.contract("C7")
def test_watch_of_all_keys_gets_both_histories_in_order():
    timed = Timed(knows_time=False)
    timed.put(CACHE + b"early")
    timed.set_time(0)
    keys = [b"a", CACHE + b"b", b"c", CACHE + b"d"]
    timed.apply(kv_transactions.encode([], [(kv_commands.PUT, key, b"", 0) for key in keys], []))
    timed.put(b"e")

    _, changes = watch(timed, b"", 2, kv_history.DETAILED).value

    assert [change[:2] for change in changes] == list(enumerate([CACHE + b"early", *keys, b"e"], 2))
    assert [change[4] for change in changes] == [True, False, False, False, True, True]
