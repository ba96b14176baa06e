"""Exchanges reports with other members: which cluster each belongs to, and whether it wants or gives up a seat."""

from __future__ import annotations

import secrets
from collections.abc import Callable, Iterable
from itertools import count
from typing import NamedTuple

from quorate.actors.address_book import MAX_PEERS
from quorate.raft.membership import Configuration
from quorate.transport_zmq.wire.frame import Header
from quorate.transport_zmq.wire.reports import Details, Report, Standing

from .origin import Origin, Parts

QUESTIONS_PER_TIMEOUT = 4  # to each member of another cluster, for as long as its frames arrive
MAX_OPEN_QUESTIONS = 32 * MAX_PEERS
READER_TIMEOUTS = 5  # for which a member counts as one that reads details; it may be rolled back

_UNKNOWN = Configuration.unknown()


class Heard(NamedTuple):
    """A report, and its time. An answer carries the time of its question, so it is never older than it seems."""

    header: Header
    report: Report
    at_s: float

    @property
    def configuration(self) -> Configuration:
        return self.report.configuration or _UNKNOWN


class Census:
    """Exchanges `Report`s with members of any cluster, or of none.

    Args:
        standing: returns what this member tells another about seats.
        details: returns which service and cluster it belongs to.

    Attributes:
        initial: the members with which this one would bootstrap a cluster; None if it would not.
        answers: each peer's latest answer.
        surveyed: the latest answer to `survey` from each address.
        latest: each peer's latest report of any kind, unless it has another cluster.
        latest_of_any: likewise, whatever its cluster.
        seen_s: since when each peer has been seen with a cluster id, and has not answered `ask`.
        holder: a peer that has shown a committed cluster id since this member started, or "".
    """

    def __init__(
        self, parts: Parts, origin: Origin, standing: Callable[[str], Standing], details: Callable[[], Details]
    ) -> None:
        settings = parts.settings
        self._actor = parts.actor
        self._settings = settings
        self._name = settings.name
        self._origin = origin
        self._standing = standing
        self._details = details
        self._reader_s = READER_TIMEOUTS * settings.election_timeout_ms / 1000
        self._now_s = parts.loop.now_s
        self._transport = parts.forwarding.transport
        self._interval_s = settings.election_timeout_ms / 1000 / QUESTIONS_PER_TIMEOUT
        self._nonces = count(1 + secrets.randbits(63))  # an answer from before this start may predate a cluster
        self._questions: dict[int, tuple[float, str]] = {}  # by nonce: when it was sent, and the surveyed address
        self._asked_s: dict[str, float] = {}  # when members of other clusters were last asked
        self.initial: Configuration | None = None
        if settings.name in settings.peers:
            self.initial = Configuration(tuple(settings.peers), witnesses=settings.witnesses, addresses=settings.peers)
        self.answers: dict[str, Heard] = {}
        self.surveyed: dict[str, Heard] = {}
        self.latest: dict[str, Heard] = {}
        self.latest_of_any: dict[str, Heard] = {}
        self.seen_s: dict[str, float] = {}
        self.holder = ""

    def ask(self, member: str, address: str = "") -> None:
        """Ask for a report. Without an address, the one in the address book is used."""
        self._transport.send_report(member, address, self._question(member, ""))

    def survey(self, addresses: Iterable[str]) -> None:
        """Ask whoever is at these addresses, and forget all others. This member may be at one of them."""
        questions = {address: self._question("", address) for address in addresses}
        self.surveyed = {address: heard for address, heard in self.surveyed.items() if address in questions}
        self._transport.survey(questions)

    def send(self, member: str, address: str = "", nonce: int = 0) -> None:
        """Send this member's report."""
        self._transport.send_report(member, address, self._report(member, nonce))

    def meet(self, header: Header) -> None:
        """Handle a frame from a member of a cluster.

        A member without a cluster notes the sender, which may run a release that sends no reports. A member of another
        cluster asks for a report, from which `Yielding` can tell whether one of the two is an accident.
        """
        sender = header.sender
        now_s = self._now_s()
        if not self._actor.cluster:
            self.holder = self.holder if self._settings.discover else sender
            if len(self.seen_s) < MAX_PEERS:
                self.seen_s.setdefault(sender, now_s)
        elif header.cluster != self._actor.cluster and header.address:
            # Each of its frames comes through here, so the questions are limited.
            self._asked_s = {id: at_s for id, at_s in self._asked_s.items() if now_s < at_s + self._interval_s}
            if sender not in self._asked_s and len(self._asked_s) < MAX_PEERS:
                self._asked_s[sender] = now_s
                self.ask(sender, header.address)

    def receive(self, header: Header, report: Report) -> None:
        """Record a report, and answer it if it is a question."""
        sender = header.sender
        received = Heard(header, report, self._now_s())
        _put(self.latest_of_any, sender, received, 2 * MAX_PEERS)
        if header.cluster and not self._settings.discover:  # with a name, `Discovery` knows whose cluster it is
            self.holder = sender
        if header.cluster in (0, self._actor.cluster):
            _put(self.latest, sender, received, MAX_PEERS)
        if report.nonce in self._questions:  # an answer, or this member's own question
            asked_s, address = self._questions.pop(report.nonce)
            heard = Heard(header, report, asked_s)
            if address:
                self.surveyed[address] = heard
            if sender != self._name:
                _put(self.answers, sender, heard, MAX_PEERS)
            self.seen_s.pop(sender, None)  # it does send reports, so its frames need not stand in for one
        elif report.is_question:
            self.send(sender, header.address, report.nonce)

    def _question(self, member: str, address: str) -> Report:
        nonce = next(self._nonces)
        _put(self._questions, nonce, (self._now_s(), address), MAX_OPEN_QUESTIONS)
        return self._report(member, nonce)._replace(is_question=True)

    def _report(self, member: str, nonce: int) -> Report:
        actor = self._actor
        # An empty member sends what it would bootstrap, so that the others can tell whether they agree.
        configuration = actor.configuration if actor.configuration.members else self.initial
        return Report(
            configuration,
            is_live=actor.is_current,
            age_ms=self._origin.known_ms,
            reason=actor.yield_reason,
            nonce=nonce,
            standing=self._standing(member) | Standing.READS_DETAILS,
            details=self._details() if self._reads_details(member) else None,
        )

    def _reads_details(self, member: str) -> bool:
        heard = self.latest_of_any.get(member)
        if heard is None or self._now_s() >= heard.at_s + self._reader_s:
            return False
        return Standing.READS_DETAILS in heard.report.standing


def _put[K, V](recent: dict[K, V], key: K, value: V, limit: int) -> None:
    """Set an item, and drop the oldest one beyond a limit."""
    recent.pop(key, None)
    recent[key] = value
    if len(recent) > limit:
        del recent[next(iter(recent))]
