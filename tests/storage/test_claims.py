"""Sizes and counts in headers are untrusted: they drive no allocation or loop until the data is known to exist."""

import os
import struct

import pytest
from click.testing import CliRunner

from quorate.actors.storage.backup_file import DamagedBackup, write_backup
from quorate.actors.storage.bootstrap import restore
from quorate.actors.storage.real_disk import WritableDirectory
from quorate.cli.main import cli
from quorate.raft.entries import COMMAND, CONFIGURATION, Entry
from quorate.raft.errors import MalformedConfiguration
from quorate.raft.features import FEATURE_LEVEL
from quorate.raft.machines import kv_snapshot
from quorate.raft.machines.kv_history import History
from quorate.raft.machines.kv_leases import Leases
from quorate.raft.membership import Configuration
from quorate.raft.ready import Write
from quorate.raft.snapshot import Snapshot
from quorate.raft.storage.codec import seal
from quorate.raft.storage.disk import perform
from quorate.raft.storage.errors import DamagedStorage
from quorate.raft.storage.identity import Identity
from quorate.raft.storage.recovery import recover
from quorate.raft.storage.segment import HEADER_BYTES, MAX_SEGMENT_BYTES, encode_batch, place
from quorate.raft.storage.snapshots import MAGIC, VERSION, SnapshotFile, find_received, received_part
from quorate.raft.storage.store import Store, create
from quorate.transport_sim.world.faulty_disk import FaultyDisk
from tests.fuzz.memory_disk import MemoryDisk
from tests.support.steps import steps_of

pytestmark = pytest.mark.contract("A6")
LOG = "0000000000000001.wal"
MAXIMUM = (1 << 64) - 1


def texts(*parts):
    return b"".join(b"%d:%s" % (len(part), part) for part in parts)


def many_members(count):
    return texts(b"0", *(part for i in range(count) for part in (b"m%d" % i, b"v" if i % 2 else b"l", b"0", b"0", b"")))


def test_backup_with_oversized_configuration_is_rejected_early(tmp_path):
    body = seal(struct.pack("<QQQ", 1, 1, 1) + many_members(100_000), VERSION)
    data = MAGIC + struct.pack("<II", VERSION, len(body)) + body
    with pytest.raises(DamagedStorage):
        SnapshotFile(MemoryDisk({"x": data}), "x")
    (tmp_path / "x").write_bytes(data)
    with pytest.raises(DamagedBackup):
        restore(tmp_path / "x", tmp_path / "new", {"n1": ""})


@pytest.mark.parametrize("numbers", [(MAXIMUM, 1, 1), (5, MAXIMUM, 1), (5, 1, MAXIMUM)])
def test_backup_with_counters_near_overflow_is_rejected(numbers, tmp_path):
    write_backup(tmp_path / "file", Snapshot(*numbers, Configuration(("a",), cluster=1)), [bytes(8)])
    for arguments in (["restore", "--members", "n1"], ["snapshot", "import", "--node", "n1"]):
        ran = CliRunner().invoke(cli, [*arguments, str(tmp_path / "file"), str(tmp_path / "new")])
        assert ran.exit_code == 1, ran.exception
        assert "implausibly large" in ran.stderr
        assert not (tmp_path / "new").exists()


@pytest.mark.parametrize("machine", [[], ["--machine", "quorate:KeyValue"]])
@pytest.mark.parametrize(("revision", "lease"), [(MAXIMUM, 0), (1, MAXIMUM)])
def test_store_with_counters_near_overflow_is_rejected(revision, lease, machine, tmp_path):
    item = (b"key", b"value" + (1).to_bytes(8, "big"), None)
    leases = Leases()
    leases.last = lease
    content = b"".join(kv_snapshot.encode(leases, History(revision), 1, [[item]]))
    write_backup(tmp_path / "file", Snapshot(5, 1, 1, Configuration(("a",))), [bytes(8), content])
    ran = CliRunner().invoke(
        cli, ["restore", "--members", "n1", str(tmp_path / "file"), str(tmp_path / "new"), *machine]
    )
    assert ran.exit_code == 2, ran.exception
    assert len(ran.stderr.splitlines()) == 1
    assert not (tmp_path / "new").exists()


@pytest.mark.parametrize("data", [many_members(100_000), texts(b"0", b"m" * 100_000, b"v", b"0", b"0", b"")])
def test_configuration_parsing_stops_at_the_member_limit(data):
    def decode():
        with pytest.raises(MalformedConfiguration) as caught:
            Configuration.decode(data)
        assert len(str(caught.value)) < 1_000

    assert steps_of(decode) < 10_000


def test_snapshot_header_length_field_does_not_drive_allocation():
    data = MAGIC + struct.pack("<II", VERSION, 1 << 31)
    with pytest.raises(DamagedStorage):
        SnapshotFile(MemoryDisk({"x": data}, {"x": 1 << 32}), "x")


def test_partial_snapshot_from_a_newer_feature_level_is_ignored():
    configuration = Configuration(("a",), feature_level=FEATURE_LEVEL + 1).encode()
    body = seal(struct.pack("<QQQ", 20, 1, 1) + configuration + b"1:x", VERSION)
    data = MAGIC + struct.pack("<II", VERSION, len(body)) + body
    name = received_part(Snapshot(20, 1, 1, Configuration(("a",))), 0)
    assert find_received(MemoryDisk({name: data}), name) is None


def stored(*entries):
    """The files of a member whose log has one batch with these entries."""
    disk = FaultyDisk()
    create(disk, Identity("a", 1, False, Configuration(("a",)).encode()), 1 << 21)
    perform(disk, Store(disk, 1 << 21).write([Write(1, 1, None, entries)])[0])
    return {name: disk.read(name, 0, 1 << 22) for name in disk.names()}


def test_batch_length_field_does_not_drive_allocation():
    files = stored()
    files[LOG] = files[LOG][:HEADER_BYTES] + encode_batch(place(1, 1, HEADER_BYTES), 1 << 25, 1 << 25, HEADER_BYTES, 0)
    for length in (0, (1 << 25) - 33, 1 << 31):
        record = struct.pack("<IIBQQQ", 7, length, 2, 1, 1, 1)
        found = recover(MemoryDisk({**files, LOG: files[LOG] + record}, {LOG: 1 << 26}))
        assert found.restored.entries == ()


def test_batch_larger_than_a_read_chunk_is_read_completely():
    entries = [Entry(i, 1, COMMAND, bytes([i]) * size, i) for i, size in enumerate((5, 700_000, 0, 300_000, 9), 1)]
    files = stored(*entries)
    assert [entry.data for entry in recover(MemoryDisk(files)).restored.entries] == [entry.data for entry in entries]
    damaged = bytearray(files[LOG])
    damaged[files[LOG].index(b"\x02" * 1_000) + 650_000] ^= 1
    assert len(recover(MemoryDisk({**files, LOG: bytes(damaged)})).restored.entries) == 0


def test_inconsistent_log_fails_commands_with_a_one_line_error(tmp_path):
    for name, data in stored(Entry(1, 1, CONFIGURATION, b"nobody", 1)).items():
        (tmp_path / "a").mkdir(exist_ok=True)
        (tmp_path / "a" / name).write_bytes(data)
    ran = CliRunner().invoke(
        cli, ["backup", str(tmp_path / "a"), str(tmp_path / "file"), "--machine", "quorate:KeyValue"]
    )
    assert ran.exit_code == 1, ran.exception
    assert "could not be decoded" in ran.stderr
    assert len(ran.stderr.splitlines()) == 1


def test_oversized_segment_is_rejected_without_scanning():
    with pytest.raises(DamagedStorage, match="exceeds the maximum segment size"):
        recover(MemoryDisk(stored(), {LOG: MAX_SEGMENT_BYTES}))


def test_new_file_is_not_written_through_a_link(tmp_path):
    (tmp_path / "precious").write_text("mine")
    (tmp_path / "data").mkdir()
    (tmp_path / "data" / "x").symlink_to(tmp_path / "precious")
    disk = WritableDirectory(tmp_path / "data")
    disk.create("x", 0)
    disk.write("x", 0, b"ours")
    disk.close()
    assert (tmp_path / "precious").read_text() == "mine"
    assert (tmp_path / "data" / "x").read_bytes() == b"ours"


def test_backup_is_written_to_a_fresh_temporary_file(tmp_path, monkeypatch):
    opened = []
    real_open = os.open

    def watched(path, flags, *rest, **more):
        if flags & os.O_CREAT:
            opened.append((os.fspath(path), bool(flags & os.O_EXCL)))
        return real_open(path, flags, *rest, **more)

    monkeypatch.setattr(os, "open", watched)
    write_backup(tmp_path / "a", Snapshot(1, 1, 1, Configuration(("a",))), [b"x"])
    write_backup(tmp_path / "b", Snapshot(1, 1, 1, Configuration(("a",))), [b"x"])
    assert len({path[-12:] for path, _ in opened}) == len(opened) == 2
    assert all(is_new for _, is_new in opened)
