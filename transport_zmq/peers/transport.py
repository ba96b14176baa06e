"""The ZeroMQ transport between members; implements `actors.ports.Transport`.

All connections are one-way. A member sends through its own PUSH sockets and receives everything on one PULL socket. It
has two channels (connections to the same port) to each peer: one for snapshot chunks and forwarded calls, and one for
everything else, so that heartbeats never wait behind bulk data. Where descriptors are scarce, a peer on the loopback
gets only one (see `peer.py`).
"""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any, Protocol

import zmq
from pykka import ActorDeadError, ActorRef

from quorate.actors.address_book import FOR_NAMESAKES, MAX_PEERS, AddressBook
from quorate.actors.ports import Observer
from quorate.raft.events.observer import ESSENTIAL, ConfigurationChanged, RoleChanged
from quorate.raft.features import BASE_LEVEL
from quorate.raft.members.leader_loss import MemberDown
from quorate.raft.membership import Configuration
from quorate.raft.messages import Message
from quorate.transport_zmq.refusal import CLUSTER, FRAME_KIND, NOT_OURS, SENDER, TOO_LARGE, Refusal
from quorate.transport_zmq.security.allow_list import PEER as PEER_ROLE
from quorate.transport_zmq.sockets.address import Address
from quorate.transport_zmq.sockets.listener import Listener
from quorate.transport_zmq.sockets.network import Network
from quorate.transport_zmq.sockets.security import ANY_MEMBER, source_of
from quorate.transport_zmq.statistics import NO_PEER, NODE_DOWN
from quorate.transport_zmq.wire import calls, contexts, probes, reports
from quorate.transport_zmq.wire.codec import MessageUnpacker
from quorate.transport_zmq.wire.contexts import CONTEXTS
from quorate.transport_zmq.wire.frame import KNOCK, PEER, Header, split
from quorate.transport_zmq.wire.framing import Framer
from quorate.transport_zmq.wire.limits import Limits
from quorate.transport_zmq.wire.rows import OVERHEAD_BYTES
from quorate.transport_zmq.wire.versions import version_at

from .peer import Peer

if TYPE_CHECKING:
    from quorate.actors.supervision.node_view import NodeView
    from quorate.actors.tracing.member import MemberTracing

    from .boards import Board, Boards

ASK_S = 5.0  # interval at which a tracing member asks its peers for trace contexts
ONLY_WITNESS = "in a cluster with servers a board is a witness, and stores nothing"


class PeerTransport:
    """The ZeroMQ transport that carries one member's Raft messages to and from its peers.

    The transport connects to and probes every address hint in the address book. A sender that is not in the
    configuration yet is answered at the address that it advertises, since a joining member knows no other addresses.

    Args:
        listen: address to listen on, as `host:port`; port 0 picks a free port. None opens no port.
        advertise: the address sent with every frame, if it differs from the one in the configuration. Port 0 stands for
            the bound port.
        book: the addresses of the members. None for a new book, which knows only `advertise`.
        boards: the members that are boards; None if there are none.
        feature_level: returns the active feature level, which selects the wire version.
        signature: returns the (cluster, incarnation) that this node puts on its messages.
        probe_s: the probe interval while any peer's address is unproven.
        on_call: called with each `calls` frame from an authenticated peer; may raise `Refusal`. None refuses them all.
        on_report: called with each report from an authenticated member of any cluster, and with None for every other
            frame that may be from another cluster.

    Raises:
        InvalidAddress: `listen` or `advertise` is invalid.

    Attributes:
        elsewhere: the peers whose last frame carried another cluster's id.
        client_addresses: the client addresses that peers have sent, by id.
        on_knock: called when an authenticated guest or command asks for the guest port. None refuses that.
    """

    def __init__(
        self,
        network: Network,
        member: str,
        listen: str | None,
        limits: Limits,
        advertise: str = "",
        book: AddressBook | None = None,
        boards: Boards | None = None,
        *,
        feature_level: Callable[[], int] = lambda: BASE_LEVEL,
        signature: Callable[[], tuple[int, int]] = lambda: (0, 0),
        probe_s: float = 1.0,
        tracing: MemberTracing | None = None,
        on_call: Callable[[Header, calls.Part], None] | None = None,
        on_report: Callable[[Header, reports.Report | None], None] = lambda header, report: None,
    ) -> None:
        self.member = member
        self.feature_level = feature_level
        self._network = network
        self._limits = limits
        self._listen = None if listen is None else Address.parse(listen)
        self._advertise = Address.parse(advertise) if advertise else None
        self.signature = signature
        self.book = AddressBook(member, advertise=advertise) if book is None else book
        self._framer = Framer(member)
        self.probe_s = probe_s
        self._probe_at_s = 0.0
        self._heard_s: dict[str, float] = {}  # when each peer sent its last frame
        self.elsewhere: set[str] = set()
        self.client_addresses: dict[str, str] = {}
        self.tracing = tracing
        self.on_call = on_call
        self.on_report = on_report
        self.on_knock: Callable[[], None] | None = None
        self._handlers: dict[int, Callable[[Header, memoryview], None]] = {  # for frames without Raft messages
            **dict.fromkeys((calls.CALLS, calls.RESULTS, calls.NUMBERED_RESULTS), self._take_call),
            CONTEXTS: self._take_contexts,
            probes.ANSWER: self._take_answer,
            reports.REPORT: lambda header, body: self.on_report(header, reports.report_in(body)),
        }
        self._tracers: set[str] = set()  # peers that have asked for trace contexts since they connected
        self._ask_at_s = 0.0
        self._unpacker = MessageUnpacker(limits)
        self._listener: Listener | None = None
        self._mailbox: ActorRef[Any] | None = None
        self._cluster = 0  # this node's cluster id, once known
        # The header of each peer's last frame, and whether it had a leader's message. A repeat needs no second look.
        self._known: dict[str, tuple[Header, bool]] = {}
        self._boards = boards
        self._peers: dict[str, Peer | Board] = {}
        # Nodes that share a member's id: another incarnation that needs a reply, or this member at its new address.
        self._namesakes: dict[str, Peer] = {}
        self._surveyed = Peer(reports.ANYONE, network, limits, lambda _: None)

    @property
    def address(self) -> str:
        """The bound address, with the actual port. Valid after `listen`."""
        assert self._listener is not None, "the port is not open"
        return str(self._listener.address)

    @property
    def boards_address(self) -> str:
        """The bound address for boards; empty if there is none."""
        return "" if self._boards is None else str(self._boards.address)

    @property
    def connected(self) -> dict[str, bool]:
        """For every peer, whether frames can be sent to it."""
        return {name: peer.connected for name, peer in self._peers.items()}

    def silence_s(self, member: str) -> float:
        """Return the time since a peer's last frame; 0 if it has sent none."""
        now_s = time.monotonic()
        return now_s - self._heard_s.get(member, now_s)

    def reached(self, member: str) -> str:
        """Return the address at which a peer is connected, or this member's own new address; empty if there is none."""
        peer = (self._namesakes if member == self.member else self._peers).get(member)
        return "" if peer is None else peer.reached

    def has_other_secret(self, member: str) -> bool:
        """Return whether this member has a shared secret, and a peer that is listening does not seem to use it."""
        peer, security = self._peers.get(member), self._network.security
        return security is not None and security.secrets is not None and isinstance(peer, Peer) and peer.has_other_key

    def unresolved(self, member: str) -> list[str]:
        """Return a peer's host names that do not resolve."""
        peer = self._peers.get(member)
        return [] if peer is None else peer.unresolved

    @property
    def wire_version(self) -> int:
        """The wire version of outgoing frames."""
        return version_at(self.feature_level())

    def set_client_address(self, address: str) -> None:
        """Advertise this client address in every frame: `host:port`, or `:port` for the same host."""
        self._framer.client_address = address

    def listen(self) -> None:
        """Open the port. Frames that arrive before `open` are dropped. Does nothing if the port is open.

        Raises:
            InsecureBind: there are no keys, and other machines could reach the port.
            CannotListen: the port is in use.
        """
        if self._listener is None and self._listen is not None:
            self._network.check_bind(self._listen)
            limits = self._limits
            self._listener = Listener(
                self._network, self._listen, PEER_ROLE, limits.frame_bytes, limits.connections, self._receive
            )
            if self._advertise is not None and self._advertise.port == 0:
                self.book.advertise = str(self._advertise._replace(port=self._listener.address.port))
            self._framer.set_address(self.book.own)
            if self._boards is not None:
                self._boards.listen(self._receive_from_board)

    def attach(
        self,
        node: NodeView,
        on_call: Callable[[Header, calls.Part], None],
        on_report: Callable[[Header, reports.Report | None], None],
    ) -> None:
        """Speak for a node that was loaded after the port began to listen. The callbacks are the constructor's."""
        self.feature_level = partial(getattr, node, "feature_level")  # faster than a lambda, and every send asks
        self.signature = lambda: (node.cluster, node.incarnation)
        self.on_call = on_call
        self.on_report = on_report

    def open(self, mailbox: ActorRef[Any]) -> None:
        """Deliver received messages to `mailbox` from now on; opens the port like `listen`."""
        self.listen()
        self._mailbox = mailbox

    def follow(self, configuration: Configuration) -> None:
        """Connect to the members of a configuration, and to no others."""
        self.book.follow(configuration)
        self._forget_namesakes()
        for name in [name for name in self._peers if name not in configuration.members]:
            self._peers.pop(name).close()
            self.client_addresses.pop(name, None)
            self._tracers.discard(name)
            self.elsewhere.discard(name)
        for name in configuration.members:
            if name != self.member:
                self._peer(name)
        self._relink()

    def introduce(self, addresses: Mapping[str, str]) -> None:
        """Connect to the members of a cluster that this node wants to join, and tell them where to answer it.

        An address may be empty if another member has passed one on.
        """
        for name, address in addresses.items():
            if not self.book.hints(name):
                self.book.hear(name, address, 0, 0)
        peers = [self._peer(name) for name in addresses]
        self._relink()
        for peer in peers:
            if isinstance(peer, Peer):
                self._probe(peer)  # again each time, since members forget non-members when the configuration changes

    def follow_leader(self, leader: str | None) -> None:
        """Record the current leader, or None if it is unknown."""
        if leader != self.book.leader:
            self.book.leader = leader
            self._relink()

    def send(self, messages: list[tuple[str, Message]]) -> None:
        """Send a list of (receiver id, message); each receiver gets one frame, unless that would be too large."""
        for_each: dict[tuple[str, Peer | Board | None], list[Message]] = {}
        for receiver, message in messages:
            peer = self._peers.get(receiver)
            if peer is None or type(message) in FOR_NAMESAKES:
                peer = self._peer_for(receiver, message)
            for_each.setdefault((receiver, peer), []).append(message)
            self._cluster = message.cluster or self._cluster
        is_upgraded = self._framer.version != version_at(self.feature_level())
        if is_upgraded or time.monotonic() >= self._probe_at_s:
            self._probe_all(is_upgraded)
        if self.tracing is not None:
            self._send_contexts(self.tracing, for_each)
        try:
            for (_, peer), to_send in for_each.items():
                if peer is None:
                    self._network.statistics.dropped[NO_PEER] += 1
                else:
                    peer.send(self._framer, to_send)
        finally:
            self._framer.forget()

    def call_route(self, member: str) -> int:
        """Return a number that identifies the current connection to a peer; 0 if calls cannot be sent to it."""
        peer = self._peers.get(member)
        link = peer.call_link if isinstance(peer, Peer) and peer.accepts_calls else None
        return 0 if link is None else link.nonce

    def send_call(self, kind: int, member: str, stream: int, commit_index: int, frame: bytes, number: int = 0) -> bool:
        """Send a frame of the client protocol to a peer, as `CALLS` or `RESULTS`; return whether it was queued.

        Results are not queued behind a backlog, since their sender can hold them and apply backpressure.
        """
        peer = self._peers.get(member)
        link = peer.call_link if isinstance(peer, Peer) else None
        if link is None or (kind == calls.RESULTS and link.snapshot_channel.has_backlog):
            return False
        header = Header(kind, *self.signature(), self.member, member)
        part_bytes = len(frame) if kind == calls.CALLS else self._limits.frame_bytes - OVERHEAD_BYTES
        for each in calls.frames_of(header, stream, commit_index, frame, part_bytes, number):
            link.snapshot_channel.send(each)
        return True

    def send_report(self, member: str, address: str, report: reports.Report) -> None:
        """Send a report to an address, or else to a peer's usual ones. It is lost if that link is not connected yet."""
        peer = self._peers.get(member)
        if address and (peer is None or address not in self.book.addresses(member)):
            is_known = member in self._namesakes or len(self._namesakes) < MAX_PEERS
            peer = self._namesake(member, address) if is_known and member != self.member else None
        if isinstance(peer, Peer):
            header = Header(reports.REPORT, *self.signature(), self.member, member, self.book.own)
            peer.greet(header.encode() + report.encode())

    def survey(self, questions: Mapping[str, reports.Report]) -> None:
        """Send a question to whoever is at each address, once connected. The links stay open until the next survey."""
        self._surveyed.set_addresses(list(questions))
        header = Header(reports.REPORT, *self.signature(), self.member, reports.ANYONE, self.book.own)
        for address, link in self._surveyed.links.items():
            if link.channel.connected:
                link.channel.send(header.encode() + questions[address].encode())

    def keys_changed(self) -> None:
        """Close connections to and from peers whose keys were removed. Call after reloading the key files."""
        if self._listener is not None:
            self._listener.keys_changed()
        if self._boards is not None:
            self._boards.keys_changed()
            for name, peer in list(self._peers.items()):
                board = self._boards.get(name)
                if peer is not board and (board is not None or not isinstance(peer, Peer)):
                    self._peers.pop(name).close()
                    self._peer(name)
            self._relink()
        for peer in (*self._peers.values(), *self._namesakes.values(), self._surveyed):
            peer.reconsider()

    def close(self) -> None:
        """Stop delivering; the port stays open for the next `open`. Idempotent."""
        self._mailbox = None
        self._cluster = 0

    def release(self) -> None:
        """Close the port and all connections. ZeroMQ releases the port a moment later."""
        self.close()
        for peer in self._peers.values():
            peer.close()
        self._forget_namesakes()
        self._surveyed.close()
        self._peers.clear()
        self.elsewhere.clear()
        if self._listener is not None:
            self._listener.close()
            self._listener = None
        if self._boards is not None:
            self._boards.close()

    def _board(self, name: str) -> Board | None:
        return None if self._boards is None else self._boards.get(name)

    def _peer(self, name: str) -> Peer | Board:
        peer = self._peers.get(name)
        if peer is None:
            peer = self._board(name) or Peer(name, self._network, self._limits, self._on_connected, self._on_exit)
            self._peers[name] = peer
        return peer

    def _peer_for(self, receiver: str, message: Message) -> Peer | Board | None:
        """Return the peer to send to. A reply may be addressed to another node that shares a member's id."""
        board = self._board(receiver)
        if board is not None:
            return board  # replies go to the board's source address, even if it is not a member
        place = self.book.namesake(receiver, message)
        if place is None:
            return None
        return self._namesake(receiver, place) if place else self._peers.get(receiver)

    def _namesake(self, name: str, address: str) -> Peer:
        if name not in self._namesakes:
            self._namesakes[name] = Peer(name, self._network, self._limits, self._probe)
        self._namesakes[name].set_addresses([address])
        return self._namesakes[name]

    def _forget_namesakes(self) -> None:
        for peer in self._namesakes.values():
            peer.close()
        self._namesakes.clear()

    def _relink(self) -> None:
        """Pass the still valid address proofs to the address book, and connect to its hints."""
        book = self.book
        self._known.clear()
        self._framer.set_address(book.own)
        for name, peer in self._peers.items():
            if isinstance(peer, Peer):
                book.proofs[name] = peer.proofs
                peer.set_addresses(book.addresses(name), book.hints(name))
            else:
                peer.set_addresses(book.hints(name))  # a board's link authenticates each datagram and its source
        if book.has_moved and book.own:
            self._namesake(self.member, book.own)

    def _on_connected(self, peer: Peer) -> None:
        self._tracers.discard(peer.name)  # the peer may have restarted with another release
        self._probe(peer)
        cluster, _ = self.signature()
        if cluster and self.book.leader is None:  # the port may have reopened before it refused any follower
            peer.greet(probes.probe(self.member, peer.name, cluster, probes.LEADERLESS))
        if self.tracing is not None:
            peer.greet(contexts.question(self.member, peer.name))

    def _on_exit(self, peer: Peer) -> None:
        """Report that the leader's process seems to have exited, so that the node need not wait for a timeout."""
        if self._mailbox is not None and peer.name == self.book.leader:
            with suppress(ActorDeadError):
                self._mailbox.tell(MemberDown(peer.name))

    def _send_contexts(
        self, tracing: MemberTracing, for_each: dict[tuple[str, Peer | Board | None], list[Message]]
    ) -> None:
        """Send trace contexts to the peers that asked for them, and periodically request contexts from all peers."""
        for (receiver, peer), messages in for_each.items():
            if receiver in self._tracers and peer is not None:
                rows = tracing.contexts(messages)
                if rows:
                    peer.greet(contexts.frame_of(self.member, receiver, self._cluster, rows))
        now_s = time.monotonic()
        if now_s >= self._ask_at_s:
            self._ask_at_s = now_s + ASK_S
            for peer in self._peers.values():
                if isinstance(peer, Peer):
                    peer.greet(contexts.question(self.member, peer.name))

    def _probe_all(self, is_upgraded: bool) -> None:
        """Probe all peers after a wire version change, or while any hint is unproven: probe answers carry addresses."""
        self._probe_at_s = time.monotonic() + self.probe_s
        self._framer.set_version(self.wire_version)
        self._relink()
        peers = [peer for peer in self._peers.values() if isinstance(peer, Peer)]
        is_unproven = self.book.has_moved or len(self.book.proven()) < sum(len(peer.links) or 1 for peer in peers)
        for peer in (*peers, *self._namesakes.values()) if is_upgraded or is_unproven else ():
            self._probe(peer)
        for peer in peers:
            if peer.name in self.book.doubted:
                self._probe(peer)
        self.book.doubted.clear()

    def _probe(self, peer: Peer) -> None:
        """On each link, send this member's address, so that the peer can answer, and then a probe."""
        self._framer.set_version(self.wire_version)
        cluster, incarnation = self.signature()
        for link in peer.links.values():
            if incarnation and link.channel.connected:
                link.channel.send(self._framer.greeting(peer.name, cluster, incarnation))
                link.channel.send(probes.probe(self.member, peer.name, cluster, link.nonce))

    def _answer(self, probe: Header) -> None:
        """Answer a probe. The answer is lost if the return link is not connected yet; the sender then probes again."""
        cluster, incarnation = self.signature()
        peer = self._peers.get(probe.sender)
        if probe.sender == self.member and self.member in self._namesakes:
            self._namesakes[self.member].prove(probe.incarnation, incarnation)
        elif isinstance(peer, Peer) and probe.incarnation == probes.LEADERLESS:
            self._on_exit(peer)
        elif isinstance(peer, Peer) and incarnation:
            peer.accepts_calls = True
            self._relink()
            header = Header(probes.ANSWER, cluster, incarnation, self.member, probe.sender, self.book.own)
            peer.greet(probes.answer(header, probe, self.book.proven()))

    def _take_answer(self, header: Header, body: memoryview) -> None:
        nonce, proven = probes.read_answer(body)
        peer = self._peers.get(header.sender)
        if isinstance(peer, Peer) and peer.prove(nonce, header.incarnation):
            self.book.hear(header.sender, header.address, header.incarnation, header.cluster, is_answer=True)
            self.book.passed_on[header.sender] = proven
            self._relink()

    def _receive(self, frame: zmq.Frame) -> None:
        statistics = self._network.statistics
        mailbox = self._mailbox
        sender = ""
        try:
            header, body = self._opened(frame)
            sender = header.sender
            if mailbox is None:
                statistics.dropped[NODE_DOWN] += 1
                self.book.hear(sender, header.address, header.incarnation, header.cluster)  # may not be sent again
                return
            if header.kind != PEER:
                self._handlers[header.kind](header, body)
                statistics.count_received(len(frame), 0)
                return
            messages = self._unpacker.unpack(body, header)
        except Refusal as refusal:
            if refusal.reason == NOT_OURS and self.on_knock is not None and frame.bytes == KNOCK:
                self.on_knock()  # `_opened` has checked its key
                return
            statistics.refuse(refusal.reason, refusal.detail, sender or source_of(frame))
            return
        statistics.count_received(len(frame), len(messages))
        if sender in self._peers:
            self._heard_s[sender] = time.monotonic()
        if not messages and contexts.is_question(header) and sender in self._peers:
            self._tracers.add(sender)
        if not messages and probes.is_probe(header):
            self._answer(header)
        leads = bool(messages) and messages[0].from_leader
        if self._known.get(sender) != (header, leads):
            self._hear(header, leads)
        try:
            for message in messages:
                mailbox.tell(message)
        except ActorDeadError:
            statistics.dropped[NODE_DOWN] += 1

    def _take_call(self, header: Header, body: memoryview) -> None:
        if self.on_call is None:
            raise Refusal(FRAME_KIND, f"{header.kind}; this member does not serve forwarded calls")
        self.on_call(header, calls.part_in(header.kind, body))

    def _take_contexts(self, _: Header, body: memoryview) -> None:
        for index, term, context in contexts.contexts_in(body):
            if self.tracing is not None:
                self.tracing.follow(index, term, context)

    def _opened(self, frame: zmq.Frame) -> tuple[Header, memoryview]:
        """Return a frame's header and body, if it is addressed to this node and its key matches the sender."""
        if len(frame) > self._limits.frame_bytes:
            raise Refusal(TOO_LARGE, f"{len(frame)} bytes, at most {self._limits.frame_bytes}")
        security = self._network.security
        grant = None if security is None else security.granted(frame, PEER_ROLE)
        header, body = split(frame.bytes)
        known = self._known.get(header.sender)
        if known is None or known[0] is not header or header.cluster != self._cluster:
            self._known.pop(header.sender, None)
            if (header.kind, header.receiver) != (reports.REPORT, reports.ANYONE):
                header.check(header.kind if header.kind in self._handlers else PEER, self.member, 0)
        if grant is not None and grant is not ANY_MEMBER and grant.name != header.sender:
            raise Refusal(SENDER, f"{grant.name} claims to be {header.sender}")
        if self._boards is not None and self._boards.get(header.sender) is not None:
            raise Refusal(SENDER, f"{header.sender} is a board, and boards do not use this port")
        if header.cluster not in (0, self._cluster) and header.kind != reports.REPORT:
            self.on_report(header, None)
            if self._cluster and header.sender in self._peers:
                self.elsewhere.add(header.sender)
            header.check(header.kind, self.member, self._cluster)
        return header, body

    def _receive_from_board(self, board: Board, messages: list[Any], size_bytes: int) -> None:
        """Deliver the messages of an authenticated datagram."""
        statistics = self._network.statistics
        cluster, incarnation = messages[0].cluster, messages[0].incarnation
        if cluster and self._cluster and cluster != self._cluster:
            self.elsewhere.add(board.name)
            statistics.refuse(CLUSTER, f"{cluster:x}, this is {self._cluster:x}", board.name)
            return
        self.elsewhere.discard(board.name)
        if self.book.hear(board.name, board.reached, incarnation, cluster):
            self._relink()
        if self._mailbox is None:
            statistics.dropped[NODE_DOWN] += 1
            return
        statistics.count_received(size_bytes, len(messages))
        try:
            for message in board.refuse_requests(messages, ONLY_WITNESS, self.signature()[::-1]):
                self._mailbox.tell(message)
        except ActorDeadError:
            statistics.dropped[NODE_DOWN] += 1

    def _hear(self, header: Header, leads: bool) -> None:
        """Record the addresses that a peer advertises. Only a limited number of non-members are recorded."""
        sender = header.sender
        is_new = sender not in self._peers
        if is_new and (not header.address or sender == self.member or len(self._peers) >= MAX_PEERS):
            return
        if header.address:
            self.elsewhere.discard(sender)
        if self.book.hear(sender, header.address, header.incarnation, header.cluster, leads) or is_new:
            self._peer(sender)
            self._relink()
        if header.client_address:
            self.client_addresses[sender] = header.client_address
        self._known[sender] = header, leads


class Routes(Protocol):
    """The part of a transport that follows the cluster."""

    def follow(self, configuration: Configuration) -> None: ...

    def follow_leader(self, leader: str | None) -> None: ...


class RoutingObserver:
    """An `actors.ports.Observer` that passes membership and leader changes to the transport.

    Args:
        observer: the next observer in the chain, if any.
    """

    def __init__(self, transport: Routes, observer: Observer | None = None) -> None:
        self._transport = transport
        level = None if observer is None else observer.level
        self._observer = None if level is None else observer
        self.level = ESSENTIAL if level is None else level

    def observe(self, event: object) -> None:
        if isinstance(event, ConfigurationChanged):
            self._transport.follow(event.configuration)
        elif isinstance(event, RoleChanged):
            self._transport.follow_leader(event.leader)
        if self._observer is not None:
            self._observer.observe(event)
