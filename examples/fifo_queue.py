"""Your own state machine on a real cluster: a FIFO queue.

Start every member with this state machine:

    quorate serve --machine examples.fifo_queue:FifoQueue ...

Then run this file as an asyncio client:

    python examples/fifo_queue.py HOST:PORT,HOST:PORT,...
"""

import asyncio
import sys
from collections import deque

from quorate import AsyncClient


class FifoQueue:
    """The commands are `push ITEM` and `pop`. The query "length" returns the number of items."""

    def __init__(self):
        self.items = deque()

    def apply(self, command):
        """Apply a command. It must never raise: an exception would stop every member."""
        if command == b"pop":
            return self.items.popleft() if self.items else None
        if command.startswith(b"push "):
            self.items.append(command[len(b"push ") :])
            return len(self.items)
        return "no such command"

    def read(self, query):
        """Answer a query without writing to the log. An exception is returned to the client."""
        if query != "length":
            raise ValueError("ask for the length")
        return len(self.items)

    def snapshot(self):
        """Return the state as chunks of bytes, one length-prefixed item each. Later commands must not change them."""
        return [len(item).to_bytes(4, "big") + item for item in self.items]

    def restore(self, chunks):
        """Replace the state with what `snapshot` returned; the chunk boundaries may differ."""
        saved = b"".join(chunks)
        self.items = deque()
        start = 0
        while start < len(saved):
            end = start + 4 + int.from_bytes(saved[start : start + 4], "big")
            self.items.append(saved[start + 4 : end])
            start = end


async def main():
    async with AsyncClient(sys.argv[1], machine=FifoQueue) as client:
        for job in (b"wash", b"dry", b"fold"):
            waiting = await client.propose(b"push " + job, 30)
            print(f"pushed {job.decode()}, {waiting} waiting")

        # Each item is popped once, even with concurrent clients or a leader failure.
        popped = await asyncio.gather(*[client.propose(b"pop") for _ in range(4)])
        print("popped " + ", ".join(sorted(job.decode() for job in popped if job)))
        print(f"{await client.read('length')} waiting")


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(
            "usage: python examples/fifo_queue.py HOST:PORT,...   the client addresses of nodes that run FifoQueue"
        )
    asyncio.run(main())
