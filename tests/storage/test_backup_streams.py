"""Backups in scripts: pipes, signals, and verification without a restore."""

import gzip
import io
import json
import os
import pty
import select
import signal
import subprocess
import sys
import threading
from pathlib import Path

import pytest
from click.testing import CliRunner

from quorate import KeyValue, LocalCluster, backup_directory, restore, verify_backup
from quorate.actors.storage.backup_file import opened_backup, write_backup
from quorate.cli.main import cli
from quorate.errors import DamagedBackup, FileIsThere, InvalidConfig, MachineFailed, ProgramTooOld
from quorate.raft.membership import Configuration
from quorate.raft.snapshot import Snapshot
from quorate.raft.storage.snapshots import PIECE_BYTES, encode_header
from tests.storage.backups import ConfigurationToCome
from tests.support.waiting import T

pytestmark = pytest.mark.contract("D7")

ROOT = Path(__file__).resolve().parents[2]
QUORATE = (sys.executable, "-m", "quorate")
STORE = ("--machine", "quorate:KeyValue")
VALUE = bytes(range(256)) * 2000  # more than a pipe holds
SNAPSHOT = Snapshot(1, 1, 1, Configuration(("n1",), cluster=1))
TIMEOUT_S = 120


@pytest.fixture(scope="module")
def made(tmp_path_factory):
    """A folder with a backup, the stopped member `data/n1`, and `seeded`, a member that has only a snapshot."""
    folder = tmp_path_factory.mktemp("made")
    with LocalCluster(1, directory=folder / "data") as cluster, gzip.open(folder / "backup.gz", "wb") as stream:
        cluster.put("key", VALUE, timeout=T)
        cluster.cluster.backup(stream, T)
    content = gzip.decompress((folder / "backup.gz").read_bytes())
    (folder / "backup").write_bytes(content)
    assert run("snapshot", "import", "-", folder / "seeded", input=content).exit_code == 0
    return folder


def run(*arguments, input=None):
    return CliRunner().invoke(cli, list(map(str, arguments)), input=input, catch_exceptions=False)


def test_backup_through_pipes_restores_the_data(made, tmp_path):
    ran = run("backup", made / "data" / "n1", "-", *STORE, "--json")
    assert json.loads(ran.stderr)["file"] == "-"

    assert "-: intact, entry " in run("verify", "-", input=ran.stdout_bytes).stderr
    assert run("restore", "-", tmp_path / "new", "--members", "n1", input=ran.stdout_bytes).exit_code == 0
    with LocalCluster(directory=tmp_path / "new") as cluster:
        assert cluster.get("key", T) == VALUE


def test_snapshot_exported_to_stdout_equals_the_file(made):
    assert run("snapshot", "export", made / "seeded", "-", "--json").stdout_bytes == (made / "backup").read_bytes()


def test_machine_that_prints_does_not_corrupt_the_stream(made, tmp_path, monkeypatch):
    (tmp_path / "chatty_machine.py").write_text(
        "from quorate import KeyValue\nprint('imported')\ndef make():\n    print('made')\n    return KeyValue()\n"
    )
    monkeypatch.syspath_prepend(tmp_path)

    ran = run("backup", made / "data" / "n1", "-", "--machine", "chatty_machine:make")

    assert ran.stderr.startswith("imported\nmade\n")
    verify_backup(io.BytesIO(ran.stdout_bytes))


@pytest.mark.parametrize("name", ["./-", "verify"])
def test_any_file_name_can_hold_a_backup(name, made, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)

    assert run("backup", made / "seeded", name).stdout == ""
    assert run("verify", name).exit_code == 0
    assert os.listdir() == [Path(name).name]


def test_named_pipe_can_be_read(made, tmp_path):
    pipe = tmp_path / "pipe"
    os.mkfifo(pipe)
    threading.Thread(target=pipe.write_bytes, args=[(made / "backup").read_bytes()], daemon=True).start()

    assert verify_backup(pipe).size_bytes > len(VALUE)


def test_stream_that_takes_a_part_of_each_write_gets_every_byte(tmp_path):
    class Slow(io.BytesIO):
        def write(self, data):
            return super().write(data[:1000])

    write_backup(stream := Slow(), SNAPSHOT, [VALUE])

    assert stream.getvalue() == write_backup(tmp_path / "file", SNAPSHOT, [VALUE]).file.read_bytes()


def test_text_stream_is_rejected(made):
    with pytest.raises(TypeError, match="a path or a binary stream, not StringIO"):
        backup_directory(made / "seeded", io.StringIO())


def test_existing_file_error_names_the_callers_option(made):
    with pytest.raises(FileIsThere, match="overwrite it with force=True"):
        backup_directory(made / "seeded", made / "backup")
    assert "overwrite it with --force" in run("backup", made / "seeded", made / "backup").stderr


# Verification


def test_verify_and_restore_reject_the_same_damage(made, tmp_path):
    content = (made / "backup").read_bytes()
    flipped = [content[:at] + bytes([content[at] ^ 1]) + content[at + 1 :] for at in (0, 30, 200_000, len(content) - 1)]
    for damaged in (b"", content[:100], content[:-24], content + b"\n", gzip.compress(content), *flipped):
        for command in (("verify", "-"), ("restore", "-", tmp_path / "new", "--members", "n1")):
            ran = run(*command, input=damaged)
            assert (ran.exit_code, ran.stdout) == (1, "")
            assert "- is damaged at offset" in ran.stderr
    assert list(tmp_path.iterdir()) == []


def test_intact_pieces_of_two_backups_are_rejected(tmp_path):
    first, second = io.BytesIO(), io.BytesIO()
    write_backup(first, SNAPSHOT, [b"1" * 2 * PIECE_BYTES])
    write_backup(second, SNAPSHOT, [b"2" * 2 * PIECE_BYTES])
    seam = len(encode_header(SNAPSHOT)) + 8 + PIECE_BYTES
    spliced = tmp_path / "spliced"
    spliced.write_bytes(first.getvalue()[:seam] + second.getvalue()[seam:])

    with pytest.raises(DamagedBackup, match="does not match its fingerprint"):
        verify_backup(spliced)
    with pytest.raises(DamagedBackup, match="does not match its fingerprint"):
        restore(spliced, tmp_path / "new", {"n1": ""})


def test_stream_that_is_no_backup_is_not_read_to_its_end():
    stream = io.BytesIO(b"y\n" * 1000)

    with pytest.raises(DamagedBackup, match="no snapshot header"), opened_backup(stream):
        pass
    assert stream.tell() < 100


@pytest.mark.parametrize(
    ("content", "message"),
    [(gzip.compress(b"backup"), "compressed with gzip.*gunzip"), (b"", "it is empty")],
    ids=["compressed", "empty"],
)
def test_verify_explains_compressed_and_empty_input(tmp_path, content, message):
    (tmp_path / "file").write_bytes(content)

    for source in (tmp_path / "file", io.BytesIO(content)):
        with pytest.raises(DamagedBackup, match=message):
            verify_backup(source)


def test_verify_rejects_a_newer_feature_level(tmp_path):
    write_backup(tmp_path / "file", Snapshot(1, 1, 0, ConfigurationToCome()), [b"state"])

    with pytest.raises(ProgramTooOld):
        verify_backup(tmp_path / "file")


def test_verify_loads_the_backup_into_the_named_machine(made):
    class WithoutSnapshots:
        def apply(self, command):
            pass

    class Other(WithoutSnapshots):
        def snapshot(self):
            return b""

        def restore(self, chunks):
            raise ValueError("not my format")

    assert verify_backup(str(made / "backup"), machine=KeyValue).file == made / "backup"
    with pytest.raises(MachineFailed, match="not my format"):
        verify_backup(made / "backup", machine=Other)
    with pytest.raises(InvalidConfig, match="snapshot"):
        verify_backup(made / "backup", machine=WithoutSnapshots)


# Real processes


@pytest.fixture
def start():
    """Start a process, and kill it at the end of the test."""
    processes = []

    def start(*command, **streams):
        processes.append(subprocess.Popen(command, cwd=ROOT, stderr=subprocess.PIPE, **streams))
        return processes[-1]

    yield start
    for process in processes:
        with process:
            process.kill()


@pytest.mark.system
def test_terminal_is_refused(made, start):
    ours, terminal = pty.openpty()
    try:
        writing = start(*QUORATE, "backup", made / "seeded", "-", stdout=terminal)
        reading = start(*QUORATE, "verify", "-", stdin=terminal)
        for process in (writing, reading):
            assert process.wait(TIMEOUT_S) == 2
            assert b"is a terminal" in process.stderr.read()
    finally:
        os.close(ours)
        os.close(terminal)


@pytest.mark.system
def test_link_to_standard_output_is_not_replaced(made, start, tmp_path):
    link = tmp_path / "stdout"
    link.symlink_to("redirected")
    with (tmp_path / "redirected").open("wb") as redirected:
        process = start(*QUORATE, "backup", made / "seeded", link, "--force", stdout=redirected)

    assert process.wait(TIMEOUT_S) == 2
    assert b"is standard output; give - as the file" in process.stderr.read()
    assert link.is_symlink()


@pytest.mark.system
def test_broken_pipe_is_an_error(made, start):
    process = start(*QUORATE, "backup", made / "seeded", "-", stdout=subprocess.PIPE)
    assert select.select([process.stdout], [], [], TIMEOUT_S)[0]
    process.stdout.close()

    assert process.wait(TIMEOUT_S) == 2
    assert process.stderr.read() == b"quorate: -: Broken pipe\n"


# The command line with a disk that stalls at its first sync, when the temporary files exist.
STALLING = """
import os, signal, time
from quorate.actors.storage.real_disk import WritableDirectory
from quorate.cli.main import main

def stall(*_):
    os.write(1, b"stalled")
    while True:
        time.sleep(0.01)

signal.signal(signal.SIGHUP, signal.SIG_DFL)  # the tests may run under nohup
WritableDirectory.sync = stall
main()
"""


@pytest.mark.system
@pytest.mark.parametrize(
    ("command", "number"),
    [
        ("backup {made}/seeded {new}", signal.SIGTERM),
        ("backup {made}/seeded {new}", signal.SIGHUP),
        ("restore {made}/backup {new} --members n1", signal.SIGTERM),
        ("recover {made}/data/n1 {new} --yes", signal.SIGTERM),
        ("snapshot export {made}/seeded {new}", signal.SIGTERM),
        ("snapshot import {made}/backup {new}", signal.SIGTERM),
    ],
)
def test_signal_leaves_no_temporary_files(command, number, made, tmp_path, start):
    arguments = [word.format(made=made, new=tmp_path / "new") for word in command.split()]
    process = start(sys.executable, "-c", STALLING, *arguments, stdout=subprocess.PIPE)
    assert select.select([process.stdout], [], [], TIMEOUT_S)[0]
    assert list(tmp_path.glob(".*.part"))

    process.send_signal(number)

    assert process.wait(TIMEOUT_S) == 128 + number
    assert b"Traceback" not in process.stderr.read()
    assert list(tmp_path.iterdir()) == []
