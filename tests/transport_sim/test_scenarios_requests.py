"""Each kind of request, valid or not, and the work that it causes (contract C2, C6, C7, L1, M19, O3)."""

from collections.abc import Callable
from contextlib import contextmanager
from functools import partial
from typing import Any

import pytest

from quorate.raft.changes import LEARNER, REMOVED, Change
from quorate.raft.driver.blocking_queries import StopWaiting, WaitFor
from quorate.raft.driver.deferred_responses import can_defer
from quorate.raft.driver.requests import LINEARIZABLE, STALE, Backup, Propose, Read, ReadAll
from quorate.raft.errors import InvalidCommand, ProposalRefused, ReadFailed, TooManyReads
from quorate.raft.events.observer import TRACE, MessageReceived, MessageSent
from quorate.raft.machines.session_commands import plain
from quorate.raft.messages import AppendAccepted
from quorate.transport_sim.world.delays import DiskSpeed
from quorate.transport_sim.world.machine import Query
from quorate.transport_sim.world.runtime import Replies
from tests.support.drills import SEEDS
from tests.transport_sim.drills.drill import HEARTBEAT_MS, PROMPT_MS, TIMEOUT_MS, Call, Drill
from tests.transport_sim.drills.server import BUDGET_MS

SLOW_MS = BUDGET_MS + 1


class Timer:
    """A machine with one timer, which a command sets. Its queries are functions, so that a drill can watch them."""

    def __init__(self) -> None:
        self._now_ms = 0
        self._due_ms = 0

    def apply(self, command: bytes) -> None:
        self._due_ms = self._now_ms + int(command)

    def due_ms(self) -> int | None:
        return self._due_ms or None

    def pass_time(self, now_ms: int) -> None:
        self._now_ms = now_ms
        if self._due_ms <= now_ms:
            self._due_ms = 0

    def read(self, query: Callable[[], object]) -> object:
        return query()

    watcher = read

    def snapshot(self) -> bytes:
        return b"%d %d" % (self._now_ms, self._due_ms)

    def restore(self, chunks: list[bytes]) -> None:
        self._now_ms, self._due_ms = map(int, b"".join(chunks).split())


@contextmanager
def traced(seed):
    """Yield a cluster that must come to rest after the block, and whose traces must hold every message."""
    with Drill(seed, nodes=3, machine=Timer, max_pending_reads=8) as drill:
        for host in drill.cluster.hosts:
            host.level = TRACE
        drill.start()
        yield drill
        drill.rest()
        for server in drill.servers:
            sent = [(event.receiver, event.message) for event in server.events if type(event) is MessageSent]
            is_traced = sent == server.sent and MessageReceived in map(type, server.events)
            drill.require(is_traced, "O1", f"the trace of {server.host.id} differs from its messages")


@pytest.mark.contract("O3")
@pytest.mark.parametrize("seed", SEEDS)
def test_slower_follower_is_heard_promptly_although_no_commit_needs_it(seed):
    """Write beside a slower follower. No commit needs its acknowledgements, but its next entry or a transfer does."""
    with Drill(seed, nodes=3, window_messages=1, max_append_entries=1, commit_delay_ms=200) as drill:
        drill.start()
        slower = drill.rng.pick(drill.followers).host
        slower.disk.speed = DiskSpeed(least_us=4000, usual_us=0)
        log = drill.leader.host.node.log
        drill.succeeded([drill.propose() for _ in range(4)], "O3", "a write")
        drill.expect(lambda: slower.node.log.durable_index == log.last_index, "O3", "replication to a slower follower")
        drill.write()
        node = drill.leader.host.node
        junk: Any = "junk"
        for response in AppendAccepted(slower.id, node.term, junk), AppendAccepted(junk, node.term, 1):
            drill.require(not can_defer(node, response), "A3", f"the leader takes {response} for a routine response")
        transfer = Call(drill)
        drill.leader.host.transfer(slower.id, transfer)
        drill.succeeded([transfer], "L3", "a transfer to a slower follower")


def _fail() -> None:
    raise LookupError("a mistake in the query")


@pytest.mark.contract("O3")
@pytest.mark.parametrize("seed", SEEDS)
def test_write_wakes_the_leader_three_times(seed):
    with traced(seed) as drill:
        leader = drill.leader
        drill.refused([drill.ask(leader, Propose, "a string")], InvalidCommand, "C2", "a string as a command")
        leader.host.disk.speed = DiskSpeed(usual_us=0)  # faster than any acknowledgement
        count = 12
        before = leader.batches
        for _ in range(count):
            call = drill.ask(leader, Propose, plain(drill.command()))
            drill.succeeded([call], "O3", "a write")
            is_own = call.result is not None and call.result.value == len(leader.host.machine.commands)
            drill.require(is_own, "S5", f"a command gets {call.result!r}")
            drill.run(2)
        batches = (
            leader.batches - before
        )  # for the request, the disk and one acknowledgement; a heartbeat may intervene
        drill.require(batches <= 3 * count + 6, "O3", f"{count} writes wake the leader {batches} times")


@pytest.mark.contract("O3")
@pytest.mark.parametrize("seed", SEEDS)
def test_write_proceeds_after_a_local_read(seed):
    with traced(seed) as drill:
        drill.leader.has_reader = True
        call = drill.propose()
        drill.run(PROMPT_MS)
        drill.leader.has_reader = False
        drill.succeeded([call], "O3", "a write after a local read")


@pytest.mark.contract("L1")
@pytest.mark.parametrize("seed", SEEDS)
def test_slow_or_failing_query_does_not_affect_the_others(seed):
    """Slow queries share batches with other work, and one that raises fails alone."""
    with traced(seed) as drill:
        server = drill.rng.pick(drill.servers)
        for server.call_ms in SLOW_MS, 0:
            numbers = [1, *drill.rng.shuffle([0, 2]), 3, 4, 5, 6]
            queries = [Query(partial(int, number) if number else _fail) for number in numbers]
            batched = [Call(drill) for _ in numbers]
            replies = Replies(batched[0])
            replies.replies += batched[1:]
            server.host.tell(ReadAll(queries, LINEARIZABLE, replies, float))
            singles = [drill.ask(server, Read, query, LINEARIZABLE) for query in queries]
            drill.answered(batched + singles, "L1", "a read", PROMPT_MS + 2 * len(numbers) * server.call_ms)
            for calls, kind in (batched, float), (singles, int):
                answers = [repr(call.result) if call.error is None else type(call.error) for call in calls]
                expected = [repr(kind(number)) if number else LookupError for number in numbers]
                drill.require(answers == expected, "L1", f"reads get {answers}, not {expected}")


@pytest.mark.contract("C7")
@pytest.mark.parametrize("seed", SEEDS)
def test_blocking_queries_are_limited_cancelled_and_answered_one_by_one(seed):
    """Fill a member with blocking queries, which a write then answers, one of them with an error."""
    with traced(seed) as drill:
        server = drill.rng.pick(drill.servers)
        machine = server.host.machine
        count = len(machine.commands)

        def poll(answer: Callable[[], object]) -> object:
            return server.timed(answer) if len(machine.commands) > count else None

        drill.refused([drill.ask(server, WaitFor, _fail)], LookupError, "C7", "an invalid blocking query")
        drill.succeeded([drill.ask(server, WaitFor, lambda: int)], "C7", "a blocking query that need not wait")
        cancelled = WaitFor(lambda: partial(poll, int), Call(drill))
        server.host.tell(cancelled)
        drill.succeeded([drill.ask(server, StopWaiting, cancelled) for _ in range(2)], "C7", "a cancellation")
        failing = drill.ask(server, WaitFor, lambda: partial(poll, _fail))
        *calls, surplus = (drill.ask(server, WaitFor, cancelled.query) for _ in range(drill.config.max_pending_reads))
        drill.refused([surplus], TooManyReads, "C7", "a blocking query beyond the limit")
        server.call_ms = SLOW_MS
        drill.write()
        drill.succeeded(calls, "C7", "a blocking query", PROMPT_MS + len(calls) * SLOW_MS)
        drill.refused([failing], LookupError, "C7", "a blocking query that raises")
        drill.require(not cancelled.reply.is_answered, "C7", "a cancelled query is answered")
        server.call_ms = 0


class _Sleeper:
    """A blocking query that says when to check it."""

    def __init__(self) -> None:
        self.polls = 0
        self.wakers: list[Callable[[], None]] = []
        self.start_waking = self.wakers.append
        self.stop_waking = self.wakers.clear

    def __call__(self) -> None:
        self.polls += 1


@pytest.mark.contract("C7")
@pytest.mark.parametrize("seed", SEEDS)
def test_query_that_can_be_woken_is_checked_only_then(seed):
    with traced(seed) as drill:
        sleeper = _Sleeper()
        wait = WaitFor(lambda: sleeper, Call(drill))
        drill.leader.host.tell(wait)
        drill.write()
        for wake in sleeper.wakers:
            wake()
        drill.write()
        drill.write()
        drill.succeeded([drill.ask(drill.leader, StopWaiting, wait)], "C7", "a cancellation")
        drill.require(sleeper.polls == 2, "C7", f"a query that is woken once is checked {sleeper.polls} times")
        drill.require(not sleeper.wakers, "C7", "the machine keeps a query that has ended")


@pytest.mark.contract("C6")
@pytest.mark.parametrize("seed", SEEDS)
def test_timer_expires_on_time_with_one_entry(seed):
    with traced(seed) as drill:
        host = drill.leader.host
        delay_ms = drill.rng.between(PROMPT_MS, HEARTBEAT_MS)
        drill.write(drill.command(b"%d" % delay_ms))
        before = host.node.log.last_index
        drill.expect(lambda: host.machine.inner.due_ms() is None, "C6", "an expiry", delay_ms + PROMPT_MS)
        drill.require(host.node.log.last_index == before + 1, "C6", "an expiry takes more than one entry")


@pytest.mark.contract("M19")
@pytest.mark.parametrize("seed", SEEDS)
def test_cluster_that_yields_serves_only_backups_and_removals(seed):
    """A cluster that yields serves only backups and removals. Its members stop, and fail what still waits."""
    with Drill(seed, nodes=3, machine=Timer) as drill:
        drill.start()
        leader = drill.leader
        leaving, last = drill.rng.shuffle(drill.followers)
        leader.host.node.yield_reason = "this cluster arose by accident; use the other one"
        demotion = Call(drill)
        leader.host.change([Change(leaving.host.id, LEARNER)], demotion)
        calls = [demotion, drill.propose(), drill.ask(leader, Read, None, drill.rng.pick((STALE, LINEARIZABLE)))]
        drill.refused(calls, ProposalRefused, "M19", "a request to a cluster that yields")
        removal = Call(drill)
        leader.host.change([Change(leaving.host.id, REMOVED)], removal)
        drill.succeeded([removal, drill.ask(leader, Backup)], "M19", "a backup or a removal", TIMEOUT_MS)
        leader.host.node.yield_reason = ""
        leader.call_ms = PROMPT_MS
        reads = [drill.ask(leader, Read, None, LINEARIZABLE) for _ in range(3)]
        waits = [drill.ask(server, WaitFor, _Sleeper) for server in (leader, last)]
        drill.run(PROMPT_MS // 2)
        leader.host.crash()
        drill.refused([reads[-1], *waits], ReadFailed, "L1", "a query without a leader", 3 * TIMEOUT_MS)
