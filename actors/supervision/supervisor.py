"""Supervision of one member: it starts the actor, stops it, and remembers why it failed.

A node that has failed is not restarted automatically. Its state cannot be trusted, and the cause, such as a broken disk
or a state machine that raises, would make it fail again. A person who has read the cause decides.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Any

import gevent
from pykka import Future, Timeout

from actors.client.deadline import SOON_S, Deadline, Pause
from actors.errors import AlreadyRunning, NodeStopped, NotRunning
from actors.log import logger
from actors.runtime.gevent_actor import GeventFuture, describe
from raft.driver.requests import TransferLeadership
from raft.errors import NotLeader, OutcomeUnknown, TransferFailed, TransferRefused
from raft.events.observer import ConfigurationChanged, RefusalEnded, Refused, SnapshotFailed
from raft.status import Status

from .node import NodeActor

Reply = Callable[[Exception | None, Any], None]
Request = Callable[[Reply], object]  # makes the message that asks a node for something; the node calls the reply


@dataclass(frozen=True)
class MemberStatus:
    """The status of one member, as `LocalCluster.status` returns it.

    Attributes:
        id: the member's id.
        raft: the state of its node: role, term, log, configuration; None while it is down.
        failure: the exception that stopped it; None if it runs, was killed or was stopped.
        refused: why the other members refuse this node; None if they do not. They refuse it when its id belongs to a
            node with another storage, for example after `LocalCluster.erase`. Remove the member, then add it again.
        sessions: how many clients have a session, as far as the node has applied the log; None while it is down, and
            for a witness.
        snapshot_failure: the exception that the state machine has raised instead of giving its last snapshot; None if
            it gave one. The log grows until the node has one: it goes on trying.
        diverged: at the leader, the members whose state differed at their last comparison.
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
        """Whether the member runs."""
        return self.raft is not None

    @property
    def state(self) -> str:
        """The member's state in a few words: its role, "removed", "refused by n2", or "down" with the cause.

        The role of a node whose disk is full ends with "disk full".
        """
        if self.raft is not None:
            role = "removed" if self.raft.removed else self.raft.role
            role = f"{role}, disk full" if self.raft.disk_full else role
            return role if self.refused is None else f"refused by {self.refused.by}"
        return "down" if self.failure is None else f"down: {describe(self.failure)}"


class Supervisor:
    """Starts and stops one member.

    Args:
        id: the member's id.
        spawn: starts the member's actor from its storage; its argument becomes `on_down` of `NodeActor`.
        on_down: called with the id after the node has gone down, for any reason.
    """

    def __init__(
        self,
        id: str,
        spawn: Callable[[Callable[[BaseException | None], None]], NodeActor],
        on_down: Callable[[str], None],
    ) -> None:
        self.id = id
        self._spawn = spawn
        self._on_down = on_down
        self._actor: NodeActor | None = None
        self._crashed: NodeActor | None = None
        self._failure: BaseException | None = None
        self._refused: Refused | None = None

    def start(self) -> None:
        """Start the node from its storage.

        Raises:
            AlreadyRunning: the node runs.
            InvalidRestore: the stored data contradicts itself.
        """
        if self._actor is not None:
            raise AlreadyRunning(self.id)
        self._failure = None
        self._refused = None
        self._actor = self._spawn(self._went_down)

    def crash(self) -> None:
        """Stop the node at once, as a power failure would. This never waits, so nothing can happen in between.

        Raises:
            NotRunning: the node is down.
        """
        actor = self._actor
        if actor is None:
            raise NotRunning(self.id)
        self._actor = None
        self._on_down(self.id)
        self._crashed = actor
        actor.crash()

    def stop(self) -> None:
        """Let the node finish the messages in its mailbox, stop it, and wait until it is down.

        Raises:
            NotRunning: the node is down.
        """
        actor = self._actor
        if actor is None:
            raise NotRunning(self.id)
        actor.actor_ref.stop()
        actor.join(1.0)

    def join(self) -> None:
        """Wait until the greenlet of a crashed node has ended."""
        if self._crashed is not None:
            self._crashed.join(1.0)
            self._crashed = None

    def ask(self, request: Request) -> Future[Any]:
        """Send a request to the node; the future receives the reply, or `NodeStopped`."""
        future: GeventFuture[Any] = GeventFuture()
        if self._actor is None:
            future.answer(NodeStopped(self.id, None if self._failure is None else describe(self._failure)), None)
        else:
            self._actor.actor_ref.tell(request(future.answer))
        return future

    def status(self) -> MemberStatus:
        """Return the status of the member."""
        actor = self._actor
        if actor is None:
            return MemberStatus(self.id, None, self._failure, self._refused)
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
        """Note when other members begin or cease to refuse this one, and log why there is no snapshot."""
        if isinstance(event, SnapshotFailed) and self._actor is not None:
            logger.bind(event="SnapshotFailed").warning(
                "the state machine of node {} gives no snapshot, so the log grows; next attempt in {:g} s: {}",
                self.id,
                event.retry_ms / 1000,
                describe(self._actor.snapshot_failure),
            )
        elif isinstance(event, Refused):
            self._refused = event
        elif isinstance(event, RefusalEnded) or (
            self._refused is not None
            and isinstance(event, ConfigurationChanged)
            and event.configuration.incarnations.get(self.id, 0) != self._refused.bound
        ):
            self._refused = None

    @property
    def running(self) -> bool:
        """Whether the node runs."""
        return self._actor is not None

    def _went_down(self, error: BaseException | None) -> None:
        receipt = "" if self._actor is None else self._actor.receipt
        self._actor = None
        self._failure = error
        if error is not None:
            remedy = receipt and f"; fix the cause, or see `quorate wal skip --help`: receipt {receipt}"
            logger.error("node {} is down: {}{}", self.id, describe(error), remedy)
        self._on_down(self.id)


def hand_over(supervisor: Supervisor, deadline: Deadline) -> None:
    """Let a node transfer its leadership, so that it can stop without leaving the cluster leaderless.

    Returns once the node does not lead, at once if it never did. It also returns when no other member can lead, and
    when the time is up.

    Args:
        supervisor: the node's supervisor.
        deadline: when to give up.
    """
    pause = Pause(deadline, SOON_S)
    while True:
        node = supervisor.status().raft
        if node is None or node.role != "leader" or not deadline.left_s or leads_alone(node):
            return
        try:
            supervisor.ask(partial(TransferLeadership, None)).get(timeout=deadline.left_s)
        except (TransferRefused, TransferFailed):
            gevent.sleep(pause.take_s())  # the others may just be starting, or this leader is cut off and steps down
        except (NotLeader, NodeStopped, OutcomeUnknown, Timeout):
            return


def leads_alone(node: Status) -> bool:
    """Whether no other member could lead."""
    configuration = node.configuration
    return not [voter for voter in configuration.voters if voter != node.id and configuration.may_lead(voter)]
