"""Unmodified Patroni and PostgreSQL, with the backend in examples/patroni as their only DCS."""

import json
import os
import shutil
import tempfile
import urllib.request
from contextlib import suppress
from http.client import HTTPException
from pathlib import Path

import pytest

from tests.patroni.nodes import BIN, CHECKOUT, Cluster, require_patroni, wait_for
from tests.support import timeouts


@pytest.fixture
def cluster():
    require_patroni()
    # Only its owner can enter `tmp_path`. Memory is preferred, because PostgreSQL's many files are slow to delete.
    parent = "/dev/shm" if shutil.disk_usage("/dev/shm").free > 2**31 else None
    with tempfile.TemporaryDirectory(prefix="quorate-patroni-", dir=parent) as directory:
        cluster = Cluster(Path(directory))
        try:
            for node in cluster.nodes.values():
                node.start()
            yield cluster
        finally:
            cluster.close()
            for log in sorted(cluster.directory.glob("*.log")):
                print(f"--- {log.name}\n{log.read_text(errors='replace')}")


def wait_until_healthy(cluster):
    """Return the primary, the synchronous standby and the other replica, once both replicas are streaming."""
    roles = ("leader", "sync_standby", "replica")

    def healthy():
        for node in cluster.nodes.values():
            assert node.patroni.poll() is None, f"Patroni exited on {node.name}"
        url = f"http://127.0.0.1:{cluster.nodes['pg1'].api_port}/cluster"
        with suppress(OSError, HTTPException), urllib.request.urlopen(url, timeout=10) as response:
            members = json.load(response)["members"]
            names = {(member["role"], member["state"]): member["name"] for member in members}
            nodes = [
                cluster.nodes.get(names.get((role, "running" if role == "leader" else "streaming"))) for role in roles
            ]
            # Member keys can be out of date, so PostgreSQL has to agree.
            states = "SELECT application_name, sync_state FROM pg_stat_replication WHERE state = 'streaming' ORDER BY 2"
            if all(nodes) and nodes[0].sql(states) == f"{nodes[2].name}|async\n{nodes[1].name}|sync":
                return nodes
        return None

    return wait_for("a primary with two streaming replicas", healthy)


def wait_for_primary(nodes):
    [primary] = wait_for("a promotion", lambda: [node for node in nodes if node.is_primary()])
    return primary


def switch_over(cluster, candidate):
    """Patroni declines a switchover if the candidate takes 2 s to answer, so ask until it accepts."""

    def switched():
        print(cluster.patronictl("switchover", "--candidate", candidate.name, "--force", check=False))
        return candidate.is_primary()

    wait_for("the switchover", switched)


def insert(node, first, last):
    statement = f"INSERT INTO numbers SELECT generate_series({first}, {last}) ON CONFLICT DO NOTHING"
    wait_for(f"{node.name} to accept writes", lambda: node.sql(statement))


def count(node):
    return node.sql("SELECT count(*) FROM numbers")


def test_postgres_survives_a_crash_a_switchover_and_the_loss_of_the_majority(cluster):
    crashed, *replicas = wait_until_healthy(cluster)
    assert crashed.sql("CREATE TABLE numbers (n integer PRIMARY KEY)")
    insert(crashed, 1, 100)

    # The primary's host dies. When its leader key expires, a replica takes over with every acknowledged row.
    crashed.kill_patroni()
    crashed.kill_postgres()
    promoted = wait_for_primary(replicas)
    assert count(promoted) == "100"
    insert(promoted, 101, 200)

    crashed.start()
    primary, standby, replica = wait_until_healthy(cluster)
    assert crashed in (standby, replica)
    wait_for("the old primary to catch up", lambda: count(crashed) == "200")

    # patronictl is a client with a token.
    listed = {row["Member"]: row["Role"] for row in json.loads(cluster.patronictl("list", "--format", "json"))}
    assert listed == {primary.name: "Leader", standby.name: "Sync Standby", replica.name: "Replica"}
    switch_over(cluster, standby)
    primary, *replicas = wait_until_healthy(cluster)
    assert primary is standby
    insert(primary, 201, 300)

    # Without a majority of the members, the primary cannot renew its key.
    for node in replicas:
        node.kill_patroni()
    wait_for("the primary to demote", primary.is_standby)
    assert "demoting self because DCS is not accessible" in primary.log_file.read_text(errors="replace")

    # PostgreSQL is still running on these nodes. Had it inherited a member's ports or lock, Patroni could not restart.
    for node in replicas:
        assert node.is_standby()
        node.start()
    primary = wait_for_primary(cluster.nodes.values())
    assert count(primary) == "300"


def test_backend():
    """Importing Patroni patches `multiprocessing`, so these cases run in a process of their own."""
    require_patroni()
    cases = Path(__file__).with_name("backend_cases.py")
    command = [BIN / "python", "-m", "pytest", "--noconftest", "-p", "no:cacheprovider", cases]
    variables = {"PATH": os.defpath, "PYTHONPATH": str(CHECKOUT), "XDG_STATE_HOME": os.environ["XDG_STATE_HOME"]}
    result = timeouts.run(command, 180, variables, cwd=CHECKOUT)
    assert result.returncode == 0, result.stdout + result.stderr
