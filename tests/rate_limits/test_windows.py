"""The strategies, on three members with a virtual clock."""

import random
import time

import gevent
import pytest
from gevent.queue import Queue
from limits import parse
from limits.errors import StorageError
from limits.strategies import STRATEGIES

from quorate.client.store.calls import AsyncKeyValueCalls
from quorate.cluster.local_cluster import LOCAL_CONFIG, LocalCluster
from quorate.errors import InvalidConfig, OutcomeUnknown, QuorateError
from quorate.limits import Storage, windows
from tests.support.local_fixtures import nothing_left_behind, time_lapse

__all__ = ["nothing_left_behind", "time_lapse"]

pytestmark = pytest.mark.contract("J5")

FIXED, MOVING, SLIDING = "fixed-window", "moving-window", "sliding-window-counter"
UPGRADING = "moving-window below level 8"
SLIDING_UPGRADING = "sliding-window-counter below level 8"
every_strategy = pytest.mark.parametrize("strategy", [FIXED, MOVING, UPGRADING, SLIDING, SLIDING_UPGRADING])


@pytest.fixture
def cluster(strategy):
    level = 7 if strategy in (UPGRADING, SLIDING_UPGRADING) else 8
    with LocalCluster(3, config=LOCAL_CONFIG.replaced(feature_level=level)) as cluster:
        yield cluster


@pytest.fixture
def limiter(cluster, strategy):
    cluster.txn().commit()  # until the first command, each read would send one to start the count of revisions
    return STRATEGIES[strategy.split()[0]](Storage(client=cluster))


@pytest.fixture
def commands(limiter, monkeypatch):
    """The commands that are sent to the store."""
    sent = []
    send = AsyncKeyValueCalls._command

    def record(self, command, timeout):
        sent.append(command)
        return send(self, command, timeout)

    monkeypatch.setattr(AsyncKeyValueCalls, "_command", record)
    return sent


@pytest.fixture
def paused_hit(limiter, monkeypatch):
    """Starts a hit, pauses it after some commands, and returns a function that finishes it."""
    gates = {}
    send = AsyncKeyValueCalls._command

    def wait_and_send(self, command, timeout):
        if gevent.getcurrent() in gates:
            gates[gevent.getcurrent()].get()
        return send(self, command, timeout)

    def start(limit, commands):
        caller = gevent.spawn(limiter.hit, limit)
        gates[caller] = Queue(items=range(commands))
        gevent.sleep(0.2)

        def finish():
            gates.pop(caller).put(None)
            return caller.get()

        return finish

    monkeypatch.setattr(AsyncKeyValueCalls, "_command", wait_and_send)
    return start


def admitted(limiter, limit, callers, hits=1):
    greenlets = [gevent.spawn(lambda: sum(limiter.hit(limit) for _ in range(hits))) for _ in range(callers)]
    return sum(greenlet.get() for greenlet in greenlets)


@pytest.mark.parametrize(
    ("strategy", "entries"), [(FIXED, 1), (MOVING, 1), (SLIDING, 1), (UPGRADING, 3), (SLIDING_UPGRADING, 3)]
)
def test_contenders_get_exactly_the_limit_with_few_small_entries(limiter, commands, entries):
    callers, hits = 32, 5

    assert admitted(limiter, parse("100/hour"), callers, hits) == 100

    assert len(commands) <= entries * callers * hits + callers  # each may have tried to begin the period
    assert max(map(len, commands)) < 400


@pytest.mark.parametrize("strategy", [FIXED, MOVING, SLIDING])
def test_each_hit_is_one_request(limiter, commands, monkeypatch):
    monkeypatch.delattr(AsyncKeyValueCalls, "_query")
    limit = parse("2/second")

    assert admitted(limiter, limit, 1, hits=3) == 2
    gevent.sleep(1.6)
    assert limiter.hit(limit)

    assert len(commands) == 4


@pytest.mark.parametrize("strategy", [UPGRADING, SLIDING_UPGRADING])
@pytest.mark.parametrize("step", range(4))
def test_limit_is_exact_wherever_others_overtake_a_hit(limiter, paused_hit, step):
    limit = parse("3/hour")
    finish = paused_hit(limit, commands=step)

    assert admitted(limiter, limit, 5) + finish() == 3


@pytest.mark.parametrize("strategy", [UPGRADING])
def test_new_period_keeps_a_hit_that_was_in_flight(limiter, paused_hit):
    limit = parse("3 per 3 seconds")
    limiter.hit(limit)
    gevent.sleep(2.5)
    finish_last_of_period = paused_hit(limit, commands=2)
    gevent.sleep(1)
    finish_first_of_next = paused_hit(limit, commands=1)

    assert finish_last_of_period() and finish_first_of_next()
    assert admitted(limiter, limit, 3) == 1


@pytest.mark.parametrize("strategy", [UPGRADING])
def test_hit_that_overlaps_a_clear_does_not_raise_the_limit(limiter, paused_hit):
    limit = parse("3/hour")
    limiter.hit(limit, cost=2)
    finish = paused_hit(limit, commands=1)
    limiter.clear(limit)

    overlapping = gevent.spawn(finish)
    later = admitted(limiter, limit, 6)

    assert later <= 3 <= later + overlapping.get()  # the overlapping hit may be among those that were cleared


@pytest.mark.parametrize("strategy", [FIXED, MOVING, SLIDING])
def test_full_space_refuses_only_new_limits_until_the_budget_is_raised(cluster, limiter):
    limit = parse("3/hour")
    cluster.cluster.set_eviction_budget(10_000)
    users = [user for user in map(str, range(30)) if limiter.hit(limit, user)]
    gevent.sleep(1)

    assert 5 < len(users) < 15
    assert all([limiter.hit(limit, user) for _ in range(3)] == [True, True, False] for user in users)
    assert not limiter.hit(limit, "new") and not limiter.test(limit, "new")
    stats = limiter.get_window_stats(limit, "new")
    assert stats.remaining == 0 and stats.reset_time > time.time() + 30
    cluster.put("own", bytes(20_000))
    cluster.cluster.set_eviction_budget(20_000)
    assert limiter.test(limit, "new") and limiter.hit(limit, "new")


@pytest.mark.parametrize("strategy", [MOVING])
def test_hits_from_before_level_8_count_until_they_leave_the_window(tmp_path, strategy):
    limit = parse("3 per 20 seconds")
    with LocalCluster(1, directory=tmp_path, config=LOCAL_CONFIG.replaced(feature_level=7)) as cluster:
        assert admitted(STRATEGIES[strategy](Storage(client=cluster)), limit, 2) == 2

    with LocalCluster(directory=tmp_path) as cluster:
        cluster.txn().commit()  # log time stalls until the election, which takes a random time
        gevent.sleep(10)
        limiter = STRATEGIES[strategy](Storage(client=cluster))
        assert admitted(limiter, limit, 3) == 1
        assert any(item.key.endswith(b"/window") for item in cluster.scan())
        assert limiter.get_window_stats(limit).reset_time < time.time() + 11
        gevent.sleep(11)
        assert admitted(limiter, limit, 3) == 2


@pytest.mark.parametrize("strategy", [SLIDING])
def test_sliding_window_from_before_level_8_keeps_its_hits_and_its_period(tmp_path, strategy):
    limit = parse("10 per 20 seconds")
    with LocalCluster(1, directory=tmp_path, config=LOCAL_CONFIG.replaced(feature_level=7)) as cluster:
        assert admitted(STRATEGIES[strategy](Storage(client=cluster)), limit, 6) == 6

    with LocalCluster(directory=tmp_path) as cluster:
        cluster.txn().commit()  # log time stalls until the election, which takes a random time
        gevent.sleep(10)
        limiter = STRATEGIES[strategy](Storage(client=cluster))
        assert admitted(limiter, limit, 6) == 4
        assert any(item.key.endswith(b"/weighted") for item in cluster.scan())
        gevent.sleep(18.5)
        assert admitted(limiter, limit, 6) == 5  # 5.7 of the 10 still count


@every_strategy
def test_wall_clocks_do_not_affect_what_is_admitted(limiter, monkeypatch):
    results = []
    for now in (1e9, 2e9, 0.5e9, 1e9 + 60, 3e9):
        monkeypatch.setattr(time, "time", lambda now=now: now)
        results.append(limiter.hit(parse("3/minute")))

    assert results == [True, True, True, False, False]


@every_strategy
def test_reset_time_counts_down_on_an_idle_cluster(limiter):
    limit = parse("1/minute")
    limiter.hit(limit)

    gevent.sleep(5)

    before = time.time()
    assert before + 54 < limiter.get_window_stats(limit).reset_time < time.time() + 55.1


@every_strategy
def test_reset_is_a_whole_period_away_right_after_the_first_hit(limiter):
    limit = parse("1/hour")

    for key in "abcdefghij":  # some stats must fall into the same millisecond as their hit
        before = time.time()
        limiter.hit(limit, key)

        assert limiter.get_window_stats(limit, key).reset_time > before + 3599


@pytest.mark.parametrize("strategy", [MOVING, UPGRADING])
def test_stats_do_not_count_a_hit_that_has_no_time_left(limiter, monkeypatch):
    limit = parse("1/second")
    monkeypatch.setattr(time, "time", lambda: 0.0)

    for _ in range(10):  # some polls must fall into the last millisecond of a hit
        assert limiter.hit(limit)
        gevent.sleep(0.99)
        while not (stats := limiter.get_window_stats(limit)).remaining:
            assert stats.reset_time > 0


@pytest.mark.parametrize("strategy", [SLIDING, SLIDING_UPGRADING])
def test_previous_period_counts_less_as_time_passes(limiter):
    limit = parse("4 per 4 seconds")
    assert admitted(limiter, limit, 6) == 4

    gevent.sleep(5.5)
    assert admitted(limiter, limit, 6) == 2  # 2.5 of the 4 still count
    gevent.sleep(1)
    assert admitted(limiter, limit, 6) == 1
    gevent.sleep(2)
    assert admitted(limiter, limit, 6) == 2  # 2.6 of the 3 still count


@pytest.mark.parametrize("strategy", [MOVING, UPGRADING])
@pytest.mark.parametrize("seed", range(5))
def test_no_moving_window_exceeds_the_limit_while_callers_stall_and_leaders_die(cluster, limiter, monkeypatch, seed):
    rng = random.Random(seed)
    send = AsyncKeyValueCalls._command
    hits = []

    def stall_and_send(self, command, timeout):
        gevent.sleep(rng.choice([0, 0, 0.02, 0.3]))
        return send(self, command, timeout)

    def call():
        for _ in range(25):
            cost = rng.randint(1, 3)
            began = time.monotonic()
            if limiter.hit(parse("6 per 2 seconds"), cost=cost):
                hits.append((began, time.monotonic(), cost))
            gevent.sleep(rng.random())

    monkeypatch.setattr(AsyncKeyValueCalls, "_command", stall_and_send)
    callers = [gevent.spawn(call) for _ in range(8)]
    for _ in range(2):
        gevent.sleep(rng.uniform(2, 5))
        leader = cluster.wait_for_leader()
        cluster.kill(leader)
        cluster.restart(leader)
    gevent.joinall(callers, raise_error=True)

    for start, _, _ in hits:
        assert sum(cost for began, ended, cost in hits if start <= began and ended < start + 2) <= 6
    assert sum(cost for _, _, cost in hits) > 18


@pytest.mark.parametrize("strategy", [UPGRADING, SLIDING_UPGRADING])
def test_caller_that_was_frozen_while_the_total_started_over_is_not_admitted(limiter, monkeypatch):
    limit = parse("1/second")
    incr = AsyncKeyValueCalls.incr
    monkeypatch.setattr(windows, "MAX_TIMEOUT_S", 5)

    def freeze_and_incr(*arguments, **options):
        monkeypatch.setattr(AsyncKeyValueCalls, "incr", incr)
        gevent.sleep(8)
        assert limiter.hit(limit)
        return incr(*arguments, **options)

    limiter.hit(limit)
    gevent.sleep(2.5)
    monkeypatch.setattr(AsyncKeyValueCalls, "incr", freeze_and_incr)

    with pytest.raises(OutcomeUnknown):
        limiter.hit(limit)


@every_strategy
def test_keys_have_any_length_are_not_revealed_and_expire(cluster, limiter, monkeypatch):
    monkeypatch.setattr(windows, "MAX_TIMEOUT_S", 0)
    names = ["secret" * 1000 + end for end in ("a", "\udcff", "a")]

    assert [limiter.hit(parse("1/second"), name) for name in names] == [True, True, False]

    assert not any(b"secret" in item.key for item in cluster.scan())
    gevent.sleep(3)
    assert list(cluster.scan()) == []


@every_strategy
def test_limits_and_other_keys_leave_each_other_alone(cluster, limiter):
    limit = parse("1/hour")
    cluster.cluster.set_eviction_budget(20_000)
    limiter.hit(limit)

    for page in range(10):
        cluster.put(f"quorate/evictable/cache/{page}", bytes(4000))

    assert cluster.usage().evictions > 0
    assert not limiter.hit(limit)
    limiter.storage.reset()
    assert limiter.hit(limit)
    assert cluster.get("quorate/evictable/cache/9")


@every_strategy
@pytest.mark.parametrize(("wrap", "error"), [(False, QuorateError), (True, StorageError)])
def test_hit_raises_without_a_quorum(cluster, strategy, wrap, error):
    storage = Storage(client=cluster, timeout=0.5, wrap_exceptions=wrap)
    cluster.kill(0)
    cluster.kill(1)

    assert not storage.check()
    with pytest.raises(error):
        STRATEGIES[strategy.split()[0]](storage).hit(parse("1/hour"))


@pytest.mark.parametrize("strategy", [MOVING, SLIDING])
def test_only_a_fixed_window_may_last_a_year(limiter):
    assert limiter.hit(parse("1 per 6 months"))
    with pytest.raises(InvalidConfig, match="use the fixed-window strategy"):
        limiter.hit(parse("1/year"))
    assert STRATEGIES[FIXED](limiter.storage).hit(parse("1/year"))
