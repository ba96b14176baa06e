"""Clients whose route to the leader is broken, while they reach a follower."""

from contextlib import contextmanager
from unittest.mock import patch

import pytest

from quorate import OutcomeUnknown, QuorateError, Unavailable
from quorate.client.connections import cluster
from quorate.client.connections.cluster import REFRESH_S, UNREACHABLE_S, ClusterConnections
from quorate.runtime.forwarding import Forwarding, MemberConnection
from quorate.transport_zmq.errors import NotConnected
from tests.service.client import Block, ClientProcess, SimNodeConnection, client_address
from tests.support.seeds import first_find
from tests.workers.clients import Clients
from tests.workers.scripts import result, scripted, until_ready
from tests.workers.workers import Workers
from tests.workloads import check_reached, seen_in

pytestmark = pytest.mark.contract("C9")

PROMPT_S = 0.3  # a few round trips and syncs, and less than any timeout of the client


@contextmanager
def cut_off(block=Block.REFUSES, *, discovers=True, knows_leader=False):
    """Yield a client that reaches only the followers, and the sites: first that of the leader."""
    with scripted(3) as service, patch.object(cluster, "NodeConnection", SimNodeConnection):
        for site in service.sites.values():
            site.keywords["client_peers"] = {id: client_address(id) for id in service.sites}
            site.start()
        until_ready(service)
        leader = service.cluster.leader().id
        ids = [leader, *(id for id in service.sites if id != leader)]
        client = ClientProcess(service, "client", ids if knows_leader else ids[1:], discovers=discovers)
        service.callback(client.vanish)
        client.blocked = {} if block is None else {leader: block}
        yield client, *(service.sites[id] for id in ids)


async def _outcome(call):
    try:
        return await call
    except QuorateError as error:
        return error


def count(client, timeout=PROMPT_S):
    """Increment a key, and return the sum or the error."""
    return result(client, _outcome(client.calls.incr("sum", timeout=timeout)))


def transfer(client, site):
    site.service.cluster.leader().transfer(site.host.id, lambda *_: None)
    site.service.expect("C9", lambda: site.service.cluster.leader() is not site.host)
    site.service.run(PROMPT_S)


@pytest.mark.parametrize("knows_leader", [False, True])
@pytest.mark.parametrize("discovers", [False, True])
@pytest.mark.parametrize("block", Block)
def test_client_writes_through_a_follower_without_delay(block, discovers, knows_leader):
    with cut_off(block, discovers=discovers, knows_leader=knows_leader) as (client, *_):
        assert [count(client), count(client)] == [1, 2]


def test_client_closes_its_session_through_a_follower():
    with cut_off() as (client, leader, *_):
        count(client)
        before = leader.runtime.node.sessions
        client.core.close()
        client.service.run(PROMPT_S)

        assert leader.runtime.node.sessions == before - 1


def test_client_goes_to_the_leader_when_the_route_returns():
    with cut_off() as (client, leader, *_):
        count(client)
        client.service.run(3 * UNREACHABLE_S)
        client.blocked = {}
        client.service.run(REFRESH_S + PROMPT_S)

        assert (count(client), client.last_written) == (2, leader.host.id)


def test_client_goes_to_a_new_leader_that_it_reaches():
    with cut_off(discovers=False) as (client, _, *followers):
        count(client)
        (successor,) = (site for site in followers if site.host.id != client.last_written)
        transfer(client, successor)

        assert (count(client), client.last_written) == (2, successor.host.id)


def test_nothing_is_forwarded_for_a_client_that_reaches_the_leader():
    with cut_off(None, knows_leader=True) as (client, *sites):
        client.service.run(PROMPT_S)
        with patch.object(Forwarding, "to_leader", side_effect=AssertionError):
            for total, site in enumerate(reversed(sites), 1):
                transfer(client, site)
                assert (count(client), client.last_written) == (total, site.host.id)


@pytest.mark.contract("C1")
@pytest.mark.parametrize("block", Block)
def test_write_whose_answer_is_lost_with_the_route_is_applied_once(block):
    with cut_off(None, knows_leader=True) as (client, leader, *_):
        client.service.run(PROMPT_S)
        count(client)
        node = leader.runtime.node
        last_index = node.log.last_index
        node.signals.batch.add(lambda: node.log.last_index > last_index and client.blocked.update({node.id: block}))

        assert count(client, 5) == 2
        assert client.last_written != leader.host.id


@pytest.mark.contract("C2")
def test_forwarded_write_without_an_answer_has_an_unknown_outcome():
    with cut_off() as (client, leader, *followers):
        count(client)
        client.service.network.cut |= {(leader.host.id, site.host.id) for site in followers}

        assert isinstance(count(client, 0.2), OutcomeUnknown)


def test_error_blames_the_route_if_the_followers_do_not_forward():
    with cut_off() as (client, leader, *followers):
        for site in followers:
            site.runtime.clients.relay = None  # as in release 0.4

        error = count(client, 2)

        assert isinstance(error, Unavailable)
        assert f"cannot reach the leader, {leader.host.id} at {client_address(leader.host.id)}," in str(error)
        assert "upgrade them" in str(error) and "majority" not in str(error)


def test_error_blames_the_majority_if_there_is_no_leader():
    with cut_off() as (client, leader, other, _):
        leader.lose_power()
        other.lose_power()
        client.service.run(3 * client.service.timeout_s)

        error = count(client, 2)

        assert isinstance(error, Unavailable) and "majority" in str(error)


@pytest.mark.long
def test_clients_write_while_routes_break_and_members_fail():
    wanted = {f"writes of a client whose route to the leader {block.value} packets" for block in Block}
    check_reached(
        {*wanted, "transfers by a client that is cut off", "writes of a client in doubt"}, 4, Workers, Clients
    )


def _never_forward(monkeypatch):
    monkeypatch.setattr(ClusterConnections, "_choose_route", lambda *_: None)


def _deny_the_effect(monkeypatch):
    def abandon(connection, kind, reason):
        pending, connection._pending = connection._pending, {}
        for _, reply, _ in pending.values():
            reply(NotConnected(connection.name, reason), None)

    monkeypatch.setattr(MemberConnection, "abandon", abandon)


@pytest.mark.extended
@pytest.mark.parametrize(("plant", "finding"), [(_never_forward, "C9"), (_deny_the_effect, "took effect")])
def test_bug_in_the_routing_is_found(plant, finding):
    assert finding in str(first_find(plant, lambda seed: seen_in([seed], Workers, Clients)))
