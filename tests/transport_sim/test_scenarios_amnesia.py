"""Disks forget more than the contract assumes. Members must limit the harm (contract D6, M12, M21)."""

from typing import Any, cast

import pytest

from quorate.raft.changes import REMOVED, Change
from quorate.raft.driver.requests import LEASE, ChangeMembership, Read
from quorate.raft.errors import CommittedEntryConflict
from quorate.raft.events.observer import AcknowledgedLost, RefusalEnded, Refused
from quorate.raft.messages import PreVoteRequest
from quorate.transport_sim.checks.answers import check_form
from quorate.transport_sim.world.exemptions import Exemption
from tests.support.drills import SEEDS
from tests.transport_sim.drills.drill import HEARTBEAT_MS, PROMPT_MS, START_MS, TIMEOUT_MS, Drill
from tests.transport_sim.drills.server import Server


@pytest.mark.contract("M12")
@pytest.mark.parametrize("seed", SEEDS)
def test_last_member_with_data_rejects_a_majority_of_empty_disks(seed):
    """A member and a former one lose their disks. The last member rejects both, even without its commit index."""
    with Drill(seed, nodes=3) as drill:
        _start(drill)
        survivor = drill.leader
        member, former = drill.rng.shuffle(drill.followers)
        drill.succeeded([drill.ask(survivor, ChangeMembership, [Change(former.host.id, REMOVED)])], "M1", "a removal")
        bound = {member: member.host.disk.incarnation, former: 0}
        survivor.host.crash()
        drill.run(PROMPT_MS)
        survivor.host.start()
        for server in bound:
            _restart_empty(server)
        timeouts = 5  # long enough to give up on silent members, and to campaign
        drill.run(timeouts * TIMEOUT_MS)
        for server, incarnation in bound.items():
            drill.require(server.host.disk.is_new, "M12", "an empty member takes part in an election")
            reported = [event.bound for event in server.events_of(Refused)]
            drill.require(reported == [incarnation], "M12", f"a member that is rejected reports the disks {reported}")
            asked = sum(type(message) is PreVoteRequest for to, message in server.sent if to == survivor.host.id)
            drill.require(
                abs(asked - timeouts) <= 1, "M12", f"a rejected member asks {asked} times in {timeouts} timeouts"
            )
        _restart_empty(survivor)
        drill.run(2 * TIMEOUT_MS + PROMPT_MS)
        for server in bound:
            ends = len(server.events_of(RefusalEnded))
            drill.require(ends == 1, "M12", f"the end of a rejection is reported {ends} times")
            drill.require(
                server.host.disk.is_new, "M12", "a member that has heard of a cluster helps to bootstrap another"
            )


@pytest.mark.contract("D6", "M21")
@pytest.mark.parametrize("seed", SEEDS)
def test_old_copy_of_a_follower_stops_counting_at_once(seed):
    """The only follower that a leader hears is replaced by an old copy of itself, which must stop counting at once."""
    with Drill(seed, nodes=3, lease_promise_ms=TIMEOUT_MS) as drill:
        _start(drill)
        leader = drill.leader
        victim, other = drill.rng.shuffle(drill.followers)
        other.host.crash()
        kept = _write_some(drill)
        acknowledged = leader.host.node.log.last_index
        drill.run(TIMEOUT_MS)
        _roll_back(victim, kept)
        drill.expect(lambda: bool(leader.events_of(AcknowledgedLost)), "D6", "noticing a loss", TIMEOUT_MS)
        read = drill.ask(leader, Read, None, LEASE)
        drill.expect(lambda: drill.cluster.leader() is None, "D6", "giving up a lost quorum", HEARTBEAT_MS + PROMPT_MS)
        drill.run(PROMPT_MS)
        drill.require(not read.is_answered, "D6", "a leader relies on the promise of a disk that has lost entries")
        drill.require(victim.host.disk.end[1] == kept, "D6", "a disk that has lost entries is refilled")
        losses = [
            (loss.follower, loss.acknowledged, loss.kept, loss.replace) for loss in leader.events_of(AcknowledgedLost)
        ]
        drill.require(losses == [(victim.host.id, acknowledged, kept, True)], "D6", f"a loss is reported as {losses}")
        needed = [event.bound ^ victim.host.disk.incarnation for event in victim.events_of(Refused)]
        drill.require(needed == [acknowledged], "M21", f"the original would need entries {needed}, not {acknowledged}")


@pytest.mark.contract("D6")
@pytest.mark.parametrize("seed", SEEDS)
def test_member_stops_rather_than_overwrite_the_last_copy_of_a_commit(seed):
    """A majority forgets committed entries. The member that has them stops, rather than overwrite the last copy."""
    with Drill(seed, nodes=3) as drill:
        _start(drill)
        keeper, *others = drill.rng.shuffle(drill.servers)
        term = keeper.host.node.term
        kept = _write_some(drill)
        drill.start()
        entries = list(keeper.host.disk.entries)
        drill.isolate(keeper)
        drill.run(PROMPT_MS)
        for server in others:
            _roll_back(server, kept)
        drill.expect(lambda: drill.cluster.leader() not in (None, keeper.host), "E4", "an election", START_MS)
        facts = {"index": kept + 1, "own_term": term, "sent_term": drill.leader.host.node.term}

        def stopped(id: str, error: Exception) -> None:
            check_form(id, error)
            is_right = isinstance(error, CommittedEntryConflict) and vars(error) == facts
            drill.require(is_right, "D6", f"{id} stops with {error!r}, not with the conflict {facts}")

        drill.cluster.world.broke = stopped
        drill.cluster.network.heal()
        drill.expect(lambda: keeper.host.actor is None, "D6", "noticing a conflict", 2 * TIMEOUT_MS)
        drill.require(keeper.host.disk.entries == entries, "D6", "the last copy of a committed entry is overwritten")


def _start(drill: Drill) -> None:
    cluster = drill.cluster
    if Exemption.AMNESIA.covers():
        cluster.forget_history(cluster.report_failure)
        cluster.audit = cast("Any", cluster.world.audit)
        cluster.world.has_clients = True
    cluster.start()
    first_timeout_ms = 2 * TIMEOUT_MS + PROMPT_MS  # if all members answer, nothing delays the first election
    drill.expect(lambda: any(host.node.term for host in cluster.hosts), "M12", "a bootstrap", first_timeout_ms)
    drill.start()


def _write_some(drill: Drill) -> int:
    """Commit a few commands, and return the index before them."""
    index = drill.leader.host.node.log.last_index
    for _ in range(drill.rng.between(1, 3)):
        drill.write()
    return index


def _roll_back(server: Server, index: int) -> None:
    server.host.crash()
    del server.host.disk.entries[index:]
    server.host.start()


def _restart_empty(server: Server) -> None:
    server.host.crash()
    server.host.lose_disk(joins=False)
    server.sent.clear()
    server.host.start()
