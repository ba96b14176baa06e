"""Three boards with Quorate frozen into their firmware, on littlefs."""

import pytest

from tests.firmware.emulator import KB
from tests.firmware.mesh import IDS, BoardError, mesh_of
from tests.firmware.workload import EXAMPLE, PUMP, Workload

FREE_BYTES = 180 * KB


@pytest.fixture
def mesh():
    with mesh_of("frozen", FREE_BYTES) as mesh:
        yield mesh


def test_boards_elect_a_leader_and_share_writes_despite_loss(mesh):
    mesh.network.loss = 0.1
    mesh.leader()

    for id in IDS:
        mesh.call(id, "put", id, f"from {id}")

    for id in IDS:
        assert [mesh.call(id, "get", key) for key in IDS] == ["from a", "from b", "from c"]


def test_acknowledged_writes_survive_power_cuts_of_the_leader(mesh):
    """Each cut tears a later write to the leader's flash: an erase, a block's content, or the file system's commit."""
    workload = Workload(mesh)
    for write in (1, 2, 3, 4, 7):
        leader = mesh.leader()
        workload.put(f"before-{write}", 8)
        mesh.boards[leader].cut_power_in_write(write)
        with pytest.raises(BoardError, match="PowerCut"):
            for number in range(write + 1):
                mesh.call(leader, "put", f"during-{write}-{number}", "acknowledged")
                workload.stored[f"during-{write}-{number}"] = "acknowledged"

        successor = mesh.leader()
        workload.check(successor)
        workload.put(f"after-{write}", 8)
        mesh.start(leader)
        workload.check(leader)


def test_acknowledged_writes_survive_a_power_cut_of_all_boards(mesh):
    """The leader stays off, so the last write must have been on a follower's flash."""
    leader = mesh.leader()
    mesh.call(leader, "put", "key", "value")
    for board in mesh.boards.values():
        board.power_off()

    mesh.start(*(id for id in IDS if id != leader))

    assert mesh.call(mesh.leader(), "get", "key") == "value"


def test_board_catches_up_by_snapshot_and_restarts_from_it(mesh):
    workload = Workload(mesh)
    behind = mesh.leader()
    workload.put("large", 400)
    workload.put("only-in-the-snapshot", 8)

    workload.outrun(behind, restart=True)
    workload.check(behind)
    mesh.boards[behind].power_off()
    mesh.start(behind)

    assert mesh.call(behind, "node.log.base_index") > 0
    workload.check(behind)


def test_same_seed_gives_the_same_run():
    def run():
        with mesh_of("frozen", FREE_BYTES, seed=7) as mesh:
            mesh.call(mesh.leader(), "put", "key", "value")
            return mesh.network.now_us, [(mesh.call(id, "status"), mesh.boards[id].shared.peak_bytes) for id in IDS]

    assert run() == run()


@pytest.mark.contract("B1")
def test_example_never_drives_two_pumps_when_its_leader_is_cut_off():
    with mesh_of("frozen", FREE_BYTES, EXAMPLE.read_bytes()) as mesh:

        def pumping():
            ids = [id for id in IDS if mesh.boards[id].pins.get(PUMP)]
            assert len(ids) <= 1
            return ids

        leader = mesh.leader()
        mesh.call(leader, "put", "setpoint", 21.5)
        assert mesh.network.run(30, until=lambda: pumping() == [leader])

        mesh.boards[leader].is_cut_off = True

        assert mesh.network.run(30, until=lambda: pumping() not in ([], [leader]))
