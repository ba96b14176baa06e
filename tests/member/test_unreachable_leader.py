"""A client that cannot reach the leader's announced address does everything through a follower, and no more."""

import json
import socket
import subprocess
from contextlib import ExitStack, suppress

import pytest

from quorate import Client, Lock, Member, Queue, TransferFailed, TransferRefused, Unauthorized
from quorate.actors.runtime import background
from quorate.actors.runtime.loop import run
from quorate.raft.machines.session_commands import close, register
from quorate.raft.machines.session_table import CROWDED, Reply
from quorate.runtime import forwarding
from tests.gateway.served import connect, served
from tests.member.members import QUICK, Flags, T, free_peers, running, runtime_of
from tests.member.roles import fixed_roles, transfer
from tests.support.daemons import free_ports, quorate
from tests.support.front_ends import FRONT_ENDS
from tests.support.tokens import OLD, token
from tests.support.waiting import until

pytestmark = pytest.mark.contract("C9")

MAX_SESSIONS = 64


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """Members of which n2 announces an address that refuses connections, and n3 one that never answers."""
    folder = tmp_path_factory.mktemp("unreachable")
    peers = free_peers(3)
    endpoints = {name: f"127.0.0.1:{port}" for name, port in zip(peers, free_ports(3), strict=True)}
    with socket.socket() as refusing, socket.create_server(("127.0.0.1", 0)) as silent:
        refusing.bind(("127.0.0.1", 0))
        announced = {name: "{}:{}".format(*each.getsockname()) for name, each in (("n2", refusing), ("n3", silent))}
        common = {**QUICK, "peers": peers, "client_peers": announced, "secret": OLD, "max_sessions": MAX_SESSIONS}
        members = [
            Member(Flags, name=name, data_dir=folder / name, client_listen=endpoint, wait_ready=False, **common)
            for name, endpoint in endpoints.items()
        ]
        with running(members):
            fixed_roles(members)
            yield members, endpoints


@pytest.fixture
def members(cluster):
    """The members, of which n2 leads."""
    members, _ = cluster
    until(lambda: transfer(members[0], "n2"))
    return members


@pytest.fixture
def endpoints(cluster, members):
    return cluster[1]


@pytest.fixture
def follower(endpoints):
    return endpoints["n1"]


@pytest.fixture
def closing():
    with ExitStack() as stack:
        yield lambda client: stack.callback(client.close) and client


@pytest.mark.parametrize("kind", FRONT_ENDS)
def test_client_writes_and_administers_under_each_leader(kind, follower, members, closing):
    client = closing(FRONT_ENDS[kind](follower, machine=None, token=token("ann", "admin")))

    def hands_over(leader):
        with suppress(TransferRefused, TransferFailed):  # it may not be caught up yet
            return client.cluster.transfer_leadership(leader, T) == leader
        return runtime_of(members[0]).actor.leader == leader

    for total, leader in enumerate(("n3", "n1", "n2"), 1):
        assert client.incr(kind, timeout=T) == total
        client.cluster.promote_member("n1", T)
        assert client.cluster.revoked_tokens(T) == []
        until(lambda leader=leader: hands_over(leader))


def test_recipes_pipelines_and_typed_commands_work(follower, closing):
    client = closing(Client(follower, machine=None, token=token()))

    with client.pipeline() as pipeline:
        sums = [pipeline.incr("piped", timeout=T) for _ in range(300)]
    assert sorted(each.get() for each in sums) == list(range(1, 301))

    with Lock(client, "lock", ttl=60) as lock:
        assert lock.txn().put("guarded", "1").commit(T).succeeded

    jobs = Queue(client, "jobs", str)
    jobs.put("one", timeout=T)
    with jobs.take(T) as job:
        assert job.value == "one"
    assert jobs.length(T) == 0

    with Flags.client(follower, token=token()) as flags:
        flags.set("on", True, timeout=T)
        assert flags.get("on", timeout=T) is True


def test_command_line_writes_and_lists_the_members(follower):
    def output(*arguments):
        options = "--endpoints", follower, "--timeout", str(T), "--json"
        process = quorate(*arguments, *options, environment={"QUORATE_TOKEN": token()}, stdout=subprocess.PIPE)
        out, _ = process.communicate()
        assert process.returncode == 0, out
        return json.loads(out)

    output("put", "shell", "1")
    assert [each["id"] for each in output("member", "list")["members"] if each["leads"]] == ["n2"]


def test_gateway_writes(follower, members, monkeypatch):
    monkeypatch.setenv("QUORATE_ENDPOINTS", follower)
    monkeypatch.setenv("QUORATE_TOKEN", token())
    with served(None) as url, connect(url) as http:
        assert http.put("/v1/kv/web", content=b"1").is_success
    assert members[1].get("web", T) == b"1"


@pytest.mark.contract("A7")
def test_token_keeps_its_role(follower, closing):
    reader = closing(Client(follower, machine=None, token=token("board", "reader")))
    writer = closing(Client(follower, machine=None, token=token()))
    writer.put("k", "v", timeout=T)

    with pytest.raises(Unauthorized, match="board has the reader role"):
        reader.put("k", "other", timeout=T)
    with pytest.raises(Unauthorized, match="web lacks the admin role"):
        writer.cluster.set_quota(1, timeout=T)
    with pytest.raises(Unauthorized, match="web lacks the admin role"):
        writer.cluster.remove_member("n3", T)


@pytest.mark.contract("A9")
def test_leader_refuses_a_revoked_token_that_the_follower_still_accepts(follower, members, closing, monkeypatch):
    monkeypatch.setattr(runtime_of(members[0]).forwarding.network.security.verifier, "revoked", ())
    client = closing(Client(follower, machine=None, token=token("former")))
    client.put("former", "before", timeout=T)

    members[1].cluster.revoke_token("former", T)
    try:
        with pytest.raises(Unauthorized, match="former has been revoked"):
            client.put("former", "after", timeout=T)
    finally:
        members[1].cluster.reinstate_token("former", T)
    assert members[1].get("former", T) == b"before"


def test_token_has_one_share_of_the_sessions_whichever_members_it_uses(endpoints, closing):
    def connect(member, name):
        return closing(Client(endpoints[member], machine=None, token=token(name), discover=False))

    def propose(client, entry):
        return run(client._dispatcher.call(lambda core, deadline: core.administer(entry, deadline), T))

    share = MAX_SESSIONS * 7 // 8
    greedy = [connect("n1", "greedy"), connect("n3", "greedy")]
    *opened, refusal = [propose(greedy[number % 2], register()) for number in range(share + 1)]
    try:
        assert refusal == Reply(CROWDED, share)
        connect("n1", "modest").put("k", "v", timeout=T)
    finally:
        for reply in opened:
            propose(greedy[0], close(reply.value))


def test_follower_keeps_few_connections_for_idle_tokens(follower, members, monkeypatch):
    monkeypatch.setattr(forwarding, "MAX_IDLE_CLIENTS", 2)
    for number in range(6):
        with Client(follower, machine=None, token=token(f"user{number}", "admin")) as client:
            client.cluster.revoked_tokens(T)

    connections = runtime_of(members[0]).forwarding._connections
    assert len(background.call(lambda: [client for _, client in connections if client])) <= 2
