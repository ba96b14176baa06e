"""Boards under faults in virtual time, and what their users saw: one line of JSON for each operation.

    python -m tests.micro.storm SEED FOLDER

Boards are killed and start again, leave the cluster and come back, hear nobody for a while, and lose up to 40 of 100
datagrams; their flash is full for a while; many commands are as large as they may be. With odd seeds one is a witness.
Leaders are cut off, stall and transfer leadership. Each start draws another map limit, clock rate and election timeout.
With every third seed the mesh begins at feature level 4. Throughout, at most one board runs the leader's job, and an
entry has the same result wherever and whenever it is applied. In the end every board must come to hold the same.
"""

import asyncio
import json
import sys

from tests.micro.virtual_time import Clock

CLOCK = Clock()

from micro.actor import MailboxFull  # noqa: E402
from micro.board import Refused  # noqa: E402
from micro.files import Files  # noqa: E402
from micro.map import Map, put  # noqa: E402
from raft.errors import OutcomeUnknown, RaftError  # noqa: E402
from raft.prng import Prng  # noqa: E402
from tests.micro.mesh import Mesh  # noqa: E402

IDS = ("a", "b", "c", "d", "e")
KEYS = ("x", "y")
STORM_MS = 40_000
TIMEOUT_MS = 60_000
MAP_BYTES = (300, 700, 4096)  # for no, one and two of the largest values
CLEANUP_S = 0.5


class CheckedMap(Map):
    """A map that compares each result with the one that any board got for the same entry."""

    def __init__(self, capacity_bytes, results):
        super().__init__(capacity_bytes)
        self.results = results

    def apply(self, entry):
        result = super().apply(entry)
        assert self.results.setdefault(entry.index, result) == result, f"entry {entry.index} has two results"
        return result


def wrapped(text):
    """A value of several types that holds a text."""
    return {"text": text, "more": [21.5, -3, b"\xff"]}


class Space:
    """While `is_full`, nothing can be written to any flash, not even by releasing the reserve."""

    is_full = False


def unless_full(method, is_allowed):
    def checked(*arguments):
        if Space.is_full and not is_allowed(*arguments):
            raise OSError(28)  # ENOSPC
        return method(*arguments)

    return checked


Files.open = unless_full(Files.open, lambda files, name, mode="rb": mode[0] == "r")
# A frame's state fits, but its entries do not.
Files.write = unless_full(Files.write, lambda files, file, data: len(data) > 25)


class Storm:
    """One run.

    Attributes:
        operations: what is printed, by number; without an end while nobody has answered.
    """

    def __init__(self, seed, folder):
        self.prng = Prng(seed)
        witnesses = IDS[-1:] if seed % 2 else ()
        self.mesh = Mesh(IDS, CLOCK, folder, witnesses, seed=seed, election_timeout_ms=600, heartbeat_interval_ms=100)
        self.others = [id for id in IDS if id not in witnesses]
        self.operations = []
        self.users = {}
        self.leaders = {}
        self.results = {}
        self.level = 5 if seed % 3 else 4
        self.driver = None  # the board that runs the leader's job
        self.tokens = [0]
        self.violations = []

    async def drive(self, board, lead):
        """The leader's job, which is slow to clean up."""
        if self.driver is not None:
            self.violations.append(f"{board.node.id} and {self.driver.node.id} run the job at once")
        if lead.token <= self.tokens[-1]:
            self.violations.append(f"token {lead.token} follows {self.tokens[-1]}")
        if board.node.log.readable_index < board.node.leading.first_index:
            self.violations.append("the job starts before earlier entries are applied")
        self.driver = board
        self.tokens.append(lead.token)
        try:
            await asyncio.sleep(1000)
        finally:
            await asyncio.sleep(CLEANUP_S)
            if self.driver is board:
                self.driver = None

    async def use(self, board, process):
        """Puts and gets at one board."""
        while True:
            await asyncio.sleep(self.prng.below(60) / 1000)
            key = KEYS[self.prng.below(len(KEYS))]
            operation = {"process": process, "op": "get", "key": key, "start": CLOCK.now_ms() / 1000, "end": None}
            if self.prng.below(2):
                operation["op"] = "put"
                value = f"{process}.{len(self.operations)}"
                if self.prng.below(4) == 0:
                    value += "." * (board.node.config.max_entry_bytes - len(put(key, value)))
                operation["value"] = value
                if len(value) < 20 and self.prng.below(2):
                    value = wrapped(value)
            self.operations.append(operation)
            try:
                if operation["op"] == "put":
                    await board.put(key, value)
                else:
                    value = await board.get(key)
                    is_wrapped = type(value) is dict and value == wrapped(value["text"])
                    operation["result"] = value["text"] if is_wrapped else value
                operation["end"] = CLOCK.now_ms() / 1000
            except OutcomeUnknown:
                process += len(IDS) * 100  # whoever does not know goes on as another one
            except (Refused, RaftError, MailboxFull):
                self.operations.remove(operation)  # it had no effect

    def start(self, id):
        """Starts a board, and somebody who uses it."""
        below = self.prng.below
        is_first = not CLOCK.now_ms()
        board = self.mesh.start(
            id,
            CheckedMap(MAP_BYTES[1 if is_first and self.level == 4 else below(3)], self.results),
            clock_percent=95 + below(11),
            election_timeout_ms=600 if below(4) else 4000,
            feature_level=self.level if is_first else 5,
        )
        board.while_leader(lambda lead: self.drive(board, lead))
        process = IDS.index(id) + len(IDS) * len(self.operations)
        if id in self.others:
            self.users[id] = asyncio.create_task(self.use(board, process))

    def stop(self, id):
        """Kills a board; its user gets no answer."""
        if id in self.users:
            self.users.pop(id).cancel()
        if self.driver is self.mesh.boards[id]:
            self.driver = None  # without power, its pins are off
        self.mesh.kill(id)

    async def restart(self, ids, pause_s=0):
        """Restarts boards one by one, unless something else stops them first."""
        for id in ids:
            board = self.mesh.boards.get(id)
            await asyncio.sleep(pause_s)
            if board is not None and self.mesh.boards.get(id) is board:
                self.stop(id)
                self.start(id)

    async def transfer(self, leader):
        try:
            await leader.transfer()
        except (RaftError, MailboxFull):
            return  # another time

    async def change(self, id):
        """Removes a member, or adds one that was removed."""
        leader = self.mesh.leader()
        if leader is None or id not in self.others:
            return
        try:
            if id in leader.node.configuration.members:
                await leader.remove(id)
            elif id in self.mesh.boards:
                if self.mesh.boards[id].node.config.feature_level < 5:
                    await self.restart([id])  # the mesh may have been upgraded without it (contract M10)
                    return
                await leader.add(id, self.mesh.boards[id].status()["incarnation"])
        except (RaftError, MailboxFull):
            pass  # another time

    async def watch(self):
        """Sees that no two boards lead one term, or have a tenure at once."""
        while True:
            assert not self.violations, self.violations
            assert sum([board.is_leader for board in self.mesh.boards.values()]) < 2, "two boards have a tenure"
            for id in sorted(self.mesh.boards):
                assert self.mesh.boards[id].failure is None, repr(self.mesh.boards[id].failure)
                node = self.mesh.boards[id].node
                if node.role.name == "leader":
                    assert self.leaders.setdefault(node.term, id) == id, f"two lead term {node.term}"
            await asyncio.sleep(0.05)

    async def trouble(self):
        """Lets things go wrong, some at a time."""
        air = self.mesh.air
        while CLOCK.now_ms() < STORM_MS:
            await asyncio.sleep((200 + self.prng.below(2000)) / 1000)
            id = IDS[self.prng.below(len(IDS))]
            kind = self.prng.below(12)
            leader = self.driver or self.mesh.leader()
            if kind == 0:
                air.loss = (0, 10, 40)[self.prng.below(3)]
            elif kind == 1:
                air.silent = [id]
            elif kind == 2:
                air.silent = []
                air.cut = []
            elif kind == 3:
                asyncio.create_task(self.change(id))
            elif kind == 4:
                Space.is_full = not Space.is_full
            elif kind == 5 and leader is not None:
                asyncio.create_task(self.transfer(leader))
            elif kind == 6 and leader is not None:
                # The followers restart, so they forget the leader and vote at once.
                others = [other for other in IDS if other != leader.node.id]
                air.cut = [(leader.node.id, other) for other in others if other != id]
                await self.restart(others)
            elif kind == 7 and leader is not None and not leader.is_stopped:
                self.mesh.stall(leader.node.id)
                asyncio.create_task(self.restart([leader.node.id], 6))
            elif kind == 8:
                await asyncio.sleep(4)  # time for a tenure to begin
            elif id in self.mesh.boards and kind < 11:
                self.stop(id)
            elif id in self.mesh.boards:
                await self.restart([id])
            else:
                self.start(id)

    async def run(self):
        """Returns when all boards hold the same again."""
        watching = asyncio.create_task(self.watch())
        for id in IDS:
            self.start(id)
        while self.level == 4 and not all(board.node.configuration.cluster for board in self.mesh.boards.values()):
            await asyncio.sleep(0.1)  # an upgraded board would bootstrap the mesh at level 5
        await self.trouble()
        self.mesh.air.loss = 0
        self.mesh.air.silent = []
        self.mesh.air.cut = []
        Space.is_full = False
        for id in IDS:
            if id not in self.mesh.boards:
                self.start(id)
        until_ms = CLOCK.now_ms() + TIMEOUT_MS
        await asyncio.sleep(7)
        for id in self.others:
            self.users[id].cancel()
        while not (self.is_level() and self.driver) and not watching.done():
            assert CLOCK.now_ms() < until_ms, [self.mesh.boards[id].status() for id in IDS]
            for id in self.others:
                leader = self.mesh.leader()
                if leader is not None and id not in leader.node.configuration.members:
                    await self.change(id)
            await asyncio.sleep(0.1)
        if watching.done():
            await watching  # raises what it has seen

    def is_level(self):
        """Whether all boards have applied the same log."""
        boards = [self.mesh.boards[id] for id in IDS]
        last_index = boards[0].node.log.last_index
        are_applied = all(board.node.log.readable_index == last_index for board in boards)
        are_members = all(len(board.node.configuration.members) == len(IDS) for board in boards)
        contents = {b"".join(self.mesh.boards[id].machine.snapshot()) for id in self.others}
        return are_applied and are_members and len(contents) == 1


def main(seed, folder):
    storm = Storm(int(seed), folder)
    asyncio.run(storm.run())
    for operation in storm.operations:
        print(json.dumps(operation))


if __name__ == "__main__":
    main(*sys.argv[1:])
