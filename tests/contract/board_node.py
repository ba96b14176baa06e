"""A member of `boards.py`, for MicroPython: the board program with the tests' store and injected network faults.

    micropython -m tests.contract.board_node '{"loss": 0, "deaf_to": [], "session_timeout_ms": 3600000}'

It runs in the folder of its `board.json`. Each line on stdin is a request, [ticket, name, arguments…] as JSON; each on
stdout a response, [ticket, error, value]. An error consists of its class, its message and its leader hint.
"""

import asyncio
import json
import os
import sys

from micro.link import sender_of
from micro.main import Clock, make_board
from micro.transport import DatagramTransport
from micro.udp import DATAGRAM_BYTES, Socket, address_of
from raft.changes import Change
from raft.driver.requests import STALE, ChangeMembership, Propose, Read
from raft.machines import result_codec
from raft.machines.kv import Result
from raft.machines.session_table import SessionLimits
from raft.machines.sessions import SnapshotSessionMachine
from raft.status import Status
from tests.support.machines import CountingStore


class NetworkConditions:
    """A carrier that loses datagrams.

    Attributes:
        loss: how many of 100 that arrive get lost.
        deaf_to: members of which nothing arrives.
    """

    def __init__(self, carrier, loss, deaf_to):
        self.loss = loss
        self.deaf_to = deaf_to
        self.send = carrier.send
        self.source = carrier.source
        self._carrier = carrier

    def receive(self):
        while True:
            arrived = self._carrier.receive()
            if arrived is None:
                return None
            if sender_of(arrived[1]) not in self.deaf_to and os.urandom(1)[0] * 100 >= self.loss * 256:
                return arrived


class Machine(SnapshotSessionMachine):
    """The store with sessions. Its replies are bytes, since members send them to each other."""

    def apply(self, entry):
        reply = super().apply(entry)
        value = reply.value
        return result_codec.encode((reply.outcome, self._encode(value) if type(value) is Result else value))


class Member:
    """What can be asked for; the tests know each method by its name."""

    def __init__(self, board, network_conditions, store):
        self.board = board
        self._conditions = network_conditions
        self._store = store

    async def propose(self, command):
        """As a client of the leader does, who is told if this member does not lead."""
        return (await self.board.request(Propose, bytes.fromhex(command))).hex()

    async def send(self, command):
        """As users of a board do, which sends it to the leader."""
        return (await self.board.propose(bytes.fromhex(command))).hex()

    async def read(self, query):
        return self._store.encode_result(await self.board.get(bytes.fromhex(query))).hex()

    async def read_stale(self, query):
        result, staleness_ms = await self.board.request(Read, bytes.fromhex(query), STALE)
        return self._store.encode_result(result).hex(), staleness_ms

    async def transfer(self, member):
        return await self.board.transfer(member)

    async def change(self, *changes):
        await self.board.request(ChangeMembership, [Change(*change) for change in changes])

    async def network_conditions(self, loss, deaf_to):
        self._conditions.loss = loss
        self._conditions.deaf_to = deaf_to

    async def status(self):
        status = Status(self.board.node)
        configuration = status.configuration
        told = {name: getattr(status, name) for name in ("id", "role", "term", "leader", "first_index", "last_index")}
        told.update({name: getattr(status, name) for name in ("commit_index", "applied_index")})
        told["configuration"] = {name: getattr(configuration, name) for name in ("voters", "learners", "outgoing")}
        told["incarnation"] = self.board.status()["incarnation"]
        return told

    async def stop(self):
        await self.board.actor_ref.stop()


async def answer(member, ticket, name, arguments):
    """Does what is asked for, and prints what it comes to."""
    error = value = None
    try:
        value = await getattr(member, name)(*arguments)
    except Exception as problem:
        error = (type(problem).__name__, str(problem), getattr(problem, "leader", None))
    print(json.dumps((ticket, error, value)))


async def listen(member):
    reader = asyncio.StreamReader(sys.stdin)
    while True:
        line = await reader.readline()
        if not line:
            return
        ticket, name, *arguments = json.loads(line)
        asyncio.create_task(answer(member, ticket, name, arguments))


async def serve(loss, deaf_to, session_timeout_ms):
    with open("board.json") as file:
        settings = json.load(file)
    now_ms = Clock().now_ms
    network_conditions = NetworkConditions(Socket(address_of(settings["link"])), loss, deaf_to)
    transport = DatagramTransport(
        settings["id"], settings["peers"], address_of, network_conditions, DATAGRAM_BYTES, os.urandom, now_ms
    )
    store = CountingStore()
    machine = Machine(store, SessionLimits(timeout_ms=session_timeout_ms))
    board = make_board(settings, transport, now_ms, machine)
    transport.open(board)
    listening = asyncio.create_task(listen(Member(board, network_conditions, store)))
    await board.run()
    listening.cancel()
    await asyncio.sleep(0)  # the last answer
    if board.failure is not None:
        raise board.failure


if __name__ == "__main__":
    asyncio.run(serve(**json.loads(sys.argv[1])))
