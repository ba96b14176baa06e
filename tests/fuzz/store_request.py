"""A command or a query for the key-value store before and after its first `TIME` entry."""

from quorate.raft.features import TIME_LEVEL
from quorate.raft.machines import kv_commands, kv_leases, kv_quota, kv_ranges, kv_transactions
from quorate.raft.machines.kv import INVALID, KeyValue
from quorate.raft.machines.kv_commands import (
    CACHE_LEVEL,
    DELETE,
    EVICTABLE_ROOT,
    FULL_USAGE,
    GET,
    GET_USED,
    LIMITS_ROOT,
    PUT,
    PUT_WITH_TTL,
)
from quorate.raft.machines.kv_updates import Hit, Increment, SetTtl, SlidingHit, Use

SESSION = EVICTABLE_ROOT + b"sessions/a"
HIT = Hit(LIMITS_ROOT + b"a/window", 1000, 1, 3).encode()
FIRST_COMMANDS = (
    kv_quota.set_quota(3000),
    kv_leases.grant(1000),
    kv_transactions.encode([], [(PUT, b"a", b"1", 1), (PUT_WITH_TTL, b"b", b"2", 1000)], []),
)
TIMED_COMMANDS = (kv_quota.set_budget(2000), kv_commands.put(SESSION, b"1"), HIT)


def samples():
    conditions = [(kv_transactions.VALUE, b"a", b"1"), (kv_transactions.REVISION, b"b", 3)]
    operations = [(DELETE, b"b", None, 0), (PUT, b"c", b"", 2), (PUT_WITH_TTL, b"a", b"3", 100), (GET, b"a", None, 0)]
    return [
        *FIRST_COMMANDS,
        kv_commands.put(b"b", b"value"),
        kv_commands.cas(b"a", b"1", b"2"),
        kv_commands.usage(),
        kv_transactions.encode(conditions, operations, operations[:1]),
        kv_quota.set_budget(1000),
        Increment(b"b", -5, 0, False, 7).encode(),
        Increment(EVICTABLE_ROOT + b"g/a", 1, 1000).encode(),
        SetTtl(b"a", 100).encode(),
        HIT,
        SlidingHit(LIMITS_ROOT + b"a/weighted", 1000, 1, 3).encode(),
        Use(SESSION).encode(),
        GET_USED + SESSION,
        kv_leases.keep_alive(2),
        kv_leases.revoke(2),
        kv_leases.listing(1, 2, b"a"),
        kv_ranges.between(b"a", b"c", 1),
        kv_ranges.delete_between(b"a", b"c", 1),
    ]


def parse(data):
    verdicts = [_is_valid(_new_store(knows_time), data) for knows_time in (False, True)]
    return any(verdicts)


def _new_store(knows_time):
    store = KeyValue()
    store.__quorate_level__(TIME_LEVEL if knows_time else CACHE_LEVEL)
    for command in FIRST_COMMANDS:
        store.apply(command)
    if knows_time:
        store.__quorate_time__(1, 1000, 1020)
        for command in TIMED_COMMANDS:
            store.apply(command)
        store.pass_time(50)
    return store


def _is_valid(store, data):
    copy = KeyValue()
    results = store.read(data), store.apply(data)
    for result in results:
        assert store.decode_result(store.encode_result(result)) == result
    copy.restore(store.snapshot())
    assert copy.read(FULL_USAGE) == store.read(FULL_USAGE)
    assert copy.group_usage() == store.group_usage()
    return any(result.outcome != INVALID for result in results)
