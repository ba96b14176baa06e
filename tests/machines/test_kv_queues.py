"""The store's commands for work queues, and the index that it derives from any write."""

import json
from random import Random

import pytest

from quorate.raft.machines import kv_commands, kv_queue_commands, kv_ranges
from quorate.raft.machines.kv import CROWDED, INVALID, KeyValue
from quorate.raft.machines.kv_queue_commands import DEAD, FINISHED, RETRY, RUNNING, Exchange, Report

pytestmark = pytest.mark.contract("Q1", "Q2", "Q4")

PREFIX = b"quorate/queues/q/"


def new_store(level=7):
    store = KeyValue()
    store.__quorate_level__(level)
    if level >= 8:
        store.__quorate_time__(1, 0, 0)
    return store


def add(key=b"", delay_ms=0, limit=1000, value=b"value", priority=0, context=b""):
    return kv_queue_commands.add(b"q", 5000, limit, [(delay_ms, key, value, priority, context)])


def exchange(*reports, ticket=1, wanted=0, is_undo=False, prefetch=0):
    return kv_queue_commands.exchange(b"q", Exchange(5000, ticket, 1000, 2, wanted, is_undo, list(reports), prefetch))


def claim(store, ticket=1, wanted=1, prefetch=0):
    """Return the id and the attempts of each claimed job."""
    claimed = store.apply(exchange(ticket=ticket, wanted=wanted, prefetch=prefetch)).value[1]
    return [(id, attempts) for id, _, attempts, *_ in claimed]


def is_accepted(store, report):
    return store.apply(exchange(report)).value[0] == b"\x01"


def counts(store):
    return store.read(kv_queue_commands.count(b"q")).value[:4]


def test_commands_are_refused_below_level_7_as_by_earlier_releases():
    store = new_store(6)
    assert store.apply(add()).problem == "there are 255 parts; there must be at most 128"
    assert counts(store) == (0, 0, 0, 0)


def test_jobs_of_one_command_succeed_or_fail_one_by_one():
    jobs = [(0, key, b"", 0, b"") for key in (b"a", b"a", b"b", b"c")]

    first, repeated, second, refused = new_store().apply(kv_queue_commands.add(b"q", 0, 2, jobs)).value

    assert (first == repeated < second, refused) == (True, CROWDED)


def test_at_level_7_only_the_holder_of_the_lease_finishes_a_job():
    store = new_store()
    id = store.apply(add()).value[0]
    assert (claim(store), claim(store, 2)) == ([(id, 1)], [])
    store.pass_time(900)
    assert is_accepted(store, Report(id, 1, RUNNING, 1, 0))
    store.pass_time(1900)
    assert counts(store) == (0, 0, 1, 0)

    store.pass_time(1901)
    assert not is_accepted(store, Report(id, 1, FINISHED, 1, 0))
    assert not is_accepted(store, Report(id, 1, RUNNING, 1, 0))
    assert claim(store, 2) == [(id, 2)]
    assert not is_accepted(store, Report(id, 1, FINISHED, 1, 0))
    assert is_accepted(store, Report(id, 2, FINISHED, 2, 0))
    assert (len(store), store.lease_count) == (1, 0)


@pytest.mark.parametrize(("state", "after"), [(FINISHED, (0, 0, 0, 0)), (RUNNING, (0, 0, 1, 0))])
def test_report_counts_after_the_lease_until_the_job_is_claimed_again(state, after):
    store = new_store(8)
    id = store.apply(add()).value[0]
    claim(store)
    store.pass_time(1001)
    assert claim(store, 2) == [(id, 2)]
    store.pass_time(2002)
    assert counts(store) == (1, 0, 0, 0)

    assert not is_accepted(store, Report(id, 1, state, 1, 0))
    assert is_accepted(store, Report(id, 2, state, 2, 0))
    assert counts(store) == after


@pytest.mark.parametrize(("level", "claimed"), [(7, 1), (8, 3)])
def test_prefetch_is_ignored_below_level_8_as_by_earlier_releases(level, claimed):
    store = new_store(level)
    for _ in range(4):
        store.apply(add())
    assert len(claim(store, prefetch=2)) == claimed


@pytest.mark.parametrize(
    ("attempts", "tally", "delay_ms"), [(1, 0, 0), (0, 1, 0), (0, 0, 100)], ids=["begun", "cut off", "delayed"]
)
def test_prefetch_ends_at_a_job_that_is_not_new(attempts, tally, delay_ms):
    store = new_store(8)
    id = store.apply(add(priority=1)).value[0]
    claim(store)
    assert is_accepted(store, Report(id, 1, RETRY, attempts, tally, delay_ms))
    urgent, _ = [store.apply(add(priority=priority)).value[0] for priority in (2, 0)]
    store.pass_time(101)

    assert claim(store, prefetch=2) == [(urgent, 1)]


def test_prefetch_keeps_an_entry_within_its_limit():
    store = new_store(8)
    for _ in range(kv_queue_commands.MAX_BATCH + 1):
        store.apply(add())
    assert len(claim(store, wanted=2, prefetch=1000)) == kv_queue_commands.MAX_BATCH


def test_undo_returns_only_the_jobs_of_its_ticket_with_their_attempts():
    store = new_store()
    ids = [store.apply(add()).value[0] for _ in range(3)]
    claim(store, 1, wanted=2)
    claim(store, 2)

    store.apply(exchange(ticket=1, is_undo=True))

    assert claim(store, 3, wanted=3) == [(ids[0], 1), (ids[1], 1)]


def test_dead_letter_keeps_its_slot_but_not_its_key():
    store = new_store()
    id = store.apply(add(b"a/b")).value[0]
    claim(store)
    assert store.apply(add(b"a/b", limit=1)).value[0] == id
    error = 'a "b", \\, 7'
    store.apply(exchange(Report(id, 1, DEAD, 1, 0, error=error.encode())))

    assert json.loads(dict(store.items())[PREFIX + b"dead/" + id]) == [id.decode(), 0, 5000, 1, "", error]
    assert store.apply(add(limit=1)).value[0] == CROWDED
    other = store.apply(add(b"a/b")).value[0]
    assert store.apply(kv_queue_commands.requeue(b"q", id)).value == other != id
    assert store.apply(kv_queue_commands.cancel(b"q", other)).value
    assert store.apply(kv_queue_commands.requeue(b"q", id)).value == id
    assert store.apply(add(b"a/b")).value[0] == id


def test_priority_and_context_outlast_a_delay_a_retry_a_lease_a_requeue_and_restores():
    store = new_store()
    store.apply(add(priority=-100))
    store.apply(add())
    id = store.apply(add(b"a/b", delay_ms=100, priority=1, context=b"/,\xff")).value[0]

    def check_is_next(now_ms):
        store.pass_time(now_ms)
        store.restore(list(store.snapshot()))
        ((claimed, *_, context),) = store.apply(exchange(wanted=1)).value[1]
        assert (claimed, context) == (id, b"/,\xff")

    check_is_next(101)
    check_is_next(1200)
    assert is_accepted(store, Report(id, 1, RETRY, 1, 0, delay_ms=100))
    check_is_next(1400)
    assert is_accepted(store, Report(id, 1, DEAD, 2, 0))
    store.apply(kv_queue_commands.requeue(b"q", id))
    check_is_next(1500)
    assert store.apply(add(b"a/b")).value[0] == id


def test_age_of_a_queue_is_that_of_its_starved_job():
    store = new_store()
    store.apply(add(priority=-1))
    store.apply(kv_queue_commands.add(b"q", 9000, 10, [(0, b"", b"", 1, b"")]))
    assert store.queue_counts() == [(b"q", 2, 0, 0, 0, 5000)]


@pytest.mark.parametrize("excess", [{"priority": 101}, {"priority": -101}, {"context": bytes(1025)}])
def test_priority_and_context_have_limits(excess):
    assert new_store().apply(add(**excess)).outcome == INVALID


def test_large_values_are_claimed_one_at_a_time():
    store = new_store()
    for _ in range(2):
        store.apply(add(value=bytes(kv_commands.MAX_VALUE_BYTES)))
    assert len(claim(store, wanted=2)) == 1


def test_watcher_wakes_only_for_a_ready_job_also_across_a_restore():
    store, woken = new_store(), []
    watcher = store.watcher(kv_queue_commands.wait([b"other", b"q"]))
    watcher.start_waking(lambda: woken.append(1))
    assert watcher() is None
    store.apply(add(delay_ms=100))
    assert not woken

    store.restore(list(store.snapshot()))
    assert woken
    assert watcher() is None
    woken.clear()
    store.pass_time(101)

    assert woken
    assert watcher().value == [b"q"]


def random_command(rng, store):
    """Return a queue's command, a damaged one, or a stray write that mixes up the keys and values of jobs."""
    items = store.items() or [(PREFIX + b"0", b"")]
    key, value = rng.choice(items)
    id = key.rpartition(b"/")[2] or b"0"
    report = Report(id, rng.randrange(2), rng.choice((RUNNING, FINISHED, RETRY, DEAD)), 1, 1, rng.choice((0, 300)))
    valid = [
        add(rng.choice((b"", b"a", b"b")), rng.choice((0, 300)), rng.choice((3, 8)), priority=rng.randint(-1, 1)),
        exchange(report, ticket=rng.randrange(2), wanted=rng.randrange(3), is_undo=rng.random() < 0.2),
        kv_queue_commands.cancel(b"q", id),
        kv_queue_commands.requeue(b"q", id),
    ]
    damaged = bytearray(rng.choice(valid))
    damaged[rng.randrange(len(damaged))] = rng.randrange(256)
    folder = rng.choice((b"dead/", b"jobs/ready/", b"jobs/held/", b"jobs/held/7/", b"slots/"))
    stray = [
        bytes(damaged),
        bytes(damaged[: rng.randrange(len(damaged))]),
        kv_commands.delete(key),
        kv_commands.put(key, rng.choice(items)[1]),
        kv_commands.put(key + b"/lease", b""),
        kv_commands.put(key.rpartition(b"/")[0] or key, value),
        kv_commands.put(PREFIX + folder + id, value),
        kv_ranges.delete_between(key, None, 3),
    ]
    return rng.choice(valid if rng.random() < 0.7 else stray)


@pytest.mark.parametrize("seed", range(20))
def test_restored_store_decides_as_one_that_has_seen_every_write(seed):
    rng, store = Random(seed), new_store()
    for now_ms in range(0, 10_000, 100):
        restored = new_store()
        restored.restore(list(store.snapshot()))
        command = random_command(rng, store)
        store.pass_time(now_ms)
        restored.pass_time(now_ms)
        before = store.items()

        result = store.apply(command)

        assert restored.apply(command) == result
        assert (restored.items(), restored.queue_counts()) == (store.items(), store.queue_counts())
        assert result.outcome != INVALID or store.items() == before
