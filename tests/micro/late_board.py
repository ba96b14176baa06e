"""A board that starts late gets a snapshot larger than a datagram, from a leader that would send it in one piece.

micropython -m tests.micro.late_board FOLDER
"""

import asyncio
import sys

from tests.micro.virtual_time import Clock

CLOCK = Clock()

from tests.micro.mesh import Mesh  # noqa: E402

TIMEOUT_MS = 60_000


async def run(folder):
    mesh = Mesh(("a", "b", "c"), CLOCK, folder, snapshot_chunk_bytes=1 << 16, max_append_bytes=1 << 16)
    a = mesh.start("a")
    mesh.start("b")
    for number in range(150):
        await a.put(f"key {number % 30}", 100 * str(number % 10))
    assert mesh.leader().node.log.base_index, "no snapshot is needed"
    mesh.air.loss = 20
    c = mesh.start("c")
    while c.machine.snapshot() != a.machine.snapshot():
        assert CLOCK.now_ms() < TIMEOUT_MS, c.status()
        await asyncio.sleep(0.01)
    print(len(c.machine.read(None)), "keys")


if __name__ == "__main__":
    asyncio.run(run(sys.argv[1]))
