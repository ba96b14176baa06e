"""`quorate backup`, `quorate restore` and `quorate snapshot import` on running and stopped members, and bad input."""

import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import pytest

from quorate import LocalCluster
from quorate.actors.storage.backup_file import opened_backup, write_backup
from quorate.raft.snapshot import Snapshot
from quorate.raft.storage.segment import HEADER_BYTES
from tests.storage.backups import ConfigurationToCome, make_stopped, refused, run
from tests.support.timeouts import ScaledDeadline
from tests.support.waiting import T

ROOT = Path(__file__).resolve().parents[2]
STORE = ("--machine", "quorate:KeyValue")


@pytest.fixture(scope="module")
def made(tmp_path_factory):
    """The directories of a cluster that was stopped, and a backup of it."""
    folder = tmp_path_factory.mktemp("made")
    make_stopped(folder)
    return folder


def restored(file, folder):
    """Returns what a cluster finds that was made of a backup."""
    ran = run("restore", file, folder, "--members", "n1", "--json")
    assert ran.exit_code == 0, ran.stderr
    with LocalCluster(directory=folder) as cluster:
        cluster.wait_for_leader(T)
        return dict(cluster.machine("n1").items()), json.loads(ran.stdout)


@pytest.mark.long
def test_backup_of_stopped_member_restores_to_a_cluster(made, tmp_path):
    file = tmp_path / "backup"
    ran = run("backup", made / "data" / "n1", file, *STORE, "--json")
    told = json.loads(ran.stdout)

    assert (ran.exit_code, told["file"], told["members"]) == (0, str(file), ["n1", "n2", "n3"])
    assert told["index"] > 50
    found, said = restored(file, tmp_path / "new")
    assert found == {str(number).encode(): b"value" for number in range(50)}
    assert said["directories"] == [str(tmp_path / "new" / "n1")]
    assert said["index"] > told["index"]
    assert said["cluster"] > 0
    assert sorted(path.name for path in tmp_path.iterdir()) == ["backup", "new"]


def test_text_output_describes_what_was_created(made, tmp_path):
    assert "backup: entry " in run("backup", made / "data" / "n1", tmp_path / "backup", *STORE).stderr
    ran = run("restore", tmp_path / "backup", tmp_path / "new", "--members", "n1=host:1, n2")
    assert f"{tmp_path / 'new' / 'n1'}, {tmp_path / 'new' / 'n2'}: cluster " in ran.stderr
    ran = run("snapshot", "import", made / "cluster.backup", tmp_path / "n7")
    assert "'n7' starts after entry " in ran.stderr
    assert run("wal", "verify", tmp_path / "n7").exit_code == 0


# Counts in the store; says each number once the store has acknowledged it.
COUNTER = """
import os, sys
from quorate import Config, LocalCluster
often = Config(election_timeout_ms=300, heartbeat_interval_ms=50, snapshot_entries=40, snapshot_tail_entries=2)
with LocalCluster(1, directory=sys.argv[1], config=often) as cluster:
    value = 0
    while True:
        value += 1
        cluster.put("count", str(value) + " " * 2000)
        os.write(1, b"%d\\n" % value)
"""


@pytest.mark.system
@pytest.mark.posix
def test_backup_does_not_disturb_a_running_member(tmp_path):
    command = [sys.executable, "-c", COUNTER, str(tmp_path / "data")]
    process = subprocess.Popen(command, cwd=ROOT, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
    os.set_blocking(process.stdout.fileno(), False)
    said = 0
    counts = []
    try:
        for number in range(6):
            said = counted_on(process, said, 10)
            ran = run("backup", tmp_path / "data" / "n1", tmp_path / f"{number}.backup", *STORE)
            assert ran.exit_code == 0, ran.stderr
            counts.append((said, number))
        counted_on(process, said, 10)
    finally:
        process.kill()
        process.communicate()
    for acknowledged, number in (counts[0], counts[-1]):
        found, _ = restored(tmp_path / f"{number}.backup", tmp_path / f"new{number}")
        assert int(found[b"count"]) >= acknowledged


def counted_on(process, known, more):
    """Waits until the process has counted on, and returns the last number that it has said."""
    said = known
    deadline = ScaledDeadline(T)
    while said < known + more:
        assert process.poll() is None, process.stderr.read()
        assert not deadline.expired, f"it does not go on behind {said}"
        words = (process.stdout.read() or b"").split()
        said = int(words[-1]) if words else said
        time.sleep(0.01)
    return said


def test_backup_fails_if_the_state_machine_is_needed_and_unavailable(tmp_path):
    with LocalCluster(1, directory=tmp_path / "data") as cluster:
        cluster.put("key", "value", timeout=T)
    file = tmp_path / "backup"
    member = tmp_path / "data" / "n1"

    refused(run("backup", member, file), 2, "the newest snapshot ends at 0: name the cluster's state")
    for machine in ("nothing", "no.module:Machine", "quorate:Nothing", "quorate:VOTER", ":x"):
        ran = run("backup", member, file, "--machine", machine)
        assert (ran.exit_code, "Traceback" in ran.output) == (2, False)
        assert machine in ran.output.replace("\n", "")
    for path in ("./shop.py:Shop", r"C:\shop.py:Shop"):
        refused(run("backup", member, file, "--machine", path), 2, "MODULE:NAME")
    refused(run("backup", member, file, "--machine", "quorate:Config"), 2, "a class with a method apply(command)")
    machine = f"{BadMachine.__module__}:BadMachine"
    refused(run("backup", member, file, "--machine", machine), 2, "the state machine has failed: ZeroDivisionError")
    assert not file.exists()


class BadMachine:
    def apply(self, command):
        return 1 // 0

    def snapshot(self):
        return ()

    def restore(self, chunks):
        pass


def test_backup_needs_no_state_machine_if_log_ends_at_snapshot(made, tmp_path):
    imported = tmp_path / "n9"
    assert run("snapshot", "import", made / "cluster.backup", imported).exit_code == 0
    assert run("backup", imported, tmp_path / "backup").exit_code == 0
    with opened_backup(tmp_path / "backup") as copy, opened_backup(made / "cluster.backup") as original:
        assert copy.snapshot == original.snapshot
        assert list(copy.pieces()) == list(original.pieces())


def test_backup_of_witness_is_rejected(made, tmp_path):
    refused(run("backup", made / "data" / "n3", tmp_path / "backup", *STORE), 2, "'n3' is a witness and stores no")


def test_backup_of_empty_member_is_rejected(tmp_path):
    from quorate.actors.storage.directory import DirectoryStorage

    storage = DirectoryStorage(tmp_path / "n5", "n5")
    storage.load()
    storage.release()
    refused(run("backup", tmp_path / "n5", tmp_path / "backup", *STORE), 2, "'n5' has stored nothing yet")


@pytest.mark.contract("M6", "M9")
def test_import_rejects_backup_without_cluster_id_and_existing_members(made, tmp_path):
    run("backup", made / "data" / "n1", tmp_path / "backup", *STORE)
    ran = run("snapshot", "import", tmp_path / "backup", tmp_path / "n9")
    refused(ran, 2, "the file has no cluster id")
    refused(run("snapshot", "import", made / "cluster.backup", tmp_path / "n1"), 2, "'n1' is a member in this snap")
    refused(run("snapshot", "import", made / "cluster.backup", tmp_path / "x", "--node", "n2"), 2, "'n2' is a member")
    assert sorted(path.name for path in tmp_path.iterdir()) == ["backup"]


def test_existing_files_are_not_overwritten(made, tmp_path):
    file = tmp_path / "file"
    file.write_text("mine")
    taken = tmp_path / "taken"
    taken.mkdir()
    (taken / "mine").write_text("mine")
    member, backup = made / "data" / "n1", made / "cluster.backup"

    refused(run("backup", member, file, *STORE), 2, f"{file} already exists: choose another file, or overwrite")
    refused(run("snapshot", "export", member, file), 2, f"{file} already exists")
    for place in (taken, file, member):
        refused(run("restore", backup, place, "--members", "n1"), 2, f"{place} exists and is not an empty directory")
        refused(run("snapshot", "import", backup, place, "--node", "n9"), 2, f"{place} exists and is not an empty")
    assert file.read_text() == (taken / "mine").read_text() == "mine"
    assert run("backup", member, file, *STORE, "--force").exit_code == 0
    assert run("snapshot", "export", member, file, "--force", "--json").exit_code == 0
    (taken / "mine").unlink()
    assert run("restore", file, taken, "--members", "n1").exit_code == 0
    assert sorted(path.name for path in tmp_path.iterdir()) == ["file", "taken"]


@pytest.mark.posix
def test_non_regular_file_is_never_replaced(made, tmp_path):
    pipe = tmp_path / "pipe"
    os.mkfifo(pipe)
    (tmp_path / "link").symlink_to(pipe)
    for place in (pipe, tmp_path / "link"):
        for command in (
            ("backup", made / "data" / "n1", place, *STORE),
            ("snapshot", "export", made / "data" / "n1", place),
        ):
            refused(run(*command, "--force"), 2, f"{place} is not a regular file and cannot be overwritten")
    assert pipe.is_fifo()
    assert (tmp_path / "link").is_symlink()


@pytest.mark.posix  # Windows has its own words for a missing directory
def test_missing_or_invalid_backup_is_reported(made, tmp_path):
    nothing, text = tmp_path / "nothing", tmp_path / "text"
    text.write_text("this is no backup, but a text that is long enough for one")
    for command in (
        ("restore", "{}", tmp_path / "new", "--members", "n1"),
        ("snapshot", "import", "{}", tmp_path / "n9"),
    ):
        for file, code, problem in (
            (nothing, 2, f"{nothing}: No such file or directory"),
            (tmp_path, 2, f"{tmp_path.name}' is a directory"),
            (text, 1, f"{text} is damaged at offset 0, or not a backup"),
            (made / "data" / "n1" / "ballot", 1, "is damaged at offset 0, or not a backup"),
        ):
            refused(run(*(file if word == "{}" else word for word in command)), code, problem)
    refused(run("backup", nothing, tmp_path / "backup", *STORE), 2, f"{nothing}: No such file or directory")
    refused(
        run("backup", tmp_path, tmp_path / "backup", *STORE), 2, "there is no file identity: this is not a node's data"
    )
    refused(run("backup", text, tmp_path / "backup", *STORE), 2, f"{text}: Not a directory")
    refused(run("backup", made / "data" / "n1", nothing / "b", *STORE), 2, f"{nothing}: No such file or directory")
    for members in ("", ",", "n1,n1", "a/b", "=x", ",".join(f"n{number}" for number in range(65)), "n1=" + "x" * 256):
        ran = run("restore", made / "cluster.backup", tmp_path / "new", "--members", members)
        assert (ran.exit_code, ran.stdout) == (2, "")
    for members in ("n1\x1b[2J", "n1=h\n:1"):
        ran = run("restore", made / "cluster.backup", tmp_path / "new", "--members", members)
        refused(ran, 2, "it must be printable text, without newlines or control characters")
    assert sorted(path.name for path in tmp_path.iterdir()) == ["text"]


@pytest.mark.contract("M10")
def test_data_from_a_newer_version_is_reported(made, tmp_path):
    file, member = tmp_path / "backup", tmp_path / "n1"
    write_backup(file, Snapshot(10**9, 10**9, 0, ConfigurationToCome()), [b"state"])
    shutil.copytree(made / "data" / "n1", member)
    shutil.copy(file, member / f"{10**9:020d}-{10**9:020d}.snap")

    problem = "the cluster is at feature level 77, but this node supports levels up to"
    for source, *command in (
        (file, "restore", file, tmp_path / "new", "--members", "n1"),
        (file, "snapshot", "import", file, tmp_path / "n9"),
        (member, "backup", member, tmp_path / "other", *STORE),
        (member, "snapshot", "export", member, tmp_path / "other"),
        (member, "snapshot", "ls", member),
        (member, "snapshot", "verify", member),
        (member, "wal", "verify", member),
    ):
        refused(run(*command), 2, f"{source}: {problem}")
    assert problem in json.loads(run("wal", "verify", member, "--json").stdout)["message"]


@pytest.mark.long
def test_flipped_byte_is_reported_as_corruption_or_a_newer_version(tmp_path):
    content = (ROOT / "tests" / "golden" / "version_1" / "cluster.backup").read_bytes()
    file = tmp_path / "backup"
    for at in range(0, len(content), 3):  # tests/golden flips the others
        rotten = bytearray(content)
        rotten[at] ^= 0x40
        file.write_bytes(rotten)
        for command in (
            ("restore", file, tmp_path / "new", "--members", "n1"),
            ("snapshot", "import", file, tmp_path / "n9"),
        ):
            ran = run(*command)
            assert ran.exit_code == (2 if 8 <= at < 12 else 1), (at, ran.stderr)
            assert str(file) in ran.stderr
    for size in range(0, len(content), 97):
        file.write_bytes(content[:size])
        refused(run("restore", file, tmp_path / "new", "--members", "n1"), 1, "not a backup")
    assert list(tmp_path.iterdir()) == [file]


def test_backup_of_corrupt_member_fails(made, tmp_path):
    member = tmp_path / "n1"
    shutil.copytree(made / "data" / "n1", member)
    segment = sorted(member.glob("*.wal"))[0]
    content = bytearray(segment.read_bytes())
    content[HEADER_BYTES + 50] ^= 1
    segment.write_bytes(content)
    refused(run("backup", member, tmp_path / "backup", *STORE), 1, f"{member}: {segment.name} is damaged at offset")
    assert not (tmp_path / "backup").exists()


@pytest.mark.posix
def test_full_disk_is_reported_and_leaves_no_files(made, tmp_path):
    import resource

    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    member, backup = made / "data" / "n1", made / "cluster.backup"
    commands = (
        ("backup", member, tmp_path / "backup", *STORE),
        ("snapshot", "export", member, tmp_path / "backup"),
        ("restore", backup, tmp_path / "backup", "--members", "n1"),
        ("snapshot", "import", backup, tmp_path / "backup"),
    )
    for command in commands:
        resource.setrlimit(resource.RLIMIT_FSIZE, (100, limits[1]))
        try:
            ran = run(*command)
        finally:
            resource.setrlimit(resource.RLIMIT_FSIZE, limits)
        refused(ran, 2, f"{tmp_path / 'backup'}: File too large")
        assert list(tmp_path.iterdir()) == []


@pytest.fixture
def forbidden(made, tmp_path):
    """Lets the test be somebody to whom things are forbidden, as nothing is to root; yields a folder of such things."""
    user = os.geteuid()
    # The commands import modules on first use, and the other user may not be allowed to read root's Python.
    run("backup", made / "data" / "n1", tmp_path / "backup", *STORE)
    run("restore", tmp_path / "backup", tmp_path / "restored", "--members", "n1")
    run("snapshot", "export", made / "data" / "n1", tmp_path / "snapshot")
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        shutil.copy(made / "cluster.backup", folder / "backup")
        shutil.copy(made / "cluster.backup", folder / "secret")
        shutil.copytree(made / "data" / "n1", folder / "n1")
        (folder / "secret").chmod(0)
        (folder / "n1").chmod(0)
        (folder / "backup").chmod(0o644)
        folder.chmod(0o555)
        if user == 0:
            os.setreuid(65534, 0)  # the real id too, by which click checks paths
            os.seteuid(65534)
        yield folder
        if user == 0:
            os.seteuid(0)
            os.setreuid(0, 0)
        folder.chmod(0o755)
        (folder / "n1").chmod(0o700)


@pytest.mark.posix
def test_permission_errors_are_reported(forbidden):
    backup, secret, member = (forbidden / name for name in ("backup", "secret", "n1"))
    for command, place in (
        (("backup", member, forbidden / "new", *STORE), member),
        (("restore", secret, forbidden / "new", "--members", "n1"), secret),
        (("restore", backup, forbidden / "new", "--members", "n1"), forbidden),
        (("restore", backup, member / "new", "--members", "n1"), member / "new"),
        (("snapshot", "import", secret, forbidden / "n9"), secret),
        (("snapshot", "import", backup, forbidden / "n9"), forbidden),
        (("snapshot", "export", member, forbidden / "new"), member),
    ):
        is_unreadable = place in (member, secret)
        refused(run(*command), 2, f"'{place}' is not readable" if is_unreadable else f"{place}: Permission denied")
    assert sorted(path.name for path in forbidden.iterdir()) == ["backup", "n1", "secret"]
