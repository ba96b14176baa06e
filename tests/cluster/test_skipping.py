"""`quorate wal skip`: the way past a command that stops every member."""

import re

import pytest
from click.testing import CliRunner

from quorate import LocalCluster, OutcomeUnknown, Unavailable
from quorate.actors.storage import skipped
from quorate.actors.storage.member_backup import backup_directory
from quorate.cli.commands import wal
from quorate.raft.storage.errors import DamagedStorage
from tests.cluster.jobs import CONFIG, Jobs
from tests.support.local_clusters import level
from tests.support.waiting import T, until

pytestmark = pytest.mark.contract("T3")

MEMBERS = ("n1", "n2", "n3")


@pytest.fixture
def receipts(tmp_path, logged):
    """Stop every member at a command, and return their receipts."""
    with LocalCluster(3, machine=Jobs, directory=tmp_path, config=CONFIG) as cluster:
        cluster.propose(b"add wash", T)
        with pytest.raises((OutcomeUnknown, Unavailable)):
            cluster.propose(b"take typo", 3)

        def found():
            for status in cluster.status():
                if not status.running:
                    cluster.restart(status.id)  # the others need a majority to learn of the commit
            return sorted(set(re.findall(r"receipt (\S+)", "\n".join(map(str, logged)))))

        until(lambda: len(found()) == 3)
        return found()


def skip(directory, *arguments):
    return CliRunner().invoke(wal.command, ["skip", str(directory), *arguments])


def test_members_resume_after_skipping_a_command_and_its_retries(receipts, tmp_path):
    assert [skip(tmp_path / member, *receipts).exit_code for member in MEMBERS] == [0] * 3
    backup_directory(tmp_path / "n1", tmp_path.with_suffix(".backup"), Jobs)

    for number in (2, 3):
        with LocalCluster(machine=Jobs, directory=tmp_path, config=CONFIG) as cluster:
            assert cluster.propose(b"add job%d" % number, T) == number
            until(lambda: level(cluster))
            index = int(receipts[0].split(":")[1])
            until(lambda index=index: all(status.raft.first_index > index for status in cluster.status()))

    assert "too late to skip" in skip(tmp_path / "n1", *receipts).output


def test_skip_command_rejects_missing_or_invalid_member_receipts(receipts, tmp_path):
    directory = tmp_path / "n1"
    for arguments, problem in (
        (receipts[:2], "no receipt from n3, which may have applied entry"),
        ([*receipts[:2], receipts[0].replace("n1", "n3")], "is not a member's receipt"),
        (["wash"], "is not a valid receipt"),
        (["n1:1:0"], "has no command at entry 1"),
    ):
        refused = skip(directory, *arguments)
        assert (refused.exit_code, problem in refused.output) == (2, True), refused.output
    assert skip(tmp_path / "typo", *receipts).exit_code == 2
    assert (skipped.read(directory), (tmp_path / "typo").exists()) == ({}, False)

    assert skip(directory, *receipts[:2], "--without", "n3").exit_code == 0
    file = directory / skipped.FILE
    file.write_bytes(file.read_bytes()[:-1] + b"\xff")
    with pytest.raises(DamagedStorage):
        skipped.read(directory)
