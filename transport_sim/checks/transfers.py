"""Checks that leadership transfers finish in time and report their result correctly (contract L3)."""

from __future__ import annotations

from dataclasses import dataclass

from quorate.raft.errors import TransferFailed
from quorate.raft.events.observer import CampaignWon, TransferBegun, TransferEnded
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.exemptions import Exemption
from quorate.transport_sim.world.host import TURN_DELAY_US, Host

from .contacts import ROUNDING_US


@dataclass(frozen=True)
class Begun:
    """A leadership transfer in progress, which must end by `until_ms` on the node's clock.

    Attributes:
        until_us: the same in true time; None if the host is stalled, or its program can stall the node.
        changes: the host's count of them, which shows a later pause or jump of its clock.
    """

    term: int
    target: str
    until_ms: int
    until_us: int | None
    changes: int


class Transfers:
    """Raises `InvariantError` if a leadership transfer outlasts the election timeout or is misreported."""

    def __init__(self, timeout_ms: int) -> None:
        self._leaders: dict[int, str] = {}  # the leader of each term
        self._timeout_ms = timeout_ms
        self._begun: dict[str, Begun] = {}  # by node
        self._ended: dict[str, tuple[Begun, TransferEnded]] = {}  # by node, in the current batch
        # target and reply, in the current batch
        self._batch_replies: dict[str, tuple[object, Exception | None, object]] = {}

    def started(self, host: Host) -> None:
        self._begun.pop(host.id, None)
        self._ended.pop(host.id, None)
        self._batch_replies.pop(host.id, None)

    def won(self, host: Host, event: CampaignWon) -> None:
        self._leaders[event.term] = host.id

    def begun(self, host: Host, event: TransferBegun) -> None:
        until_us = None
        if not Exemption.FROZEN_PROCESS.covers(host.program is not None or host.is_paused):
            lasts_us = host.clock.may_last_us(self._timeout_ms)
            until_us = host.clock.true_us + lasts_us + TURN_DELAY_US + ROUNDING_US
        self._begun[host.id] = Begun(event.term, event.target, host.node.now + self._timeout_ms, until_us, host.changes)

    def ended(self, host: Host, event: TransferEnded) -> None:
        begun = self._begun.pop(host.id, None)
        if begun is None or begun.target != event.target:
            raise InvariantError(
                "L3", f"{host.id} reports the end of a leadership transfer that never began: {event!r}"
            )
        self._ended[host.id] = (begun, event)

    def answered(self, host: Host, target: object, error: Exception | None, leader: object) -> None:
        if error is None or isinstance(error, TransferFailed):
            self._batch_replies[host.id] = (target, error, leader)

    def turn_ended(self, host: Host) -> None:
        if host.id not in self._begun and host.id not in self._ended:
            if host.id in self._batch_replies:
                self._check_reply(host, None, *self._batch_replies.pop(host.id))
            return
        told = self._batch_replies.pop(host.id, None)
        ended = self._ended.pop(host.id, None)
        if told is not None:
            self._check_reply(host, ended, *told)
        if ended is not None:
            self._check_end(host, *ended)
        begun = self._begun.get(host.id)
        if begun is not None and host.node.now >= begun.until_ms:
            raise InvariantError(
                "L3", f"{host.id} is still transferring leadership to {begun.target} after an election timeout"
            )

    def _check_reply(
        self,
        host: Host,
        ended: tuple[Begun, TransferEnded] | None,
        target: object,
        error: Exception | None,
        leader: object,
    ) -> None:
        """Check that a reply matches the leadership transfer that ended in this batch."""
        if ended is None or ended[1].succeeded != (error is None):
            raise InvariantError(
                "L3",
                f"{host.id} answers a leadership transfer request with {error or leader!r}, "
                "which is not the transfer's outcome",
            )
        if error is None and (leader != ended[0].target or target not in (None, leader)):
            raise InvariantError(
                "L3", f"{host.id} reports {leader} as the new leader, but the requested target was {target}"
            )

    def _check_end(self, host: Host, begun: Begun, event: TransferEnded) -> None:
        node = host.node
        if begun.until_us is not None and host.changes == begun.changes and host.clock.true_us > begun.until_us:
            late_ms = (host.clock.true_us - begun.until_us) // 1000
            raise InvariantError("L3", f"{host.id} ends its leadership transfer to {begun.target} {late_ms} ms late")
        led = [term for term, leader in self._leaders.items() if term > begun.term and leader == begun.target]
        if event.succeeded and not any(term <= node.term for term in led):
            raise InvariantError(
                "L3",
                f"{host.id} reports that its leadership transfer to {begun.target} in term "
                f"{begun.term} succeeded, but {begun.target} never became leader",
            )
        if not event.succeeded and node.term in led and node.role.leader == begun.target:
            raise InvariantError(
                "L3",
                f"{host.id} reports that its leadership transfer to {begun.target} failed, "
                f"but it now follows {begun.target} as leader",
            )
