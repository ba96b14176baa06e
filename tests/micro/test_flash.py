"""A board's storage: acknowledged writes survive any power cut, and damage is never mistaken for data."""

import os
import shutil
from pathlib import Path

import pytest

import quorate.micro.files
import quorate.micro.flash
from quorate.raft.entries import COMMAND
from quorate.raft.ready import Write
from quorate.raft.snapshot import ChunkRequest, Snapshot
from quorate.raft.storage.errors import StorageError
from quorate.raft.storage.fingerprint import EMPTY, extended
from tests.micro.acts import acts
from tests.micro.flash_life import CAPACITY_BYTES, CONFIGURATION, Life, Member
from tests.micro.packages import CHECKOUT
from tests.micro.scripts import run_unchecked
from tests.micropython.interpreters import find, none_found

GOLDEN = CHECKOUT / "tests" / "golden" / "board_1"
SEED, STEPS = (
    115,
    30,
)  # a life in which everything happens: elections, truncation, snapshots, an installation, a full file


@pytest.fixture
def lines():
    return list(acts(SEED, STEPS))


@pytest.fixture
def file_of_acts(tmp_path, lines):
    file = tmp_path / "acts"
    file.write_text("\n".join(lines), encoding="utf-8")
    return str(file)


# Power cuts


def survived_cuts(file_of_acts, variant, stride):
    done = run_unchecked(next(iter(find()), None) or none_found(), "power_cuts", file_of_acts, variant, str(stride))
    assert done.returncode == 0, done.stderr or done.stdout
    return int(done.stdout)


@pytest.mark.contract("D5")
@pytest.mark.extended
def test_power_loss_at_any_flash_write_loses_no_data(micropython, file_of_acts):
    done = run_unchecked(micropython, "power_cuts", file_of_acts)

    assert done.returncode == 0, done.stderr or done.stdout
    assert int(done.stdout) > 1000


def test_power_cut_test_detects_a_storage_that_does_not_flush(micropython, file_of_acts):
    done = run_unchecked(micropython, "power_cuts", file_of_acts, "forget")

    assert "after power cut" in done.stderr + done.stdout


@pytest.mark.contract("D5")
@pytest.mark.system
def test_power_loss_at_a_sample_of_flash_writes_loses_no_data(file_of_acts):
    assert survived_cuts(file_of_acts, "plain", 7) > 100


@pytest.mark.contract("D5")
@pytest.mark.system
@pytest.mark.parametrize(
    ("variant", "stride"), [("fat", 1), ("full", 31), pytest.param("full", 1, marks=pytest.mark.extended)]
)
def test_power_loss_on_a_full_flash_or_on_fat_loses_no_data(file_of_acts, variant, stride):
    assert survived_cuts(file_of_acts, variant, stride) > 50


class PowerCuts(quorate.micro.files.Files):
    """Files in a real folder: before each sync and renaming, copies that have lost unsynced data are checked."""

    life = None

    def __init__(self, folder):
        super().__init__(folder)
        self.make("")
        self._lasting = {name: self.size(name) for name in self.names()}  # how much of each file is synced

    def sync(self, file):
        file.flush()
        name = Path(file.name).name
        size = file.tell()
        synced = min(self._lasting.get(name, 0), size)
        for part in range(5):
            self._cut(name, synced + (size - synced) * part // 4)
        self._lasting[name] = size

    def rename(self, name, new_name):
        self._cut()
        super().rename(name, new_name)
        self._lasting[new_name] = self._lasting.pop(name)
        self._cut()

    def remove(self, name):
        if self.size(name) is not None:
            self._cut()
        super().remove(name)

    def _cut(self, name=None, size=0):
        life, PowerCuts.life = PowerCuts.life, None
        if life is not None:
            copy = self.folder + ".copy"
            shutil.copytree(self.folder, copy)
            if name:
                os.truncate(f"{copy}/{name}", size)
            life.check(copy)
            shutil.rmtree(copy)
            PowerCuts.life = life


@pytest.mark.contract("D5")
@pytest.mark.parametrize("story", [SEED, 18])
def test_power_loss_at_any_sync_of_a_real_directory_loses_no_data(tmp_path, monkeypatch, story):
    monkeypatch.setattr(quorate.micro.flash, "Files", PowerCuts)
    monkeypatch.setattr(quorate.micro.files, "_fsync", None)  # what it would do is simulated
    life = Life(str(tmp_path / "raft"))
    monkeypatch.setattr(PowerCuts, "life", life)

    life.live(acts(story, STEPS))

    assert life.checked > 200


def test_storage_lifecycle_works_with_real_syncs(tmp_path, lines):
    Life(str(tmp_path / "raft")).live(lines)


# Snapshots


def receive(member, index, content=b"", fingerprint=None):
    """Receive a snapshot of the leader in one piece; returns whether the storage has taken it."""
    said = extended(EMPTY, content) if fingerprint is None else fingerprint
    member.chunk(index, 1, 1, said, 0, content.hex(), True)
    return member.told.pop().fits


def test_previous_snapshot_is_kept_for_followers(tmp_path):
    member = Member(str(tmp_path))
    first = Snapshot(1, 1, 1, CONFIGURATION)
    found = []
    for index in (1, 2, 3):
        member.save(index, 1, 1, "abcdef")
        member.flash.read_chunk(ChunkRequest("b", 1, first, 1, 1))
        found.append((member.told[-1].data, member.told[-1].last))

    assert found == [(b"\xcd", False), (b"\xcd", False), (None, False)]


def test_corrupt_snapshot_download_is_dropped(tmp_path):
    member = Member(str(tmp_path))

    assert not receive(member, 5, b"content", fingerprint=1)
    assert receive(member, 5, b"content")


def test_installing_a_snapshot_empties_the_log_immediately(tmp_path):
    member = Member(str(tmp_path))
    empty = member.told[-1].limit_bytes
    member.write(1, "b", [(index, 1, COMMAND, "00" * 100, 1) for index in range(1, 21)], (0, 0), None, 0)
    receive(member, 30)
    assert member.flash.write(Write(2, None, None, (), install=Snapshot(30, 1, 1, CONFIGURATION)))

    assert member.told[-1].limit_bytes == empty + 20 * 132
    for term in range(2, 200):  # the node has not emptied its log yet, and the file needs to be replaced
        member.write(term, None, (), (0, 0), None, 0)
    member.flash.close()
    found = Member(str(tmp_path)).restored
    assert (found.term, found.base, len(found.entries)) == (199, (30, 1), 0)


# Damage


def stored(folder):
    """A log of three writes with an entry each, and where the last of them begins."""
    member = Member(str(folder))
    member.write(1, "a", [(1, 1, COMMAND, "aa" * 50, 1)], (0, 0), None, "0")
    for index in (2, 3):
        last = (folder / "log").stat().st_size
        member.write(None, None, [(index, 1, COMMAND, "aa" * 50, 1)], (0, 0), None, "0")
    member.flash.close()
    return folder / "log", last


def test_flipped_byte_before_the_last_write_is_always_detected(tmp_path):
    file, last = stored(tmp_path)
    intact = file.read_bytes()
    for at in range(0, len(intact), 7):
        file.write_bytes(intact[:at] + bytes([intact[at] ^ 0x10]) + intact[at + 1 :])
        if at < last:
            with pytest.raises(StorageError, match="log"):
                Member(str(tmp_path))
        else:
            member = Member(str(tmp_path))
            assert len(member.entries) == 2
            member.flash.close()


def test_each_flipped_byte_is_detected_after_compaction(tmp_path):
    file, _ = stored(tmp_path)
    Member(str(tmp_path)).flash._wal.rewrite()  # puts everything into the first frame
    intact = file.read_bytes()
    for at in range(0, len(intact), 7):
        file.write_bytes(intact[:at] + bytes([intact[at] ^ 0x10]) + intact[at + 1 :])
        with pytest.raises(StorageError, match="log"):
            Member(str(tmp_path))


def test_torn_tail_is_ignored_and_overwritten(tmp_path):
    file, _ = stored(tmp_path)
    file.write_bytes(file.read_bytes()[:-1])

    for term in (2, 3, 4):
        member = Member(str(tmp_path))
        assert (member.restored.term, [entry.index for entry in member.entries]) == (term - 1, [1, 2])
        member.write(term, None, (), (0, 0), None, 0)
        member.flash.close()


def contents(folder):
    return {path: (path.stat().st_mtime_ns, path.is_file() and path.read_bytes()) for path in folder.rglob("*")}


@pytest.mark.contract("B5")
def test_ordinary_start_writes_nothing(tmp_path):
    stored(tmp_path)
    (tmp_path / "my.snapshot").write_text("not Quorate's")
    before = contents(tmp_path)

    Member(str(tmp_path)).flash.close()

    assert contents(tmp_path) == before


@pytest.mark.parametrize(
    ("node", "capacity_bytes", "damaged", "line"),
    [
        ("a", 4096, "log", "log is damaged .*: run `quorate boards replace` for this board, and delete"),
        ("a", 4096, "2.snapshot", "2.snapshot is damaged .*: run `quorate boards replace`"),
        ("b", 4096, None, "belongs to 'a', but the settings are for 'b': copy the right board.json"),
        ("a", 200, None, "is larger than capacity_bytes: set capacity_bytes back"),
    ],
)
@pytest.mark.contract("B5")
def test_fault_at_start_gives_one_line_and_writes_nothing(tmp_path, node, capacity_bytes, damaged, line):
    stored(tmp_path)
    member = Member(str(tmp_path))
    for index in (1, 2):
        member.save(index, 1, 1, "00")
    member.flash.close()
    (tmp_path / "received.part").write_bytes(b"left over")
    if damaged:
        (tmp_path / damaged).write_bytes((tmp_path / damaged).read_bytes()[:30])
    before = contents(tmp_path)

    with pytest.raises(StorageError, match=line) as raised:
        quorate.micro.flash.Flash(str(tmp_path), capacity_bytes, print, node).load()

    assert "\n" not in str(raised.value)
    assert contents(tmp_path) == before


def test_directory_that_cannot_be_created_names_the_setting(tmp_path):
    with pytest.raises(StorageError, match='cannot use the directory .*sd/data .*check the setting "files"'):
        Member(str(tmp_path / "sd" / "data"))


def test_snapshot_without_a_log_is_reported_as_damage(tmp_path):
    member = Member(str(tmp_path))
    member.save(1, 1, 1, "00")
    member.flash.close()
    (tmp_path / "log").unlink()

    with pytest.raises(StorageError, match="log is damaged .*it is missing"):
        Member(str(tmp_path))


def test_damaged_snapshot_raises_a_specific_error(tmp_path):
    member = Member(str(tmp_path))
    member.save(5, 1, 1, "00" * 2000)
    member.flash.close()
    file = tmp_path / "5.snapshot"
    content = file.read_bytes()
    for at in range(0, len(content), 100):
        file.write_bytes(content[:at] + bytes([content[at] ^ 0x10]) + content[at + 1 :])
        with pytest.raises(StorageError, match=r"5\.snapshot"):
            Member(str(tmp_path))


@pytest.mark.parametrize(("node", "is_witness"), [("b", False), ("a", True)])
def test_another_members_storage_is_rejected(tmp_path, node, is_witness):
    Member(str(tmp_path)).flash.close()

    with pytest.raises(StorageError, match=f"belongs to 'a', but the settings are for .*'{node}'"):
        quorate.micro.flash.Flash(str(tmp_path), CAPACITY_BYTES, print, node, is_witness).load()


def test_files_from_earlier_versions_are_readable(tmp_path):
    """`python -m tests.micro.golden` has written them; a new format needs new ones, and these stay."""
    shutil.copytree(GOLDEN / "member", tmp_path / "member")

    member = Member(str(tmp_path / "member"))

    assert member.view() == (GOLDEN / "member.txt").read_text(encoding="utf-8").rstrip("\n")
    assert member.restored.incarnation == 77
