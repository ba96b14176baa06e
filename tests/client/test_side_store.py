"""The store beside a user's state machine, through the client port."""

import gevent
import pytest

from quorate import Client, KeyValue, NotWatchable, Unauthorized, Unavailable, WrongMachine
from quorate.raft.driver.requests import Propose
from quorate.raft.machines import kv_commands, kv_quota
from quorate.raft.machines.session_commands import StoreBytes, plain
from tests.support.front_ends import FRONT_ENDS
from tests.support.keyring import Keyring
from tests.support.machines import Sums
from tests.support.served import cluster, endpoints_of, leading
from tests.support.shell import Shell
from tests.support.waiting import T
from tests.typed.machines import Stock

ALONE = ("n1",)


@pytest.mark.contract("C12")
@pytest.mark.parametrize("kind", FRONT_ENDS)
def test_every_client_reaches_the_store_beside_a_typed_machine(kind, tmp_path, closing):
    endpoints = endpoints_of(cluster(closing, tmp_path, ids=ALONE, machine=Stock))
    large = bytes(range(256)) * 1000  # the limits for decoding typed commands do not apply

    for machine in (KeyValue, Stock, None):
        client = closing(FRONT_ENDS[kind](endpoints, machine=machine))
        client.put("k", large, timeout=T)
        assert client.get("k", T) == client.get_stale("k", T).value == large
        assert client.delete("k", T)


@pytest.mark.contract("C12")
def test_a_pipeline_mixes_both_recipients_and_watches_need_no_watcher_in_the_machine(tmp_path, closing):
    endpoints = endpoints_of(cluster(closing, tmp_path, machine=Sums))
    client, other = closing(Client(endpoints, machine=Sums)), closing(Client(endpoints))
    watch = other.watch(prefix="", timeout=T)

    for _ in range(2):  # the second round takes the fast path
        with client.pipeline() as pipeline:
            puts = [pipeline.put(str(number), "v", timeout=T) for number in range(10)]
            sums = [pipeline.propose(b"1", T) for _ in range(10)]
        with other.pipeline() as pipeline:
            gets = [pipeline.get(str(number), T) for number in range(10)]
            deleted, wrong = pipeline.delete("absent", T), pipeline.propose(b"1", T)
            with pytest.raises(WrongMachine):
                wrong.get()
        assert [future.get() for future in (*puts, *gets, deleted)] == [None] * 10 + [b"v"] * 10 + [False]

    assert max(future.get()["sum"] for future in sums) == 20
    assert [watch.next(T).value for _ in range(20)] == [b"v"] * 20
    with pytest.raises(NotWatchable):
        client.waiter(T).ask(kv_commands.get(b"0"), T)


def test_the_command_line_works_on_a_typed_cluster(tmp_path, closing):
    (endpoint,) = endpoints_of(cluster(closing, tmp_path, ids=ALONE, machine=Stock))
    shell = Shell("--endpoints", endpoint, "--timeout", "30")

    lease = shell.json("put", "k", "v", "--ttl", "3600")["lease"]
    shell("quota", "set", "1MiB")

    assert shell("get", "k") == "v\n"
    assert [each["lease"] for each in shell.json("lease", "list")["leases"]] == [lease]


@pytest.mark.contract("C12")
def test_a_plain_client_shares_the_one_store_of_a_renamed_subclass(tmp_path, closing):
    class Renamed(KeyValue):
        name = "Renamed"

        def command_name(self, command):
            return "any"

    (node,) = cluster(closing, tmp_path, ids=ALONE, machine=Renamed)

    closing(Client(node.port.address)).put("k", "v", timeout=T)

    assert node.machine.items() == [(b"k", b"v")]


@pytest.mark.contract("C12", "M10")
def test_commands_wait_while_the_leader_reports_level_1(tmp_path, closing, monkeypatch):
    """A leader of release 0.4 would apply them, if a member has failed right after the bootstrap."""
    (node,) = cluster(closing, tmp_path, ids=ALONE, machine=Sums)
    leading([node])
    hello = node.port.hello
    monkeypatch.setattr(node.port, "hello", lambda: hello() | {"feature_level": 1})
    client = closing(Client(node.port.address, machine=Sums))

    with pytest.raises(Unavailable, match="it has not reached feature level 7"):
        client.incr("n", timeout=0.5)

    gevent.spawn_later(0.2, monkeypatch.undo)
    assert client.incr("n", timeout=T) == 1


@pytest.mark.contract("C6", "C12")
def test_only_an_admin_sets_the_quota_of_the_store_beside_a_machine(tmp_path, closing):
    ring = Keyring(tmp_path, ALONE)
    ring.add("alice", "alice", "client")
    ring.write()
    (node,) = cluster(closing, tmp_path, ids=ALONE, ring=ring, machine=Sums)
    alice = closing(Client(node.port.address, keys=ring.keys["alice"], server_keys=[ring.keys["n1"].public]))
    alice.put("k", "v", timeout=T)
    sessionless = plain(StoreBytes(kv_quota.set_quota(None)))

    with pytest.raises(Unauthorized):
        alice.cluster.set_quota(None, T)
    with pytest.raises(Unauthorized):
        alice._core.requester.call(lambda reply: Propose(sessionless, reply), T)
    assert alice.usage(T).quota == kv_quota.DEFAULT_BYTES
