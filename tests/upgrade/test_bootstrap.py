"""Initial members on mixed versions bootstrap one cluster, and never a second beside existing data (contract M12)."""

import shutil

import pytest

from quorate.client.client import Client
from tests.support.daemon_cluster import trio
from tests.support.waiting import until
from tests.upgrade.programs import TODAYS

T = 30.0


@pytest.mark.contract("M12", "M10")
def test_mixed_version_cluster_bootstraps_once_despite_wiped_members(released, tmp_path, closing):
    daemons = [closing(daemon) for daemon in trio(tmp_path)]
    for daemon, program in zip(daemons, [released, released, TODAYS], strict=True):
        daemon.start(**program.launch)
    for daemon in daemons:
        until(lambda daemon=daemon: daemon.is_ready, daemon.logged)
    with Client(",".join(daemon.client_address for daemon in daemons)) as client:
        client.put("key", "value", timeout=T)
    survivor, *lost = daemons
    until(lambda: all(daemon.status["applied_index"] == survivor.status["applied_index"] for daemon in lost))

    for daemon in lost:
        daemon.kill()
        shutil.rmtree(daemon.data)
        daemon.start(**TODAYS.launch)

    for daemon in lost:
        until(lambda daemon=daemon: "refused by n1" in daemon.ask("/readyz")[1], daemon.logged)
    assert survivor.runs, survivor.logged
