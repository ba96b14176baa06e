"""Members of release e54d83b and of the working tree change their membership together, and upgrade one by one."""

import pytest

from tests.support.daemon_cluster import IDS, trio
from tests.support.operated import DISK_LOST, QUICK, Cluster, quorate
from tests.support.waiting import until
from tests.upgrade.programs import PREVIOUS_LEVEL, TODAYS

MIXES = pytest.mark.parametrize("old", [("n1",), ("n1", "n3")], ids=" and ".join)


class HeldDown(Cluster):
    """The level would rise while the last old member is being replaced, and its release could not join again."""

    def member(self, id, ports, peers="", *options):
        return super().member(id, ports, peers, *options, "--feature-level", PREVIOUS_LEVEL)


@pytest.mark.contract("M6", "M10", "M11", "L3")
@MIXES
def test_mixed_version_cluster_replaces_moves_removes_and_upgrades_members(old, previous, tmp_path, closing):
    cluster = HeldDown(tmp_path, closing, dict.fromkeys(old, previous))
    cluster.start("n1", "n2")
    cluster.write()
    cluster.start("n3")  # late
    cluster.ready()

    for leader, replaced in (("n1", "n2"), ("n2", "n1")):
        cluster.hand_over(leader)
        cluster.lose_disk(replaced)
        cluster.start(replaced)
        cluster.why_not(replaced, DISK_LOST, "refused")
        cluster.replace(replaced)
        cluster.ready()

    for id in IDS:  # the other two elect one of them, whichever release they run
        cluster.hand_over(id)
        cluster.kill(id)
        cluster.write()
        cluster.start(id)
        cluster.ready()

    cluster.stop()
    cluster.move()
    cluster.start()
    cluster.ready()

    cluster.command("member", "remove", "n3")
    cluster.kill("n3")
    for id in ("n1", "n2"):
        cluster.stop(id)
        cluster.programs.pop(id, None)
        cluster.start(id)
        cluster.ready("n1", "n2")
    cluster.write()


@pytest.mark.contract("M8", "M10")
@pytest.mark.parametrize("witness_is_old", [True, False])
def test_witness_accepts_entries_and_snapshots_from_the_other_release(witness_is_old, previous, tmp_path, closing):
    options = ("--witnesses", "n3", "--snapshot-entries", "10", "--snapshot-tail-entries", "0", *QUICK)
    *full, witness = [closing(daemon) for daemon in trio(tmp_path, options)]
    of_witness, of_full = (previous, TODAYS) if witness_is_old else (TODAYS, previous)
    witness.start(**of_witness.launch)
    for member in full:
        member.start(**of_full.launch)

    endpoints = ",".join(member.client_address for member in full)

    def write(count):
        for _ in range(count):
            quorate("put", "key", "value", "--endpoints", endpoints, "--timeout", 30)

    until(lambda: all(member.is_ready for member in (*full, witness)), "all are ready")
    write(1)
    witness.kill()
    write(15)
    witness.start(**of_witness.launch)
    full[1].kill()
    write(3)  # each needs the witness, which first needs a snapshot

    witness.kill()
    witness.start(**of_witness.launch)
    write(1)
    assert witness.status["first_index"] > 1
