"""Backups of a running cluster, taken by a client: either a consistent snapshot or no file at all."""

import asyncio
import io
from unittest.mock import patch

import gevent
import pytest

from quorate import AsyncClient, BackupCutOff, Client, NotAnswerable, NotUnderstood, PortOverloaded, verify_backup
from quorate.actors.errors import TakesNoSnapshots, Unavailable
from quorate.actors.machine import with_sessions
from quorate.actors.runtime import slices
from quorate.actors.storage.backup_file import DamagedBackup, FileIsThere, opened_backup
from quorate.client.connections import cluster as cluster_connections
from quorate.raft.driver.idle_snapshots import IdleSnapshots
from quorate.raft.driver.machine_reads import MachineReads
from quorate.raft.machines import kv_commands, kv_ranges
from quorate.raft.machines.kv import KeyValue
from quorate.raft.machines.session_table import SessionLimits
from quorate.raft.membership import Configuration
from quorate.raft.snapshot import Snapshot
from quorate.transport_zmq.server import backups, client_port
from quorate.transport_zmq.wire import client_codec
from tests.support.front_ends import FRONT_ENDS
from tests.support.machines import Sums
from tests.support.nodes import leader_of
from tests.support.served import cluster, endpoints_of, leading
from tests.support.waiting import until
from tests.workers.releases import First


class Large(KeyValue):
    """Its snapshot is one large value."""

    content = bytes(range(256)) * 20_000

    def snapshot(self):
        return self.content


class Failing(KeyValue):
    """Its snapshot fails when half of it was read."""

    def snapshot(self):
        yield b"half"
        raise ValueError("the other half is missing")


def one_node(tmp_path, closing, **settings):
    (node,) = cluster(closing, tmp_path, ids=("n1",), **settings)
    until(lambda: leader_of([node]) is not None and node.actor.cluster)
    return node


def content_of(file):
    with opened_backup(file) as opened:
        return b"".join(opened.pieces())


@pytest.mark.parametrize("kind", FRONT_ENDS)
@pytest.mark.contract("D7")
def test_backup_is_consistent_under_concurrent_writes(kind, tmp_path, closing, monkeypatch):
    monkeypatch.setattr(backups, "PIECE_BYTES", 5_000)
    nodes = cluster(closing, tmp_path)
    leading(nodes)
    writing, client = closing(Client(endpoints_of(nodes))), closing(FRONT_ENDS[kind](endpoints_of(nodes)))
    lease = writing.grant(3600)
    writing.put("leased", "1", lease=lease)
    written = [0]

    def write():
        while True:
            number = written[0] + 1
            writing.txn().put("newest", str(number)).put(f"all/{number:06}", "x" * 1000).commit(20)
            written[0] = number

    writer = gevent.spawn(write)
    until(lambda: written[0] >= 30)
    before = written[0]
    made = client.cluster.backup(tmp_path / "backup")
    until(lambda: written[0] > before + 1)
    writer.kill()

    machine = KeyValue()
    restored = with_sessions(machine, SessionLimits())
    with opened_backup(made.file) as opened:
        assert opened.snapshot == made.snapshot
        restored.restore(opened.pieces())
    newest = int(machine.read(kv_commands.get(b"newest")).value)
    assert before <= newest <= written[0] + 1
    _, items, _ = machine.read(kv_ranges.between(b"all/", b"all0", 1000)).value
    assert [key for key, *_ in items] == [b"all/%06d" % number for number in range(1, newest + 1)]
    assert machine.read(kv_ranges.between(b"leased", b"leases", 1)).value[1][0][3] == lease.id
    assert restored.sessions == 1
    members = made.snapshot.configuration
    assert (members.voters, members.cluster) == (("n1", "n2", "n3"), nodes[0].actor.cluster)


def test_large_snapshot_is_downloaded_in_chunks(tmp_path, closing):
    node = one_node(tmp_path, closing, machine=Large)
    client = closing(Client(node.port.address, machine=Large))
    sent = node.statistics.frames_sent

    made = client.cluster.backup(tmp_path / "backup")

    assert content_of(made.file).endswith(Large.content)
    assert node.statistics.frames_sent - sent >= len(Large.content) // backups.PIECE_BYTES
    assert len(node.port._backups) == 0
    with pytest.raises(FileIsThere, match="overwrite it with force=True"):
        client.cluster.backup(tmp_path / "backup")
    assert client.cluster.backup(tmp_path / "backup", force=True).snapshot.index >= made.snapshot.index


@pytest.mark.contract("D7")
def test_concurrent_backups_through_one_client_are_all_complete(tmp_path, closing):
    node = one_node(tmp_path, closing, machine=Large)
    client = closing(Client(node.port.address, machine=Large))

    calls = [gevent.spawn(client.cluster.backup, tmp_path / f"{n}.backup", 30) for n in range(backups.MAX_BACKUPS + 1)]

    for call in gevent.joinall(calls, raise_error=True):
        assert content_of(call.value.file).endswith(Large.content)


@pytest.mark.contract("N12")
def test_client_is_answered_before_a_long_capture_ends(tmp_path, closing, monkeypatch):
    monkeypatch.setattr(IdleSnapshots, "is_enabled", False)
    node = one_node(tmp_path, closing, machine=First)
    client = closing(Client(node.port.address, machine=First))
    client.put("key", "value", timeout=30)
    capture = MachineReads.capture
    captured = []

    def capture_until_a_piece_is_wanted(reads):
        while not read.called:
            slices.suspend()
        captured.extend(capture(reads))
        return captured

    monkeypatch.setattr(MachineReads, "capture", capture_until_a_piece_is_wanted)
    with patch.object(backups.Backups, "read", autospec=True, side_effect=backups.Backups.read) as read:
        made = client.cluster.backup(tmp_path / "backup", 30)

    assert content_of(made.file) == b"".join(captured)


def test_concurrent_async_backups_survive_the_cancellation_of_one(tmp_path, closing):
    node = one_node(tmp_path, closing, machine=Large)
    streams = [io.BytesIO() for _ in range(3)]

    async def back_up():
        async with AsyncClient(node.port.address, machine=Large) as client:
            first, *others = [asyncio.create_task(client.cluster.backup(stream, 30)) for stream in streams]
            while not streams[0].tell() and not first.done():
                await asyncio.sleep(0)
            first.cancel()
            await asyncio.gather(*others)

    gevent.get_hub().threadpool.apply(asyncio.run, (back_up(),))

    for stream in streams[1:]:
        assert content_of(io.BytesIO(stream.getvalue())).endswith(Large.content)


@pytest.mark.contract("D7")
def test_stream_is_cut_off_rather_than_continued_by_another_member(tmp_path, closing, monkeypatch):
    nodes = cluster(closing, tmp_path, machine=Large)
    leading(nodes)
    client = closing(Client(endpoints_of(nodes), machine=Large))
    stream, read, senders = io.BytesIO(), backups.Backups.read, []

    def lose_the_copy_midway(copies, connection, reply):
        senders.append(copies)
        if len(senders) == 3:
            copies.clear()
        read(copies, connection, reply)

    monkeypatch.setattr(backups.Backups, "read", lose_the_copy_midway)
    with pytest.raises(BackupCutOff):
        client.cluster.backup(stream, 30)

    assert senders == [senders[0]] * 3
    assert stream.tell() > backups.PIECE_BYTES
    with pytest.raises(DamagedBackup, match="it is truncated"):
        verify_backup(io.BytesIO(stream.getvalue()))


def test_download_stays_on_its_connection_when_another_one_becomes_preferable(tmp_path, closing, monkeypatch):
    node = one_node(tmp_path, closing, machine=Large)
    client = closing(Client([node.port.address, node.port.address.replace("127.0.0.1", "localhost")], machine=Large))
    until(lambda: all(each.node for each in client.status(30)))
    read = backups.Backups.read

    def prefer_the_idle_connection(copies, connection, reply):
        busy = [each for each in client._dispatcher.core.links._nodes if each.is_busy]
        monkeypatch.setattr(cluster_connections, "_rank", lambda each: each not in busy)
        read(copies, connection, reply)

    monkeypatch.setattr(backups.Backups, "read", prefer_the_idle_connection)

    assert content_of(client.cluster.backup(tmp_path / "backup", 30).file).endswith(Large.content)


def test_backup_beyond_the_limit_blames_the_other_backups(tmp_path, closing, monkeypatch):
    node = one_node(tmp_path, closing)
    client = closing(Client(node.port.address))
    client.put("key", "value", timeout=30)
    monkeypatch.setattr(backups, "IDLE_S", 3600)
    for number in range(backups.MAX_BACKUPS):
        node.port._backups.begin(b"%d" % number, lambda error, result: None)

    with pytest.raises(Unavailable, match="no member was available .* wait for other backups to finish") as caught:
        client.cluster.backup(tmp_path / "backup", 3)

    assert "majority" not in str(caught.value)
    node.port._backups.clear()
    assert client.cluster.backup(tmp_path / "backup", 30).file.exists()


@pytest.mark.contract("D7")
def test_incomplete_backup_leaves_no_file(tmp_path, closing, monkeypatch):
    folder = tmp_path / "backups"
    folder.mkdir()
    node = one_node(tmp_path, closing, machine=Failing)
    client = closing(Client(node.port.address, machine=Failing))
    with pytest.raises(NotAnswerable, match="ValueError: the other half is missing"):
        client.cluster.backup(folder / "backup")
    monkeypatch.setattr(backups, "extended", lambda fingerprint, data: 7)
    monkeypatch.setattr(Failing, "snapshot", lambda self: b"whole")
    with pytest.raises(BackupCutOff, match="the received data does not match the sender's fingerprint"):
        client.cluster.backup(folder / "backup")
    begin = backups.Backups.begin
    monkeypatch.setattr(backups.Backups, "begin", lambda self, _, reply: begin(self, b"another connection", reply))
    with pytest.raises(BackupCutOff, match="n1 did not send the whole backup: .*; try again"):
        client.cluster.backup(folder / "backup")
    monkeypatch.setattr(backups.Backups, "read", lambda *_: None)  # the next piece never comes
    with pytest.raises(gevent.Timeout), gevent.Timeout(0.2):
        client.cluster.backup(folder / "backup")
    assert list(folder.iterdir()) == []


def test_node_that_cannot_serve_a_backup_reports_why(tmp_path, closing, monkeypatch):
    node = one_node(tmp_path, closing, machine=Sums)
    client = closing(Client(node.port.address, machine=Sums))
    with pytest.raises(TakesNoSnapshots, match="Sums has no methods snapshot"):
        client.cluster.backup(tmp_path / "backup")

    monkeypatch.setattr(client_port, "_OUT_OF_BAND_KINDS", ())  # as in older programs
    monkeypatch.delitem(client_codec._ARGUMENTS, client_codec.BACKUP)
    with pytest.raises(NotUnderstood, match="because it runs an older release than this client"):
        client.cluster.backup(tmp_path / "backup")


def test_unfetched_backups_expire_and_free_their_slots(monkeypatch):
    told = []
    taking = backups.Backups("n1")

    def begin(connection):
        taking.begin(connection, lambda error, result: told.append(error)).reply(None, (made, [b"content"]))

    made = Snapshot(1, 1, 0, Configuration(("n1",)))
    for number in range(backups.MAX_BACKUPS):
        begin(b"%d" % number)
    begin(b"0")
    with pytest.raises(PortOverloaded, match="backups"):
        begin(b"one more")
    monkeypatch.setattr(backups, "IDLE_S", 0)
    begin(b"one more")
    assert (told, len(taking)) == ([None] * (backups.MAX_BACKUPS + 2), backups.MAX_BACKUPS)

    taking.read(b"1", lambda error, result: told.append(str(error)))
    assert "n1 has no such backup" in told[-1]
    monkeypatch.setattr(backups, "EXPIRY_S", 0)
    taking._sweep()
    assert len(taking) == 0
    taking.clear()
