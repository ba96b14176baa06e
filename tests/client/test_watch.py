"""Watches against real nodes over real sockets: no event is lost or duplicated, and an idle watch costs nothing."""

import gc

import gevent
import pytest

from quorate import Client, ClientClosed, ClientLimits, PortOverloaded
from quorate.actors.errors import Compacted, NodeStopped, NotWatchable
from quorate.client.connections import node as link_module
from quorate.client.store.watches import Event
from quorate.raft.errors import InvalidConfig
from quorate.raft.machines import kv_history, result_codec
from quorate.raft.machines.kv_commands import OutOfBounds
from quorate.transport_zmq.server import client_port as port_module
from quorate.transport_zmq.wire.client_answers import DONE, error_in
from quorate.transport_zmq.wire.client_codec import READ, UNWATCH, WATCH
from tests.client.watching import Collector
from tests.support.front_ends import InAsyncio
from tests.support.machines import Sums
from tests.support.nodes import configuration_of, leader_of
from tests.support.raw_client import RawClient, one_node
from tests.support.served import cluster, endpoints_of, leading
from tests.support.timeouts import Stopwatch
from tests.support.waiting import until

NEXT_S = 20


@pytest.fixture
def nodes(tmp_path, closing):
    return cluster(closing, tmp_path)


@pytest.fixture
def client(nodes, closing):
    return closing(Client(endpoints_of(nodes)))


def waiting_at(node):
    """How many watches wait at a node, as its port and as the node itself count them."""
    return len(node.port._watches), len(node.actor._raft._blocking_queries._waiting)


def test_watch_delivers_every_change_in_order_alongside_other_calls(client, closing):
    client.put("a", "before")
    everything, one = closing(Collector(client.watch(prefix=""))), closing(Collector(client.watch("b")))

    client.put("a", "1")
    client.delete("a")
    client.delete("a")  # changes nothing
    with client.batch() as batch:
        batch.put("b", "2")
        batch.put("c", "3")
    until(lambda: len(everything.events) == 4 and one.events, timeout=NEXT_S)

    assert [(event.key, event.value) for event in everything.events] == [
        (b"a", b"1"),
        (b"a", None),
        (b"b", b"2"),
        (b"c", b"3"),
    ]
    first = everything.events[0].revision
    assert [event.revision for event in everything.events] == [first, first + 1, first + 2, first + 3]
    assert one.events == [everything.events[2]]


def test_watch_resumes_from_a_revision(client, closing):
    begin = client.txn().put("a", "1").commit().revision
    for number in range(2, 5):
        client.put("a", str(number))

    with client.watch("a", from_revision=begin + 1) as watch:
        assert [watch.next(NEXT_S).value for _ in range(3)] == [b"2", b"3", b"4"]
        assert watch.revision == begin + 4
    with client.watch("a", from_revision=watch.revision + 1) as later:  # in the future
        client.put("a", "5")
        client.put("a", "6")
        assert later.next(NEXT_S).value == b"6"


def test_next_returns_none_on_timeout_and_the_watch_stays_usable(client, closing):
    watch = closing(client.watch("a"))

    assert watch.next(timeout=0.05) is None
    assert watch.next(timeout=0) is None
    client.put("a", "1")
    assert watch.next(timeout=NEXT_S).value == b"1"
    with pytest.raises(InvalidConfig):
        watch.next(timeout=-1)


def test_idle_watch_sends_no_requests(nodes, closing):
    client = closing(Client(endpoints_of(nodes), discover=False))  # or it would refresh the member list
    collector = closing(Collector(client.watch("a")))
    until(lambda: sum(waiting_at(node)[0] for node in nodes) == 1, timeout=NEXT_S)
    gevent.sleep(0.1)

    asked = sum(link._last for link in client._core.links._nodes)
    gevent.sleep(0.6)
    assert sum(link._last for link in client._core.links._nodes) == asked

    client.put("a", "1")
    until(lambda: collector.events, timeout=NEXT_S)


def test_closed_watch_is_removed_from_all_nodes(nodes, client):
    watch = client.watch("a")
    collector = Collector(watch)
    until(lambda: (1, 1) in [waiting_at(node) for node in nodes], timeout=NEXT_S)

    watch.close()
    watch.close()

    until(lambda: collector.ended, timeout=NEXT_S)
    until(lambda: {waiting_at(node) for node in nodes} == {(0, 0)}, timeout=NEXT_S)
    assert list(watch) == []
    assert watch.next() is None


@pytest.mark.parametrize("owner", ["creating thread", "other thread", "asyncio"])
def test_dropped_watch_frees_its_slot(owner, tmp_path, closing, monkeypatch):
    monkeypatch.setattr(link_module, "WAIT_S", 3600.0)  # on a busy machine, the test would outlast the watch
    monkeypatch.setattr(port_module, "MAX_WATCH_MS", 3_600_000)
    (node,) = cluster(closing, tmp_path, ids=("n1",))
    client = closing((InAsyncio if owner == "asyncio" else Client)(endpoints_of([node])))
    watches = []

    def start():
        watches.append(client.watch("a", timeout=NEXT_S))
        return watches[0].next(0.01)

    if owner == "asyncio":
        client.run(start())
    elif owner == "other thread":
        gevent.get_hub().threadpool.apply(start)
    else:
        start()
    until(lambda: waiting_at(node) == (1, 1), timeout=NEXT_S)

    watches.append(watches)  # only the garbage collector can free a cycle
    watches = None
    gc.collect()

    until(lambda: waiting_at(node) == (0, 0), timeout=NEXT_S)


@pytest.mark.contract("C7")
def test_events_carry_previous_values_and_mark_the_end_of_a_transaction(client, closing):
    client.put("a", "1", timeout=NEXT_S)
    plain, detailed = closing(client.watch(prefix="")), closing(client.watch("a", previous=True))

    revision = client.txn().put("a", "2").put("b", "").commit(NEXT_S).revision

    events = [plain.next(NEXT_S), plain.next(NEXT_S), detailed.next(NEXT_S)]
    assert [(event.previous, event.last) for event in events] == [(None, False), (None, True), (b"1", True)]
    assert events[0] == events[2] == Event(revision - 1, b"a", b"2")


def test_watch_survives_rolling_restarts_and_leader_changes(nodes, client, closing):
    collector = closing(Collector(client.watch(prefix="k")))
    everybody = configuration_of(nodes)
    acknowledged = 0
    for node in nodes:
        for _ in range(5):
            client.put("k", str(acknowledged), timeout=20)
            acknowledged += 1
        node.port.drain(0.5)
        node.stop()
        client.put("k", str(acknowledged), timeout=20)
        acknowledged += 1
        node.start(everybody)
        client.put("k", str(acknowledged), timeout=20)
        acknowledged += 1

    until(lambda: len(collector.events) >= acknowledged, timeout=NEXT_S)
    gevent.sleep(0.05)
    assert [event.value for event in collector.events] == [b"%d" % number for number in range(acknowledged)]
    revisions = [event.revision for event in collector.events]
    assert revisions == list(range(revisions[0], revisions[0] + acknowledged))


def test_watch_from_a_compacted_revision_reports_compaction(client, closing):
    begin = client.txn().put("k", "0").commit().revision
    behind = client.watch("k", from_revision=begin)
    other = closing(Collector(client.watch("never")))
    transaction_size = 128
    transactions = kv_history.MAX_CHANGES // transaction_size + 1
    for number in range(transactions):
        with client.batch(20) as batch:
            for _ in range(transaction_size):
                batch.put("k", str(number))

    with pytest.raises(Compacted) as caught:
        behind.next(NEXT_S)
    assert caught.value.revision == begin
    first = caught.value.first
    assert begin < first < begin + kv_history.MAX_CHANGES // 4
    assert str(first) in str(caught.value)

    client.put("never", "at last")
    until(lambda: other.events, timeout=NEXT_S)  # who waits for what does not change does not fall behind
    last = client.txn().commit().revision
    with client.watch(prefix="", from_revision=first) as watch:
        told = [watch.next(NEXT_S).revision for _ in range(first, last + 1)]
    assert told == list(range(first, last + 1))


def test_watch_continues_after_its_long_poll_times_out(nodes, client, closing, monkeypatch):
    monkeypatch.setattr(link_module, "WAIT_S", 0.2)
    for node in nodes:
        node.port._late_alarm._delay_s = node.port._sweep_alarm._delay_s = 0.1
    collector = closing(Collector(client.watch("a")))
    gevent.sleep(0.6)

    client.put("a", "1")
    client.put("a", "2")
    until(lambda: len(collector.events) == 2, timeout=NEXT_S)
    assert [event.value for event in collector.events] == [b"1", b"2"]


def test_closing_the_client_ends_its_watches(nodes, closing):
    client = Client(endpoints_of(nodes))
    watch = client.watch("a")
    caught = []

    def wait():
        try:
            watch.next()
        except ClientClosed as error:
            caught.append(error)

    greenlet = gevent.spawn(wait)
    gevent.sleep(0.1)
    client.close()
    greenlet.join(5)

    assert len(caught) == 1
    watch.close()


def test_machine_without_a_watcher_method_raises_not_watchable(tmp_path, closing):
    (node,) = cluster(closing, tmp_path, ids=("n1",), machine=Sums)
    client = closing(Client(endpoints_of([node]), machine=Sums))

    with pytest.raises(NotWatchable, match="Sums has no method watcher"):
        client.waiter().ask(("add", 1), 20)


@pytest.mark.parametrize(
    ("arguments", "error"),
    [
        ({}, OutOfBounds),
        ({"key": "a", "prefix": "b"}, OutOfBounds),
        ({"key": ""}, OutOfBounds),
        ({"prefix": "x" * 1025}, OutOfBounds),
        ({"key": "a", "from_revision": -1}, OutOfBounds),
        ({"key": "a", "from_revision": "1"}, OutOfBounds),
    ],
)
def test_invalid_watch_arguments_are_rejected_before_any_request(client, arguments, error):
    with pytest.raises(error):
        client.watch(**arguments)


# Hostile clients


def query(revision=1, key=b"k"):
    return result_codec.encode(kv_history.changes(key, False, revision))


@pytest.mark.contract("C4")
def test_watches_are_limited_per_client_and_in_total(tmp_path, closing):
    limits = ClientLimits(frame_bytes=1 << 20, watches=3, all_watches=5)
    node = one_node(tmp_path, closing, limits=limits)
    first, second = closing(RawClient(node.port.address)), closing(RawClient(node.port.address))

    first.ask(*[(WATCH, query())] * 5)
    told = first.answers(2)
    assert [str(error_in(answer)) for answer in told] == [
        "4 watches of this client are pending at this node, and the limit is 3; back off and try again"
    ] * 2
    second.ask(*[(WATCH, query())] * 5)
    told = second.answers(3)
    assert {type(error_in(answer)) for answer in told} == {PortOverloaded}
    assert waiting_at(node) == (5, 5)

    client = closing(Client(endpoints_of([node])))
    with pytest.raises(PortOverloaded, match="6 watches are pending at this node, and the limit is 5"):
        client.watch("k").next(NEXT_S)
    client.put("k", "1")
    assert len(first.answers(3)) == 3
    assert len(second.answers(2)) == 2
    assert waiting_at(node) == (0, 0)


@pytest.mark.contract("C4")
def test_malformed_watch_is_rejected_and_expired_watches_are_dropped(tmp_path, closing, monkeypatch):
    monkeypatch.setattr(port_module, "LATE_SWEEP_S", 0.1)
    node = one_node(tmp_path, closing)
    raw, other = closing(RawClient(node.port.address)), closing(RawClient(node.port.address))

    raw.ask(
        (WATCH, b"nonsense"), (WATCH, result_codec.encode(7)), (WATCH, result_codec.encode(b"\x0a")), (WATCH, query())
    )
    told = {answer.number: answer for answer in raw.answers(3)}
    assert [type(error_in(told[number])).__name__ for number in (1, 2)] == ["NotAnswerable"] * 2
    assert told[3].code == DONE  # the store says itself that this is no query
    assert b"it ends before the length of the key" in told[3].value

    other.ask((UNWATCH, 4), (UNWATCH, -1), (READ, query()))
    assert len(other.answers(1)) == 1
    assert waiting_at(node) == (1, 1), "nobody ends the watch of another"
    raw.ask((UNWATCH, 4), (UNWATCH, 4), (UNWATCH, 1))
    until(lambda: waiting_at(node) == (0, 0), timeout=5)

    raw.ask((WATCH, query()), grace_ms=100)
    stopwatch = Stopwatch()
    (told,) = raw.answers(1)
    assert (told.code, told.value) == (DONE, None)
    assert stopwatch.seconds < 5
    until(lambda: waiting_at(node) == (0, 0), timeout=5)


def test_draining_node_redirects_its_watches(tmp_path, closing):
    node = one_node(tmp_path, closing)
    raw = closing(RawClient(node.port.address))
    raw.ask((WATCH, query()))
    until(lambda: waiting_at(node) == (1, 1), timeout=5)

    assert node.port.drain(5)

    (told,) = raw.answers(1)
    assert isinstance(error_in(told), NodeStopped)


def test_leaderless_node_redirects_its_watches(tmp_path, closing):
    nodes = cluster(closing, tmp_path)
    leader = leading(nodes)
    client = closing(Client([leader.port.address]))
    watch = closing(Collector(client.watch("k")))
    until(lambda: waiting_at(leader) == (1, 1), timeout=NEXT_S)
    others = [node for node in nodes if node is not leader]
    for node in others:
        node.stop()

    until(lambda: waiting_at(leader) == (0, 0), timeout=NEXT_S)  # a leader whom nobody hears steps down

    everybody = configuration_of(nodes)
    for node in others:
        node.start(everybody)
    until(lambda: leader_of(nodes) is not None, timeout=NEXT_S)
    client.put("k", "1", timeout=20)
    until(lambda: watch.events, timeout=NEXT_S)
