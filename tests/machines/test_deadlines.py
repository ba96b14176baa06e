"""TTLs that follow the wall clock."""

import pytest

from quorate.raft.machines import kv_commands, kv_deadlines, kv_leases, kv_queue_commands, kv_ranges, kv_transactions
from quorate.raft.machines.kv import CONFLICT, NO_LEASE
from quorate.raft.machines.kv_updates import Hit, Increment, SetTtl
from tests.machines.timed import DAY_MS, Timed

pytestmark = pytest.mark.contract("C15")


@pytest.mark.parametrize("knows_time", [True, False])
def test_downtime_counts_also_for_a_key_from_before_level_8(knows_time):
    timed = Timed(knows_time=knows_time)
    timed.put(b"code", ttl_ms=5000)
    timed.set_time(0)

    timed.set_time(4000)
    timed.wait(1000)
    assert timed.has(b"code")
    assert timed.store.due_ms() == timed.now_ms + 1
    timed.wait(1)
    assert not timed.has(b"code")


@pytest.mark.parametrize("knows_time", [True, False])
def test_granted_leases_and_the_claims_of_jobs_and_ticks_stay_on_log_time(knows_time):
    timed = Timed(knows_time=knows_time)
    lease, _ = timed.apply(kv_leases.grant(5000)).value
    timed.apply(kv_transactions.encode([], [(kv_commands.PUT, b"lock", b"", lease)], []))
    timed.put(kv_commands.SCHEDULE_CLAIMS + b"daily", ttl_ms=5000)
    timed.apply(kv_queue_commands.add(b"mail", 1, 10, [(0, b"", b"now", 0, b""), (60_000, b"", b"later", 0, b"")]))
    timed.apply(kv_queue_commands.exchange(b"mail", kv_queue_commands.Exchange(1, 1, 5000, 3, 2, False, [])))
    timed.set_time(0)

    def holders():
        ready, delayed, running = timed.store.queue_counts()[0][1:4]
        return timed.has(b"lock"), timed.has(kv_commands.SCHEDULE_CLAIMS + b"daily"), running, ready, delayed

    assert holders() == (True, True, 1, 0, 1)
    timed.set_time(DAY_MS)
    timed.wait(5000)
    assert holders() == (True, True, 1, 1, 0)
    timed.wait(1)
    assert holders() == (False, False, 0, 2, 0)


@pytest.mark.parametrize("doubt", [(-DAY_MS, 0), (0, DAY_MS)])
def test_doubt_about_the_time_neither_shortens_a_ttl_nor_extends_it(doubt):
    timed = Timed()
    timed.put(b"before", ttl_ms=5000)
    timed.set_time(*doubt)
    timed.put(b"during", ttl_ms=5000)
    timed.set_time(0)

    timed.wait(5000)
    assert timed.has(b"before") and timed.has(b"during")
    timed.wait(1)
    assert len(timed.store) == 0


def test_a_clock_that_was_wrong_does_not_stick():
    timed = Timed()
    timed.put(b"old", ttl_ms=60_000)
    timed.set_time(-3 * DAY_MS)
    timed.set_time(0)
    assert timed.has(b"old")

    timed.set_time(3 * DAY_MS)
    timed.put(b"ahead", ttl_ms=5000)
    timed.set_time(0)
    timed.put(b"new", ttl_ms=5000)
    timed.set_time(10_000)
    assert not timed.has(b"new")
    timed.wait(5001)
    assert not timed.has(b"ahead")


def test_keep_alive_renews_the_deadline():
    timed = Timed()
    _, _, [(_, lease)] = timed.put(b"key", ttl_ms=5000).value
    timed.set_time(4000)
    assert timed.store.read(kv_leases.listing(lease, lease)).value[0] == [(lease, 5000, 1000, [b"key"])]

    timed.apply(kv_leases.keep_alive(lease))
    timed.set_time(9000)
    assert timed.has(b"key")
    timed.set_time(9001)
    assert not timed.has(b"key")


@pytest.fixture
def behind(monkeypatch):
    """A store in which the key "z" has expired, but many entries must pass before its turn comes."""
    monkeypatch.setattr(kv_deadlines, "MAX_EXPIRED", 2)
    timed = Timed()
    for number in range(12):
        timed.put(b"%02d" % number, ttl_ms=1000)
    _, _, [(_, timed.lease)] = timed.put(b"z", b"1", ttl_ms=2000).value
    timed.put(b"zz", ttl_ms=2 * DAY_MS)
    timed.set_time(DAY_MS)
    assert len(timed.store) > 10
    return timed


def test_clock_that_is_corrected_while_keys_are_overdue_does_not_stick(behind):
    behind.set_time(0)
    behind.put(b"new", ttl_ms=1000)
    assert behind.has(b"new") and not behind.has(b"z")

    behind.set_time(2000)

    assert not behind.has(b"new")


def test_no_query_sees_an_overdue_key_even_if_the_time_comes_into_doubt(behind):
    behind.set_time(0, DAY_MS)

    assert not behind.has(b"z")
    assert behind.store.read(kv_commands.GET_USED + b"z").value == (None, False, 0)
    assert [item[0] for item in behind.store.read(kv_ranges.between(b"", None, 1)).value[1]] == [b"zz"]
    assert [keys for *_, keys in behind.store.read(kv_leases.listing(0, 99)).value[0]] == [[b"zz"]]
    assert behind.store.due_ms() == behind.now_ms + 1
    behind.put(b"new", ttl_ms=1000)
    assert behind.has(b"new")


@pytest.mark.parametrize(
    ("command", "is_right"),
    [
        (kv_commands.get(b"z"), lambda result: result.value is None),
        (kv_commands.delete(b"z"), lambda result: result.value is None),
        (kv_commands.cas(b"z", b"1", b"2"), lambda result: result.outcome == CONFLICT),
        (Increment(b"z", 5).encode(), lambda result: result.value == 5),
        (SetTtl(b"z", 0).encode(), lambda result: result.value is False),
        (kv_ranges.delete_between(b"z", b"zz"), lambda result: result.value == (0, None)),
        (kv_transactions.encode([(kv_transactions.ABSENT, b"z", None)], [], []), lambda result: result.value[0]),
        (kv_transactions.encode([], [(kv_commands.GET, b"z", None, 0)], []), lambda result: result.value[2] == [None]),
        (kv_transactions.encode([], [(kv_commands.PUT, b"a", b"", 13)], []), lambda result: result.outcome == NO_LEASE),
        (kv_leases.keep_alive(13), lambda result: result.outcome == NO_LEASE),
        (kv_leases.revoke(13), lambda result: result.value is False),
    ],
)
def test_no_command_sees_an_overdue_key(behind, command, is_right):
    assert behind.lease == 13
    assert is_right(behind.apply(command))


def test_put_removes_an_overdue_key_before_it_writes(behind):
    behind.apply(kv_commands.put(b"z", b"new"))

    assert behind.store.history.items()[-2:] == [(b"z", None), (b"z", b"new")]


def test_hit_never_makes_a_value_too_long_for_a_snapshot():
    timed = Timed()
    timed.put(b"window", bytes(kv_commands.MAX_VALUE_BYTES // 12 * 12), ttl_ms=60_000)
    timed.wait(5000)

    assert timed.apply(Hit(b"window", 60_000, 1, 5).encode()).value == (True, 1, 0)
    assert timed.has(b"window")


def test_no_entry_and_no_query_goes_through_all_keys_that_expired_in_a_downtime():
    timed = Timed(has_twin=False)
    for start in range(0, 8000, 100):
        puts = [(kv_commands.PUT_WITH_TTL, b"%04d" % number, b"", 1000) for number in range(start, start + 100)]
        timed.apply(kv_transactions.encode([], puts, []))

    timed.set_time(DAY_MS)
    assert timed.store.read(kv_ranges.between(b"", None, 10)).value[1:] == ([], b"5120")
    sizes = [len(timed.store)]
    while timed.store.due_ms() is not None:
        timed.wait(1)
        sizes.append(len(timed.store))

    assert sizes == [*range(8000 - 1024, 0, -1024), 0]
