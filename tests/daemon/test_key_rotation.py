"""The keys of three daemons and a client are rotated one by one under load, without a failed write."""

import signal

import pytest

from quorate import OutcomeUnknown
from quorate.client.client import Client
from quorate.transport_zmq.errors import Unauthorized
from quorate.transport_zmq.refusal import REVOKED, UNKNOWN_KEY
from quorate.transport_zmq.security.allow_list_file import revoke
from tests.daemon.keys import Keys
from tests.daemon.load import Writer, refused
from tests.support.daemon_cluster import trio
from tests.support.ports import UnknownPeer
from tests.support.waiting import until

T = 30.0
IDS = ("n1", "n2", "n3")


def reload(daemons):
    for daemon in daemons:
        read = daemon.logged.count("reloaded the allow-list")
        daemon.signal(signal.SIGHUP)
        until(lambda daemon=daemon, read=read: daemon.logged.count("reloaded the allow-list") > read)
        assert " more in " not in daemon.logged.rpartition("reloaded the allow-list")[2].partition("\n")[0], (
            "it was held back"
        )


@pytest.mark.contract("C4")
def test_rotating_all_keys_fails_no_write(tmp_path, closing):
    keys = Keys(tmp_path)
    for id in IDS:
        keys.make(id, "peer")
    ann = keys.make("ann", "client")
    daemons = [closing(daemon) for daemon in trio(tmp_path)]
    for daemon in daemons:
        daemon.arguments += ["--allow-list", keys.allowed, "--key-file", tmp_path / daemon.id, "--client-peers"]
        daemon.arguments += [",".join(f"{each.id}={each.client_address}" for each in daemons)]
        daemon.start()
    for daemon in daemons:
        until(lambda daemon=daemon: daemon.is_ready, daemon.logged)

    def client():
        server_keys = [keys.pairs[id].public for id in IDS]
        return Client([daemon.client_address for daemon in daemons], keys=keys.pairs["ann"], server_keys=server_keys)

    old = closing(client())
    writer = closing(Writer(old))
    writer.goes_on()

    # Every node's key, in a rolling restart; the client runs on, and is told the new keys by the other nodes.
    for daemon in daemons:
        before = keys.pairs[daemon.id]
        keys.make(daemon.id, "peer")
        reload(daemons)
        writer.goes_on()
        assert daemon.stop() == 0
        daemon.start()
        until(lambda daemon=daemon: daemon.is_ready, daemon.logged)
        writer.goes_on()
        revoke(keys.allowed, before.public)
        reload(daemons)
        writer.goes_on()
        until(lambda: all(each.is_ready for each in daemons))

        # What was the node's key is worth nothing any more.
        other = next(each for each in daemons if each is not daemon)
        count = refused(other).get(UNKNOWN_KEY, 0)
        thief = closing(UnknownPeer(other.address, before, keys.pairs[other.id].public))
        thief.send_unless_refused(b"QUOR")
        until(lambda other=other, count=count: refused(other).get(UNKNOWN_KEY, 0) > count)
        thief.close()
    until(lambda: all(all(each.status["transport"]["connected"].values()) for each in daemons))
    until(lambda: sum(status.node is not None for status in old.status(T)) == 3, "does the client know all new keys")

    # The client's: another program of ann's takes over with the new key, then the old one is good for nothing.
    keys.make("ann", "client")
    reload(daemons)
    writer.goes_on()
    new_writer = closing(Writer(closing(client())))
    new_writer.goes_on()
    writer.close()
    revoke(keys.allowed, ann.public)
    reload(daemons)

    with pytest.raises((Unauthorized, OutcomeUnknown)):
        old.put("old", "key", timeout=T)
    with pytest.raises(Unauthorized):
        old.put("old", "key", timeout=T)
    assert any(refused(daemon).get(REVOKED) for daemon in daemons), "its connections were cut, not only its requests"
    new_writer.goes_on()
    assert max(writer.longest_s, new_writer.longest_s) < 10
    assert not any("Traceback" in daemon.logged for daemon in daemons)
