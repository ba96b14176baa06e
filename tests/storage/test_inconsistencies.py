"""Files whose checksums match, but which do not belong together. No crash or bit rot leaves these; an operator may."""

import struct

import pytest

from quorate.raft.entries import NOOP, Entry
from quorate.raft.membership import Configuration
from quorate.raft.ready import Write
from quorate.raft.snapshot import Snapshot
from quorate.raft.storage import ballot, codec, identity, segment, snapshots
from quorate.raft.storage.disk import perform
from quorate.raft.storage.errors import DamagedStorage, NewerFormat, NoDataDirectory, WrongOwner
from quorate.raft.storage.log import SPARE
from quorate.raft.storage.recovery import Replayed, recover
from quorate.raft.storage.store import Store, create
from quorate.raft.storage.walk import walk
from quorate.transport_sim.world.faulty_disk import FaultyDisk

pytestmark = pytest.mark.contract("D1")
FIRST, SECOND, THIRD = map(segment.file_name, (1, 2, 3))


def directory(incarnation=7, term=2, indexes=(1, 2, 3), fill=b"a"):
    """Return a directory with one entry in each segment."""
    disk = FaultyDisk()
    create(disk, identity.Identity("n1", incarnation, False), 1024)
    store = Store(disk, 1024)
    for index in indexes:
        perform(disk, store.write([Write(index, term, None, (Entry(index, term, NOOP, fill * 600),))])[0])
    return disk


def with_file(name, source):
    disk = directory()
    disk.replace(name, source.read(name, 0, source.size(name)))
    return disk


def without(*names):
    disk = directory()
    for name in names:
        disk.delete(name)
    return disk


def refusal(read, *arguments):
    with pytest.raises(DamagedStorage) as caught:
        read(*arguments)
    return f"{caught.value.file}: {caught.value.reason}"


@pytest.mark.parametrize("read", [recover, lambda disk: list(walk(disk))], ids=["recover", "walk"])
def test_missing_and_foreign_segments_are_named(read):
    assert refusal(read, without(SECOND)) == f"{SECOND}: the file is missing"
    assert refusal(read, without(FIRST, SECOND, THIRD)) == f"{FIRST}: the log is missing"
    for name in (FIRST, SECOND):
        assert refusal(read, with_file(name, directory(incarnation=8))) == f"{name}: its header is corrupt"


@pytest.mark.parametrize("read", [recover, lambda disk: list(walk(disk))], ids=["recover", "walk"])
def test_older_segment_that_has_lost_its_last_batch_is_named(read):
    disk = directory()
    disk.replace(SECOND, disk.read(SECOND, 0, 200))

    assert refusal(read, disk).startswith(f"{SECOND}: according to the next segment")


def test_renamed_segment_is_refused():
    disk = directory()
    disk.rename(FIRST, SECOND)
    assert refusal(recover, disk) == f"{SECOND}: its header is corrupt"


def test_segment_of_a_diverged_copy_is_refused():
    assert refusal(recover, with_file(THIRD, directory(fill=b"b"))).startswith(f"{SECOND}: according to the next")


def test_gaps_in_the_log_are_refused():
    assert refusal(recover, without(FIRST)) == f"{SECOND}: entry 1 is missing"
    assert refusal(recover, directory(indexes=(1, 2, 4))) == f"{THIRD}: entry 4 does not follow entry 2"


def test_outdated_and_foreign_hard_states_are_refused():
    assert "its term 1 is older" in refusal(recover, with_file(ballot.FILE, directory(term=1)))
    assert "neither copy" in refusal(recover, with_file(ballot.FILE, directory(incarnation=8)))


def test_newer_hard_state_is_not_taken_for_damage(monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(ballot, "VERSION", 2)
        disk = directory()
    with pytest.raises(NewerFormat, match="upgrade Quorate") as caught:
        recover(disk)
    assert (caught.value.file, caught.value.version, caught.value.known) == (ballot.FILE, 2, 1)


@pytest.mark.parametrize(("base", "kept"), [((1, 1), 2), ((3, 2), 2), ((3, 1), 0), ((5, 2), 0)])
def test_new_base_keeps_only_a_log_that_leads_through_it(base, kept):
    log = Replayed((0, 0))
    log.take(1, [segment.Record(0, NOOP, index, 2, 0, b"", 0) for index in (3, 4)])
    log.take(1, [segment.Record(0, segment.BASE, *base, 0, b"", 0)])
    assert (log.base, len(log.entries)) == (base, kept)


@pytest.mark.parametrize("node", [b"", b"\0\0", b"\x09\0n1"])
def test_identity_without_a_whole_id_is_refused(node):
    disk = directory()
    disk.replace(identity.FILE, identity.MAGIC + struct.pack("<I", 1) + codec.seal(bytes(9) + node, 1))
    assert refusal(recover, disk) == "identity: it contains no node id"


def test_wrong_directory_is_explained():
    with pytest.raises(NoDataDirectory, match="check the path"):
        recover(without(identity.FILE))
    for node, is_witness, asked in (("n2", False, "'n2'"), ("n1", True, "the witness 'n1'")):
        with pytest.raises(WrongOwner, match="replace it") as caught:
            recover(directory()).identity.check(node, is_witness)
        assert (caught.value.owner, caught.value.asked) == ("'n1'", asked)


def test_snapshot_with_a_malformed_configuration_is_refused():
    disk, body = FaultyDisk(), codec.seal(bytes(24) + b"?", 1)
    disk.create("x", 0)
    disk.replace("x", snapshots.MAGIC + struct.pack("<II", 1, len(body)) + body)
    assert refusal(snapshots.read_header, disk, "x").startswith("x: ")


def test_only_the_newest_download_under_its_own_name_resumes():
    disk = directory()
    older, newer, renamed = (snapshots.Received(Snapshot(at, 2, 0, Configuration(("n1",))), 1) for at in (5, 6, 7))
    renamed.part = renamed.part.replace("7-", "8-")
    for each in (older, newer, renamed):
        perform(disk, each.begin() + each.add(bytes(snapshots.PIECE_BYTES + 1)))
    assert Store(disk, 1024).restored.download.snapshot == newer.snapshot
    assert list(filter(snapshots.is_part, disk.names())) == [newer.part]


def test_newest_segment_is_missed_after_a_clean_shutdown():
    disk = directory()
    perform(disk, Store(disk, 1024).close())
    newest = max(name for name in disk.names() if name.endswith(".wal"))
    disk.delete(newest)

    assert refusal(recover, disk) == f"{newest}: the file is missing"


def test_spare_that_is_too_small_does_not_become_the_newest_segment():
    disk = directory()
    disk.create(SPARE, 16)

    Store(disk, 1024)

    assert disk.size(THIRD) == 1024
