"""With a client, the example fits the heap of common boards: no allocation fails, even one whose error is caught."""

import pytest

from tests.firmware.emulator import KB
from tests.firmware.mesh import IDS, mesh_of
from tests.firmware.workload import EXAMPLE, MAX_STACK_BYTES, PUMP, SETTINGS, Workload

SWALLOWS = b"""
import micro.main

async def app(board):
    try:
        bytearray(1 << 20)
    except MemoryError:
        pass

micro.main.run(app)
"""


def run_example(route, free_kb, puts=100):
    with mesh_of(route, free_kb * KB, EXAMPLE.read_bytes(), **SETTINGS) as mesh:
        mesh.call(mesh.leader(), "put", "setpoint", 21.5)
        Workload(mesh).run(puts)

        mesh.wait_until(lambda: [id for id in IDS if mesh.boards[id].pins.get(PUMP)] == [mesh.leader()], "the pump")
        for board in mesh.boards.values():
            assert set(board.console.replace("--> ", "").splitlines()) - {""} == {"setpoint: 21.5"}
        assert not mesh.memory_errors()
        assert mesh.stack_peak_bytes() < MAX_STACK_BYTES


@pytest.mark.parametrize("puts", [100, 1000])
@pytest.mark.parametrize(("route", "free_kb"), [("mpy", 190), ("frozen", 100)])
def test_example_runs_without_memory_errors(route, free_kb, puts):
    run_example(route, free_kb, puts)


@pytest.mark.parametrize(("route", "free_kb"), [("mpy", 130), ("frozen", 50)])
def test_too_little_heap_fails_the_example(route, free_kb):
    with pytest.raises(AssertionError, match="no block of"):
        run_example(route, free_kb)


def test_swallowed_memory_error_is_reported_with_its_place():
    with mesh_of("frozen", 400 * KB, SWALLOWS) as mesh, pytest.raises(AssertionError, match="in main.py: app"):
        mesh.leader()


def test_board_starts_with_the_free_heap_that_was_asked_for():
    with mesh_of("frozen", 100 * KB, b"import gc\ngc.collect()\nprint(gc.mem_free())\n") as mesh:
        assert 90 * KB < int(mesh.boards["a"].console) <= 100 * KB  # asyncio, which boot.py imports, has the rest
