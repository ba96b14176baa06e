"""An embedded member's calls reach the cluster through the peer port alone."""

import asyncio
import os
import time
from collections import deque
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager

import gevent
import pytest

from quorate import (
    AsyncLock,
    AsyncMember,
    Counter,
    Lock,
    Machine,
    MemberClosed,
    NotAnswerable,
    NotAppliedHere,
    OutcomeUnknown,
    Unavailable,
    UnsupportedResult,
    WrongThread,
    command,
    query,
)
from quorate.actors.runtime import background
from quorate.actors.runtime.native_threads import NativeEvent
from quorate.client.connections import node as node_connection
from quorate.client.core import Call
from quorate.client.dispatch.background import BackgroundCall
from quorate.raft.machines import kv_commands
from quorate.raft.messages import Append, SnapshotChunk
from quorate.transport_zmq.wire.calls import CALLS, RESULTS
from tests.member.members import T, async_running, create, running, runtime_of
from tests.member.roles import FOREVER_MS, fixed_roles, node_of, roles, transfer
from tests.support.waiting import async_until, until


class Tally(Machine):
    values: list[int]

    @command
    def add(self, value: int) -> int:
        self.values.append(value)
        return len(self.values)

    @command
    def replace(self, values: list[int]) -> list[int]:
        self.values = values
        return self.values

    @query
    def all(self) -> list[int]:
        return self.values

    @query
    def padding(self, size: int) -> bytes:
        return bytes(size)


def transport_of(member):
    return runtime_of(member).forwarding.transport


def applied(member):
    """The values in the member's own replica."""
    return member.calls.all(consistency="stale", timeout=T)


def withhold_entries(members, follower, monkeypatch):
    """Let the follower receive heartbeats and results, but no entries, until `monkeypatch.undo()`."""

    def withhold(send):
        def filtered(messages):
            send([(to, it) for to, it in messages if to != follower.name or type(it) not in (Append, SnapshotChunk)])

        return filtered

    for member in members:
        monkeypatch.setattr(transport_of(member), "send", withhold(transport_of(member).send))


@contextmanager
def blocked_background():
    entered, released = NativeEvent(), NativeEvent()
    background.spawn(lambda: (entered.set(), released.wait(T)))
    assert entered.wait(T)
    try:
        yield
    finally:
        released.set()


@pytest.mark.contract("H3")
def test_write_at_any_member_is_applied_there_when_it_returns(start):
    members = start(3, Tally)

    for count in range(1, 31):
        member = members[count % 3]
        assert member.calls.add(count, timeout=T) == count
        assert member.local.all()[-1] == count


@pytest.mark.contract("H3")
def test_write_at_a_follower_waits_for_neither_a_heartbeat_nor_the_commit_delay(start):
    members = start(3, Tally)
    members[0].calls.add(0, timeout=T)

    leader, follower, _ = fixed_roles(members)
    for name in ("heartbeat_interval_ms", "commit_delay_ms"):
        object.__setattr__(node_of(leader).config, name, FOREVER_MS)  # beyond the valid range
    until(lambda: node_of(leader).role.deadline > node_of(leader).now + FOREVER_MS // 2, "is the last heartbeat sent")

    assert [follower.calls.add(value, timeout=T) for value in (1, 2, 3)] == [2, 3, 4]
    assert applied(follower) == [0, 1, 2, 3]


@pytest.mark.contract("H3")
@pytest.mark.parametrize("lost", [CALLS, RESULTS], ids=["call", "result"])
def test_write_is_applied_once_after_a_lost_frame(start, monkeypatch, lost):
    leader, follower, _ = fixed_roles(start(3, Tally))
    follower.calls.add(0, timeout=T)
    transport, dropped = transport_of(follower if lost == CALLS else leader), []
    send_call = transport.send_call

    def lose_one(*arguments):
        if dropped:
            return send_call(*arguments)
        dropped.append(arguments[0])
        return True

    monkeypatch.setattr(transport, "send_call", lose_one)

    assert follower.calls.add(1, timeout=T) == 2
    assert (dropped, applied(follower)) == ([lost], [0, 1])


@pytest.mark.contract("H3")
def test_write_is_applied_once_if_the_leader_stops_before_it_answers(start, monkeypatch):
    leader, follower, _ = roles(start(3, Tally))
    follower.calls.add(0, timeout=T)
    monkeypatch.setattr(transport_of(leader), "send_call", lambda *_: True)

    with ThreadPoolExecutor() as pool:
        write = pool.submit(follower.calls.add, 1, timeout=T)
        until(lambda: applied(follower) == [0, 1])
        leader.close()

        assert write.result(T) == 2
    assert follower.calls.all(timeout=T) == [0, 1]


@pytest.mark.contract("H3")
@pytest.mark.parametrize("recovery", ["another leader", "snapshot"])
def test_committed_write_waits_until_the_replica_has_caught_up(start, recovery):
    members = start(3, Tally, snapshot_entries=20, snapshot_tail_entries=0)
    leader, follower, other = roles(members)
    follower.calls.add(0, timeout=T)
    links = follower._dispatcher.core.links

    with ThreadPoolExecutor() as pool:
        with pytest.MonkeyPatch.context() as patch:
            withhold_entries(members, follower, patch)
            write = pool.submit(follower.calls.add, 1, timeout=2 * T)
            until(lambda: links._unapplied, "has the leader answered")
            if recovery == "snapshot":
                behind = node_of(follower).log.last_index + 1
                until(lambda: leader.calls.add(2, timeout=T) and node_of(leader).log.base_index > behind)
            else:
                until(lambda: transfer(leader, other.name))
            assert not write.done()

        assert write.result(T) == 2
    assert follower.local.all()[:2] == [0, 1]


@pytest.mark.contract("H3")
@pytest.mark.parametrize("session", [True, False], ids=["in a session", "plain"])
def test_write_that_is_committed_but_not_applied_in_time_says_so(start, monkeypatch, session):
    members = start(3)
    leader, follower, _ = fixed_roles(members)
    follower.put("k", "old", timeout=T)
    links = follower._dispatcher.core.links
    withhold_entries(members, follower, monkeypatch)

    def expire():
        links._unapplied = deque((index, 0.0, callback) for index, _, callback in links._unapplied)

    with ThreadPoolExecutor() as pool:
        write = pool.submit(follower.propose, kv_commands.put(b"k", b"new"), T, session=session)
        until(lambda: links._unapplied, "has the leader answered")
        background.call(expire)

        with pytest.raises(NotAppliedHere, match=f"committed, but member {follower.name} did not apply it within 30 s"):
            write.result(T)
    assert (leader.get("k", timeout=T), follower.get_stale("k", timeout=T).value) == (b"new", b"old")


def test_witness_forwards_reads_as_well_as_writes(start):
    *_, witness = start(3, Tally, witnesses=["n3"])

    assert witness.calls.add(7, timeout=T) == 1
    assert witness.calls.all(timeout=T) == [7]


def test_results_are_copies_and_may_exceed_the_frame_size_of_the_peers(start):
    members = start(3, Tally)
    leader, follower, _ = roles(members)

    for member in (leader, follower):
        member.calls.replace([1], timeout=T).append(2)
        member.calls.all(timeout=T).append(3)
        member.calls.all(consistency="stale", timeout=T).append(4)
        assert applied(member) == [1]

    size = 3 * transport_of(leader)._limits.frame_bytes
    request = Tally._typed.calls["padding"].encode((size,), {})
    assert follower.read(request, T, node=leader.name) == follower.read(request, T)


def test_follower_watches_locks_and_administers(start, tmp_path):
    members = start(3)
    leader, follower, other = fixed_roles(members)

    with follower.watch("k", timeout=T) as watch:
        other.put("k", "v", timeout=T)
        assert watch.next(T).value == b"v"
    with Lock(follower, "job"):
        assert not Lock(other, "job").acquire(timeout=0)
    assert until(lambda: follower.get_stale("k", T, node=other.name).value) == b"v"
    assert [each.endpoint for each in follower.status(T)] == [transport_of(follower).address]
    until(lambda: {each.node["id"] for each in follower.status(T, cluster=True) if each.node} == {"n1", "n2", "n3"})

    follower.cluster.backup(tmp_path / "backup", timeout=T)
    assert (tmp_path / "backup").stat().st_size
    assert follower.cluster.transfer_leadership(other.name, timeout=T) == other.name
    follower.cluster.remove_member(leader.name, timeout=T)
    assert leader.name not in runtime_of(other).actor.configuration.members


@pytest.mark.contract("C6")
def test_addition_is_one_log_entry_however_many_threads_compete(start):
    leader, follower, _ = roles(start(3))
    follower.cluster.set_eviction_budget(None, T)  # waits for feature level 7
    counter = Counter(follower, "n")
    before = runtime_of(leader).actor.applied_index

    with ThreadPoolExecutor(32) as pool:
        sums = list(pool.map(lambda _: counter.add(1, T), range(640)))

    assert sorted(sums) == list(range(1, 641))
    entries = runtime_of(leader).actor.applied_index - before
    assert 640 <= entries < 650  # the leader writes a few of its own
    with follower.pipeline() as pipeline:
        results = pipeline.incr("n", timeout=T), pipeline.expire("n", 600, timeout=T)
    assert [result.get() for result in results] == [641, True]


def test_put_takes_its_timeout_only_by_keyword(start):
    """In Redis, the third argument is a TTL."""
    (member,) = start(1)

    for put in (member.put, member.put_item, member.pipeline().put):
        with pytest.raises(TypeError, match="takes 3 positional arguments but 4 were given"):
            put("k", "v", 60)

    assert member.get("k") is None


def test_threads_greenlets_and_a_pipeline_share_a_member(start):
    _, follower, _ = roles(start(3))

    def put(number):
        follower.put(f"{number}", "v", timeout=T)

    with ThreadPoolExecutor(8) as pool:
        list(pool.map(put, range(100)))
    gevent.joinall([gevent.spawn(put, number) for number in range(100, 200)], raise_error=True)
    with follower.pipeline() as pipeline:
        writes = [
            pipeline.put(f"{number}", "v", timeout=T) for number in range(200, 2500)
        ]  # more than the session's window
        refused = pipeline.cas("0", "other", "w", T)

    assert [write.get(timeout=0) for write in writes] == [None] * 2300
    assert refused.get(timeout=0) is False
    assert follower.get_stale("2499", T).value == pipeline.get("0", T).get() == b"v"
    assert len(list(follower.scan("", timeout=T))) == 2500


def test_concurrent_tasks_cross_to_the_background_thread_without_greenlets(tmp_path, monkeypatch):
    async def main():
        async with async_running(create(tmp_path, 1, Tally, AsyncMember)) as (member,):
            await member.calls.add(0, timeout=T)
            spawn, spawned = Call.spawn, []
            monkeypatch.setattr(Call, "spawn", lambda call: (spawned.append(call), spawn(call)))

            counts = await asyncio.gather(*(member.calls.add(value, timeout=T) for value in range(500)))

            assert (sorted(counts), spawned) == (list(range(2, 502)), [])

    asyncio.run(main())


def test_cancelled_wait_for_a_change_leaves_the_watch_usable(tmp_path):
    async def main():
        async with async_running(create(tmp_path, 1, Tally, AsyncMember)) as (member,):
            port = runtime_of(member).clients
            async with await member.watch("k", timeout=T) as watch:
                waiting = asyncio.create_task(watch.next())
                await async_until(lambda: port.watches, "is the watch pending")
                waiting.cancel()
                await member.put("k", "v", timeout=T)
                assert (await watch.next(T)).value == b"v"

                waiting = asyncio.create_task(watch.next())
                await async_until(lambda: port.watches, "is the watch pending again")
            assert await waiting is None
            await async_until(lambda: not port.watches, "has closing cancelled the watch")

    asyncio.run(main())


def test_cancelled_write_is_not_sent_when_a_leader_appears(tmp_path):
    async def main():
        first, second = create(tmp_path, 2, Tally, AsyncMember)
        async with first:
            write = asyncio.create_task(first.calls.add(1, timeout=2 * T))
            links = first._dispatcher.core.links
            await async_until(lambda: links._changed.linkcount(), "does the write wait for a leader")
            write.cancel()
            await async_until(lambda: not links._changed.linkcount(), "has the write stopped")
            async with second:
                assert await first.calls.add(2, timeout=T) == 1
            assert write.cancelled()

    asyncio.run(main())


def test_lease_of_an_async_lock_is_renewed_while_the_loop_is_blocked(tmp_path):
    async def main():
        async with (
            async_running(create(tmp_path, 1, None, AsyncMember)) as (member,),
            AsyncLock(member, "job", ttl=2.5),
        ):
            index = node_of(member).log.applied_index
            until(lambda: node_of(member).log.applied_index > index, "is the lease renewed")  # blocks the loop

    asyncio.run(main())


def test_callers_time_out_while_the_background_thread_is_blocked(tmp_path):
    async def main(blocking):
        async with async_running(create(tmp_path / "async", 1, None, AsyncMember)) as (member,):
            with blocked_background():
                pipelined = blocking.pipeline().put("k", "v", timeout=0)
                calls = (
                    member.put("k", "v", timeout=0),
                    member.get_stale("k", 0),
                    asyncio.to_thread(blocking.put, "k", "v", timeout=0),
                )
                errors = await asyncio.gather(*calls, asyncio.to_thread(pipelined.get), return_exceptions=True)
            assert [(type(error), "is blocked" in str(error)) for error in errors] == [(Unavailable, True)] * 4
            assert (await member.get("k", T), blocking.get("k", T)) == (None, None)

    with running(create(tmp_path, 1)) as (blocking,):
        asyncio.run(main(blocking))


def test_blocked_member_is_not_ready_and_a_write_that_it_has_taken_is_unknown(start, monkeypatch):
    (member,) = start(1, Tally)
    member.calls.add(0, timeout=T)
    submit, taken = BackgroundCall.submit, NativeEvent()

    with ExitStack() as stack:

        def submit_and_block(call):
            monkeypatch.setattr(call, "finish", lambda *_: taken.set())
            submit(call)
            assert taken.wait(T)
            stack.enter_context(blocked_background())

        monkeypatch.setattr(BackgroundCall, "submit", submit_and_block)
        with pytest.raises(OutcomeUnknown, match="is blocked"):
            member.calls.add(1, timeout=0)
        time.sleep(1)  # with the second that the call has waited, more than a poll and two election timeouts
        assert member.why_not_ready == "its thread has not run for two election timeouts"


@pytest.mark.contract("M13")
@pytest.mark.parametrize("role", ["leader", "follower", "learner"])
def test_member_removes_itself_although_nobody_answers_it_any_more(start, monkeypatch, role):
    members = list(roles(start(3)))
    leaving = members.pop(role != "leader")
    if role == "learner":
        members[0].cluster.demote_member(leaving.name, T)

    def until_removed(send, actor):
        return lambda *arguments: leaving.name in actor.configuration.members and send(*arguments)

    for member in members:
        transport = transport_of(member)
        monkeypatch.setattr(transport, "send_call", until_removed(transport.send_call, runtime_of(member).actor))

    leaving.cluster.remove_member(leaving.name, T)

    assert any(leaving.name not in runtime_of(member).actor.committed[1].members for member in members)


def test_closing_fails_a_pending_write(start, monkeypatch):
    leader, follower, _ = fixed_roles(start(3, Tally))
    follower.calls.add(0, timeout=T)
    monkeypatch.setattr(transport_of(leader), "send_call", lambda *_: True)

    with ThreadPoolExecutor() as pool:
        write = pool.submit(follower.calls.add, 1, timeout=2 * T)
        until(lambda: applied(follower) == [0, 1])
        follower.close()

        with pytest.raises(OutcomeUnknown, match="closed"):
            write.result(T)


def test_member_still_answers_itself_after_its_read_has_timed_out(start, monkeypatch):
    _, follower, _ = fixed_roles(start(3))
    follower.put("k", "v", timeout=T)
    monkeypatch.setattr(node_connection, "AVOID_S", FOREVER_MS / 1000)
    monkeypatch.setattr(transport_of(follower), "send", lambda messages: None)  # it never learns a read index
    with monkeypatch.context() as patch:
        patch.setattr(node_connection, "ANSWER_S", 0.05)
        with pytest.raises(Unavailable):
            follower.read(kv_commands.get(b"k"), 2, node=follower.name)

    (own,) = follower.status(T)

    assert own.problem is None


def test_own_read_skips_the_client_port_and_fails_as_any_other(start, monkeypatch):
    class Lookup:
        def apply(self, command):
            pass

        def read(self, query):
            return {b"known": 1}[query]

    (member,) = start(1, Lookup)
    with pytest.raises(NotAnswerable, match="KeyError") as through_port:
        member.read(b"unknown", T, node=member.name)
    monkeypatch.setattr(runtime_of(member).clients, "serve", None)

    assert member.read(b"known", T) == member.read(b"known", T, consistency="lease") == 1
    with pytest.raises(NotAnswerable) as direct:
        member.read(b"unknown", T)
    assert str(direct.value) == str(through_port.value)


def test_query_that_cannot_be_encoded_is_refused(start):
    class Query(bytes):
        pass

    (member,) = start(1)
    member.read(kv_commands.get(b"k"), T)

    for size in (1, 5000):
        with pytest.raises(UnsupportedResult):
            member.read(Query(size), T)


def test_close_during_the_start_closes_the_core(tmp_path, monkeypatch):
    (member,) = create(tmp_path, 1)
    monkeypatch.setattr(member._jobs, "start", member.close)

    with member, pytest.raises(MemberClosed):
        member.put("k", "v", timeout=T)


def test_forked_child_does_not_report_the_outcome_of_a_queued_write(start):
    (member,) = start(1)
    with blocked_background():
        stored = member.pipeline().put("k", "v", timeout=T)
        if not (child := os.fork()):
            try:
                stored.get()
            except WrongThread:
                os._exit(0)
            finally:
                os._exit(1)
        assert os.waitpid(child, 0)[1] == 0

    assert stored.get() is None


def test_write_without_a_majority_names_the_members_that_are_down(start):
    survivor, *others = start(3)
    for member in others:
        member.close()
    until(lambda: runtime_of(survivor).actor.leader is None and not any(transport_of(survivor).connected.values()))

    with pytest.raises(Unavailable, match="is a majority of the members up") as caught:
        survivor.put("k", "v", timeout=1)

    assert [name for name, answer in caught.value.attempts.items() if "not reached" in answer] == ["n2", "n3"]
