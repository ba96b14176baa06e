"""A service without disks passes from the last release to this version, replica by replica."""

import pytest

from tests.cli.services import PATIENCE_S, service
from tests.support.waiting import until
from tests.upgrade.releases import PREVIOUS, released

pytestmark = [pytest.mark.contract("M22", "M23"), pytest.mark.linux, pytest.mark.extended]

__all__ = ["service"]


def test_rollout_needs_no_init_and_can_be_taken_back_halfway(service):
    old = released(PREVIOUS)
    service.start("old-1", "old-2", "old-3", release=old)
    until(lambda: "old-1 bootstraps a new cluster" in service.logs(), service.logs, PATIENCE_S)
    service.start("canary")
    cluster = service.wait_until_ready("canary")["canary"]["cluster"]
    service.ok("put", "color", "blue")
    assert service.run("init", "--timeout", "10").code == 5

    service.stop("old-1")
    service.start("old-4", release=old)
    service.wait_for(lambda node: "old-4" in str(node["configuration"]), "canary")
    service.stop("canary")
    for number in (2, 3, 4):
        service.start(f"new-{number}")
        service.wait_until_ready(f"new-{number}")
        service.stop(f"old-{number}")

    statuses = service.wait_until_ready("new-2", "new-3", "new-4")
    assert {node["cluster"] for node in statuses.values()} == {cluster}
    assert service.ok("get", "color") == "blue"
    assert not any("malformed" in log.read_text() for log in service.folder.glob("*.log"))
