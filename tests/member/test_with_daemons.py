"""Embedded members among daemons and external clients."""

import json
import urllib.request
from contextlib import closing

from quorate import Client, Member
from tests.member.members import QUICK, Flags, T, create, leader_of, running, runtime_of
from tests.support.daemons import Daemon, free_ports
from tests.support.waiting import until


def test_two_replicas_and_a_witness_daemon_survive_the_loss_of_a_replica(tmp_path):
    ports = free_ports(5)
    peers = ",".join(f"{name}=127.0.0.1:{port}" for name, port in zip(("n1", "n2", "w"), ports, strict=False))
    replicas = [
        Member(Flags, name=name, peers=peers, witnesses=["w"], data_dir=tmp_path / name, wait_ready=False, **QUICK)
        for name in ("n1", "n2")
    ]
    witness = Daemon("w", tmp_path, ports[2:], peers, ["--witnesses", "w"])  # with a daemon's default timeouts

    with closing(witness.start()), running(replicas):
        until(lambda: witness.is_ready, "is the witness ready")
        leader = leader_of(replicas)
        (survivor,) = (replica for replica in replicas if replica is not leader)
        survivor.calls.set("before", True, timeout=T)

        leader.close()

        survivor.calls.set("after", True, timeout=T)
        assert survivor.calls.all(timeout=T) == {"before": True, "after": True}


def test_client_is_served_while_the_leader_has_no_client_port(tmp_path):
    client_address, http = (f"127.0.0.1:{port}" for port in free_ports(2))
    _, *others = create(tmp_path, 3, join=False)
    peers = others[0]._lifecycle.settings.peers
    ports = {"client_listen": client_address, "http": http}
    gateway = Member(name="n1", peers=peers, data_dir=tmp_path / "n1", wait_ready=False, **ports, **QUICK)

    # The others elect one of themselves before the gateway starts.
    with running(others), running([gateway]), Client(client_address) as client:
        assert runtime_of(others[0]).clients._listener is None

        client.put("k", "v", timeout=T)

        assert client.get("k", timeout=T) == b"v"
        with urllib.request.urlopen(f"http://{http}/status", timeout=T) as response:
            assert json.load(response)["client_address"] == client_address
