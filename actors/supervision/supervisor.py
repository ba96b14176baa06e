"""Starts and stops one member's actor, and records why it failed.

A failed node is not restarted automatically: its state cannot be trusted, and the cause, such as a broken disk or a
state machine that raises, would recur. An operator decides whether to restart it.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from pykka import Future

from quorate.actors.client.deadline import SOON_S, Deadline, Pause
from quorate.actors.errors import AlreadyRunning, NodeStopped, NotRunning
from quorate.actors.log import logger
from quorate.actors.runtime.gevent_actor import GeventFuture, describe
from quorate.actors.runtime.loop import Tasks, TimedOut
from quorate.raft.driver.requests import TransferLeadership
from quorate.raft.errors import NotLeader, OutcomeUnknown, TransferFailed, TransferRefused
from quorate.raft.events.observer import ConfigurationChanged, RefusalEnded, Refused, SnapshotFailed
from quorate.raft.status import Status

from .node import NodeActor

SNAPSHOT_POLL_S = 0.005

# In shares of the time for a stop, counted from its start:
SWITCH_SHARE = 1 / 2  # until when the last holder of the code in force waits for a switch
HANDOVER_SHARE = 2 / 3  # until when a member of a typed machine hands over; the rest is for its last snapshot

Reply = Callable[[Exception | None, Any], None]
Request = Callable[[Reply], object]  # builds a request message, given the callback for its reply


@dataclass(frozen=True)
class MemberStatus:
    """The status of one member, as returned by `LocalCluster.status`.

    Attributes:
        id: the member's id.
        raft: its role, term, log and configuration; None while it is down.
        failure: the exception that stopped it; None if it is running, or was killed or stopped.
        refused: why its peers reject it, or None. Peers reject a member if its id is bound to other storage, for
            example after `LocalCluster.erase`. Remove the member, then add it again.
        sessions: the number of client sessions as of its last applied entry; None while it is down, and for a witness.
        snapshot_failure: the exception from its last snapshot, if that failed. The log grows until a retry succeeds.
        diverged: on the leader, the members that failed their last state comparison.
    """

    id: str
    raft: Status | None
    failure: BaseException | None
    refused: Refused | None = None
    sessions: int | None = None
    snapshot_failure: Exception | None = field(default=None, repr=False)
    diverged: tuple[str, ...] = field(default=(), repr=False)

    @property
    def running(self) -> bool:
        """Whether the member is running."""
        return self.raft is not None

    @property
    def state(self) -> str:
        """The member's state in a few words: its role, "removed", "refused by n2", or "down" with the cause.

        "disk full" is appended to the role if the disk is full.
        """
        if self.raft is not None:
            role = "removed" if self.raft.removed else self.raft.role
            role = f"{role}, disk full" if self.raft.disk_full else role
            return role if self.refused is None else f"refused by {self.refused.by}"
        return "down" if self.failure is None else f"down: {describe(self.failure)}"


class Supervisor:
    """Starts and stops one member.

    Args:
        spawn: creates the member's actor from its storage; takes the callback to pass to `NodeActor` as `on_down`.
        on_down: called with the member's id after the node has gone down, for any reason.

    Attributes:
        node: the actor of the latest start, even if it is down; None before the first.
    """

    def __init__(
        self,
        id: str,
        spawn: Callable[[Callable[[BaseException | None], None]], NodeActor],
        on_down: Callable[[str], None] = lambda id: None,
    ) -> None:
        self.id = id
        self.node: NodeActor | None = None
        self._spawn = spawn
        self._on_down = on_down
        self._actor: NodeActor | None = None
        self._crashed: NodeActor | None = None
        self._failure: BaseException | None = None
        self._refused: Refused | None = None
        self._refused_ms = 0

    def start(self) -> NodeActor:
        """Start the node from its storage. Raises `AlreadyRunning`, or `InvalidRestore` if the data is inconsistent."""
        if self._actor is not None:
            raise AlreadyRunning(self.id)
        self._failure = None
        self._refused = None
        self._actor = self.node = self._spawn(self._on_node_down)
        return self._actor

    def crash(self) -> None:
        """Stop the node as a power failure would, without yielding to other greenlets. Raises `NotRunning`."""
        actor = self._actor
        if actor is None:
            raise NotRunning(self.id)
        self._actor = None
        self._on_down(self.id)
        self._crashed = actor
        actor.crash()

    def crash_if_running(self) -> None:
        if self._actor is not None:
            self.crash()

    def stop(self) -> None:
        """Let the node drain its mailbox, and wait until it has stopped. Raises `NotRunning`."""
        actor = self._actor
        if actor is None:
            raise NotRunning(self.id)
        actor.actor_ref.stop()
        actor.join(1.0)

    def join(self) -> None:
        """Wait for a crashed node's greenlet to exit."""
        if self._crashed is not None:
            self._crashed.join(1.0)
            self._crashed = None

    def ask(self, request: Request) -> Future[Any]:
        """Send a request to the node; the future receives the reply, or `NodeStopped`."""
        future: GeventFuture[Any] = GeventFuture()
        self.tell(request, future.answer)
        return future

    def tell(self, request: Request, reply: Reply) -> None:
        """Like `ask`, with a callback."""
        if self._actor is None:
            reply(NodeStopped(self.id, None if self._failure is None else describe(self._failure)), None)
        else:
            self._actor.actor_ref.tell(request(reply))

    def status(self) -> MemberStatus:
        actor = self._actor
        if actor is None:
            return MemberStatus(self.id, None, self._failure, self._refused)
        if self._refused is not None and (actor.accepted_ms or 0) > self._refused_ms:
            self._refused = None  # it came from a member that had not yet learned of this one's new disk
        return MemberStatus(
            self.id,
            actor.status(),
            self._failure,
            self._refused,
            actor.sessions,
            actor.snapshot_failure,
            actor.diverged,
        )

    def observe(self, event: object) -> None:
        """Handle a node event: track whether peers reject this member, and log failed snapshots."""
        if isinstance(event, SnapshotFailed) and self._actor is not None:
            logger.bind(event="SnapshotFailed").warning(
                "the state machine of node {} gives no snapshot, so the log grows; next attempt in {:g} s: {}",
                self.id,
                event.retry_ms / 1000,
                describe(self._actor.snapshot_failure),
            )
        elif isinstance(event, Refused):
            self._refused = event
            self._refused_ms = 0 if self._actor is None else self._actor.batch_ms
        elif isinstance(event, RefusalEnded) or (
            self._refused is not None
            and isinstance(event, ConfigurationChanged)
            and event.configuration.incarnations.get(self.id, 0) != self._refused.bound
        ):
            self._refused = None

    @property
    def running(self) -> bool:
        return self._actor is not None

    def _on_node_down(self, error: BaseException | None) -> None:
        receipt = "" if self._actor is None else self._actor.receipt
        self._actor = None
        self._failure = error
        if error is not None:
            remedy = receipt and f"; fix the cause, or see `quorate wal skip --help`: receipt {receipt}"
            logger.error("node {} is down: {}{}", self.id, describe(error), remedy)
        self._on_down(self.id)


async def hand_over(loop: Tasks, supervisor: Supervisor, deadline: Deadline) -> float:
    """Pass on what the cluster would miss once this node stops: the state of the code in force, and the leadership.

    Returns:
        The seconds that are left for pending requests, before the last snapshot must begin.
    """
    switch = Deadline(deadline.left_s * SWITCH_SHARE)
    # A state that is saved now may need a snapshot too, since commands go on during the handover.
    is_typed = supervisor._actor is not None and supervisor._actor.is_typed
    handover = Deadline(deadline.left_s * HANDOVER_SHARE) if is_typed else deadline
    while supervisor._actor is not None and supervisor._actor.hand_over_code() and switch.left_s:
        await loop.sleep(SNAPSHOT_POLL_S)
    await transfer_leadership(loop, supervisor, handover)
    return handover.left_s


async def transfer_leadership(loop: Tasks, supervisor: Supervisor, deadline: Deadline) -> None:
    """Return once the node is not the leader, no other member can or need lead, or the deadline has passed."""
    pause = Pause(deadline, SOON_S)
    while True:
        node = supervisor.status().raft
        if node is None or node.role != "leader" or not deadline.left_s:
            return
        if leads_alone(node) or node.configuration.stop_index:
            return
        outcome = loop.future()
        supervisor.tell(partial(TransferLeadership, None), outcome.answer)
        try:
            await loop.outcome(outcome, deadline.left_s)
        except TransferRefused, TransferFailed:
            await loop.sleep(pause.take_s())  # the others may be starting, or this leader may be about to step down
        except NotLeader, NodeStopped, OutcomeUnknown, TimedOut:
            return


async def take_last_snapshots(loop: Tasks, supervisors: Sequence[Supervisor], deadline: Deadline, remedy: str) -> None:
    """Wait for a snapshot of each running typed machine, so that the next release has nothing to replay.

    Args:
        remedy: for the warning about a snapshot that is abandoned; "" for no warning.
    """

    def running() -> list[NodeActor]:
        return [each._actor for each in supervisors if each._actor is not None]

    try:
        while [actor for actor in running() if actor.take_last_snapshot()] and deadline.left_s:
            await loop.sleep(SNAPSHOT_POLL_S)
    except BaseException:  # after an interrupt the members keep running
        for actor in running():
            actor.cancel_stop()
        raise
    for actor in running():
        if remedy and actor.needs_last_snapshot:
            logger.warning("{}", explain_missing_snapshot(actor, remedy))


def explain_missing_snapshot(actor: NodeActor, remedy: str) -> str:
    """Say that a member stops without its last snapshot. `remedy` says how to give it more time."""
    failure = actor.snapshot_failure
    cause = f"time ran out; {remedy}" if failure is None else f"the state cannot be saved: {describe(failure)}"
    return (
        f"member {actor.id} stops without a snapshot of its last commands, so its next start replays them, and may "
        f"refuse edited code: {cause}"
    )


def leads_alone(node: Status) -> bool:
    """Whether this member is the only one eligible for leadership."""
    configuration = node.configuration
    return not [voter for voter in configuration.voters if voter != node.id and configuration.may_lead(voter)]
