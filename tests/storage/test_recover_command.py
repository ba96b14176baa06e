"""`quorate recover` creates a new cluster from one survivor after the permanent loss of a majority."""

import json
import os
import pty
import shutil
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest

from examples.fifo_queue import FifoQueue
from quorate import KeyValue, LocalCluster, restore
from quorate.actors.storage import bootstrap
from quorate.actors.storage.real_disk import ReadableDirectory
from quorate.actors.storage.survivor import recover
from quorate.raft.errors import InvalidConfig
from quorate.raft.members.recovery import SKIPPED
from quorate.raft.storage import recovery
from tests.storage.backups import make_stopped, refused, run
from tests.support.waiting import T

ROOT = Path(__file__).resolve().parents[2]
EVIL = "n2\x1b[2J\n"


@pytest.fixture(scope="module")
def made(tmp_path_factory):
    """The directories of a cluster with a witness, and of one with a machine of its own, both stopped."""
    folder = tmp_path_factory.mktemp("made")
    make_stopped(folder, lambda cluster: cluster.txn().put("counted", "value").commit(T))
    with LocalCluster(1, directory=folder / "queue", machine=FifoQueue) as cluster:
        cluster.propose(b"push job", T)
    return folder


def last_term(folder):
    """Return the term of a member's last entry. On a busy machine, there is more than one election."""
    with closing(ReadableDirectory(folder)) as disk:
        stored = recovery.recover(disk).restored
    return stored.entries[-1].term if stored.entries else stored.base[1]


def files_of(folder):
    return {file.name: (file.read_bytes(), file.stat().st_mtime_ns) for file in folder.iterdir()}


@pytest.mark.contract("M9", "M14")
@pytest.mark.long
def test_recover_creates_a_cluster_and_leaves_the_survivor_unchanged(made, tmp_path):
    survivor = made / "data" / "n1"
    before = files_of(survivor)
    ran = run("recover", survivor, tmp_path / "new", "--yes")
    assert (ran.exit_code, ran.stdout) == (0, "")
    assert f"n1 has stored everything up to term {last_term(survivor)}, entry " in ran.stderr
    assert "Writes that n2, n3 acknowledged without it are lost for good" in ran.stderr
    assert f"quorate serve --name n1 --data-dir {tmp_path / 'new' / 'n1'} " in ran.stderr
    assert "quorate member add" in ran.stderr
    assert files_of(survivor) == before
    assert [path.name for path in tmp_path.iterdir()] == ["new"]

    with LocalCluster(directory=tmp_path / "new") as cluster:
        assert cluster.members == ("n1",)
        assert cluster.get("49", T) == b"value"
        assert cluster.txn().put("counted", "on").commit(T).revision > 2 + SKIPPED
        assert cluster.status()[0].raft.term > SKIPPED
        cluster.cluster.add_member("n2", timeout=T)
        cluster.put("and", "on", timeout=T)


@pytest.mark.contract("A4")
def test_recover_preserves_an_unprintable_member_id(made, tmp_path, monkeypatch):
    """Programs that did not check new ids have stored such ones."""
    with monkeypatch.context() as earlier:
        earlier.setattr(bootstrap, "is_plain", lambda text: True)
        restore(made / "cluster.backup", tmp_path / "old", {"n1": "", EVIL: "", "n3": ""})
    with LocalCluster(directory=tmp_path / "old") as cluster:
        assert EVIL in cluster.members
        cluster.put("and", "on", timeout=T)
        cluster.cluster.remove_member("n3", T)
        cluster.stop(EVIL)

    listed = run("snapshot", "ls", tmp_path / "old" / EVIL)
    ran = run("recover", tmp_path / "old" / EVIL, tmp_path / "new", "--yes")

    assert (listed.exit_code, ran.exit_code) == (0, 0)
    for text in (listed.stdout, ran.stderr):
        assert "\x1b" not in text
        assert "n2\\x1b[2J\\n" in text
    with LocalCluster(directory=tmp_path / "new") as cluster:
        assert cluster.members == (EVIL,)
        assert cluster.get("and", T) == b"on"
        cluster.cluster.add_member("n2", timeout=T)
        cluster.cluster.remove_member("n2", T)


def test_recover_accepts_members_and_gap_and_prints_json(made, tmp_path):
    members = ("--members", "a=host:1,b=host:2")
    ran = run("recover", made / "data" / "n2", tmp_path / "new", *members, "--gap", 2 * SKIPPED, "--yes", "--json")
    assert ran.exit_code == 0, ran.stderr
    told = json.loads(ran.stdout)
    assert told["directories"] == [str(tmp_path / "new" / id) for id in ("a", "b")]
    assert told["term"] == last_term(made / "data" / "n2") + 2 * SKIPPED
    assert told["index"] > 2 * SKIPPED


def test_unrecoverable_directory_is_rejected_with_a_remedy(made, tmp_path):
    new = tmp_path / "new"
    refused(
        run("recover", made / "data" / "n3", new, "--yes"), 2, "'n3' is a witness and stores no commands: use another"
    )
    refused(run("recover", made / "data", new, "--yes"), 2, "contains some; choose one")
    refused(run("recover", tmp_path / "none", new, "--yes"), 2, "none: No such file or directory")
    refused(run("recover", made / "data" / "n1", made, "--yes"), 2, "exists and is not an empty directory")
    refused(run("recover", made / "data" / "n1", new, "--yes", "--gap", 5), 2, "gap")
    assert list(tmp_path.iterdir()) == []

    assert run("snapshot", "import", made / "cluster.backup", tmp_path / "n9").exit_code == 0
    refused(run("recover", tmp_path / "n9", new, "--yes"), 2, "'n9' is not a member according to its own log")


def test_target_inside_the_survivor_directory_is_rejected(made, tmp_path):
    """Whoever deletes the old directory when all is well would delete the new cluster."""
    survivor = made / "data" / "n1"
    before = files_of(survivor)
    (tmp_path / "link").symlink_to(survivor)

    refused(run("recover", survivor, survivor / "new", "--yes"), 2, f"new'; it must be outside {survivor}, because")
    refused(run("recover", survivor, tmp_path / "link" / "new"), 2, "it must be outside")
    with pytest.raises(InvalidConfig, match="it must be outside"):
        recover(survivor, survivor / "new", {"n1": ""})

    assert files_of(survivor) == before


@pytest.mark.contract("M9")
@pytest.mark.long
def test_recover_rejects_a_running_member(made, tmp_path):
    shutil.copytree(made / "data", tmp_path / "data")
    with LocalCluster(directory=tmp_path / "data") as cluster:
        cluster.wait_for_leader(T)
        ran = run("recover", tmp_path / "data" / "n1", tmp_path / "new", "--yes")
    refused(ran, 2, "n1 is in use by another node: stop that node first")
    assert not (tmp_path / "new").exists()
    assert run("recover", tmp_path / "data" / "n1", tmp_path / "new", "--yes").exit_code == 0


def test_custom_state_machine_is_never_mistaken_for_the_key_value_store(made, tmp_path):
    """The store would answer every command as malformed, and the new cluster be empty."""
    survivor = made / "queue" / "n1"
    refused(run("recover", survivor, tmp_path / "new", "--yes"), 2, "specify the state machine that the cluster runs")
    assert list(tmp_path.iterdir()) == []
    queue = ("--machine", "examples.fifo_queue:FifoQueue")
    ran = run("recover", survivor, tmp_path / "new", "--yes", *queue)
    assert ran.exit_code == 0, ran.stderr
    assert "lost for good" not in ran.stderr, "there was no other member"
    with LocalCluster(directory=tmp_path / "new", machine=FifoQueue) as cluster:
        assert cluster.propose(b"pop", T) == b"job"


def test_a_recovered_cluster_can_be_recovered_again(made, tmp_path):
    recover(made / "data" / "n1", tmp_path / "one", {"n1": ""})
    recover(tmp_path / "one" / "n1", tmp_path / "two", {"n1": ""}, machine=KeyValue)
    with LocalCluster(directory=tmp_path / "two") as cluster:
        assert cluster.prefix("counted", timeout=T).revision >= 2 + 2 * SKIPPED
        cluster.cluster.backup(tmp_path / "backup", T)
    restore(tmp_path / "backup", tmp_path / "three", {"n1": ""})


# It asks first


def answered(text, survivor, new):
    """Returns the exit code, and what somebody sees who types an answer at a terminal."""
    terminal, other = pty.openpty()
    command = [sys.executable, "-P", "-m", "quorate", "recover", str(survivor), str(new)]
    environment = {**os.environ, "PYTHONPATH": str(ROOT), "TERM": "dumb"}
    with subprocess.Popen(command, stdin=other, stderr=subprocess.PIPE, env=environment, cwd=ROOT) as process:
        os.close(other)
        os.write(terminal, text)
        told = process.communicate(timeout=60)[1].decode()
    os.close(terminal)
    return process.returncode, told


@pytest.mark.system
def test_recover_asks_for_confirmation_before_writing(made, tmp_path):
    survivor, new = made / "data" / "n1", tmp_path / "new"
    refused(run("recover", survivor, new), 2, "cannot ask for confirmation without a terminal; use --yes")

    code, told = answered(b"n\n", survivor, new)
    assert (code, new.exists()) == (2, False)
    assert f"Create a new cluster in {new}? [y/N]" in told
    assert told.endswith("quorate: nothing was created\n")

    code, told = answered(b"y\n", survivor, new)
    assert code == 0, told
    assert (new / "n1").is_dir()
