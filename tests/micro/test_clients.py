"""Clients of a mesh, in virtual time: the real client and real boards, over a network that loses and repeats."""

import asyncio
import random
import selectors
from collections import Counter
from types import SimpleNamespace

import pytest

from quorate.actors.errors import Unavailable
from quorate.cli.mesh_client import MeshClient
from quorate.client.store.as_json import Json
from quorate.micro import clients
from quorate.micro.board import Refused
from quorate.micro.link import Link
from quorate.micro.map import Map, put
from quorate.micro.requests import Request
from quorate.micro.values import encode
from quorate.raft.errors import OutcomeUnknown, ProposalRefused, UsageError
from quorate.raft.messages import Append
from quorate.transport_zmq.peers.mesh_caller import MeshCaller
from quorate.transport_zmq.security.client_file import BoardAccess, ClientFile
from tests.micro.mesh import Mesh, key

TIMEOUT_S = 5.0


class Clock(selectors.SelectSelector):
    """A selector that skips the time that its event loop would wait."""

    now_s = 0.0

    def select(self, timeout=None):
        self.now_s += timeout
        return []

    def now_ms(self):
        return round(self.now_s * 1000)


class World:
    """Three boards that admit the client "laptop". They run only while a client waits, or during `run`."""

    def __init__(self, folder, seed=1):
        self.clock = Clock()
        self.loop = asyncio.SelectorEventLoop(self.clock)
        self.loop.time = lambda: self.clock.now_s
        self.mesh = Mesh("abc", self.clock, str(folder), seed=seed)
        self.air = self.mesh.air
        self.random = random.Random(seed)
        self.complaints = []
        self.admitted = {"laptop"}
        for id in "abc":
            self.start(id)
        self.run(5)

    def call(self, function, *arguments):
        async def call():
            return function(*arguments)

        return self.loop.run_until_complete(call())

    def run(self, seconds):
        self.loop.run_until_complete(asyncio.sleep(seconds))

    def start(self, id, machine=None):
        board = self.call(self.mesh.start, id, machine)
        if self.admitted:
            self.air.transports[id].admit(
                board, {name: {"key": key(name, id)} for name in self.admitted}, self.air.random
            )

    def restart(self, ids):
        for id in ids:
            self.mesh.kill(id)
            self.start(id)

    def sessions(self, id):
        return self.air.transports[id]._clients._sessions

    def client(self, boards="abc", id="laptop", keys_of="laptop"):
        file = ClientFile(id, {each: BoardAccess(each, bytes.fromhex(key(keys_of, each))) for each in boards})
        network = Network(self)
        caller = MeshCaller(file, network, self.air.random)
        client = MeshClient(file, caller, self.complaints.append)
        client.network, client.close = network, caller.close
        return client

    def close(self):
        while tasks := asyncio.all_tasks(self.loop):
            for task in tasks:
                task.cancel()
            self.loop.run_until_complete(asyncio.wait(tasks))
        self.loop.close()


class Network:
    """One command's sockets. Its datagrams are lost like those of the boards, and some arrive again much later."""

    def __init__(self, world):
        self.world = world
        self.now_ms = world.clock.now_ms
        self.address = f"port {len(world.air.transports)} {world.random.random()}"
        self.sent = []
        self.arrived = []
        self.on_send = self.on_wait = lambda *_: None
        world.air.transports[self.address] = self

    def send(self, board, datagram):
        self.sent.append((board, datagram))
        self.on_send(board, datagram)
        self.world.call(self.world.air.send, self.address, board, datagram)
        if self.world.air.loss:
            self.world.loop.call_later(
                self.world.random.random() * 4, self.world.air.send, self.address, board, datagram
            )

    def arrive(self, board, datagram):
        self.arrived.append((board, datagram))

    def receive(self, timeout_ms):
        self.on_wait()
        self.world.run(timeout_ms / 2000)
        arrived, self.arrived = self.arrived, []
        return arrived


@pytest.fixture
def world(tmp_path, request):
    world = World(tmp_path, request.getfixturevalue("seed") if "seed" in request.fixturenames else 1)
    yield world
    world.close()


@pytest.fixture
def applied(monkeypatch):
    """The commands that any board has applied, by index."""
    commands = {}
    apply = Map.apply

    def record(self, entry):
        commands[entry.index] = entry.data
        return apply(self, entry)

    monkeypatch.setattr(Map, "apply", record)
    return commands


@pytest.mark.parametrize("seed", [1, 2])
@pytest.mark.contract("B9")
def test_put_takes_effect_at_most_once_under_loss_duplication_and_restarts(world, applied, seed):
    world.air.loss = 25
    outcomes = {}

    def restart_sometimes():
        if world.random.random() < 0.01:
            world.restart(world.random.choice("abc"))

    for number in range(40):
        client = world.client()
        client.network.on_wait = restart_sometimes
        try:
            client.put(b"k", b"%d" % number, timeout=TIMEOUT_S)
            outcomes[number] = {1}
        except Unavailable:
            outcomes[number] = {0}
        except OutcomeUnknown:
            outcomes[number] = {0, 1}
        client.close()
    world.air.loss = 0
    world.run(20)

    counts = Counter(applied.values())
    assert [number for number, allowed in outcomes.items() if counts[put("k", str(number))] not in allowed] == []
    assert list(outcomes.values()).count({1}) >= 20


@pytest.mark.contract("B9")
def test_put_is_unknown_and_not_repeated_if_its_board_restarts_before_answering(world, applied):
    follower = next(id for id in "abc" if world.mesh.boards[id] is not world.mesh.leader())
    client = world.client(follower)

    def restart_once_applied():
        if put("k", "v") in applied.values():
            client.network.on_wait = lambda: None
            client.network.arrived.clear()
            world.restart(follower)

    client.network.on_wait = restart_once_applied
    client.network.arrive = lambda *sent: put("k", "v") in applied.values() or client.network.arrived.append(sent)

    with pytest.raises(OutcomeUnknown, match="no confirmation within 5 s"):
        client.put(b"k", b"v", timeout=TIMEOUT_S)
    assert list(applied.values()).count(put("k", "v")) == 1


@pytest.mark.contract("B9")
def test_get_never_returns_the_old_value_of_a_board_that_is_cut_off(world):
    old = world.mesh.leader().node.id
    world.client().put(b"k", b"old", timeout=TIMEOUT_S)
    send = world.air.send
    world.air.send = lambda one, other, data: (
        (old in (one, other) and {one, other} <= set("abc")) or send(one, other, data)
    )
    world.client("abc".replace(old, "")).put(b"k", b"new", timeout=20)

    assert world.client(old).get_stale(b"k", TIMEOUT_S).value == b"old"
    with pytest.raises(Unavailable, match="a majority of the boards"):
        world.client(old).get(b"k", TIMEOUT_S)
    assert [world.client().get(b"k", TIMEOUT_S) for _ in range(4)] == [b"new"] * 4


@pytest.mark.parametrize(
    ("given", "stored"),
    [
        (b"21.5", "21.5"),
        (b"", ""),
        (b"\xff\x00", b"\xff\x00"),
        (Json(b"21.5"), 21.5),
        (Json(b"false"), False),
        (Json(b'{"a": [1, -2, null]}'), {"a": [1, -2, None]}),
    ],
)
def test_values_keep_their_type(world, given, stored):
    client = world.client()
    client.put(b"k", given, timeout=TIMEOUT_S)
    found = client.get(b"k", TIMEOUT_S)

    assert (found, type(found)) == (given, type(given))
    assert encode(world.mesh.leader().local.get("k")) == encode(stored)


@pytest.mark.parametrize(
    ("name", "value", "error", "message"),
    [
        (b"", b"v", UsageError, "1 to 255 bytes"),
        (b"\xff", b"v", UsageError, "UTF-8"),
        (b"k", Json(b"warm"), UsageError, "not JSON"),
        (b"k", Json(b"null"), UsageError, "delete the key"),
        (b"k", Json(b"NaN"), UsageError, "finite"),
        (b"k", b"x" * 520, ProposalRefused, "512"),
        (b"k", b"x" * 5000, ProposalRefused, "too large"),
        (b"k", b"x" * 65535, ProposalRefused, "too large"),
    ],
    ids=lambda value: str(value)[:12],
)
def test_invalid_put_is_refused_with_its_cause(world, name, value, error, message):
    with pytest.raises(error, match=message):
        world.client().put(name, value, timeout=TIMEOUT_S)


def test_scan_reads_a_full_map_in_pages(world):
    client = world.client()
    with pytest.raises(ProposalRefused, match="the map is full"):
        for number in range(20):
            client.put(b"k%02d" % number, b"v" * 400, timeout=TIMEOUT_S)
    assert client.delete(b"k03", TIMEOUT_S)
    assert not client.delete(b"k03", TIMEOUT_S)
    client.put(b"other", b"v", timeout=TIMEOUT_S)

    assert [item.key for item in client.scan(b"k", TIMEOUT_S)] == [b"k%02d" % each for each in range(10) if each != 3]


@pytest.mark.contract("B9")
def test_watch_survives_the_loss_of_its_board_and_never_goes_back(world):
    async def count():
        for number in range(1, 31):
            while True:
                try:
                    id = next(id for id in "abc" if id not in world.air.silent)
                    await world.mesh.boards[id].put("k", number)
                    break
                except (Refused, OutcomeUnknown):
                    continue
            await asyncio.sleep(0.5)

    world.air.loss = 10
    client = world.client()
    seen = []
    with client.watch(b"k", timeout=20) as changes:
        world.loop.create_task(count())
        for event in changes:
            seen.append(int(event.value))
            if len(seen) % 5 == 0:
                world.air.silent = list(client._caller._sessions)
            if seen[-1] == 30:
                break

    assert len(seen) > 10
    assert seen == sorted(set(seen))


def test_watch_reports_an_outage_once_and_continues(world):
    with world.client().mirror(b"", TIMEOUT_S) as changes:
        world.air.silent = ["a", "b", "c"]
        world.loop.call_later(20, world.air.silent.clear)
        world.loop.call_later(30, lambda: asyncio.ensure_future(world.mesh.boards["a"].put("k", [1])))

        assert next(changes).value == b"[1]"
    assert [complaint.endswith("still watching") for complaint in world.complaints] == [True]


def test_short_commands_in_a_row_free_their_sessions_at_once(world):
    for _ in range(100):
        client = world.client("a")
        assert client.get(b"k", 0.3) is None
        client.close()


@pytest.mark.contract("B10")
def test_sessions_are_limited_and_end_when_idle(world):
    holders = [world.client("a") for _ in range(clients.MAX_SESSIONS)]
    for holder in holders:
        holder.get(b"k", TIMEOUT_S)

    with pytest.raises(Unavailable, match="a: too many commands"):
        world.client("a").get(b"k", 0.2)
    assert world.client("ab").get(b"k", 0.3) is None
    world.run(clients.IDLE_MS / 1000 + 0.2)
    assert not world.sessions("a")


def test_watches_leave_sessions_for_other_commands(world):
    for _ in range(clients.MAX_WATCHES):
        world.client("a").watch(b"k", timeout=TIMEOUT_S)

    with pytest.raises(Unavailable, match="may be watches"):
        world.client("a").watch(b"k", timeout=0.2)
    world.client("a").put(b"k", b"v", timeout=0.5)


@pytest.mark.contract("B10")
def test_replayed_command_has_no_effect_and_takes_no_session(world, applied):
    recorded = world.client("a")
    recorded.put(b"k", b"v", timeout=TIMEOUT_S)
    recorded.close()
    holder = world.client("a")
    holder.get(b"k", TIMEOUT_S)
    before = list(world.sessions("a"))

    for _ in range(10):
        for sent in recorded.network.sent:
            Network(world).send(*sent)
            world.run(0.02)

    assert list(world.sessions("a")) == before
    assert list(applied.values()).count(put("k", "v")) == 1


@pytest.mark.parametrize("name", ["laptop", "b"])
@pytest.mark.contract("B10")
def test_client_key_cannot_send_the_messages_of_members(world, applied, name):
    leader = world.mesh.leader().node
    name = name if name != leader.id else "c"
    term, network = leader.term, Network(world)
    link = Link(name, leader.id, bytes.fromhex(key("laptop", leader.id)), world.air.random)
    messages = [Request(name, 1, put("k", "v"), term), Append(name, term + 5, 0, 0, 0, ())]

    for _ in range(10):
        for datagram in link.tick(network.now_ms()) + link.send(messages, (0, 0), network.now_ms()):
            network.send(leader.id, datagram)
        for _, datagram in network.receive(100):
            link.receive(datagram, network.now_ms())

    assert link.connected == (name == "laptop")
    assert leader.term == term
    assert put("k", "v") not in applied.values()


def wrong_key(world):
    return world.client(keys_of="other")


def revoked(world):
    world.admitted = {"phone"}
    world.restart("abc")
    return world.client()


def no_clients(world):
    world.admitted = set()
    world.restart("abc")
    return world.client()


def no_majority(world):
    for id in "abc".replace(world.mesh.leader().node.id, ""):
        world.mesh.kill(id)
    return world.client()


@pytest.mark.parametrize(
    ("fault", "cause"),
    [
        (wrong_key, "a: rejects the key.*same mesh directory"),
        (revoked, "a: does not know this client.*revoked"),
        (no_clients, 'a: no answer.*no "clients".*too old'),
        (no_majority, "a majority of the boards must run"),
    ],
)
def test_failure_names_its_likely_cause_within_the_timeout(world, fault, cause):
    client = fault(world)
    started_s = world.clock.now_s

    with pytest.raises(Unavailable, match=cause):
        client.put(b"k", b"v", timeout=TIMEOUT_S)
    assert world.clock.now_s - started_s < TIMEOUT_S + 0.1
    assert all(each.problem for each in client.status(TIMEOUT_S))


@pytest.mark.parametrize("fault", [wrong_key, revoked])
def test_rejection_by_every_board_ends_the_command_early(world, fault):
    client = fault(world)
    started_s = world.clock.now_s

    with pytest.raises(Unavailable, match=r"within 1\.\d+ s"):
        client.get(b"k", 60)
    assert all(each.problem for each in client.status(60))
    assert world.clock.now_s - started_s < 3


def test_forged_rejection_does_not_end_a_command_that_the_board_answers(world):
    client = world.client("a")
    client.network.on_wait = lambda: client.network.arrive("a", clients.WRONG_KEY)

    assert client.get(b"k", TIMEOUT_S) is None
    assert client.status(TIMEOUT_S)[0].problem is None


def test_mesh_with_a_machine_of_its_own_refuses_keys_at_once(world):
    for id in "abc":
        world.mesh.kill(id)
        world.start(id, SimpleNamespace(apply=lambda entry: None))
    started_s = world.clock.now_s

    with pytest.raises(ProposalRefused, match="only status works") as raised:
        world.client().put(b"k", b"v", timeout=60)
    assert not isinstance(raised.value, Unavailable)
    assert world.clock.now_s - started_s < 1


def test_put_does_not_wait_out_its_timeout_for_a_session_that_has_ended(world):
    client = world.client("a")
    client.network.on_send = lambda _, datagram: b"lost" in datagram and world.air.silent.append("a")
    started_s = world.clock.now_s

    with pytest.raises(OutcomeUnknown, match="a: no answer"):
        client.put(b"k", b"lost", timeout=600)
    assert world.clock.now_s - started_s < 15
