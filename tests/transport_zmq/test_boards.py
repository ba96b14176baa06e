"""Boards as members: message exchange, authentication and address discovery."""

from types import SimpleNamespace

import pytest

from quorate.micro.requests import Request, Response
from quorate.raft.changes import VOTER, Change
from quorate.raft.entries import COMMAND, Entry
from quorate.raft.errors import InvalidChange
from quorate.raft.machines.result_codec import Budget
from quorate.raft.membership import Configuration
from quorate.raft.messages import Append, Heartbeat, HeartbeatEcho
from quorate.transport_zmq.refusal import CLUSTER, FORGED, NOT_OURS, SENDER, UNKNOWN_KEY
from quorate.transport_zmq.server.translation import message_of
from quorate.transport_zmq.wire.client_answers import encode_changes
from quorate.transport_zmq.wire.client_codec import CHANGE
from quorate.transport_zmq.wire.client_codec import Request as ClientRequest
from quorate.transport_zmq.wire.frame import PEER, Header
from quorate.transport_zmq.wire.rows import END
from tests.support.ports import UnknownPeer
from tests.support.waiting import until
from tests.transport_zmq.boards import SIGNATURE, Server, TinyBoard, key_file, new_key

KEY = new_key()


def signed(message, incarnation=1, cluster=99):
    message.incarnation, message.cluster = incarnation, cluster
    return message


def configuration(board, **settings):
    """A cluster of a server and a board at this address."""
    return Configuration(("b", "n1"), witnesses=("b",), addresses={"b": board, "n1": "127.0.0.1:1"}, **settings)


@pytest.fixture
def server(closing, tmp_path):
    return closing(Server("n1", key_file(tmp_path / "board-keys", b=KEY)))


@pytest.fixture
def board(closing, server):
    """A board that is connected to the server, which knows its address."""
    found = closing(TinyBoard("b", server.boards.address, KEY))
    server.transport.follow(configuration(found.address))
    until(lambda: server.transport.connected["b"] and found.link.connected)
    return found


def test_server_and_board_exchange_messages(server, board):
    entries = tuple(Entry(index, 1, COMMAND, b"x" * 500) for index in range(1, 9))

    server.transport.send([("b", signed(Heartbeat("n1", 1, 0, 5))), ("b", signed(Append("n1", 1, 0, 0, 8, entries)))])
    until(lambda: sum(len(getattr(message, "entries", ())) for message in board.messages) == 8)
    board.say(HeartbeatEcho("b", 1, 5, 0, 3))
    until(lambda: server.messages)

    assert {(message.sender, message.incarnation, message.cluster) for message in board.messages} == {("n1", 1, 99)}
    (echo,) = server.messages
    assert (type(echo), echo.sender, (echo.incarnation, echo.cluster)) == (HeartbeatEcho, "b", SIGNATURE)
    assert server.transport.reached("b") == board.address


def test_server_initiates_contact_with_a_silent_board(closing, server):
    board = closing(TinyBoard("b", server.boards.address, KEY, is_shy=True))

    server.transport.follow(configuration(board.address))

    until(lambda: server.transport.connected["b"])


def test_unresponsive_board_is_not_reported_as_connected(server, board):
    server.boards.grace_ms = -1
    assert server.transport.connected["b"], "nobody has asked it anything"

    server.transport.send([("b", signed(Heartbeat("n1", 1, 0, 5)))])
    assert (server.transport.connected["b"], server.transport.reached("b")) == (False, "")

    board.say(HeartbeatEcho("b", 1, 5, 0, 3))
    until(lambda: server.transport.connected["b"])


def test_board_source_address_is_learned_and_used_for_replies(server, board):
    board.say(HeartbeatEcho("b", 1, 5, 0, 3))
    until(lambda: server.transport.book.has_heard("b"))
    before = board.address
    server.transport.follow(configuration(before, incarnations={"b": 11}, cluster=99))

    board.move()
    board.say(HeartbeatEcho("b", 1, 6, 0, 3))
    until(lambda: server.transport.reached("b") == board.address)
    server.transport.send([("b", signed(Heartbeat("n1", 1, 0, 7)))])
    until(lambda: board.messages)

    assert board.address != before
    (change,) = server.transport.book.moved(server.transport.reached).changes
    assert (change.member, change.address) == ("b", board.address)


def test_board_addressed_by_host_name_keeps_that_name(closing, tmp_path):
    looked_up = []

    def resolve(host):
        looked_up.append(host)
        return ["127.0.0.1"]

    server = closing(Server("n1", key_file(tmp_path / "board-keys", b=KEY), resolve=resolve))
    board = closing(TinyBoard("b", server.boards.address, KEY))
    named = board.address.replace("127.0.0.1", "b.example")
    server.transport.follow(configuration(named))
    until(lambda: server.transport.connected["b"] and board.link.connected)

    board.move()
    board.say(HeartbeatEcho("b", 1, 5, 0, 3))
    until(lambda: server.messages)

    assert server.transport.reached("b") == named
    assert looked_up == ["b.example"]


def test_board_is_authenticated_only_by_its_own_key(closing, server, board):
    with_another_key = closing(TinyBoard("b", server.boards.address, new_key()))
    unknown = closing(TinyBoard("c", server.boards.address, KEY))
    until(lambda: server.refused[FORGED] and server.refused[UNKNOWN_KEY])
    unknown.socket.sendto(b"hello", unknown.server)
    until(lambda: server.refused[NOT_OURS])

    # Nor does a frame from the network of the servers.
    frame = Header(PEER, 99, 11, "b", "n1", "127.0.0.1:9").encode() + END
    closing(UnknownPeer(server.transport.address)).send(frame)
    until(lambda: server.refused[SENDER])

    assert not with_another_key.link.connected
    assert server.transport.reached("b") == board.address
    assert server.messages == []


def test_board_from_another_cluster_is_rejected(server, board):
    server.transport.send([("b", signed(Heartbeat("n1", 1, 0, 5)))])

    board.say(HeartbeatEcho("b", 1, 5, 0, 3), signature=(11, 98))
    until(lambda: server.refused[CLUSTER])

    assert (server.transport.elsewhere, server.messages) == ({"b"}, [])


def test_server_rejects_commands_from_a_board(server, board):
    board.say(Request("b", 7, b"put"))
    until(lambda: board.messages)

    (response,) = board.messages
    assert (type(response), response.number, response.result) == (Response, 7, None)
    assert "a board is a witness" in response.error
    assert server.messages == []


def test_added_or_removed_key_takes_effect_immediately(closing, server, board, tmp_path, logged):
    key = new_key()
    late = closing(TinyBoard("c", server.boards.address, key))
    both = Configuration(("b", "c", "n1"), addresses={"b": board.address, "c": late.address, "n1": "127.0.0.1:1"})
    server.transport.follow(both)
    assert any("cannot reach c" in line and "set listen-udp and board-keys" in line for line in logged)

    key_file(tmp_path / "board-keys", c=key)
    server.keys.reload()
    server.transport.keys_changed()
    until(lambda: server.transport.connected == {"b": False, "c": True})
    board.say(HeartbeatEcho("b", 1, 5, 0, 3))
    until(lambda: server.refused[UNKNOWN_KEY])

    assert server.messages == []


@pytest.mark.parametrize(
    ("change", "why"),
    [
        (Change("b", VOTER, "udp://h:1", 11), "add it as a witness"),
        (Change("b", VOTER, "udp://h:1", 11, witness=True), None),
        (Change("w", VOTER, "udp://h:1"), None),  # a witness already
        (Change("n4", VOTER, "h:1", 11), None),
    ],
)
def test_board_can_be_added_only_as_a_witness(change, why):
    node = SimpleNamespace(configuration=Configuration(("n1", "n2", "w"), witnesses=("w",)))
    request = ClientRequest(CHANGE, 1, 1000, encode_changes([change]))

    if why is None:
        assert message_of(request, None, node, Budget(1000)).changes[0].address == change.address
        return
    with pytest.raises(InvalidChange, match=why):
        message_of(request, None, node, Budget(1000))
