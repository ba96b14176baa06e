"""The client port under attack: it keeps serving, its memory is bounded, and rejections are counted."""

import random
import time

import gevent
import pytest
import zmq

from quorate import Client, ClientLimits, PortOverloaded, StoreFull, Unauthorized
from quorate.actors.errors import NodeStopped
from quorate.actors.runtime.gevent_actor import MAX_TURN_S
from quorate.actors.tracing.context import TraceContext
from quorate.raft.changes import VOTER, Change
from quorate.raft.errors import NotLeader
from quorate.raft.machines import kv_commands, kv_history, kv_quota, result_codec
from quorate.raft.machines.session_commands import in_session, plain, register
from quorate.raft.machines.session_table import CROWDED, REGISTERED, SessionLimits
from quorate.raft.messages import Heartbeat
from quorate.transport_zmq.errors import NotAnswerable, NotUnderstood
from quorate.transport_zmq.refusal import (
    CLUSTER,
    DEAF,
    FRAME_KIND,
    HANDSHAKE,
    MALFORMED,
    MESSAGE_KIND,
    NOT_ADMIN,
    NOT_OURS,
    PARTS,
    REVOKED,
    ROLE,
    TOO_LARGE,
    TOO_MANY_CLIENTS,
    TOO_MANY_REQUESTS,
    TRUNCATED,
    UNKNOWN_KEY,
    VERSION,
)
from quorate.transport_zmq.server import admission, client_port, client_session
from quorate.transport_zmq.sockets import listener
from quorate.transport_zmq.statistics import SLOW_CLIENT, TOO_LATE
from quorate.transport_zmq.wire.client_answers import DONE, OUTCOMES, error_in
from quorate.transport_zmq.wire.client_codec import (
    ANSWERS,
    CHANGE,
    CONTEXT,
    FORWARD,
    HELLO,
    LEAVE,
    MAX_GRACE_MS,
    ON_BEHALF,
    PROPOSE,
    READ,
    REQUESTS,
    STATUS,
    TRANSFER,
    UNWATCH,
    WATCH,
    Request,
    RowPacker,
    frame_of,
)
from quorate.transport_zmq.wire.frame import PEER, Header
from tests.support.keyring import Keyring
from tests.support.nodes import CONFIG
from tests.support.ports import UnknownPeer
from tests.support.raw_client import TIMEOUT_MS, RawClient, one_node
from tests.support.raw_connections import MEBIBYTE, half_open, resident_bytes
from tests.support.served import ServedNode, cluster, endpoints_of, leading
from tests.support.timeouts import Stopwatch
from tests.support.waiting import until

pytestmark = pytest.mark.contract("C4")

IDS = ("n1", "n2", "n3")
GET = result_codec.encode(kv_commands.get(b"k"))


class Load:
    """A client that goes on counting; `longest_s` is the longest time that one step took."""

    def __init__(self, client):
        self.count = 0
        self.longest_s = 0.0
        self._client = client
        self._greenlet = gevent.spawn(self._run)

    def _run(self):
        while True:
            stopwatch = Stopwatch()
            self._client.put("count", str(self.count + 1), timeout=20)
            self.count += 1
            self.longest_s = max(self.longest_s, stopwatch.seconds)

    def goes_on(self, steps=20):
        wanted = self.count + steps
        until(lambda: self.count >= wanted, timeout=15)

    def close(self):
        self._greenlet.kill()


@pytest.fixture
def ring(tmp_path, monkeypatch):
    monkeypatch.setattr(listener, "HANDSHAKE_MS", 1000)  # so that the tests need not wait for long
    ring = Keyring(tmp_path, IDS)
    ring.add("alice", "alice", "client")
    ring.add("root", "root", "admin")
    ring.add("stranger", None)
    ring.write()
    return ring


@pytest.fixture
def plain_nodes(ring, tmp_path, closing):
    return cluster(closing, tmp_path)


@pytest.fixture
def curve_nodes(ring, tmp_path, closing):
    return cluster(closing, tmp_path, ring=ring)


def client_of(nodes, ring=None, label=None):
    if ring is None:
        return Client(endpoints_of(nodes))
    server_keys = [ring.keys[node.id].public for node in nodes]
    return Client(endpoints_of(nodes), keys=ring.keys[label], server_keys=server_keys)


def counted(nodes, reason):
    return sum(node.statistics.refused[reason] for node in nodes)


# Who may do what

WATCH_K = WATCH, result_codec.encode(kv_history.changes(b"k", False, 1))


def reader_and_writer(tmp_path, closing, **limits):
    ring = Keyring(tmp_path, ["n1"])
    keys = ring.add("board", "board", "reader"), ring.add("web", "web", "client")
    ring.write()
    node = one_node(tmp_path, closing, ring=ring, limits=ClientLimits(frame_bytes=MEBIBYTE, **limits))
    return node, *(closing(RawClient(node.port.address, each, ring.keys["n1"].public)) for each in keys)


@pytest.mark.contract("A7")
def test_reader_adds_nothing_to_the_log_even_with_the_session_of_another(tmp_path, closing):
    _, reader, writer = reader_and_writer(tmp_path, closing)
    writer.ask((PROPOSE, register()))
    session, put = writer.answers(1)[0].value, kv_commands.put(b"k", b"v")

    reader.ask(*[(PROPOSE, in_session(session, number, 1, put)) for number in (1, 2)])  # a batch
    reader.ask((PROPOSE, plain(put)), (PROPOSE, register()), (LEAVE, session), (TRANSFER, None), WATCH_K)
    assert [type(error_in(answer)) for answer in reader.answers(6)] == [Unauthorized] * 6

    writer.ask((PROPOSE, in_session(session, 1, 1, kv_commands.put(b"k", b"allowed"))))
    assert b"allowed" in reader.answers(1)[0].value


@pytest.mark.parametrize("limit", ["all_watches", "all_requests"])
def test_key_that_has_filled_a_pool_leaves_a_bounded_reserve_for_another(tmp_path, closing, limit):
    node, greedy, other = reader_and_writer(tmp_path, closing, **{limit: 32})

    for client, asked, admitted in (greedy, 33, 32), (other, 3, 34):
        client.ask(*[WATCH_K] * asked, grace_ms=MAX_GRACE_MS)
        assert type(error_in(client.answers(1)[0])) is PortOverloaded
        assert node.port.watches == admitted


@pytest.mark.parametrize(("idle_ms", "last"), [(3_600_000, CROWDED), (0, REGISTERED)], ids=["in use", "idle"])
def test_key_with_many_sessions_leaves_room_for_another(tmp_path, closing, monkeypatch, idle_ms, last):
    monkeypatch.setattr(admission, "RECOUNT_S", 0)
    ring = Keyring(tmp_path, ["n1"])
    keys = [ring.add(name, name, "client") for name in ("greedy", "other")]
    ring.write()
    node = one_node(tmp_path, closing, ring=ring, session_limits=SessionLimits(sessions=16, idle_ms=idle_ms))
    until(lambda: node.actor.feature_level > 1)
    greedy, other = (closing(RawClient(node.port.address, each, ring.keys["n1"].public)) for each in keys)

    for client, outcome in [*[(greedy, REGISTERED)] * 14, (greedy, last), (other, REGISTERED)]:
        client.ask((PROPOSE, register()))
        assert OUTCOMES[client.answers(1)[0][1]] == outcome


def test_client_role_allows_data_calls_and_admin_role_allows_all(curve_nodes, ring, closing, logged, tmp_path):
    alice, root = (closing(client_of(curve_nodes, ring, label)) for label in ("alice", "root"))

    alice.put("k", "1")
    assert alice.get("k") == b"1"
    assert {found.node["id"] for found in alice.status()} == set(IDS)
    with pytest.raises(Unauthorized, match="alice's key lacks the admin role"):
        alice.cluster.transfer_leadership()
    with pytest.raises(Unauthorized):
        alice.cluster.change_members(Change("n1", VOTER, priority=7))
    for asked in (alice.cluster.log_level("trace"), alice.cluster.debug_dump()):
        assert {found.value for found in asked} == {None}
        assert "alice's key lacks the admin role" in asked[0].problem
    with pytest.raises(Unauthorized):  # it would show the sessions of others (contract A2)
        alice.cluster.backup(tmp_path / "alices")
    assert counted(curve_nodes, NOT_ADMIN) == 3 + 2 * len(IDS)
    assert any("refused data from alice: key has not the role admin" in line for line in logged)
    assert leading(curve_nodes).status.configuration.priorities == {}

    assert root.get("k") == b"1"
    before = leading(curve_nodes).id
    assert root.cluster.transfer_leadership() != before
    root.cluster.change_members(Change("n1", VOTER, priority=7))
    alice.put("k", "2")
    assert root.cluster.backup(tmp_path / "roots").file.exists()


@pytest.mark.contract("C6")
def test_only_an_admin_sets_the_quota_and_a_pipeline_reports_a_full_store(curve_nodes, ring, closing):
    alice, root = (closing(client_of(curve_nodes, ring, label)) for label in ("alice", "root"))
    root.cluster.set_quota(1, 30)

    command = kv_quota.set_quota(None)
    with pytest.raises(StoreFull), alice.pipeline() as pipeline:
        full = [
            pipeline.put("k", "1", timeout=30),
            pipeline.cas("k", None, "1", 30),
            pipeline.put("k", "1", timeout=30, ttl=60),
        ]
    with pytest.raises(Unauthorized), alice.pipeline() as pipeline:
        batched = [pipeline.propose(command, 30) for _ in range(2)]
    for attempt in (
        lambda: alice.cluster.set_quota(None, 30),
        lambda: alice.propose(command, 30, session=False),
        *(future.get for future in batched),
    ):
        with pytest.raises(Unauthorized, match="alice's key lacks the admin role"):
            attempt()
    for future in full:
        with pytest.raises(StoreFull):
            future.get()
    assert alice.usage(30).quota == 1
    assert not alice.delete("k", 30)


def test_client_without_a_valid_key_is_rejected(curve_nodes, ring, closing):
    load = closing(Load(closing(client_of(curve_nodes, ring, "alice"))))
    load.goes_on()
    received = {node.id: node.statistics.messages_received for node in curve_nodes}
    stolen = plain(kv_commands.put(b"stolen", b"1"))
    attempts = [(PROPOSE, stolen), (READ, GET), (WATCH, GET), (STATUS, None), (TRANSFER, None)]

    for node in curve_nodes:
        key = ring.keys[node.id].public
        closing(RawClient(node.port.address)).ask(*attempts)  # without a key
        closing(RawClient(node.port.address, ring.keys["stranger"], key)).ask(*attempts)
        closing(RawClient(node.port.address, ring.keys["n1"], key)).ask(*attempts)  # a peer is no client
        closing(RawClient(node.port.address, ring.keys["alice"], ring.keys["stranger"].public)).ask(*attempts)
    for node in curve_nodes:
        for reason in (HANDSHAKE, UNKNOWN_KEY, ROLE):
            until(lambda node=node, reason=reason: node.statistics.refused[reason], timeout=10)
    load.goes_on()

    with pytest.raises(Unauthorized):
        closing(client_of(curve_nodes, ring, "stranger")).put("stolen", "1", timeout=0.5)
    assert closing(client_of(curve_nodes, ring, "alice")).get("stolen") is None
    assert all(node.statistics.messages_received > received[node.id] for node in curve_nodes)
    assert load.longest_s < 5


def test_revoked_key_is_rejected_on_an_open_connection(curve_nodes, ring, closing):
    node = leading(curve_nodes)
    raw = closing(RawClient(node.port.address, ring.keys["alice"], ring.keys[node.id].public))
    raw.ask((HELLO, None))
    assert raw.answers(1)[0].code == DONE

    del ring.lines["alice"]
    ring.write()
    node.network.security.allow_list.reload()
    raw.ask((HELLO, None), (READ, GET))

    until(lambda: node.statistics.refused[REVOKED] == 1, timeout=5)
    gevent.sleep(0.05)
    assert not raw.socket.get(zmq.EVENTS) & zmq.POLLIN


# What is no request


def test_garbage_is_rejected_and_counted_while_clients_are_served(plain_nodes, closing):
    load = closing(Load(closing(client_of(plain_nodes))))
    load.goes_on()
    chance = random.Random(1)
    before = resident_bytes()
    limit = ClientLimits.of(CONFIG).frame_bytes
    whole = frame_of(REQUESTS, 0, [RowPacker().pack(Request(PROPOSE, 1, 1, b"\x00xyz"))])

    for node in plain_nodes:
        raw = closing(RawClient(node.port.address))
        for _ in range(50):
            raw.send(
                chance.randbytes(chance.randint(0, 500)),
                whole[: chance.randrange(4, len(whole))],
                whole[:4] + b"\x02" + whole[5:],
                frame_of(ANSWERS, 0, []),
                Header(PEER, 0, 0, "n2", node.id).encode(),
                frame_of(REQUESTS, node.actor.cluster ^ 1, []),
                frame_of(REQUESTS, 0, [b"\x07"]),
                frame_of(REQUESTS, 0, [RowPacker().pack(Request(77, 1, 1, None))]),
            )
            gevent.sleep(0)
        closing(RawClient(node.port.address)).socket.send_multipart([whole, whole])
        raw.send(bytes(limit + 1))
        raw.send(bytes(3 * limit))  # for this ZeroMQ cuts the connection off
    for reason in (TOO_LARGE, PARTS):
        until(lambda reason=reason: all(node.statistics.refused[reason] for node in plain_nodes), timeout=10)
    load.goes_on()

    for node in plain_nodes:
        assert node.statistics.refused[NOT_OURS] == 50
        assert node.statistics.refused[PARTS] == 1
        for reason, count in ((TRUNCATED, 50), (VERSION, 50), (FRAME_KIND, 100), (CLUSTER, 50), (MALFORMED, 50)):
            assert node.statistics.refused[reason] == count, reason
        assert node.statistics.refused[MESSAGE_KIND] == 50
        assert node.statistics.refused[TOO_LARGE] == 1
    assert resident_bytes() - before < 150 * MEBIBYTE


def test_unknown_request_kind_gets_a_not_understood_error(tmp_path, closing):
    node = one_node(tmp_path, closing)
    raw = closing(RawClient(node.port.address))

    raw.ask((HELLO, None), (9999, b"whatever that is"), (READ, GET), (9999, None), (9999, "or that"))

    told = {answer.number: answer for answer in raw.answers(5)}
    assert [told[number].code for number in (1, 3)] == [DONE, DONE], "what is understood is done"
    for number in (2, 4, 5):
        error = error_in(told[number])
        assert type(error) is NotUnderstood
        assert error.kind == 9999
        assert "requests of kind 9999" in str(error)
    assert node.statistics.refused[MESSAGE_KIND] == 3


def test_client_cannot_name_another_client_or_put_a_preface_later(tmp_path, closing):
    raw = closing(RawClient(one_node(tmp_path, closing).port.address))

    raw.ask((ON_BEHALF, "token admin ann"), (FORWARD, "n2"))

    assert [type(error_in(answer)) for answer in raw.answers(2)] == [NotUnderstood] * 2


def test_request_with_an_invalid_argument_gets_an_error(tmp_path, closing):
    node = one_node(tmp_path, closing)
    raw = closing(RawClient(node.port.address))

    raw.ask((READ, b"nonsense"), (READ, result_codec.encode(5)), (CHANGE, b""), (PROPOSE, b""), (PROPOSE, b"\x0a"))

    told = {answer.number: answer for answer in raw.answers(5)}
    assert [type(error_in(told[number])).__name__ for number in (1, 2, 3)] == [
        "NotAnswerable",
        "NotAnswerable",
        "InvalidChange",
    ]
    assert [told[number].code for number in (4, 5)] == [9, 9], "what is no command stands in the log and does nothing"
    assert "Traceback" not in repr(told)


@pytest.mark.contract("A3")
def test_query_with_too_many_values_is_rejected_with_a_remedy(tmp_path, closing):
    node = one_node(tmp_path, closing)
    raw = closing(RawClient(node.port.address))
    many, half = (result_codec.encode((None,) * count) for count in (1_000_000, 5000))

    raw.ask((READ, many))
    raw.ask((READ, GET), (WATCH, many), (READ, GET))
    raw.ask((CHANGE, many))
    raw.ask((READ, half), (READ, half))

    told = {answer.number: answer for answer in raw.answers(7)}
    assert (told[2].code, told[4].code) == (DONE, 80), "what comes behind it is to be asked again"
    kinds = {number: type(error_in(told[number])).__name__ for number in (1, 3, 5, 7)}
    assert kinds == {1: "NotAnswerable", 3: "ReadFailed", 5: "InvalidChange", 7: "ReadFailed"}
    with pytest.raises(NotAnswerable, match="has more than 8192 values, or long texts and numbers; ask for less"):
        closing(client_of([node])).read((None,) * 100_000, timeout=30)


@pytest.mark.parametrize("kind", ["plain", "curve"])
def test_port_survives_hundreds_of_half_open_connections(request, kind, ring, closing):
    nodes = request.getfixturevalue(f"{kind}_nodes")
    load = closing(Load(closing(client_of(nodes, ring if kind == "curve" else None, "alice"))))
    load.goes_on()
    before = resident_bytes()
    greeting = b"\xff" + bytes(8) + b"\x7f\x03\x01NULL" + bytes(16)  # as ZeroMQ would begin

    for number in range(300):
        closing(half_open(nodes[number % 3].port.address, (b"", greeting, greeting[:9], b"GET /")[number % 4]))
        gevent.sleep(0)
    load.goes_on()

    until(lambda: counted(nodes, HANDSHAKE) >= 75, timeout=10)
    assert load.longest_s < 5
    assert resident_bytes() - before < 60 * MEBIBYTE


# Too much


def test_client_that_never_reads_does_not_block_other_clients(tmp_path, closing):
    limits = ClientLimits(frame_bytes=10 * MEBIBYTE, answer_bytes=4 * MEBIBYTE)
    node = one_node(tmp_path, closing, limits=limits)
    good = closing(client_of([node]))
    good.put("k", bytes(MEBIBYTE))
    load = closing(Load(good))
    load.goes_on()
    before = resident_bytes()
    raw = closing(UnknownPeer("127.0.0.1:1", kind=zmq.DEALER))
    raw.socket.set(zmq.RCVHWM, 1)
    raw.socket.connect(f"tcp://{node.port.address}")
    encode, encoded = node.port.translator._encode, []
    node.port.translator._encode = lambda result: (encoded.append(result), encode(result))[1]

    for number in range(1, 301):
        raw.send(frame_of(REQUESTS, 0, [RowPacker().pack(Request(READ, number, TIMEOUT_MS, GET))]))
        gevent.sleep(0)
    until(lambda: node.statistics.dropped[SLOW_CLIENT] > 100, timeout=10)
    load.goes_on()

    assert len(encoded) < 60, "answers that would not be read are not even made"
    assert resident_bytes() - before < 60 * MEBIBYTE, "300 MB of answers"
    assert load.longest_s < 2
    assert node.statistics.refused[TOO_MANY_REQUESTS] == 0


def test_replies_from_the_port_itself_are_batched(tmp_path, closing):
    node = one_node(tmp_path, closing)
    raw = closing(RawClient(node.port.address))
    before = node.statistics.frames_sent

    raw.ask(*[(HELLO, None)] * 200, *[(99, None)] * 200)

    until(lambda: node.statistics.messages_received >= 400, timeout=5)
    until(lambda: not node.port._callers, timeout=5)
    assert node.statistics.frames_sent - before < 10


def test_burst_of_large_replies_is_eventually_delivered(tmp_path, closing):
    limits = ClientLimits(frame_bytes=10 * MEBIBYTE, answer_bytes=2 * MEBIBYTE)
    node = one_node(tmp_path, closing, limits=limits)
    client = closing(client_of([node]))
    client.put("k", bytes(MEBIBYTE))

    with client.pipeline() as pipeline:
        read = [pipeline.get("k", 20) for _ in range(10)]

    assert [len(future.get()) for future in read] == [MEBIBYTE] * 10
    assert node.statistics.dropped[SLOW_CLIENT] > 0


def test_error_replies_to_a_client_that_never_reads_are_bounded(tmp_path, closing):
    limits = ClientLimits(frame_bytes=10 * MEBIBYTE, answer_bytes=20_000)
    node = one_node(tmp_path, closing, limits=limits)
    raw = closing(UnknownPeer("127.0.0.1:1", kind=zmq.DEALER))
    raw.socket.set(zmq.RCVHWM, 1)
    raw.socket.connect(f"tcp://{node.port.address}")

    hellos = [RowPacker().pack(Request(HELLO, number, 1, None)) for number in range(1, 501)]
    for _ in range(80):
        raw.send(frame_of(REQUESTS, 0, hellos))
    until(lambda: node.statistics.dropped[SLOW_CLIENT] > 1000, timeout=10)

    assert all(each.queued_bytes < 41_000 for each in node.port._callers.values())
    closing(client_of([node])).put("k", "1")


def test_unread_replies_are_dropped_after_a_timeout(tmp_path, closing, monkeypatch):
    monkeypatch.setattr(client_session, "SLOW_S", 0.3)
    limits = ClientLimits(frame_bytes=10 * MEBIBYTE, answer_bytes=40 * MEBIBYTE)  # more than the kernel holds
    node = one_node(tmp_path, closing, limits=limits)
    closing(client_of([node])).put("k", bytes(MEBIBYTE))
    raw = closing(UnknownPeer("127.0.0.1:1", kind=zmq.DEALER))
    raw.socket.set(zmq.RCVHWM, 1)
    raw.socket.connect(f"tcp://{node.port.address}")

    for number in range(1, 61):
        raw.send(frame_of(REQUESTS, 0, [RowPacker().pack(Request(READ, number, TIMEOUT_MS, GET))]))
    until(lambda: node.port._unread, timeout=5)

    until(lambda: not node.port._callers, timeout=5)
    assert node.statistics.dropped[SLOW_CLIENT] > 0


@pytest.mark.contract("A3")
def test_longest_stalled_readers_are_disconnected_first(tmp_path, closing):
    limits = ClientLimits(frame_bytes=10 * MEBIBYTE, answer_bytes=40 * MEBIBYTE, all_answer_bytes=60 * MEBIBYTE)
    node = one_node(tmp_path, closing, limits=limits)
    good = closing(client_of([node]))
    good.put("k", bytes(MEBIBYTE))
    reads = [RowPacker().pack(Request(READ, number, TIMEOUT_MS, GET)) for number in range(1, 51)]
    before = resident_bytes()

    for _ in range(8):
        raw = closing(UnknownPeer("127.0.0.1:1", kind=zmq.DEALER))
        raw.socket.set(zmq.RCVHWM, 1)
        raw.socket.connect(f"tcp://{node.port.address}")
        for _ in "to nobody", "to the node":  # in turns
            raw.send(frame_of(REQUESTS, 0, reads))
        until(lambda: len(node.port._unread) or node.statistics.refused[DEAF], timeout=10)
        assert good.get("k") == bytes(MEBIBYTE)

    until(lambda: node.statistics.refused[DEAF] >= 4, timeout=10)
    until(lambda: sum(each.held_bytes for each in node.port._callers.values()) <= 60 * MEBIBYTE, timeout=10)
    assert resident_bytes() - before < 200 * MEBIBYTE, "8 clients with 40 MB each"
    assert good.get("k") == bytes(MEBIBYTE)


def leader_that_commits_nothing(nodes):
    """The leader, of whose messages only heartbeats arrive from now on: it stays in office, and answers no proposal."""
    leader = leading(nodes)
    send = leader.transport.send
    leader.transport.send = lambda messages: send([each for each in messages if type(each[1]) is Heartbeat])
    return leader


def test_requests_beyond_the_in_flight_limit_are_rejected(tmp_path, closing):
    limits = ClientLimits(frame_bytes=10 * MEBIBYTE, requests=10, request_bytes=1000, all_requests=15, clients=3)
    nodes = cluster(closing, tmp_path, limits=limits)
    closing(client_of(nodes)).put("k", "0")
    leader = leader_that_commits_nothing(nodes)
    proposal = (PROPOSE, plain(kv_commands.put(b"k", b"1")))
    first, second, third = (closing(RawClient(leader.port.address)) for _ in range(3))

    first.ask(*[proposal] * 30)
    told = [error_in(answer) for answer in first.answers(20)]
    assert {type(error) for error in told} == {PortOverloaded}
    assert "11 requests of this client are pending at this node, and the limit is 10" in str(told[0])
    second.ask(*[proposal] * 10)
    assert [str(error_in(answer)).split(" are")[0] for answer in second.answers(5)] == ["16 requests"] * 5
    third.ask((PROPOSE, plain(bytes(2000))))
    assert type(error_in(third.answers(1)[0])) is PortOverloaded
    assert leader.statistics.refused[TOO_MANY_REQUESTS] == 26
    third.ask((READ, GET), cluster=0)
    assert type(error_in(third.answers(1)[0])) is PortOverloaded
    assert len(leader.port._callers) == 2


def test_clients_beyond_the_active_client_limit_are_rejected(tmp_path, closing):
    limits = ClientLimits(frame_bytes=10 * MEBIBYTE, clients=2)
    nodes = cluster(closing, tmp_path, limits=limits)
    closing(client_of(nodes)).put("k", "0")
    leader = leader_that_commits_nothing(nodes)

    for _ in range(3):
        closing(RawClient(leader.port.address)).ask((PROPOSE, plain(kv_commands.put(b"k", b"1"))))

    until(lambda: leader.statistics.refused[TOO_MANY_CLIENTS] >= 1, timeout=5)


def test_one_maximum_size_entry_is_accepted_regardless_of_request_limits(tmp_path, closing):
    limits = ClientLimits(frame_bytes=10 * MEBIBYTE, request_bytes=1000, all_request_bytes=1000)
    node = one_node(tmp_path, closing, limits=limits)
    client = closing(client_of([node]))

    with client.pipeline() as pipeline:
        stored = [pipeline.put(f"k{number}", bytes(5000), timeout=20) for number in range(5)]

    assert [future.get() for future in stored] == [None] * 5, "those that are refused are sent again"


def test_expired_requests_are_dropped(tmp_path, closing, monkeypatch):
    monkeypatch.setattr(client_port, "SWEEP_S", 0.1)
    nodes = cluster(closing, tmp_path)
    closing(client_of(nodes)).put("k", "0")
    leader = leading(nodes)
    rest = [node for node in nodes if node is not leader]
    for node in rest:
        node.stop()
    raw = closing(RawClient(leader.port.address))
    raw.ask((PROPOSE, plain(kv_commands.put(b"k", b"1"))), grace_ms=100)
    until(lambda: leader.port._callers, timeout=5)

    until(lambda: not leader.port._callers, timeout=5)
    assert (leader.port.requests, leader.port.load()["request_bytes"]) == (0, 0)
    for node in rest:
        node.start(None)
    until(lambda: leader.statistics.dropped[TOO_LATE] == 1, timeout=10)
    assert not raw.socket.get(zmq.EVENTS) & zmq.POLLIN


def test_reusing_an_in_flight_request_id_is_rejected(tmp_path, closing):
    node = one_node(tmp_path, closing)
    raw = closing(RawClient(node.port.address))
    packer = RowPacker()
    proposal = Request(PROPOSE, 1, TIMEOUT_MS, plain(kv_commands.put(b"k", b"1")))

    raw.send(frame_of(REQUESTS, 0, [packer.pack(proposal), packer.pack(proposal)]))

    assert [answer.number for answer in raw.answers(1)] == [1]
    assert node.statistics.refused[MALFORMED] == 1


# The end


@pytest.mark.parametrize("kind", [LEAVE, UNWATCH], ids=["leave", "unwatch"])
def test_draining_port_does_not_wait_for_a_request_that_gets_no_answer(plain_nodes, closing, monkeypatch, kind):
    port = leading(plain_nodes).port
    monkeypatch.setattr(port._sweep_alarm, "set", lambda: None)
    statistics = port._network.statistics
    before = statistics.client_requests
    closing(RawClient(port.address)).ask((kind, 7))
    until(lambda: statistics.client_requests > before, timeout=5)

    assert port.drain(5)


def test_port_forgets_only_the_idle_one_of_two_callers_on_a_connection(plain_nodes):
    port = leading(plain_nodes).port

    def serve(kind, argument):
        frame = frame_of(REQUESTS, 0, [RowPacker().pack(Request(kind, 1, 60_000, argument))])
        port.serve("connection", "n1", frame, lambda *_: "")

    serve(UNWATCH, 7)
    port._sweep()
    serve(*WATCH_K)
    port._flush()

    assert port.load()["clients"] == 1


def test_draining_port_answers_in_flight_requests_and_redirects_new_requests(plain_nodes, closing, monkeypatch):
    client = closing(client_of(plain_nodes))
    load = closing(Load(client))
    load.goes_on()
    leader = leading(plain_nodes)
    raw = closing(RawClient(leader.port.address))
    receive = leader.port._listener._on_request
    draining = []

    def receive_and_drain(connection, frame):
        receive(connection, frame)
        if leader.port.requests >= 100 and not draining:
            draining.append(gevent.spawn(leader.port.drain, 5.0))

    monkeypatch.setattr(leader.port._listener, "_on_request", receive_and_drain)
    raw.ask(*[(PROPOSE, plain(kv_commands.put(b"k", b"%d" % number))) for number in range(100)])
    until(lambda: draining, timeout=5)

    assert draining[0].get(timeout=10) is True
    assert {answer.code for answer in raw.answers(100)} == {1}
    raw.ask((PROPOSE, plain(b"")), (HELLO, None))
    refusal, hello = raw.answers(2)
    assert type(error_in(refusal)) is NodeStopped
    assert result_codec.decode(hello.value)["leader"] is None
    leader.stop()
    load.goes_on()
    assert load.longest_s < 5


@pytest.mark.parametrize(("kind", "argument"), [(PROPOSE, in_session(1, 1, 1, b"")), (READ, GET)], ids=["put", "get"])
def test_batched_requests_in_the_mailbox_are_rejected_when_the_node_stops(
    plain_nodes, closing, monkeypatch, kind, argument
):
    leader = leading(plain_nodes)
    actor, tell_all = leader.actor, leader.actor.tell_all

    def tell_and_crash(messages):
        tell_all(messages)
        actor.crash()

    monkeypatch.setattr(actor, "tell_all", tell_and_crash)
    raw = closing(RawClient(leader.port.address))

    raw.ask((kind, argument), (kind, argument))

    assert [type(error_in(answer)) for answer in raw.answers(2)] == [NodeStopped, NodeStopped]
    assert leader.port.requests == 0


@pytest.mark.contract("A3")
def test_slow_result_encoding_is_spread_over_loop_iterations(plain_nodes, closing, monkeypatch):
    leader = leading(plain_nodes)
    encode, turns = leader.port.translator.encode, [0]

    def encode_slowly(result):
        time.sleep(2 * MAX_TURN_S)
        turns[-1] += 1
        return encode(result)

    monkeypatch.setattr(leader.port.translator, "encode", encode_slowly)
    leader.actor.signals.batch.add(lambda: turns.append(0))
    raw = closing(RawClient(leader.port.address))

    raw.ask(*[(READ, GET)] * 5)

    assert [answer.code for answer in raw.answers(5)] == [DONE] * 5
    assert max(turns) == 1


def test_follower_returns_the_client_address_of_the_leader(plain_nodes, closing):
    closing(client_of(plain_nodes)).put("k", "1")
    leader = leading(plain_nodes)
    other = next(node for node in plain_nodes if node is not leader)
    until(lambda: other.status.leader == leader.id)
    raw = closing(RawClient(other.port.address))

    raw.ask((PROPOSE, plain(b"")))

    error = error_in(raw.answers(1)[0])
    assert (type(error), error.leader, error.address) == (NotLeader, leader.id, leader.port.address)


def test_request_arriving_just_before_a_send_is_not_missed(tmp_path, closing):
    node = closing(ServedNode("n1", tmp_path, {}))
    first, second = (closing(RawClient(node.port.address)) for _ in range(2))
    first.ask((STATUS, None))
    second.ask((STATUS, None))
    until(lambda: node.statistics.frames_sent == 2, timeout=5)
    first.answers(1), second.answers(1)
    gevent.sleep(0.05)

    first.ask((STATUS, None))
    time.sleep(0.1)  # the loop stands still; ZeroMQ's own thread takes the frame in and signals
    node.port._listener.send(b"nobody", b"")  # uses the signal up

    first.answers(1)


def test_released_port_cleans_up_and_can_be_released_again(tmp_path, closing):
    node = closing(ServedNode("n1", tmp_path, {}))
    raw = closing(RawClient(node.port.address))
    raw.ask((HELLO, None), (READ, GET))
    hello, refusal = raw.answers(2)
    assert result_codec.decode(hello.value)["machine"] is None
    assert type(error_in(refusal)) is NodeStopped

    node.port.release()
    node.port.release()
    node.port.listen()
    assert node.port.address


def test_repeated_status_requests_are_computed_once_per_loop_iteration(tmp_path, closing):
    node = closing(ServedNode("n1", tmp_path, {}))
    made = []
    node.port.facts = lambda: made.append(1) or {}
    raw = closing(RawClient(node.port.address))

    raw.ask(*[(STATUS, None)] * 500)

    assert len(raw.answers(500)) == 500
    assert len(made) < 10


def test_watch_timeout_is_capped_by_the_port(plain_nodes, closing):
    node = leading(plain_nodes)
    raw = closing(RawClient(node.port.address))
    query = result_codec.encode(kv_history.changes(b"k", False, 0))

    raw.ask((WATCH, query), grace_ms=MAX_GRACE_MS)

    until(lambda: node.port._callers)
    (pending,) = [pending for caller in node.port._callers.values() for pending in caller.pending.values()]
    assert pending.until_s - time.monotonic() <= client_port.MAX_WATCH_MS / 1000


# Traces


class Traces:
    """Notes to which span each command belongs."""

    def __init__(self):
        self.parents = []

    def draw(self, numbers):
        return set(numbers)

    def trace(self, message, parent):
        self.parents.append(parent)


def test_trace_context_applies_to_the_next_request_in_its_frame(tmp_path, closing):
    node = one_node(tmp_path, closing)
    node.port.tracing = traces = Traces()
    raw = closing(RawClient(node.port.address))
    put = (PROPOSE, plain(kv_commands.put(b"k", b"1")))
    first, second = TraceContext(1, 2), TraceContext(3, 4)

    raw.ask((CONTEXT, first.encode()), put, put, (CONTEXT, b"none"), put, (CONTEXT, second.encode()), (READ, GET), put)
    raw.ask((CONTEXT, second.encode()))
    raw.ask(put, (CONTEXT, second.encode()), put)

    assert len(raw.answers(7)) == 7, "whoever sends a context gets no answer to it"
    assert traces.parents == [first, None, None, None, None, second]
    assert node.port._network.statistics.client_requests == 7
