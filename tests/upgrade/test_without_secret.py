"""A cluster of 0.4.0 without a secret upgrades as the changelog says, and then admits only its own account."""

import pytest

from quorate import Client, NotAdmitted
from quorate.transport_zmq.security import account
from tests.support.daemon_cluster import IDS, Daemons
from tests.support.waiting import T
from tests.upgrade.releases import PREVIOUS, TODAYS, released

pytestmark = pytest.mark.contract("M10", "A10")

CLOSED = {"QUORATE_INSECURE_BIND": "false"}


def test_cluster_upgrades_with_insecure_bind_and_closes_in_one_restart(tmp_path, closing, monkeypatch):
    old = released(PREVIOUS).with_environment(CLOSED)
    cluster = closing(Daemons(tmp_path, (), dict.fromkeys(IDS, old)))
    cluster.start()
    cluster.ready()
    client = closing(Client(cluster.endpoints))
    reach = ("--endpoints", cluster.endpoints, "--timeout", T)

    for id in IDS:
        client.put(id, "written", timeout=T)
        cluster.stop(id)
        cluster.programs[id] = TODAYS.with_environment({"QUORATE_INSECURE_BIND": "true"})
        cluster.start(id)
        cluster.ready(id)
    assert old.run("get", "n1", *reach).strip() == "written"

    cluster.stop()
    cluster.programs = dict.fromkeys(IDS, TODAYS.with_environment(CLOSED))
    cluster.start()
    cluster.ready()

    assert [client.get(id, T) for id in IDS] == [b"written"] * 3
    assert old.run("get", "n1", *reach, "--secret-file", account.secrets().path).strip() == "written"
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "other"))
    with pytest.raises(NotAdmitted):
        closing(Client(cluster.endpoints)).get("n1", T)
