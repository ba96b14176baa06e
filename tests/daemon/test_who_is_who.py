"""Members start late, restart together, move, lose disks and are restored, using the commands from the README."""

import json

import pytest

from quorate.actors.errors import Compacted
from quorate.client.client import Client
from tests.support.daemon_cluster import IDS
from tests.support.operated import DISK_LOST, KEY, LONG_AFTER_S, Cluster, has_run, quorate
from tests.support.waiting import until

T = 30.0


@pytest.fixture
def cluster(tmp_path, closing):
    """Three members that were never started."""
    return Cluster(tmp_path, closing)


@pytest.fixture
def serving(cluster):
    """Three members that are ready, and hold what was written."""
    cluster.start()
    cluster.write()
    cluster.ready()
    return cluster


def listed(cluster):
    """Where members are, as `quorate member list` shows it."""
    told = json.loads(cluster.command("member", "list", "--json"))
    return {member["id"]: member["address"] for member in told["members"]}


@pytest.mark.contract("M12")
def test_members_can_start_in_any_order_or_late_and_restart_together(cluster):
    cluster.never_join()

    # One alone cannot found a cluster, and says so.
    cluster.start("n3")
    has_run(cluster.members["n3"], LONG_AFTER_S)
    cluster.why_not("n3", "n1 cannot be reached")

    # Two of three can.
    cluster.start("n1")
    cluster.write()
    cluster.ready("n3", "n1")
    has_run(cluster.members["n1"], LONG_AFTER_S)

    # The last one is an initial member like the others, however late it is.
    cluster.start("n2")
    cluster.ready()
    assert cluster.members["n2"].status["configuration"]["voters"] == list(IDS)

    cluster.stop()
    cluster.start()
    cluster.ready()


@pytest.mark.contract("M6", "M11")
@pytest.mark.extended
def test_cluster_survives_member_replacement_followed_by_address_changes(serving):
    serving.never_join()
    serving.lose_disk("n2")
    serving.start("n2")
    serving.why_not("n2", DISK_LOST)
    assert "refused by" in serving.command("status")
    serving.write()

    # What the log says: remove the member, then add it again with an empty directory.
    serving.replace("n2")
    serving.ready()

    # All get other hosts with the same disks, and after a while their old ones.
    home = [serving.ports(id) for id in IDS]
    for ports in ((), home):
        serving.stop()
        serving.move(ports=ports)
        serving.start()
        serving.ready()
        addresses = {id: member.address for id, member in serving.members.items()}
        until(lambda addresses=addresses: listed(serving) == addresses, "is it known where all are")


@pytest.mark.contract("M9", "M12")
def test_two_members_that_lost_their_disks_do_not_bootstrap_an_empty_cluster(serving):
    # The third one runs, and has all the data.
    serving.never_join()
    serving.lose_disk("n1", "n2")
    serving.start("n1", "n2")
    for id in ("n1", "n2"):
        serving.why_not(id, DISK_LOST)
    serving.why_not("n3", "n1 now runs with another data directory, n2 now runs with .*`quorate recover`")
    has_run(serving.members["n1"], LONG_AFTER_S)
    serving.nobody_ready()
    serving.command("put", KEY, "nobody takes it", code=3, timeout=1)

    # All start again; whatever the empty directories hold by then, it is no cluster.
    serving.kill()
    serving.start("n3")
    until(lambda: serving.members["n3"].status, "does it run")
    serving.start("n1", "n2")
    for id in ("n1", "n2"):
        serving.why_not(id, DISK_LOST)
    has_run(serving.members["n1"], LONG_AFTER_S)
    serving.nobody_ready()

    # With --join they found nothing either while the survivor is down.
    serving.kill()
    serving.lose_disk("n1", "n2")
    serving.wait_to_join("n1", "n2")
    has_run(serving.members["n1"], LONG_AFTER_S)
    serving.nobody_ready("n1", "n2")

    # The survivor goes on alone, and they join it.
    serving.recover("n3")
    serving.start("n3")
    serving.ready("n3")
    serving.add("n1", "n2")
    serving.ready()
    assert "quorate recover" in serving.members["n1"].logged, "who replaces one member after the other gets nowhere"


@pytest.mark.contract("M9", "M14")
@pytest.mark.extended
def test_restored_cluster_starts_with_the_same_command_lines(serving, tmp_path):
    backup, new = tmp_path / "monday.backup", tmp_path / "new"
    quorate("backup", serving.members["n1"].data, backup, "--machine", "quorate:KeyValue")
    with Client(serving.endpoints) as client:
        last = client.txn().put("tuesday", "is lost").commit(T).revision
    serving.stop()

    # Two members are restored, and the third one is forgotten: it has the disk of the old cluster.
    quorate("restore", backup, new, "--members", serving.peers)
    serving.lose_disk("n1", "n2")
    for id in ("n1", "n2"):
        (new / id).rename(serving.members[id].data)
    serving.start()
    serving.ready("n1", "n2")

    # Time goes on, and whoever watches is told what he has missed.
    with Client(serving.endpoints) as client:
        assert client.get("tuesday", T) is None
        assert client.txn().put("wednesday", "is new").commit(T).revision > last
        with pytest.raises(Compacted):
            client.watch("tuesday", from_revision=last, timeout=T).next(T)

    # The forgotten one says why it is alone, and gets the directory that was restored for it.
    serving.why_not("n3", "another cluster")
    serving.lose_disk("n3")
    (new / "n3").rename(serving.members["n3"].data)
    serving.start("n3")
    serving.ready()
