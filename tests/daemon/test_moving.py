"""Daemons that restart at new addresses with their disks reconnect, and disturb no other node."""

import contextlib
import shutil
import socket

import pytest

from quorate.client.client import Client
from tests.daemon.keys import Keys
from tests.support.daemon_cluster import IDS, Daemons, trio
from tests.support.daemons import Daemon, free_ports, leader_of, quorate, ready
from tests.support.waiting import until

T = 30.0
QUICK = ("--election-timeout-ms", "500", "--heartbeat-interval-ms", "100")


def members_of(daemons):
    return ",".join(f"{daemon.id}={daemon.address}" for daemon in daemons)


class Watched:
    """Listens where nobody is to come any more."""

    def __init__(self, addresses):
        self._sockets = [socket.create_server(("127.0.0.1", port_of(address))) for address in addresses]
        for each in self._sockets:
            each.setblocking(False)

    def visits(self):
        """How many have come."""
        count = 0
        for listening in self._sockets:
            with contextlib.suppress(BlockingIOError):
                while True:
                    listening.accept()[0].close()
                    count += 1
        return count

    def close(self):
        for each in self._sockets:
            each.close()


def port_of(address):
    return int(address.rpartition(":")[2])


@pytest.fixture(params=["plain", "with keys"])
def keys(request, tmp_path):
    if request.param == "plain":
        return None
    keys = Keys(tmp_path)
    for id in IDS:
        keys.make(id, "peer")
    keys.make("ann", "client")
    return keys


def connect(cluster, keys):
    if keys is None:
        return Client(cluster.endpoints)
    return Client(cluster.endpoints, keys=keys.pairs["ann"], server_keys=[keys.pairs[id].public for id in IDS])


@pytest.fixture
def cluster(keys, tmp_path, closing):
    """Three members that serve, and have stored something."""

    def options(id):
        return QUICK if keys is None else (*QUICK, "--allow-list", keys.allowed, "--key-file", keys.folder / id)

    cluster = closing(Daemons(tmp_path, options))
    cluster.start()
    cluster.ready()
    with connect(cluster, keys) as client:
        client.put("kept", "1", timeout=T)
    return cluster


@pytest.mark.contract("M11")
def test_cluster_survives_simultaneous_rolling_and_swapped_address_changes(cluster, keys, closing):
    # All at once. Where they were, nobody comes any more.
    cluster.kill()
    watched = closing(Watched([daemon.address for daemon in cluster.members.values()]))
    cluster.move()
    cluster.start()
    cluster.ready()
    until(cluster.knows_addresses, "do all know where all are")
    with connect(cluster, keys) as client:
        assert client.get("kept", T) == b"1"
    assert watched.visits() == 0

    # One alone: it has the new list, the others run on and have never seen it.
    cluster.kill("n3")
    cluster.move("n3")
    cluster.start("n3")
    until(cluster.knows_addresses, "do all know where n3 is")

    # Two in each other's place, and nobody else hears of it but from them.
    cluster.kill("n2", "n3")
    cluster.move("n2", "n3", ports=[[cluster.ports(id)[0], *free_ports(2)] for id in ("n3", "n2")])
    cluster.start("n2", "n3")
    cluster.ready()
    until(cluster.knows_addresses, "do all know that they have swapped")

    # All start again by the very command lines that they have: that of n1 has an old list, which does no harm.
    assert cluster.members["n2"].address not in cluster.members["n1"].arguments[-1]
    cluster.kill()
    cluster.start()
    cluster.ready()
    assert cluster.knows_addresses()
    with connect(cluster, keys) as client:
        assert client.get("kept", T) == b"1"


@pytest.mark.contract("M11")
def test_copied_member_does_not_contact_the_original_cluster(tmp_path, closing):
    originals = trio(tmp_path, QUICK)
    for daemon in originals:
        closing(daemon.start())
    ready(*originals)
    for daemon in originals:
        assert daemon.stop() == 0
    (tmp_path / "copy").mkdir()
    copies = [Daemon(daemon.id, tmp_path / "copy", free_ports(3), "", QUICK) for daemon in originals]
    watched = closing(Watched([daemon.address for daemon in originals]))
    for original, copy in zip(originals, copies, strict=True):
        shutil.copytree(original.data, copy.data)
        copy.arguments += ["--peers", members_of(copies)]

    # One has nobody to talk to; it says so, and where it looks, which is not where the original is.
    first, *others = copies
    closing(first.start())
    until(lambda: "n2 cannot be reached at" in first.ask("/readyz")[1], first.logged)
    until(lambda: "restart this member with their new addresses in --peers" in first.logged, first.logged)
    assert first.logged.count("WARNING") - first.logged.count("the event loop") == 1  # a slow machine may hold it up
    assert not any(original.address in first.ask("/readyz")[1] for original in originals)

    # Before a leader is there, after it has told the new addresses, and after another start.
    for copy in others:
        closing(copy.start())
    ready(*copies)
    until(lambda: all(set(copy.known_addresses.values()) == {each.address for each in copies} for copy in copies))
    for copy in copies:
        copy.kill()
    for copy in copies:
        copy.start()
    ready(*copies)
    assert watched.visits() == 0


@pytest.mark.contract("M11")
def test_copied_member_does_not_contact_a_peer_missing_from_its_log(tmp_path, closing):
    (tmp_path / "copy").mkdir()
    original, later = Daemon("n1", tmp_path, free_ports(3)), Daemon("n2", tmp_path, free_ports(3))
    copy = Daemon("n1", tmp_path / "copy", free_ports(3))
    ready(closing(original.start(options=(*QUICK, "--peers", members_of([original])))))
    assert original.stop() == 0
    shutil.copytree(original.data, copy.data)
    watched = closing(Watched([later.address]))  # it may have joined the original since, and lead it

    ready(closing(copy.start(options=(*QUICK, "--peers", members_of([copy, later])))))

    until(lambda: copy.known_addresses == {"n1": copy.address})
    assert watched.visits() == 0


@pytest.mark.contract("M11", "M9")
@pytest.mark.parametrize("given", ["n1,n2,n3", "n1=127.0.0.1:1,n2=127.0.0.1:2,n3=127.0.0.1:3"])
def test_restored_cluster_uses_the_addresses_in_peers(tmp_path, closing, given):
    daemon = closing(Daemon("n1", tmp_path, ports := free_ports(3), f"n1=127.0.0.1:{ports[0]}", QUICK).start())
    ready(daemon)
    with Client(daemon.client_address) as client:
        client.put("kept", "1", timeout=T)
    assert daemon.stop() == 0
    for words in (
        ("backup", daemon.data, tmp_path / "backup", "--machine", "quorate:KeyValue"),
        ("restore", tmp_path / "backup", tmp_path / "new", "--members", given),
    ):
        process = quorate(*words, stderr=-1)
        until(lambda process=process: process.poll() is not None)
        assert process.returncode == 0, process.communicate()

    restored = trio(tmp_path / "new", QUICK)
    for each in restored:
        (tmp_path / "new" / each.id).rename(each.data)
        closing(each.start())
    ready(*restored)

    until(lambda: set(restored[0].known_addresses.values()) == {each.address for each in restored})
    with Client([each.client_address for each in restored]) as client:
        assert client.get("kept", T) == b"1"


@pytest.mark.contract("M11")
def test_cluster_continues_when_two_members_advertise_the_same_address(tmp_path, closing):
    daemons = trio(tmp_path, QUICK)
    for daemon in daemons:
        advertise = ("--advertise", daemons[0].address) if daemon.id != "n1" else ()
        daemon.start(options=("--no-join", *advertise))  # no answer would reach a member that asks first
        closing(daemon)
    ready(*daemons)

    leader = until(lambda: leader_of(daemons))
    until(lambda: any("restart each with its own address" in daemon.logged for daemon in daemons), leader.logged)
    assert leader.known_addresses == {daemon.id: daemon.address for daemon in daemons}
    assert sum(daemon.logged.count("restart each with") for daemon in daemons) <= 6
