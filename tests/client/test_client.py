"""The client, against real nodes over real sockets in one process."""

import time
from functools import partial

import gevent
import pytest

from quorate import (
    AnotherCluster,
    Client,
    ClientClosed,
    InvalidAddress,
    KeyPair,
    NotAnswerable,
    NotConnected,
    WrongMachine,
)
from quorate.actors.errors import Unavailable, UnknownNode
from quorate.client.connections import node as link_module
from quorate.client.connections.cluster import CONNECT_GRACE_S
from quorate.client.pipeline import MAX_IN_FLIGHT
from quorate.raft.changes import LEARNER, Change
from quorate.raft.driver.requests import LINEARIZABLE, Propose, Read, TransferLeadership
from quorate.raft.errors import (
    EntryTooLarge,
    InvalidChange,
    InvalidCommand,
    InvalidConfig,
    NotLeader,
    OutcomeUnknown,
    TransferRefused,
)
from quorate.raft.machines import kv_commands
from quorate.raft.machines.kv_commands import OutOfBounds
from quorate.raft.machines.result_codec import UnsupportedResult
from quorate.raft.machines.session_table import SessionLimits
from quorate.transport_zmq.refusal import TOO_LARGE
from tests.support.front_ends import FRONT_ENDS
from tests.support.machines import Sums
from tests.support.nodes import CONFIG, configuration_of, leader_of
from tests.support.served import ServedNode, cluster, endpoints_of, leading
from tests.support.timeouts import Stopwatch
from tests.support.waiting import T, until

IDS = ("n1", "n2", "n3")


@pytest.fixture
def nodes(tmp_path, closing):
    return cluster(closing, tmp_path)


@pytest.fixture(params=FRONT_ENDS)
def connect(request, closing):
    """Makes clients of one kind; what such a test says holds for all of them."""
    return lambda *arguments, **settings: closing(FRONT_ENDS[request.param](*arguments, **settings))


@pytest.fixture
def client(nodes, connect):
    return connect(endpoints_of(nodes))


@pytest.fixture
def blocking(nodes, closing):
    return closing(Client(endpoints_of(nodes)))


def followers_of(nodes):
    until(lambda: leader_of(nodes) is not None and all(node.status.leader for node in nodes))
    return [node for node in nodes if node is not leading(nodes)]


# What it does


def test_put_get_cas_and_delete_work(client):
    client.put("k", "1")
    assert client.get("k") == b"1"
    assert client.get("k", consistency="lease") == b"1"
    assert client.get("none") is None
    assert client.cas("k", "1", "2")
    assert not client.cas("k", "1", "3")
    assert client.cas("new", None, b"\xff")
    assert client.delete("k")
    assert not client.delete("k")
    assert client.get("k") is None


def test_key_with_a_ttl_expires(client):
    client.put("k", "1", timeout=T, ttl=1)
    client.put("long", "1", timeout=T, ttl=3600)
    until(lambda: client.get("k") is None)
    assert client.get("long") == b"1"
    for invalid in ({"ttl": 0}, {"ttl": 10, "lease": 2}):
        with pytest.raises(OutOfBounds, match="the ttl is"):
            client.put("long", "2", **invalid)
    for ttl in (0, 0.05, 40_000_000):
        with pytest.raises(OutOfBounds, match=f"the ttl is {ttl}; .* seconds"):
            client.put("long", "2", ttl=ttl)
    with pytest.raises(OutOfBounds, match="the key is"):
        client.put("", "2", ttl=10)
    assert client.grant(10).id == 3, "what is refused leaves no lease behind"


@pytest.mark.contract("L1")
def test_read_on_any_node_sees_earlier_acknowledged_writes(nodes, blocking):
    for number in range(30):
        blocking.put("k", str(number))
        assert blocking.read(kv_commands.get(b"k"), node=IDS[number % 3]).value == b"%d" % number


def test_stale_read_reports_its_age(nodes, client):
    client.put("k", "1")
    (node, *_) = followers_of(nodes)
    until(lambda: client.get_stale("k", node=node.id).value == b"1")
    until(lambda: client.get_stale("k", node=node.id).staleness_s is not None)
    assert client.get_stale("k", node=node.id).staleness_s < 5
    for other in nodes:
        if other is not node:
            other.stop()
    until(lambda: client.get_stale("k", node=node.id).staleness_s > 0.5)

    with pytest.raises(Unavailable, match="no node served the read within"):
        client.get("k", 0.3)
    assert client.get_stale("k", node=node.id).value == b"1"


@pytest.mark.contract("C2")
def test_single_follower_endpoint_redirects_to_the_leader(nodes, connect):
    for node in followers_of(nodes):
        client = connect(node.port.address)
        client.put("k", node.id)
        assert client.get("k") == node.id.encode()
        assert client._core.links._node(leading(nodes).id).problem is None


def test_client_finds_a_leader_whose_address_is_announced_late(nodes, connect):
    """As in a new cluster, whose members tell each other where clients reach them."""
    known = nodes[0].port._addresses  # of all three
    leader = leading(nodes)
    address = known.pop(leader.id)
    client = connect(followers_of(nodes)[0].port.address)
    putting = gevent.spawn(client.put, "k", "v", timeout=T)
    until(lambda: client._core.links.leader() == leader.id)
    gevent.sleep(0.2)
    assert not putting.ready()

    known[leader.id] = address

    putting.get(timeout=T)
    assert client.get("k") == b"v"


def test_pipelined_requests_are_batched(nodes, blocking):
    blocking.put("k", "0")
    leader = leading(nodes)
    before = leader.statistics.frames_sent

    with blocking.pipeline() as pipeline:
        stored = [pipeline.put(f"k{number}", str(number), timeout=T) for number in range(1000)]
    for future in stored:
        future.get()
    with blocking.pipeline() as pipeline:
        read = [pipeline.get(f"k{number}", T) for number in range(1000)]

    assert [future.get() for future in read] == [b"%d" % number for number in range(1000)]
    assert leader.statistics.frames_sent - before < 500, "answers and messages to peers"


def test_pipeline_keeps_large_values_within_the_node_frame_limit(tmp_path, closing):
    # One node: three that share a busy core miss heartbeats while they copy 10 MB, and elect instead of committing.
    nodes = cluster(closing, tmp_path, ids=("n1",))
    blocking = closing(Client(endpoints_of(nodes)))
    blocking.put("k", "0")

    with blocking.pipeline() as pipeline:
        stored = [pipeline.put(f"k{number}", bytes(400_000), timeout=T) for number in range(25)]

    assert [future.get() for future in stored] == [None] * 25
    assert TOO_LARGE not in leading(nodes).statistics.refused


def test_full_pipeline_blocks_its_caller(blocking):
    with blocking.pipeline() as pipeline:
        read = [pipeline.get("k", T) for _ in range(MAX_IN_FLIGHT + 100)]
        assert sum(not future._is_set for future in read) <= MAX_IN_FLIGHT


def test_pipeline_supports_leases_and_ttls(blocking):
    lease = blocking.grant(3600)
    with blocking.pipeline() as pipeline:
        stored = [pipeline.put("a", "1", lease=lease), pipeline.put("b", "1", ttl=3600)]
    for future in stored:
        future.get()
    assert [item.lease for item in blocking.range("a").items] == [lease.id, lease.id + 1]


def test_pipeline_errors_are_raised_by_their_own_futures(blocking):
    with blocking.pipeline() as pipeline:
        good, bad = pipeline.cas("k", None, "1"), pipeline.put("k" * 2000, "1")
        fine = pipeline.propose(b"\x01\x00\x01x\x00\x00\x00\x00")
        with pytest.raises(OutOfBounds):
            bad.get()
    assert good.get() is True
    assert pipeline.delete("k").get() is True
    assert fine.get().outcome == "done"


def test_greenlets_run_while_a_call_waits(blocking):
    ticks = []

    def tick():
        while True:
            ticks.append(1)
            gevent.sleep(0.001)

    ticking = gevent.spawn(tick)
    for number in range(30):
        blocking.put("k", str(number))
    ticking.kill()
    assert len(ticks) > 10


# Any state machine


def test_client_works_with_a_custom_state_machine(tmp_path, connect, closing):
    nodes = cluster(closing, tmp_path, machine=Sums)
    client = connect(endpoints_of(nodes), machine=Sums)

    assert client.propose(b"2") == {"sum": 2}
    assert client.propose(b"3", session=False) == {"sum": 5}
    assert client.read(("add", 10)) == 15
    assert client.read_stale(("add", 1)).value in (1, 3, 6)
    with pytest.raises(NotAnswerable, match="ValueError: no such query"):
        client.read("nonsense")
    with pytest.raises(UnsupportedResult):
        client.read(object())
    client.put("k", "1", timeout=T)
    plain = connect(endpoints_of(nodes))
    assert plain.cas("k", "1", "2", T)
    assert client.get("k", T) == b"2"
    for call in (plain.propose, plain.read, plain.read_stale):  # also once the client has a session
        with pytest.raises(WrongMachine, match="replicates Sums, but this client was made for KeyValue"):
            call(b"1")
    assert connect(endpoints_of(nodes), machine=None).propose(b"1") == {"sum": 6}


# Who leads, and when nobody does


@pytest.mark.contract("C2")
def test_single_endpoint_client_finds_a_newly_elected_leader(nodes, connect):
    behind = followers_of(nodes)[0]
    others = [node for node in nodes if node is not behind]
    behind.stop()
    connect(endpoints_of(others)).put("k", "1")  # so that the other one is not elected
    for node in others:
        node.stop()
    behind.start(None)
    until(lambda: behind.status.leader is None)
    client = connect(behind.port.address)

    gevent.spawn_later(0.5, lambda: [node.start(None) for node in others])
    client.put("k", "2", timeout=10)

    assert leading(nodes) is not behind
    assert client.get("k") == b"2"


def test_client_notices_when_a_node_regains_its_former_leader(nodes, blocking):
    blocking.put("k", "1")
    links = blocking._core.links
    follower = next(node for node in nodes if node is not leading(nodes))
    link = links._node(follower.id)
    until(lambda: link.greet() or (link.about is not None and link.about.leader is not None))
    follows = link.about
    seen = links.version
    links._on_change(link)
    assert links.version == seen  # it has said so before

    link.ask = lambda message: message.reply(NotLeader(None), None)
    links.submit(follower.id, partial(Propose, b""))
    links._on_change(link)

    assert link.about is follows
    assert links.version != seen


def test_follow_up_request_is_sent_although_another_reply_callback_raises(nodes, blocking, monkeypatch):
    reported = []
    monkeypatch.setattr(gevent.get_hub(), "handle_error", lambda *error: reported.append(error[2]))
    blocking.put("k", "1")
    link = blocking._core.links._node(leading(nodes).id)
    told = []

    def again(error, result):
        link.ask(Read(kv_commands.get(b"k"), LINEARIZABLE, lambda error, result: told.append(result)))

    def fail(error, result):
        raise RuntimeError("this is told by the event loop")

    link.ask(Read(kv_commands.get(b"k"), LINEARIZABLE, again))
    link.ask(Read(kv_commands.get(b"k"), LINEARIZABLE, fail))

    until(lambda: told, timeout=1)
    assert [str(error) for error in reported] == ["this is told by the event loop"]


@pytest.mark.contract("C1")
def test_client_follows_leadership_transfers(nodes, client):
    client.put("k", "0")
    for number in range(3):
        first = leading(nodes)
        assert client.cluster.transfer_leadership() != first.id
        client.put("k", str(number))
    leader = leading(nodes)
    leader.stop()
    client.put("k", "last")
    assert client.get("k") == b"last"
    target = next(node.id for node in nodes if node is not leader and node is not leading(nodes))
    assert client.cluster.transfer_leadership(target) == target
    with pytest.raises(TransferRefused):
        client.cluster.transfer_leadership(target)


@pytest.mark.contract("C2")
def test_calls_fail_without_a_quorum_and_succeed_after_recovery(nodes, client):
    client.put("k", "0")
    leader = leading(nodes)
    for node in followers_of(nodes):
        node.stop()

    stopwatch = Stopwatch()
    with pytest.raises(OutcomeUnknown):  # the leader has taken it
        client.put("k", "1", timeout=0.3)
    assert stopwatch.seconds < 1
    until(lambda: leader.status.role != "leader")
    with pytest.raises(Unavailable, match="n1: .*n2: .*n3: ") as caught:
        client.put("k", "2", timeout=0.3)
    assert set(caught.value.attempts) == set(IDS)

    for node in nodes:
        if node is not leader:
            node.start(None)
    client.put("k", "3")
    assert client.get("k") == b"3"


@pytest.mark.contract("C1")
def test_unresponsive_node_is_skipped(nodes, client, monkeypatch):
    monkeypatch.setattr(link_module, "ANSWER_S", 0.3)
    client.put("k", "0")
    deaf = leading(nodes)
    monkeypatch.setattr(deaf.port._listener, "_on_request", lambda connection, frame: None)  # the connection stays
    until(lambda: deaf.ask(partial(TransferLeadership, None))[0] is None)

    client.put("k", "1")
    assert client.get("k") == b"1"
    assert leading(nodes) is not deaf
    assert client._core.links._node(deaf.id).about is not None, "it is still connected"


def test_unreachable_endpoints_are_reported(connect):
    client = connect("127.0.0.1:1, 127.0.0.1:2")

    with pytest.raises(Unavailable, match=f"127.0.0.1:1: no connection.*{NotConnected.advice}"):
        client.put("k", "1", timeout=0.2)
    assert [(found.endpoint, found.node) for found in client.status(0.1)] == [
        ("127.0.0.1:1", None),
        ("127.0.0.1:2", None),
    ]


def test_status_waits_for_the_first_node_to_become_reachable(nodes, tmp_path, closing):
    place = nodes[0].port.address
    nodes[0].close()
    client = closing(Client(place))
    asked = gevent.spawn(client.status, T)
    gevent.sleep(2 * CONNECT_GRACE_S)
    assert not asked.ready()
    (tmp_path / "other").mkdir()
    closing(ServedNode("n4", tmp_path / "other", {}, listen_to_clients=place))

    assert [found.node["id"] for found in asked.get()] == ["n4"]


def test_stopped_node_reports_that_it_is_down(nodes, client):
    client.put("k", "1")
    for node in nodes:
        node.stop()

    with pytest.raises(Unavailable, match="n1: down; n2: down; n3: down.; restart a majority of them"):
        client.put("k", "1", timeout=0.3)
    assert [found.node["role"] for found in client.status()] == ["down"] * 3


# Members


def test_a_member_is_added_and_removed(nodes, client, tmp_path, closing):
    client.put("k", "1")
    joining = closing(ServedNode("n4", tmp_path, {}, advertise="127.0.0.1:0"))
    joining.start(None)

    found = client.status_of(joining.port.address)
    assert found.node["configuration"]["voters"] == []
    client.cluster.add_member("n4", joining.transport.address, int(found.node["incarnation"], 16))
    until(lambda: dict(joining.machine.items()).get(b"k") == b"1")
    client.cluster.demote_member("n4")
    client.cluster.promote_member("n4")
    client.cluster.change_members(Change("n4", LEARNER, priority=5))  # a voter would soon lead
    assert leading(nodes).status.configuration.priorities == {"n4": 5}
    client.cluster.remove_member("n4")
    assert "n4" not in leading(nodes).status.configuration.members
    with pytest.raises(InvalidChange):
        client.cluster.add_member("n5", "127.0.0.1:9", 0)


def test_endpoint_taken_over_by_another_cluster_is_not_used(nodes, blocking, tmp_path, closing):
    blocking.put("k", "1")
    gone = followers_of(nodes)[0]
    place = gone.port.address
    gone.close()
    (tmp_path / "other").mkdir()
    addresses = {}
    stranger = closing(ServedNode("n7", tmp_path / "other", addresses, listen_to_clients=place))
    stranger.start(configuration_of([stranger]))
    until(lambda: stranger.actor.cluster)
    until(lambda: stranger.statistics.handshakes)

    for number in range(20):
        blocking.put("k", str(number))
    until(lambda: any("different cluster" in (found.problem or "") for found in blocking.status()))
    assert (dict(stranger.machine.items()), stranger.actor.sessions) == ({}, 0), "there is nothing of the client"


def test_endpoints_of_two_clusters_are_never_mixed_up(tmp_path, closing):
    one, other = (cluster(closing, tmp_path, ids=(id,))[0] for id in ("n1", "n2"))
    until(lambda: one.actor.cluster and other.actor.cluster)
    client = closing(Client(endpoints_of([one, other])))
    for number in range(20):
        client.put(str(number), "1")

    assert sorted(len(node.machine.items()) for node in (one, other)) == [0, 20]
    links = client._core.links
    with pytest.raises(AnotherCluster):
        links._check_cluster(next(node.actor.cluster for node in (one, other) if not node.machine.items()))
    assert links._check_cluster(0) == next(node.actor.cluster for node in (one, other) if node.machine.items())
    problems = [found.problem for found in client.status()]
    assert sum("different cluster" in (problem or "") for problem in problems) == 1


# Its bounds


def test_invalid_arguments_are_rejected(client, connect):
    with pytest.raises(InvalidAddress):
        connect("nonsense")
    with pytest.raises(InvalidConfig, match="endpoints"):
        connect([])
    with pytest.raises(InvalidConfig, match="server_keys"):
        connect("a:1,b:2", keys=KeyPair.generate(), server_keys=["x"] * 3)
    with pytest.raises(InvalidConfig, match="server_keys"):
        connect("a:1", server_keys="x")
    with pytest.raises(InvalidConfig, match="timeout"):
        client.put("k", "1", timeout=-1)
    with pytest.raises(InvalidConfig, match="consistency"):
        client.get("k", consistency="stale")
    with pytest.raises(UnknownNode):
        client.get_stale("k", node="n9")
    with pytest.raises(UnknownNode):
        client.get_stale("k", node=3)
    assert client.get_stale("k", node=2).value is None
    with pytest.raises(InvalidCommand):
        client.propose("text")
    with pytest.raises(EntryTooLarge):
        client.propose(bytes(CONFIG.max_entry_bytes), T)
    with pytest.raises(EntryTooLarge):
        client.propose(bytes(2 * CONFIG.max_entry_bytes), T)
    client.put("k", bytes(1 << 20), timeout=T)
    assert client.get("k", T) == bytes(1 << 20)


@pytest.mark.contract("C2")
def test_calls_in_flight_at_close_have_an_unknown_outcome(blocking):
    blocking.put("k", "1")
    pipeline = blocking.pipeline()
    written, read = pipeline.put("k", "2"), pipeline.get("k")
    gevent.sleep(0)

    blocking.close()
    blocking.close()
    pipeline.wait()

    with pytest.raises(OutcomeUnknown):
        written.get()
    with pytest.raises(ClientClosed):
        read.get()
    with pytest.raises(ClientClosed):
        blocking.get("k")
    assert "closed" in repr(blocking)


@pytest.mark.contract("C1", "C2")
def test_expired_session_is_replaced(tmp_path, connect, closing, monkeypatch):
    nodes = cluster(closing, tmp_path, session_limits=SessionLimits(timeout_ms=200))
    client = connect(endpoints_of(nodes))
    client.put("k", "0")
    session = client._core.session._session
    monkeypatch.setattr(session, "used_s", time.monotonic() + 1000)  # so that the client takes it for young
    gevent.sleep(0.5)

    client.put("k", "1")  # sent once, and so certainly not applied before
    assert client.get("k") == b"1"
    assert client._core.session._session is not session
