"""Cache keys on a granted lease, in states that the simulator rarely reaches."""

import pytest

from quorate.raft.machines import kv_commands, kv_leases, kv_transactions
from quorate.raft.machines.kv_cache import PREFIXES, is_lease_of_cache_key
from quorate.raft.machines.session_commands import plain
from tests.machines.timed import WALL_MS, Timed

CACHE_KEY = PREFIXES[0] + b"/page"


@pytest.mark.contract("L6")
@pytest.mark.parametrize("command", [kv_leases.revoke, kv_leases.keep_alive])
@pytest.mark.parametrize("key", [CACHE_KEY, b"lock"])
def test_lease_belongs_to_a_cache_key_from_when_the_put_is_in_the_log(command, key):
    timed = Timed()
    lease, other = (timed.apply(kv_leases.grant(10_000)).value[0] for _ in range(2))
    put = kv_transactions.encode([], [(kv_commands.PUT, key, b"", lease)], [])

    def held(unapplied):
        return [is_lease_of_cache_key(plain(command(each)), timed.store, unapplied) for each in (lease, other)]

    assert held([]) == [False, False]
    assert held([plain(put)]) == [key == CACHE_KEY, False]
    timed.apply(put)
    assert held([]) == [key == CACHE_KEY, False]


@pytest.mark.contract("J3")
def test_reader_gets_no_expiry_for_a_granted_lease_since_that_outlasts_an_outage():
    timed = Timed()
    lease, _ = timed.apply(kv_leases.grant(10_000)).value

    def expiry_ms():
        return timed.store.read(kv_commands.GET_USED + CACHE_KEY).value[2]

    timed.put(CACHE_KEY, ttl_ms=10_000)
    assert expiry_ms() == WALL_MS + timed.now_ms + 10_000
    timed.apply(kv_transactions.encode([], [(kv_commands.PUT, CACHE_KEY, b"", lease)], []))
    assert expiry_ms() == 0
