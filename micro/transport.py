"""The port `raft.driver.ports.Transport` over datagrams: a `Link` to each peer, whatever carries them.

A carrier, such as a socket or a radio, has two methods, and neither waits. `send(address, datagram)` returns False if
there is no room at the moment. `receive()` returns (address, datagram), or None if nothing has arrived. Its `source` is
what MicroPython's loop waits for: an object that can be polled.
"""

import asyncio

from .actor import ActorDeadError, MailboxFull
from .link import Link, sender_of

_QUEUE = getattr(asyncio, "core", None)  # None on CPython

WAITING = 16  # datagrams that wait for the carrier; one more takes the place of the oldest, as if that were lost
AT_ONCE = 8  # datagrams received in a row, before others have their turn
LOOK_MS = 10  # how often the carrier is looked after while it has no room, or where nothing can be waited for
REST_MS = 100  # how often the links are, while nothing arrives


class DatagramTransport:
    """The connection to the other members.

    Args:
        id: this member.
        peers: by member, an entry as in `board.json`: its `address`, and the `key` that the two share.
        address_of: returns the address for the carrier, given that of an entry.
        carrier: see above.
        datagram_bytes: the largest datagram that it takes.
        random, now_ms: see `Board`.
    """

    def __init__(
        self, id: str, peers: "dict[str, dict[str, str]]", address_of, carrier, datagram_bytes: int, random, now_ms
    ) -> None:
        self._carrier = carrier
        self._now = now_ms
        self._names = sorted(peers)
        self._addresses = {peer: address_of(peers[peer]["address"]) for peer in self._names}
        self.links = {
            peer: Link(id, peer, bytes.fromhex(peers[peer]["key"]), random, datagram_bytes) for peer in self._names
        }
        self._strangers = 0  # datagrams that no link could take
        self._waiting = []  # type: ignore[var-annotated]  # (address, datagram)

    def open(self, board) -> None:
        """Deliver what arrives to an actor, until it stops."""
        asyncio.create_task(self._run(board, self._rest))
        if _QUEUE is not None:
            asyncio.create_task(self._run(board, self._arrival))

    async def _run(self, board, wait) -> None:
        def tell(message) -> None:
            try:
                board.actor_ref.tell(message)
            except (MailboxFull, ActorDeadError):
                pass  # lost, as if by the network

        while not board.is_stopped:
            try:
                while self.look(tell):
                    await asyncio.sleep(0)
            except MemoryError:
                pass  # there was no room for a datagram: it is lost, and the next one may find some
            await wait()

    def _arrival(self):
        """Wait until something arrives, as MicroPython's own library does."""
        yield _QUEUE._io_queue.queue_read(self._carrier.source)  # type: ignore[union-attr]

    async def _rest(self) -> None:
        """Wait until a link has something to do."""
        wait_ms = REST_MS
        if self._waiting or _QUEUE is None:
            wait_ms = LOOK_MS
        else:
            now = self._now()
            for peer in self._names:
                deadline = self.links[peer].deadline
                if deadline is not None:
                    wait_ms = max(LOOK_MS, min(wait_ms, deadline - now))
        await asyncio.sleep(wait_ms / 1000)

    def refused(self) -> "dict[str, object]":
        """Return how many datagrams were refused, by peer and by reason; `strangers` were no peers."""
        refused: "dict[str, object]" = {peer: self.links[peer].refused for peer in self._names}
        refused["strangers"] = self._strangers
        return refused

    def send(self, messages) -> None:
        """Send a list of (receiver, message). Members that are no peers get nothing."""
        by_receiver = {}  # type: ignore[var-annotated]
        for receiver, message in messages:
            by_receiver.setdefault(receiver, []).append(message)
        now = self._now()
        for peer in self._names:
            if peer in by_receiver:
                last = by_receiver[peer][-1]
                datagrams = self.links[peer].send(by_receiver[peer], (last.incarnation, last.cluster), now)
                self._add(self._addresses[peer], datagrams)
        self._send()

    def look(self, tell) -> bool:
        """Pass on what has arrived, and send what is due; return whether more may have arrived."""
        now = self._now()
        left = AT_ONCE
        while left:
            arrived = self._carrier.receive()
            if arrived is None:
                break
            left -= 1
            address, datagram = arrived
            peer = sender_of(datagram) or ""
            link = self.links.get(peer)
            if link is None:
                self._strangers += 1
            else:
                counted = link.received
                messages, answers = link.receive(datagram, now)
                if link.received > counted:
                    self._addresses[peer] = address  # it may have moved
                self._add(address, answers)
                for message in messages:
                    tell(message)
        for peer in self._names:
            link = self.links[peer]
            if link.deadline is not None and link.deadline <= now:
                self._add(self._addresses[peer], link.tick(now))
        self._send()
        return not left

    def _add(self, address, datagrams: "list[bytes]") -> None:
        for datagram in datagrams:
            if len(self._waiting) == WAITING:
                self._send()  # a leader has more followers than datagrams may wait
            if len(self._waiting) == WAITING:
                self._waiting.pop(0)
            self._waiting.append((address, datagram))

    def _send(self) -> None:
        while self._waiting:
            address, datagram = self._waiting[0]
            if not self._carrier.send(address, datagram):
                return
            self._waiting.pop(0)
