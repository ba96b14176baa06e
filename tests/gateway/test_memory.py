"""The gateway's memory under load, and the room that its pools keep for other callers."""

import asyncio
from functools import partial

import pytest

from bench import gateway_limits
from quorate.gateway.pools import PIECE_BYTES, Memory, Pool
from tests.gateway.served import Gateway, one_member

pytestmark = pytest.mark.contract("G5")


def test_requests_at_the_limits_fit_in_memory(tmp_path):
    with (
        one_member(tmp_path, "--machine", "bench.gateway_limits:Catalog") as member,
        Gateway(tmp_path, member.client_address) as gateway,
    ):
        outcome = gateway_limits.measure(gateway.port, gateway.process.pid, seed=1, rounds=1, crowd=40)

    assert outcome.peak_mib < gateway_limits.MAX_PEAK_MIB
    assert set(outcome.small_statuses) == {200}
    assert {200, 204, 422} <= set(outcome.statuses) <= {0, 200, 204, 400, 409, 413, 422, 503}


def test_pool_that_one_caller_has_filled_has_room_for_others():
    pool, taken = Pool(160), dict.fromkeys([b"a", b"b", b"c", b"d"], 0)
    for token in taken:
        while pool.has_room(token, 1):
            pool.add(token, 1)
            taken[token] += 1

    assert list(taken.values()) == [160, 10, 10, 0]


def test_shared_body_counts_once_and_the_caller_who_holds_the_most_is_cut_off():
    memory, shared, cut = Memory(3 * PIECE_BYTES), bytes(2 * PIECE_BYTES), []

    async def stall(name, token, body):
        await memory.send(token, {"body": body}, lambda _: asyncio.Future(), partial(cut.append, name))

    async def main():
        tasks = []
        for reader in enumerate([(b"a", bytes(PIECE_BYTES)), (b"b", shared), (b"b", shared), (b"c", shared[1:])]):
            assert not cut
            tasks.append(asyncio.create_task(stall(reader[0], *reader[1])))
            await asyncio.sleep(0)

    asyncio.run(main())

    assert sorted(cut) == [1, 2]
    assert memory.has_room(None, 3 * PIECE_BYTES)
