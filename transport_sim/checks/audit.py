"""Checks what nodes report to their clients and observers."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from copy import copy
from functools import partial
from typing import Any

from quorate.raft.changes import Change
from quorate.raft.driver.requests import STALE
from quorate.raft.driver.snapshot_schedule import SnapshotScheduler
from quorate.raft.errors import NotLeader, ReadFailed, StorageFailed
from quorate.raft.events.observer import (
    CampaignWon,
    Event,
    FollowerHealth,
    SnapshotFailed,
    TransferBegun,
    TransferEnded,
)
from quorate.raft.messages import Append, AppendAccepted, Heartbeat, Message, SnapshotReceived
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.host import Host

from .ages import Ages
from .answers import PROMISES, Answers, check_form, is_true
from .evidence import Evidence
from .health import Health
from .invariants import Checker
from .membership_requests import MembershipRequests
from .milestones import HANDLED, OBSERVED, SENT
from .reports import Reports
from .rules import Rules
from .storage_rules import REPORTS, StorageRules
from .transfers import Transfers

Reply = Callable[[Exception | None, object], None]


class Audit:
    """Routes messages, events and replies to the checkers that audit them. Violations raise `InvariantError`.

    `longest_pause_ms` is the longest interval between a quiescent leader's heartbeats.
    """

    def __init__(
        self,
        now_us: Callable[[], int],
        hosts: Sequence[Host],
        checker: Checker,
        timeout_ms: int,
        longest_pause_ms: int,
    ) -> None:
        self._checker = checker
        self._ages = Ages(now_us, checker.committed, timeout_ms)
        self._evidence = Evidence(now_us, hosts, checker)
        self._rules: dict[str, Rules] = {}
        self._unconfigured: set[str] = set()  # the nodes that had no configuration before their last message
        self._reports: dict[str, Reports] = {}
        self._answers: dict[str, Answers] = {}
        self._errors: set[tuple[type, int]] = set()  # a sample of them is checked: one of each type and length
        self._storage: dict[str, StorageRules | None] = {}
        self._requests = MembershipRequests(checker.memberships)
        self._transfers = Transfers(timeout_ms)
        self._health = Health(hosts, timeout_ms, longest_pause_ms)
        self._owed: dict[int, tuple[Host, int, str]] = {}  # pending requests: host, start count, promise
        self._asked = 0
        self._by_event: dict[type[Event], Callable[[Host, Any], None]] = {
            CampaignWon: self._transfers.won,
            TransferBegun: self._transfers.begun,
            TransferEnded: self._transfers.ended,
            SnapshotFailed: self._snapshot_failed,
            FollowerHealth: self._health.reported,
        }

    def branch(self, checker: Checker) -> Audit:
        """Return the audit of another cluster on the same hosts, see `clusters.py`."""
        other = copy(self)
        other._ages = self._ages.branch(checker.committed)
        other._evidence = self._evidence.branch(checker)
        other._requests = MembershipRequests(checker.memberships)
        other._owed = {}
        return other

    def started(self, host: Host, snapshots: SnapshotScheduler | None) -> None:
        self._storage[host.id] = None if snapshots is None else StorageRules(host, snapshots)
        self._rules[host.id] = Rules(host.node, has_rollouts=host.replay is not None)
        if not host.node.configuration.members:
            self._unconfigured.add(host.id)
        self._reports[host.id] = Reports(host)
        if host.id in self._answers:
            self._answers[host.id].check_stopped()
        self._answers[host.id] = Answers(host.id)
        self._ages.started(host)
        self._evidence.started(host)
        self._transfers.started(host)

    def stopped(self, host: Host, error: Exception) -> None:
        """Check a node that has stopped itself."""
        check_form(host.id, error)
        if isinstance(error, StorageFailed):
            self._reports[host.id].milestones.check()

    def sent(self, host: Host, receiver: str, message: Message) -> None:
        self._rules[host.id].sent(receiver, message)
        self._evidence.sent(host, receiver, message)
        if type(message) in SENT:
            self._reports[host.id].milestones.sent(receiver, message)

    def handle(self, host: Host, message: object, receive: Callable[[object], None]) -> None:
        """Pass a mailbox message to a node's `receive`, and check what the node does with it."""
        if host.id in self._unconfigured and host.node.configuration.members:
            self._follow_bootstrap(host)
        if type(message) in PROMISES:
            self._answers[host.id].watch(message)
        elif type(message) in HANDLED:
            receive = partial(self._reports[host.id].milestones.handle, receive)
        if type(message) is AppendAccepted or type(message) is SnapshotReceived:
            self._health.answers(host, message)
        if type(message) is Append and host.stopping is not None and host.stopping.is_repeat(message):
            receive(message)  # as if it were lost
        elif type(message) is Append and host.stopping is not None:  # the rules apply to the part that it takes
            self._rules[host.id].handle(host.stopping.admitted(message), lambda _: receive(message))
        else:
            self._rules[host.id].handle(message, receive)
        if type(message) in REPORTS and (storage := self._storage[host.id]):
            storage.reported(message)

    def _follow_bootstrap(self, host: Host) -> None:
        self._unconfigured.remove(host.id)
        if self._checker.may_bootstrap and not host.node.log.configurations.newest_index:
            self._rules[host.id].bootstrapped()
            self._requests.bootstrapped(host)

    def delivered(self, host: Host, message: Message) -> None:
        self._evidence.delivered(host, message)
        if type(message) is Heartbeat:
            self._ages.heard(host, message)

    def observe(self, host: Host, event: Event) -> None:
        self._reports[host.id].events.append(event)
        if type(event) in OBSERVED:
            self._reports[host.id].milestones.observe(event)
        look = self._by_event.get(type(event))
        if look is not None:
            look(host, event)

    def _snapshot_failed(self, host: Host, event: SnapshotFailed) -> None:
        if storage := self._storage[host.id]:
            storage.announced(event)

    def turn_ended(self, host: Host) -> None:
        """Check a node after a batch. Must run after `Checker.turn_ended`."""
        self._rules[host.id].batch_ended()
        if storage := self._storage[host.id]:
            storage.batch_ended()
        self._evidence.turn_ended(host)
        self._ages.turn_ended(host)
        self._requests.turn_ended()
        self._transfers.turn_ended(host)
        self._health.turn_ended(host)
        if self._reports[host.id].is_due:
            self._reports[host.id].check()

    def failed(self, host: Host, request: object, error: Exception, asked_ms: int) -> None:
        """Check the error that answers a request."""
        if (shape := (type(error), len(str(error)))) not in self._errors:
            self._errors.add(shape)
            check_form(host.id, error)
        if type(error) is NotLeader and error.leader is None and host.stopping is not None:
            return  # a leader that is stopping takes no more commands
        if not is_true(error, host.node, request, host.node.now - asked_ms):
            raise InvariantError("C2", f"{host.id} wrongly answers {request!r:.100} with {error!r}")

    # Requests: each method wraps the reply callback

    def read(self, host: Host, consistency: str, reply: Reply) -> Reply:
        if consistency != STALE:
            return reply if host.actor is None else self._evidence.read(host, consistency, reply)

        def answered(error: Exception | None, result: object) -> None:
            is_refused = error is not None if host.node.yield_reason else isinstance(error, ReadFailed)
            if host.is_witness and not is_refused:
                raise InvariantError("M8", f"the witness {host.id} answers a stale read with {error or result!r}")
            if error is None:
                if not isinstance(result, tuple):
                    raise InvariantError("L5", f"{host.id} answers a stale read without its age: {result!r}")
                self._ages.told(host, result[1])
            reply(error, result)

        return answered

    def transfer(self, host: Host, target: str | None, reply: Reply) -> Reply:
        def answered(error: Exception | None, leader: object) -> None:
            self._transfers.answered(host, target, error, leader)
            reply(error, leader)

        return self._once(host, "L3", answered)

    def change(self, host: Host, changes: list[Change], reply: Reply) -> Reply:
        request = self._requests.asked(host, changes)

        def answered(error: Exception | None, index: object) -> None:
            self._requests.answered(host, changes, request, error, index)
            reply(error, index)

        return self._once(host, "M1", answered)

    def _once(self, host: Host, promise: str, reply: Reply) -> Reply:
        """Wrap a reply callback to check that it is called exactly once, unless the node crashes."""
        self._asked += 1
        number = self._asked
        self._owed[number] = (host, host.starts, promise)

        def answered(error: Exception | None, result: object) -> None:
            if self._owed.pop(number, None) is None:
                raise InvariantError(promise, f"{host.id} answers a request twice: {error or result!r}")
            reply(error, result)

        return answered

    def owes_nothing(self) -> bool:
        """Whether no leadership transfer or membership change is awaiting a reply."""
        return not any(host.actor is not None and host.starts == run for host, run, _ in self._owed.values())

    def check_answered(self) -> None:
        for host, run, promise in self._owed.values():
            if host.actor is not None and host.starts == run:
                what = "a transfer" if promise == "L3" else "a membership change"
                raise InvariantError(promise, f"{host.id} never answered a request for {what}")
