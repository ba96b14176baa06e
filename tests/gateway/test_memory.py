"""The gateway's memory under load, and the room that its limits keep for other callers."""

import asyncio
from contextlib import AsyncExitStack, suppress
from functools import partial
from unittest.mock import AsyncMock

import pytest

from bench import gateway_limits
from quorate.actors.shared_limit import SharedLimit
from quorate.gateway import capacity
from quorate.gateway.capacity import PIECE_BYTES, RESERVE, Memory, read_permit, take_turn
from quorate.gateway.feeds import MAX_COPIES, Feed
from quorate.gateway.problems import Problem
from quorate.raft.machines import kv_history
from quorate.transport_zmq.security.secret import Secrets, generate
from tests.gateway.served import Gateway, one_member

pytestmark = pytest.mark.contract("G5")


@pytest.mark.extended
def test_requests_at_the_limits_fit_in_memory(tmp_path):
    secret = tmp_path / "secret"
    secret.touch(0o600)
    secret.write_text(generate())
    with (
        one_member(tmp_path, "--machine", "bench.gateway_limits:Catalog", "--secret-file", secret) as member,
        Gateway(tmp_path, member.client_address, "--secret-file", secret) as gateway,
    ):
        outcome = gateway_limits.measure(
            gateway.port, gateway.process.pid, Secrets.load(secret), seed=1, rounds=1, crowd=40
        )

    assert outcome.peak_mib < gateway_limits.MAX_PEAK_MIB
    assert set(outcome.small_statuses) == {200}
    assert {200, 204, 401, 422} <= set(outcome.statuses) <= {0, 200, 204, 400, 401, 409, 413, 422, 503}


def test_pool_that_one_caller_has_filled_has_room_for_others():
    pool, taken = SharedLimit(160, RESERVE), dict.fromkeys([b"a", b"b", b"c", b"d"], 0)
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


@pytest.mark.parametrize(("resident", "expected"), [(1000, [160, 10]), (1001, [40, 10])])
def test_large_process_has_less_room_for_callers_who_hold_much(monkeypatch, resident, expected):
    monkeypatch.setattr(capacity.memory, "resident_bytes", lambda: resident)
    memory, taken = Memory(160, resident_bytes=1000), [0, 0]
    for caller in (0, 1):
        while memory.has_room(caller, 1):
            memory.add(caller, 1)
            taken[caller] += 1

    assert taken == expected


@pytest.mark.parametrize(("is_short_of_memory", "expected"), [(False, "aab"), (True, "a")])
def test_reads_are_limited_for_each_client_and_for_all(is_short_of_memory, expected):
    async def main():
        admitted = ""
        async with AsyncExitStack() as stack:
            for client in "aaabbc":
                with suppress(Problem):
                    await stack.enter_async_context(read_permit(client, 2, 0, is_short_of_memory))
                    admitted += client
        return admitted

    assert asyncio.run(main()) == expected


def test_other_work_runs_between_the_tasks_that_take_turns():
    order = []

    async def encode():
        await take_turn()
        order.append("page")
        asyncio.get_running_loop().call_soon(order.append, "other")

    async def main():
        await asyncio.gather(encode(), encode(), encode())

    asyncio.run(main())

    assert order == ["page", "other"] * 3


def test_few_clients_ask_for_the_same_changes_but_one_that_lags_does_not_wait():
    asked, feeds = [], []

    async def answer(query, timeout):
        asked.append(kv_history.decode(query)[2])
        await asyncio.Future()

    async def main():
        for revision in [7] * 3 * MAX_COPIES + [8, 6]:
            feed = Feed(AsyncMock(), AsyncMock(closed=False, answer=answer))
            feeds.append(feed)
            await feed.answer(kv_history.changes(b"key", False, revision), 0)

    asyncio.run(main())

    assert asked == [7] * MAX_COPIES + [6]
