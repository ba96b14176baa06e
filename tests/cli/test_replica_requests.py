"""`MANAGE` and the guest port, with a node and the command's side in one process."""

import msgpack
import pytest

from quorate import Client, Unauthorized
from quorate.actors.runtime.default_loop import GEVENT
from quorate.actors.runtime.loop import run
from quorate.cli import replica_requests
from quorate.cli.replica_requests import ReplicaRequests
from quorate.runtime.membership.founding import CHUNK_BYTES, NoAnswer
from quorate.transport_zmq.security.allow_list import AllowList
from quorate.transport_zmq.security.secret import Secrets
from quorate.transport_zmq.server.guest_port import GuestPort
from quorate.transport_zmq.sockets.security import Security
from quorate.transport_zmq.wire.client_codec import MANAGE
from tests.support.daemons import free_ports
from tests.support.served import cluster
from tests.support.tokens import NEW, OLD, token
from tests.support.waiting import T, until

pytestmark = pytest.mark.contract("G6")


class SharedSecret:
    def security(self, id):
        return Security(None, AllowList(None), Secrets(OLD))


@pytest.fixture
def handled():
    return []


@pytest.fixture
def node(tmp_path, closing, handled):
    async def manage(request):
        handled.append(request)
        return {"bytes": len(request["chunk"])}

    (node,) = cluster(closing, tmp_path, ids=("n1",), ring=SharedSecret())
    node.port.open(node.actor, node.machine, manage=manage)
    return node


@pytest.fixture
def guest_port(node, closing):
    port = closing(GuestPort(node.network, "n1", lambda: node.transport.address, node.port, lambda: None))
    node.transport.on_knock = port.knock
    return port


@pytest.fixture
def ask(node, closing, monkeypatch):
    monkeypatch.setattr(replica_requests, "REACH_S", T)

    def ask(request, secret=OLD, address=node.transport.address):
        return run(closing(ReplicaRequests(Secrets(secret))).ask(address, request))

    return ask


def test_member_answers_and_survives_a_malformed_request(guest_port, ask):
    with pytest.raises(NoAnswer, match="must be a map"):
        ask([])
    with pytest.raises(NoAnswer, match="KeyError"):
        ask({})

    assert ask({"chunk": bytes(CHUNK_BYTES)}) == {"bytes": CHUNK_BYTES}


def test_other_secret_opens_no_port(guest_port, ask, handled):
    with pytest.raises(NoAnswer, match="another secret"):
        ask({"chunk": b""}, NEW)

    assert (guest_port._listener, handled) == (None, [])


def test_refused_connection_is_named(ask):
    with pytest.raises(NoAnswer, match="connection refused"):
        ask({}, address=f"127.0.0.1:{free_ports(1)[0]}")


def test_admin_token_cannot_manage(node, closing, handled):
    client = closing(Client(node.port.address, token=token("ops", "admin")))
    client.put("k", "v", timeout=T)
    (connection,) = client._core.links.connections(all_members=False)
    until(lambda: connection.problem is None)
    outcome = GEVENT.future()

    connection.ask_local(MANAGE, msgpack.packb({"chunk": b""}), outcome.answer)

    with pytest.raises(Unauthorized, match="use the members' secret"):
        run(GEVENT.outcome(outcome, T))
    assert handled == []
