"""Stopped clusters with backups, and the commands that work on them."""

from click.testing import CliRunner

from quorate import Config, LocalCluster
from quorate.cli.main import cli
from tests.support.local_clusters import level
from tests.support.waiting import T, until

OFTEN = Config(election_timeout_ms=300, heartbeat_interval_ms=50, snapshot_entries=20, snapshot_tail_entries=2)


def run(*arguments):
    """Runs the command, and lets nothing pass that a user would see as a traceback."""
    ran = CliRunner().invoke(cli, [str(argument) for argument in arguments])
    assert ran.exception is None or isinstance(ran.exception, SystemExit), ran.exception
    return ran


def refused(ran, code, text):
    assert ran.exit_code == code, ran.output
    assert text in ran.stderr
    assert ran.stdout == ""


def make_stopped(folder, write_more=lambda cluster: None):
    """Makes the directories of a cluster with a witness that was stopped, and a backup of it."""
    with LocalCluster(3, witnesses=1, directory=folder / "data", config=OFTEN) as cluster:
        for number in range(50):
            cluster.put(str(number), "value", timeout=T)
        write_more(cluster)
        until(lambda: level(cluster))
        cluster.cluster.backup(folder / "cluster.backup", T)


class ConfigurationToCome:
    """Of a program of a later level, which writes behind that level what this one cannot read."""

    cluster = 1

    def encode(self):
        return b"8:level 77" + b"whatever"
