"""Asks other members which cluster they belong to, and answers them."""

from __future__ import annotations

import secrets

from quorate.actors.address_book import MAX_PEERS
from quorate.raft.membership import Configuration
from quorate.transport_zmq.wire.frame import Header
from quorate.transport_zmq.wire.reports import Report

from .origin import Origin, Parts

QUESTIONS_PER_TIMEOUT = 4  # to each member of another cluster, for as long as its frames arrive


class Census:
    """Exchanges `Report`s with members of any cluster, or of none.

    Attributes:
        initial: the configuration that this member's settings describe; None if they do not list this member.
        answers: each peer's latest answer to `ask`.
        seen_s: since when each peer has been seen with a cluster id, and has not answered `ask`.
    """

    def __init__(self, parts: Parts, origin: Origin) -> None:
        settings = parts.settings
        self._actor = parts.actor
        self._origin = origin
        self._now_s = parts.loop.now_s
        self._transport = parts.forwarding.transport
        self._interval_s = settings.election_timeout_ms / 1000 / QUESTIONS_PER_TIMEOUT
        self._nonce = secrets.randbits(64) or 1  # an answer from before this start may predate a cluster
        self._asked_s: dict[str, float] = {}  # when members of other clusters were last asked
        self.initial: Configuration | None = None
        if settings.name in settings.peers:
            self.initial = Configuration(tuple(settings.peers), witnesses=settings.witnesses, addresses=settings.peers)
        self.answers: dict[str, Report] = {}
        self.seen_s: dict[str, float] = {}

    def ask(self, member: str, address: str = "") -> None:
        """Ask for a report. Without an address, the one in the address book is used."""
        self.send(member, address, self._nonce, is_question=True)

    def send(self, member: str, address: str = "", nonce: int = 0, *, is_question: bool = False) -> None:
        """Send this member's report."""
        actor = self._actor
        # An empty member sends what it would bootstrap, so that the others can tell whether their settings agree.
        configuration = actor.configuration if actor.configuration.members else self.initial
        report = Report(
            configuration,
            is_live=actor.is_current,
            age_ms=self._origin.known_ms,
            reason=actor.yield_reason,
            is_question=is_question,
            nonce=nonce,
        )
        self._transport.send_report(member, address, report)

    def meet(self, header: Header) -> None:
        """Handle a frame from a member of a cluster.

        A member without a cluster notes the sender, which may run a release that sends no reports. A member of another
        cluster asks for a report, from which `Yielding` can tell whether one of the two is an accident.
        """
        sender = header.sender
        now_s = self._now_s()
        if not self._actor.cluster:
            if len(self.seen_s) < MAX_PEERS:
                self.seen_s.setdefault(sender, now_s)
        elif header.cluster != self._actor.cluster and header.address:
            # Each of its frames comes through here, so the questions are limited.
            self._asked_s = {id: at_s for id, at_s in self._asked_s.items() if now_s < at_s + self._interval_s}
            if sender not in self._asked_s and len(self._asked_s) < MAX_PEERS:
                self._asked_s[sender] = now_s
                self.ask(sender, header.address)

    def receive(self, header: Header, report: Report) -> None:
        """Answer a question, or record an answer."""
        if report.is_question:
            self.send(header.sender, header.address, report.nonce)
        elif report.nonce == self._nonce and not self._actor.cluster:
            self.answers[header.sender] = report
            self.seen_s.pop(header.sender, None)  # it does send reports, so its frames need not stand in for one
