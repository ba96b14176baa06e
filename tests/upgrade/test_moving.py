"""Members on mixed versions restart at new addresses with their disks, and reconnect."""

import pytest

from quorate import Client
from quorate.transport_zmq.refusal import FRAME_KIND, MALFORMED, VERSION
from tests.support.daemon_cluster import IDS, Daemons, trio
from tests.support.daemons import Daemon, free_ports, ready
from tests.support.waiting import until
from tests.upgrade.programs import TODAYS

QUICK = ("--election-timeout-ms", "500", "--heartbeat-interval-ms", "100")


def start(daemons, programs, serving=3):
    """Starts them, and waits until the first ones serve."""
    for daemon, program in zip(daemons, programs, strict=True):
        daemon.start(**program.launch)
    ready(*daemons[:serving])


@pytest.mark.contract("M11", "M10")
def test_mixed_version_members_reconnect_after_all_have_moved(released, tmp_path, closing):
    before = [closing(daemon) for daemon in trio(tmp_path)]
    start(before, [released] * 3)
    for daemon in before:
        daemon.kill()
    after = [closing(Daemon(daemon.id, tmp_path, free_ports(3))) for daemon in before]
    for daemon in after:
        daemon.arguments += ["--peers", ",".join(f"{each.id}={each.address}" for each in after)]

    # The released program answers whoever speaks to it. So one that knows where to look makes a majority with either of
    # the others, which find each other only while it leads.
    start(after, [TODAYS, released, released], serving=1)

    # What it remembers does not bother the released program.
    until((after[0].data / "addresses").exists)
    after[0].kill()
    released.run("wal", "verify", after[0].data)
    after[0].start(**released.launch)
    until(lambda: after[0].ask("/livez")[0] == 200 or not after[0].runs)
    assert after[0].runs, after[0].logged

    # With today's program everywhere the cluster remembers where all are.
    for daemon in after:
        daemon.kill()
    start(after, [TODAYS] * 3)
    wanted = {daemon.id: daemon.address for daemon in after}
    until(lambda: all(daemon.known_addresses == wanted for daemon in after))


@pytest.mark.contract("M11", "M10")
@pytest.mark.parametrize("upgraded", [("n1",), ("n1", "n2")], ids=["one upgraded", "two upgraded"])
def test_members_move_in_a_cluster_with_the_previous_release(previous, upgraded, tmp_path, closing):
    cluster = closing(Daemons(tmp_path, QUICK, {id: previous for id in IDS if id not in upgraded}))
    cluster.start()
    cluster.ready()
    with Client(cluster.endpoints) as client:
        client.put("kept", "1", timeout=30)

    def move(*ids):
        cluster.kill(*ids)
        cluster.move(*ids)
        cluster.start(*ids)
        cluster.ready(*ids)
        until(cluster.knows_addresses, f"do all know the new address of {ids}")

    # A leader of either release commits the move of a member of the other one.
    for leader, mover in (("n1", "n3"), ("n3", "n1")):
        cluster.hand_over(leader)
        move(mover)
    move("n1", "n2", "n3")

    with Client(cluster.endpoints) as client:
        assert client.get("kept", 30) == b"1"
    assert [reason for reason in (FRAME_KIND, MALFORMED, VERSION) if reason in cluster.members["n3"].logged] == []
