"""Short-lived clients leave no sessions behind in the cluster (contract C5)."""

import pytest

from quorate import Client
from quorate.actors.errors import Unavailable
from quorate.raft.driver.requests import Propose
from quorate.raft.errors import ProposalRefused
from quorate.raft.machines.session_commands import release_command, set_limits
from quorate.raft.machines.session_table import SessionLimits
from quorate.transport_zmq.refusal import MALFORMED, Refusal
from quorate.transport_zmq.server.translation import farewell
from quorate.transport_zmq.wire import client_codec
from quorate.transport_zmq.wire.client_codec import Request
from tests.support.front_ends import FRONT_ENDS
from tests.support.nodes import CONFIG
from tests.support.served import cluster, endpoints_of
from tests.support.timeouts import Stopwatch
from tests.support.waiting import until

pytestmark = pytest.mark.contract("C5")


def served(closing, folder, **limits):
    nodes = cluster(closing, folder, config=CONFIG, session_limits=SessionLimits(**limits))
    until(lambda: all(node.actor._sessions._table.is_agreed for node in nodes))
    return nodes


@pytest.fixture(params=FRONT_ENDS)
def connect(request, closing):
    return lambda *arguments, **settings: closing(FRONT_ENDS[request.param](*arguments, **settings))


def test_closing_a_client_closes_its_session(tmp_path, closing, connect):
    nodes = served(closing, tmp_path)
    stays = connect(endpoints_of(nodes))
    stays.put("k", "0")
    for number in range(5):
        client = connect(endpoints_of(nodes))
        client.put("k", str(number))
        until(lambda: [node.actor.sessions for node in nodes] == [2] * 3)

        client.close()

        until(lambda: [node.actor.sessions for node in nodes] == [1] * 3)
    stays.put("k", "5")
    assert stays.get("k") == b"5"


def test_close_does_not_block_when_the_cluster_is_down(tmp_path, closing):
    nodes = served(closing, tmp_path)
    client = closing(Client(endpoints_of(nodes)))
    client.put("k", "0")
    for node in nodes:
        node.stop()

    watch = Stopwatch()
    client.close()

    assert watch.seconds < 2


@pytest.mark.real_time
def test_session_limit_error_names_the_cause_and_the_remedy(tmp_path, closing):
    nodes = served(closing, tmp_path, sessions=1)
    first, second = (closing(Client(endpoints_of(nodes))) for _ in range(2))
    first.put("k", "0")

    with pytest.raises(Unavailable) as caught:
        second.put("k", "1", timeout=1)

    assert "the session limit of 1 is reached" in str(caught.value)
    assert "close clients that you no longer need" in str(caught.value)
    assert "majority" not in str(caught.value)


@pytest.mark.parametrize(
    "entry", [set_limits(SessionLimits(sessions=1).encode()), release_command(b"")], ids=["limits", "release"]
)
def test_clients_cannot_propose_the_entries_of_members(tmp_path, closing, entry):
    nodes = served(closing, tmp_path)
    client = closing(Client(endpoints_of(nodes)))
    client.put("k", "0")
    told = []

    client._core.links.start([Propose(entry, lambda error, reply: told.append(error))])

    until(lambda: told)
    assert isinstance(told[0], ProposalRefused)
    assert "only members may" in str(told[0])


@pytest.mark.parametrize("session", [0, -1, 1 << 63])
def test_session_close_request_with_an_invalid_session_is_malformed(session):
    with pytest.raises(Refusal) as caught:
        farewell(Request(client_codec.LEAVE, 1, 1, session))

    assert caught.value.reason == MALFORMED
