"""A typed machine falls idle, stops, or runs another release (contract T5)."""

from contextlib import contextmanager
from functools import partial
from typing import Any

import pytest

from quorate.raft.driver.actor import Tick
from quorate.raft.driver.requests import LINEARIZABLE, Backup, Read
from quorate.raft.errors import NotLeader, ReadFailed
from quorate.raft.machines.session_commands import plain
from quorate.raft.members.state_transfer import StateChunk
from quorate.raft.messages import Append, AppendAccepted, TimeoutNow
from quorate.transport_sim.world.machine import Query
from tests.support.drills import SEEDS
from tests.transport_sim.drills.drill import HEARTBEAT_MS, PROMPT_MS, TIMEOUT_MS, Call, Drill
from tests.transport_sim.drills.journal import Journal, Revised, Titled, encoded
from tests.transport_sim.drills.server import Server

# The figures of the contract.
IDLE_MS = 500
IDLE_INTERVAL_MS = 5000
COMMIT_WAIT_MS = 300

POLL_MS = 2
FETCH_MS = 6 * TIMEOUT_MS


@pytest.mark.contract("T5")
@pytest.mark.parametrize("seed", SEEDS)
def test_snapshot_follows_each_spell_of_writes_unless_the_last_is_recent_or_the_disk_full(seed):
    with Drill(seed, machine=Journal) as drill:
        drill.start()
        server = drill.leader
        host = server.host
        drill.run(IDLE_INTERVAL_MS + TIMEOUT_MS)
        saved_ms = -IDLE_INTERVAL_MS
        for is_full in False, *drill.rng.shuffle([False, True]):
            saves = len(server.saves)
            for _ in range(3):
                drill.run(drill.rng.between(IDLE_MS // 2, IDLE_MS - PROMPT_MS))
                drill.write()
            due_ms = max(drill.now_ms + IDLE_MS, saved_ms + IDLE_INTERVAL_MS)
            if is_full:
                host.disk.space.fill()
                due_ms += TIMEOUT_MS
                drill.cluster.scheduler.at(1000 * due_ms, host.disk.make_space)
            drill.run(due_ms + PROMPT_MS - drill.now_ms)
            delays_ms = [save.at_ms - due_ms for save in server.saves[saves:]]
            drill.require(len(delays_ms) == 1 and delays_ms[0] >= -1, "T5", f"idle snapshots are off by {delays_ms} ms")
            saved_ms = server.saves[-1].at_ms
        drill.run(IDLE_INTERVAL_MS)
        drill.rest()
        drill.require(server.saves[-1].at_ms == saved_ms, "T5", "an unchanged machine is saved again")
        host.failing_snapshots = 1.0
        host.snapshot_us = 1000 * HEARTBEAT_MS
        drill.write()
        drill.rest()
        drill.rest()
        _stop(drill, server, HEARTBEAT_MS + PROMPT_MS)  # it does not wait for a snapshot that fails


@contextmanager
def stopping(seed):
    """Yield a cluster whose members begin to stop in the block. Then the stops are called off, and all catch up."""
    with Drill(seed, nodes=3, machine=Journal, commit_delay_ms=200, max_append_entries=2) as drill:
        drill.start()
        yield drill
        for host in drill.cluster.hosts:
            host.cancel_stop()
        drill.propose()
        drill.run(POLL_MS)
        drill.expect(drill.is_level, "T5", "catching up after a stop was called off", 3 * TIMEOUT_MS)
        drill.write()


@pytest.mark.contract("T5")
@pytest.mark.parametrize("seed", SEEDS)
def test_leader_without_a_quorum_waits_only_briefly_before_it_stops(seed):
    with Drill(seed, nodes=3, machine=Journal, commit_delay_ms=200, max_append_entries=2) as drill:
        drill.start()
        leader = drill.leader
        drill.isolate(leader)
        calls = [drill.propose() for _ in range(50)]
        drill.run(1)
        _stop(drill, leader, COMMIT_WAIT_MS + PROMPT_MS)
        drill.answered(calls, "C2", "failing the commands of a leader without a quorum", 3 * TIMEOUT_MS)


@pytest.mark.contract("T5")
@pytest.mark.parametrize("seed", SEEDS)
def test_stopping_follower_saves_what_it_has_acknowledged_and_stores_no_more(seed):
    """Stop a follower that learns of its last commit only from appends that it declines, and then change the leader."""
    with stopping(seed) as drill:
        server, successor = drill.rng.shuffle(drill.followers)
        node = server.host.node
        network = drill.cluster.network
        hold = network.hold([(each.host.id, drill.leader.host.id) for each in drill.followers], (AppendAccepted,))
        drill.propose()
        drill.run(POLL_MS)
        stored = node.log.last_index
        server.host.take_last_snapshot()
        declined = drill.propose()
        drill.run(PROMPT_MS)
        drill.require(server.host.take_last_snapshot(), "T5", "a member stops without waiting for a commit")
        network.release(hold)
        drill.succeeded([declined], "T5", "a write beside a stopping member")
        drill.write()
        _stop(drill, server, PROMPT_MS)
        drill.require(server.host.snapshot_index >= stored, "T5", f"the last snapshot lacks entry {stored}")

        sent = len(server.sent)
        _transfer(drill, successor)
        drill.run(TIMEOUT_MS)
        drill.require(node.log.last_index == stored, "T5", "a member stores commands after its last snapshot")
        drill.require(len(server.sent) - sent < 50, "O3", "a stopping member and its leader keep each other busy")
        junk: Any = "junk"
        server.actor.on_receive(Append(successor.host.id, node.term, junk, 0, 0, junk))
        server.host.tell(Tick())
        drill.run(0)


@pytest.mark.contract("T5")
@pytest.mark.parametrize("seed", SEEDS)
def test_stopping_leader_completes_its_commands_and_refuses_new_ones(seed):
    with stopping(seed) as drill:
        server = drill.leader
        pending = drill.propose()
        drill.run(0)
        stored = server.host.node.log.last_index
        _stop(drill, server, PROMPT_MS)
        drill.succeeded([pending], "T5", "a command from before the stop")
        drill.refused([drill.propose()], NotLeader, "T5", "a command during a stop")
        for each in drill.servers:
            _stop(drill, each, PROMPT_MS)
            drill.require(each.host.snapshot_index >= stored, "T5", f"the last snapshot lacks entry {stored}")
        _transfer(drill, drill.rng.pick(drill.followers))
        node = drill.leader.host.node
        drill.expect(lambda: node.log.term_at(node.log.commit_index) == node.term, "T5", "a new leader's first commit")


def _transfer(drill: Drill, target: Server) -> None:
    drill.succeeded([drill.transfer(target)], "L3", "a transfer during a stop")


def _stop(drill: Drill, server: Server, within_ms: int) -> None:
    until_ms = drill.now_ms + within_ms
    while server.host.take_last_snapshot():
        drill.require(drill.now_ms < until_ms, "T5", f"the stop of {server.host.id} takes more than {within_ms} ms")
        drill.run(POLL_MS)


@pytest.mark.contract("T5")
@pytest.mark.parametrize("seed", SEEDS)
def test_follower_with_other_code_fetches_the_state_for_its_own_queries(seed):
    """Read from a follower whose code is not in force. It fetches the state for what only it can answer."""
    with Drill(seed, nodes=3, machine=[Journal, Revised, Titled]) as drill:
        drill.start()
        server = drill.rng.pick(drill.followers)
        host = server.host
        host.crash(loses_power=False)
        host.release = Revised
        drill.start()

        own = Query(encoded("size"))

        def read(query: Query | None) -> list[Call]:
            batched = Call(drill)
            host.read(LINEARIZABLE, batched, query)
            return [batched, drill.ask(server, Read, query, LINEARIZABLE)]

        outbox = drill.leader.host.node.outbox
        unsent: list[int] = []
        drill.leader.host.propose(plain(drill.command()), lambda error, result: unsent.append(len(outbox.messages)))
        drill.expect(lambda: bool(unsent), "O3", "a write")
        drill.require(unsent == [0], "T5", "the leader answers before it has sent the checksum of the result")
        drill.refused([*read(None), drill.ask(server, Backup)], ReadFailed, "T5", "a read of a provisional state")
        for host.restoring_us in drill.rng.shuffle([0, 1000 * PROMPT_MS]):
            drill.write()
            calls = read(own)
            drill.succeeded(calls, "T5", "a query of a new release", 2 * TIMEOUT_MS)
            expected = drill.leader.host.machine.read(Query(encoded("length")))
            drill.require(all(call.result == expected for call in calls), "T5", "a query sees a provisional state")

        network = drill.cluster.network
        for end in partial(drill.run, FETCH_MS), host.hand_over_code, host.crash:
            host.cancel_stop()
            hold = network.hold([(each.id, host.id) for each in drill.cluster.hosts], (StateChunk,))
            drill.write()
            calls = read(own)
            drill.run(PROMPT_MS)
            drill.require(not any(call.is_answered for call in calls), "T5", "a query does not wait for the state")
            end()
            drill.refused(calls, ReadFailed, "T5", "a query whose state does not arrive")
            network.release(hold)
            drill.run(2 * TIMEOUT_MS if host.actor else 0)
        _roll_back_leader(drill, server)


def _roll_back_leader(drill: Drill, server: Server) -> None:
    """A leader that lacks a field in force cannot hand over. It keeps its term while it fetches a snapshot."""
    for each in server, *(each for each in drill.servers if each is not server):
        _deploy(drill, each, Titled)
    drill.write()
    _deploy(drill, server, Journal)
    host = server.host
    drill.cluster.network.filter = lambda sender, receiver, message: (
        sender != host.id or type(message) is not TimeoutNow
    )
    _transfer(drill, server)
    term = host.node.term
    drill.expect(host.node.may_propose, "T5", "a switch to the leader's code", FETCH_MS)
    drill.require(host.node.term == term, "T5", "fetching a snapshot for its disk costs a leader its term")


def _deploy(drill: Drill, server: Server, release: type[Journal]) -> None:
    if server.host.actor is not None:
        server.host.crash(loses_power=False)
    server.host.release = release
    drill.start()
    drill.run(2 * TIMEOUT_MS)  # for a switch, if one is due
