"""A running member, as `assemble` returns it. Whoever has started it calls `shut_down`, and then `close`."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass
from enum import Enum, auto
from pathlib import Path
from typing import TYPE_CHECKING

from quorate.actors.client.deadline import Deadline
from quorate.actors.log import logger
from quorate.actors.runtime.gevent_actor import describe
from quorate.actors.supervision.node import NodeActor
from quorate.actors.supervision.supervisor import Supervisor, hand_over, take_last_snapshots
from quorate.raft.errors import StorageFailed
from quorate.raft.members.read_leases import LEASE_MS
from quorate.transport_zmq.server.client_port import ClientPort

from .diagnostics import Diagnostics
from .event_history import ENDING, EventHistory
from .forwarding import Forwarding
from .keys import MemberKeys
from .membership import Membership
from .ports import Ports
from .settings import Settings
from .state import State

if TYPE_CHECKING:
    from quorate.actors.metrics.metrics import Metrics

    from .http_port.server import HttpServer

READY_POLL_S = 0.05  # how often a member that is not ready checks again
WORKERS_POLL_S = 0.01
SPREAD_S = 0.5  # within this time, all the workers of a server that stops have noticed


class Workers(Enum):
    """What the other processes of a member's host are doing."""

    NONE = auto()  # they are gone, or have nothing left to do before they go
    STAYING = auto()  # one of them would take the member over
    DRAINING = auto()


@dataclass(eq=False, repr=False, kw_only=True)
class MemberRuntime:
    """The parts of one cluster member, from its start until `close`.

    Attributes:
        state: liveness, readiness and statistics.
        http, metrics: None if they are off.
        resources: releases the sockets and the files.
        on_down: called when the node has stopped, with the error that stopped it, or None.
        actor: the `node` while it runs, and None once it is down.
        failure: the error that stopped the node or the final flush; None if there was none.
        keeps_seat: whether another process of this host will run the member next, so that `end` hands over no seat.
        workers: returns what the other processes of this host are doing.
    """

    settings: Settings
    ports: Ports
    node: NodeActor
    supervisor: Supervisor
    clients: ClientPort
    forwarding: Forwarding
    membership: Membership
    state: State
    keys: MemberKeys
    history: EventHistory
    diagnostics: Diagnostics
    http: HttpServer | None
    metrics: Metrics | None
    resources: ExitStack
    on_down: Callable[[BaseException | None], object]

    def __post_init__(self) -> None:
        self.loop = self.ports.loop
        self.clock = self.ports.clock
        self.actor: NodeActor | None = self.node
        self.failure: BaseException | None = None
        self.keeps_seat = False
        self.workers: Callable[[], Workers] = lambda: Workers.NONE
        self._crash_dump = b""
        self._is_down = self.loop.event()
        self.node.signals.down.add(self._note_down)

    @property
    def is_restarting(self) -> bool:
        """Whether the node has stopped so that its data can be replaced. Close the member, and assemble it again."""
        return self.membership.must_restart and self.actor is None and self.failure is None

    async def hand_over(self) -> None:
        """Pass on all that the cluster would miss if this member were killed, but keep serving. See `resume`."""
        await self._await_workers()
        self.node.set_leaving(True)
        await self.membership.hand_over()
        await hand_over(self.loop, self.supervisor, Deadline(self.settings.stop_timeout_ms / 1000))
        await self.membership.origin.flush()

    def resume(self) -> None:
        """Take full part again, after preparing for a stop that has not come."""
        self.keeps_seat = False
        self.membership.resume()
        self.node.set_leaving(False)
        self.node.keep_saved(False)
        self.node.cancel_stop()

    async def shut_down(self) -> None:
        """Hand over leadership and stop the node within `stop_timeout_ms`, unless it has failed."""
        timeout_s = self.settings.stop_timeout_ms / 1000
        if self.failure is None and not await self.end(timeout_s):
            logger.warning("some requests were not answered in time to stop within {:g} s", timeout_s)

    async def end(self, timeout_s: float) -> bool:
        """Transfer leadership, answer pending requests, and stop the node; the ports stay open.

        Args:
            timeout_s: seconds allowed for the transfer, the pending requests and a typed machine's last snapshot, 0 or
                more; the node is stopped in any case. Handing over a seat comes first, and has its own limit.

        Returns:
            Whether all requests were answered.
        """
        if self.is_restarting:
            return True  # it has nothing left to hand over
        if not self.keeps_seat:
            self.keeps_seat = await self._await_workers()
        self.state.ending = "it is shutting down"
        self.history.note(ENDING)
        self.node.set_leaving(True)
        if not self.keeps_seat:
            await self.membership.hand_over()
        deadline = Deadline(timeout_s)
        left_s = await hand_over(self.loop, self.supervisor, deadline)
        all_answered = await self.clients.drained(left_s)
        remedy = "" if self.settings.is_temporary else "raise stop-timeout-ms"
        await self._await_release(deadline)
        await take_last_snapshots(self.loop, [self.supervisor], deadline, remedy)
        if self.actor is not None:
            self.actor.actor_ref.stop(block=False)  # it handles what is in its mailbox first
            await self.loop.wait(self._is_down, None)
        await self.membership.origin.flush()
        return all_answered

    async def _await_release(self, deadline: Deadline) -> None:
        """Wait until the message has left that tells a new leader not to wait for this member's read lease."""
        lease_end = Deadline(min(deadline.left_s, LEASE_MS / 1000))
        while self.actor is not None and not self.actor.is_term_stored and lease_end.left_s:
            await self.loop.sleep(WORKERS_POLL_S)

    async def _await_workers(self) -> bool:
        """Let the host's other processes drain before the cluster's last stop; return whether one of them stays."""
        began_s = self.loop.now_s()
        has_stepped_aside = False
        while self.settings.bucket and self.actor is not None and not self.membership.is_leaving:
            workers = self.workers()
            waited_s = self.loop.now_s() - began_s
            if workers is Workers.STAYING and waited_s >= SPREAD_S:
                return True
            if workers is Workers.NONE or waited_s >= max(SPREAD_S, self.settings.drain_timeout_s):
                break
            if workers is Workers.DRAINING and not has_stepped_aside:
                has_stepped_aside = True
                await self.membership.step_aside()
            await self.loop.sleep(WORKERS_POLL_S)
        return False

    def close(self) -> None:
        """Sync all data, close all ports and release the data directory. A failed flush becomes `failure`.

        A node that has failed leaves a crash dump. One that still runs is killed.
        """
        try:
            self.resources.close()
        except OSError as error:
            self.failure = self.failure or error
        if self._crash_dump and (written := self.write_crash_dump()):
            logger.info("wrote a crash dump to {}", written)

    def write_crash_dump(self) -> Path | None:
        """Write the dump taken when the node failed, or else a new one; return its path, or None if that fails."""
        return self.ports.directory.write_crash_dump(self._crash_dump or self.diagnostics.dump())

    def why_failed(self) -> str:
        """Describe `failure` in one line."""
        if isinstance(self.failure, StorageFailed):
            return f"{self.failure}; check the disk of {self.settings.data_dir}, then start this member again"
        return describe(self.failure)

    def _note_down(self) -> None:
        self.actor = None
        self.failure = self.supervisor.status().failure
        if self.is_restarting:
            self.state.ending = "it is replacing its data"  # so it still counts as alive
        self._is_down.set()
        self.on_down(self.failure)  # first, so that a daemon exits even if there is no memory for a dump
        if self.failure is not None:
            self._crash_dump = self.diagnostics.dump()  # now, before the parts are released
