"""Meshes whose flash is filled by a data logger, on littlefs and FAT in RAM, in virtual time. For MicroPython.

micropython -m tests.micro.full_flash SCENARIO
"""

import asyncio
import os
import sys

import vfs

from tests.micro.virtual_time import Clock

CLOCK = Clock()

from micro import recovery  # noqa: E402
from micro.board import Refused  # noqa: E402
from micro.flash import Flash  # noqa: E402
from raft.entries import COMMAND, Entry  # noqa: E402
from raft.errors import OutcomeUnknown, PortableError  # noqa: E402
from raft.ready import Write  # noqa: E402
from tests.micro.mesh import Mesh  # noqa: E402
from tests.micro.power_cuts import BLOCK_BYTES, Card, RamDisk, fill  # noqa: E402

BLOCKS = 40


class Loggers(Mesh):
    """A mesh in which each board has its own flash. On those in `logging`, a logger takes every block that is free."""

    def __init__(self, ids, witnesses=(), system=vfs.VfsLfs2, disk=RamDisk):
        super().__init__(tuple(ids), CLOCK, "/flash", tuple(witnesses))
        self.logging = []
        self.system = system
        self.disks = {id: disk(bytearray(BLOCKS * BLOCK_BYTES)) for id in ids}
        for id in ids:
            system.mkfs(self.disks[id])
            vfs.mount(system(self.disks[id]), "/flash/" + id)
            self.start(id)

    def fill(self, ids=""):
        self.logging += ids
        for id in self.logging:
            fill("/flash/" + id)

    def free(self, ids):
        for id in ids:
            self.logging.remove(id)
            for name in os.listdir("/flash/" + id):
                if name.endswith(".csv"):
                    os.remove(f"/flash/{id}/{name}")

    def cut_power(self, id):
        self.kill(id)
        vfs.umount("/flash/" + id)
        self.disks[id] = type(self.disks[id])(bytearray(self.disks[id]._data))
        vfs.mount(self.system(self.disks[id]), "/flash/" + id)

    def lose_reserve(self, id):
        """Delete a board's reserve; the last release had none."""
        for name in os.listdir(f"/flash/{id}/reserve"):
            os.remove(f"/flash/{id}/reserve/{name}")
        os.rmdir(f"/flash/{id}/reserve")

    async def until(self, condition):
        for _ in range(120):
            for board in self.boards.values():
                assert board.failure is None, repr(board.failure)
            if condition():
                return
            self.fill()
            await asyncio.sleep(0.5)
        raise AssertionError([board.status() for board in self.boards.values()])

    async def elected(self):
        await self.until(lambda: self.leader() and self.leader().node.leading.has_committed)
        await asyncio.sleep(1)
        return self.leader()

    async def write(self, board, count):
        """Store large values, enough for a snapshot every dozen puts; return the last."""
        for number in range(count):
            self.fill()
            value = f"{CLOCK.now:0400}"
            await board.put(f"key {number % 8}", value)
        await board.put("last", value)
        return value

    async def is_refused(self, board):
        try:
            await board.put("refused", "yes")
        except Refused as refusal:
            assert "is full: delete at least" in str(refusal), refusal
            return
        raise AssertionError("the put was accepted")

    async def all_read(self, key, value):
        for id in self.ids:
            if id in self.boards and id not in self.initial_members.witnesses:
                assert await self.boards[id].get(key) == value, id

    async def recovers(self):
        self.free(list(self.logging))
        await self.until(lambda: not any(board.status()["full"] for board in self.boards.values()))
        await self.all_read("last", await self.write(await self.elected(), 15))
        await self.all_read("refused", None)


def problem(board):
    return board.status()["problem"] or ""


async def whole_mesh(ids="abc", **flash):
    mesh = Loggers(ids, **flash)
    leader = await mesh.elected()
    mesh.fill(ids)
    for number in range(12):  # FAT needs no space until a cluster ends
        value = f"{number:0400}"
        await leader.put("last", value)
        if leader.status()["full"]:
            break
    for _ in range(2):
        await asyncio.sleep(20)
        for board in mesh.boards.values():
            await mesh.is_refused(board)
        await mesh.all_read("last", value)
        for id in ids:
            mesh.cut_power(id)
            mesh.fill()
            mesh.start(id)
        await mesh.elected()
    await mesh.recovers()


async def reserve_deleted_by_hand():
    mesh = Loggers("a")
    board = await mesh.elected()
    mesh.fill("a")
    await board.put("last", "x" * 400)
    mesh.lose_reserve("a")
    await asyncio.sleep(2)
    await mesh.recovers()


async def only_board():
    await whole_mesh("a")


async def full_fat():
    await whole_mesh("a", system=vfs.VfsFat, disk=Card)


async def waiting_wears_nothing():
    mesh = Loggers("a")
    board = await mesh.elected()
    mesh.fill("a")
    await board.put("last", "x" * 400)
    changes = mesh.disks["a"].changes
    for _ in range(30):
        await mesh.is_refused(board)
        await asyncio.sleep(1)
    assert mesh.disks["a"].changes == changes


async def leader():
    mesh = Loggers("abc")
    full = await mesh.elected()
    mesh.fill(full.node.id)
    await full.put("first", "x" * 400)
    await mesh.until(lambda: mesh.leader() not in (None, full))
    await mesh.all_read("last", await mesh.write(full, 5))
    assert f"flash of {full.node.id} is full" in problem(full)
    await mesh.recovers()


async def followers():
    """Both followers are full: they store entries, save snapshots, and one installs the leader's."""
    mesh = Loggers("abc")
    leader = await mesh.elected()
    one, other = (id for id in mesh.ids if id != leader.node.id)
    mesh.fill(one + other)
    await mesh.all_read("last", await mesh.write(leader, 50))
    mesh.cut_power(one)
    value = await mesh.write(leader, 40)
    late = mesh.start(one)
    assert late.node.log.last_index < leader.node.log.base_index
    await mesh.until(lambda: late.node.log.applied_index == leader.node.log.last_index)
    await mesh.all_read("last", value)
    await mesh.recovers()


async def witness():
    mesh = Loggers("abc", "c")
    first = await mesh.elected()
    mesh.fill("c")
    value = await mesh.write(first, 5)
    mesh.cut_power(first.node.id)
    second = await mesh.elected()
    assert await second.get("last") == value
    await mesh.write(second, 5)
    assert "flash of c is full" in problem(mesh.boards["c"])
    await mesh.recovers()


async def no_reserve():
    """A board is upgraded on a full flash. It acknowledges nothing, and catches up once there is space."""
    mesh = Loggers("abc")
    leader = await mesh.elected()
    full, other = (id for id in mesh.ids if id != leader.node.id)
    await mesh.write(leader, 2)
    mesh.cut_power(full)
    mesh.lose_reserve(full)
    mesh.fill(full)
    assert "is full" in problem(mesh.start(full))
    await mesh.write(leader, 2)
    mesh.cut_power(other)
    try:
        await leader.put("unknown", "yes")
        raise AssertionError("acknowledged, but only one board has stored it")
    except OutcomeUnknown:
        pass
    mesh.cut_power(leader.node.id)
    mesh.start(leader.node.id)
    await asyncio.sleep(20)
    assert mesh.leader() is None, "elected by a vote that is not durable"
    mesh.free(full)
    await mesh.all_read("last", await mesh.write(await mesh.elected(), 2))
    mesh.cut_power(full)
    mesh.start(full)
    await mesh.recovers()


async def no_space_for_a_download():
    mesh = Loggers("abc")
    leader = await mesh.elected()
    full = "a" if leader.node.id != "a" else "b"
    mesh.cut_power(full)
    mesh.lose_reserve(full)
    mesh.fill(full)
    await mesh.write(leader, 40)
    late = mesh.start(full)
    await asyncio.sleep(10)
    assert late.node.snapshots.newest is None
    mesh.free(full)
    await mesh.until(lambda: late.node.snapshots.newest)
    await mesh.recovers()


async def snapshot_larger_than_the_reserve():
    mesh = Loggers("abc")
    leader = await mesh.elected()
    id = "a" if leader.node.id != "a" else "b"
    full = mesh.boards[id]
    full.machine.snapshot = lambda: (bytes(500) for _ in range(120))
    mesh.fill(id)
    await mesh.all_read("last", await mesh.write(leader, 18))
    await asyncio.sleep(20)
    changes = mesh.disks[id].changes
    await asyncio.sleep(20)
    assert full.node.snapshots.newest is None and mesh.disks[id].changes == changes
    del full.machine.snapshot
    mesh.free(id)
    await mesh.until(lambda: full.node.snapshots.newest)
    await mesh.recovers()


async def write_that_fails_halfway():
    """A write needs three blocks, and the reserve gives one and then two more. A restart must find it."""
    disk = RamDisk(bytearray(BLOCKS * BLOCK_BYTES))
    vfs.VfsLfs2.mkfs(disk)
    vfs.mount(vfs.VfsLfs2(disk), "/flash")
    flash = Flash("/flash/data", 16384, lambda message: None, "a")
    ring = flash.load().entries
    fill("/flash")
    entries = tuple(Entry(index, 1, COMMAND, bytes([index]) * 500, 1) for index in range(1, 18))
    ring += entries
    assert flash.write(Write(1, 1, None, entries))
    assert tuple(Flash("/flash/data", 16384, lambda message: None, "a").load().entries) == entries


async def first_start():
    disk = RamDisk(bytearray(BLOCKS * BLOCK_BYTES))
    vfs.VfsLfs2.mkfs(disk)
    vfs.mount(vfs.VfsLfs2(disk), "/flash")
    fill("/flash")
    try:
        Flash("/flash/data", 4096, print, "a").load()
    except PortableError as error:
        assert "(the flash is full): delete files" in str(error), error
    else:
        raise AssertionError("started without storage")


async def fat_is_recognised():
    for point, system, disk in (("/sd", vfs.VfsFat, Card), ("/sd2", vfs.VfsLfs2, RamDisk)):
        device = disk(bytearray(BLOCKS * BLOCK_BYTES))
        system.mkfs(device)
        vfs.mount(system(device), point)
    for directory, files, is_fat in (
        ("/sd", "data", 1),
        ("/sd", "/sd2/data", 0),
        ("/sd2", "data", 0),
        ("/sd2", "/sd/data", 1),
    ):
        os.chdir(directory)
        sys.modules[recovery.__name__] = recovery  # the path to the checkout is relative
        flash = Flash(files, 4096, lambda message: None, "a")
        flash.load()
        assert ("format it as littlefs" in (flash.problem or "")) == is_fat, (directory, files)
        flash.close()


if __name__ == "__main__":
    asyncio.run(globals()[sys.argv[1]]())
