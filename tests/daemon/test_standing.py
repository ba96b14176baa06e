"""With --no-join, daemons that were removed or lost their disks report a remedy, and it works (M12, M13)."""

import shutil

import pytest

from quorate.actors.errors import Unavailable
from quorate.client.client import Client
from tests.support.daemon_cluster import trio
from tests.support.daemons import Daemon, free_ports
from tests.support.operated import quorate
from tests.support.waiting import until

T = 30.0
QUICK = ("--election-timeout-ms", "500", "--heartbeat-interval-ms", "100")


def why_not(daemon):
    return daemon.ask("/readyz")[1]


@pytest.fixture
def serving(tmp_path, closing):
    """Three members that serve, at the newest feature level, and have stored something."""
    daemons = trio(tmp_path, (*QUICK, "--no-join"))
    for daemon in daemons:
        closing(daemon.start())
    for daemon in daemons:
        until(lambda daemon=daemon: daemon.is_ready, daemon.logged)
    until(lambda: all(daemon.status["feature_level"] >= 2 for daemon in daemons))
    with Client(",".join(daemon.client_address for daemon in daemons)) as client:
        client.put("key", "value", timeout=T)
    return daemons


@pytest.mark.contract("M13")
def test_member_removed_while_down_reports_its_removal_and_can_be_re_added(serving):
    *others, away = serving
    away.kill()
    asked = ("--endpoints", ",".join(daemon.client_address for daemon in others), "--timeout", T)
    quorate("member", "remove", away.id, *asked)

    away.start()
    until(lambda: "it was removed from the cluster" in why_not(away), away.logged)
    until(lambda: "ready: it was removed from the cluster" in away.logged, "systemd must not start it again and again")
    client = Client(away.client_address, discover=False)
    with client, pytest.raises(Unavailable, match="this member was removed"):
        client.put("key", "other", timeout=1)

    quorate("member", "add", away.id, "--client-endpoint", away.client_address, *asked)
    until(lambda: away.is_ready, away.logged)


@pytest.mark.contract("M11", "M13")
@pytest.mark.parametrize("part", [(), ("--learner",)], ids=["voter", "learner"])
@pytest.mark.extended
def test_member_is_replaced_on_another_host_while_the_old_process_still_runs(serving, closing, tmp_path, part):
    *others, old = serving
    old.kill()
    asked = ("--endpoints", ",".join(daemon.client_address for daemon in others), "--timeout", T)
    quorate("member", "remove", old.id, *asked)
    old.start()  # its host has come back, and nobody has told it
    until(lambda: "it was removed from the cluster" in why_not(old), old.logged)

    (tmp_path / "other host").mkdir()
    new = closing(Daemon(old.id, tmp_path / "other host", free_ports(3), "", ("--join", *QUICK)).start())
    until(lambda: new.status, new.logged)
    quorate("member", "add", new.id, "--client-endpoint", new.client_address, *part, *asked)
    until(lambda: new.is_ready, new.logged)
    until(lambda: "it was removed from the cluster" in why_not(old), old.logged)


@pytest.mark.contract("M12", "M9")
def test_two_members_that_lost_their_disks_suggest_a_working_remedy(serving, tmp_path):
    survivor, *lost = serving
    until(lambda: all(daemon.status["applied_index"] == survivor.status["applied_index"] for daemon in lost))
    for daemon in lost:
        daemon.kill()
        shutil.rmtree(daemon.data)
        daemon.start()
    for daemon in lost:
        until(lambda daemon=daemon: "refused by n1" in why_not(daemon), daemon.logged)
        assert "`quorate recover` on the directory of a member that still has its data" in why_not(daemon)

    assert survivor.stop() == 0
    quorate("recover", survivor.data, tmp_path / "recovered", "--yes")
    survivor.start(options=("--data-dir", tmp_path / "recovered" / survivor.id))
    until(lambda: survivor.is_ready, survivor.logged)
    asked = ("--endpoints", survivor.client_address, "--timeout", T)
    for daemon in lost:
        quorate("member", "add", daemon.id, "--client-endpoint", daemon.client_address, *asked)
        until(lambda daemon=daemon: daemon.is_ready, daemon.logged)
    with Client(",".join(daemon.client_address for daemon in lost)) as client:
        assert client.get("key", T) == b"value"
