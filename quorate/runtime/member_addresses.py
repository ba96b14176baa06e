"""Peer addresses: a member persists them, replicates changes to them, and logs unreachable members.

`actors.address_book` keeps the hints and proofs. This module acts on them periodically, after the node's batches;
in an idle cluster only heartbeats produce batches.
"""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from quorate.actors.address_book import AddressBook
from quorate.actors.log import logger
from quorate.actors.supervision.node import NodeActor
from quorate.actors.supervision.supervisor import Supervisor
from quorate.raft.driver.requests import ChangeMembership
from quorate.raft.errors import InvalidChange
from quorate.raft.membership import Configuration
from quorate.transport_zmq.sockets.address import unknown_names

from .advice import AWAY, LOST, NO_LEADER, REPLACED, SAME_SECRET
from .client_addresses import reachable
from .ports import Directory, Peers, Ports
from .settings import Settings

GRACE_TIMEOUTS = 5  # election timeouts without a leader before missing members are logged
SILENCE_TIMEOUTS = 3  # without a leader, each member requests votes at least every two election timeouts
RESEND_S = 60.0  # delay before missing members are logged again; doubles each time
MAX_RESEND_S = 3600.0
SAVED_WITHIN_S = 5.0


def address_book(settings: Settings, directory: Directory, initial_members: Configuration | None) -> AddressBook:
    """Return a member's address book, from its settings, its directory and its bootstrap configuration, if any."""
    initial = {} if initial_members is None else initial_members.addresses
    remembered = directory.read_addresses()
    return AddressBook(
        settings.name, settings.peers, remembered, initial, settings.advertise, reachable(settings.listen)
    )


class MemberAddresses:
    """Keeps the address book of one member up to date.

    Create it before the node sends anything: it stores the peers' addresses, and has the transport connect to them.
    """

    def __init__(
        self, settings: Settings, ports: Ports, transport: Peers, actor: NodeActor, supervisor: Supervisor
    ) -> None:
        self._path: Path = settings.data_dir
        self._directory = ports.directory
        self._now_s = ports.loop.now_s
        self._spelled = settings.spelled
        self._timeout_s = settings.election_timeout_ms / 1000
        self.book = transport.book
        self._transport = transport
        self._actor = actor
        self._supervisor = supervisor
        self._wait_for_save: Callable[[float], object] | None = None
        self._asks = False  # whether an address change is in flight
        self._disputes: dict[tuple[str, str, str], float] = {}  # start time of each address conflict; 0 once logged
        self._alone_since_s: float | None = None
        self._missing = ""  # the missing members, and when that set last changed
        self._missing_since_s = 0.0
        self._logged_missing = ""  # the missing members, as last logged
        self._reported_s = 0.0
        self._resend_s = 0.0
        self.book.incarnation = actor.incarnation
        self.book.begin(actor.configuration, actor.status().last_index)
        if self.book.entries != self.book.stored:
            self._save()
        transport.follow(actor.configuration)

    def look(self) -> None:
        """Run the periodic address checks; call this between the node's batches."""
        if self.book.settle(*self._actor.committed_on_disk):
            self._wait_for_save = self._directory.in_background(self._save)
        leader = self._actor.leader
        if leader is None:
            if not self._is_outside():
                self._log_missing_members(self._now_s())
            return
        self._alone_since_s = None
        if leader == self.book.member and not self._asks:
            self._bring_up_to_date(self._actor)

    def close(self) -> None:
        """Wait for any pending save of the address book to finish."""
        if self._wait_for_save is not None:
            self._wait_for_save(SAVED_WITHIN_S)

    def missing(self) -> str:
        """Describe the unreachable voters, with their addresses and the remedy; empty if there are none."""
        configuration = self._actor.configuration
        voters = [id for id in configuration.members if id != self.book.member and configuration.votes(id)]
        missing = [f"{id} {problem}" for id in voters if (problem := self.problem(id))]
        if not missing:
            return ""
        advice = LOST if any(map(self.book.is_replaced, configuration.members)) else AWAY
        advice = SAME_SECRET if any(map(self._transport.has_other_secret, voters)) else advice
        advice = REPLACED if self._transport.elsewhere else advice
        return f"{', '.join(missing)}; {advice}"

    def problem(self, id: str) -> str:
        """Return why another member is unreachable, with its addresses; empty if it is reachable."""
        where = " or ".join(self.book.addresses(id))
        if id in self._transport.elsewhere:
            return "belongs to another cluster"
        if self.book.is_replaced(id):
            return "now runs with another data directory"
        if not where:
            return "has no known address"
        if not self._transport.connected.get(id):
            if self._transport.has_other_secret(id):
                return f"hangs up at {where}, so it probably has another secret or none"
            unknown = unknown_names(self._transport.unresolved(id))
            return f"cannot be reached at {where}{unknown and f' ({unknown})'}"
        return "" if self.book.has_heard(id) and not self._is_silent(id) else f"does not answer at {where}"

    def _is_outside(self) -> bool:
        """Return whether the node waits to be added to a cluster, was removed, or is refused by the others."""
        actor = self._actor
        return actor.is_removed or not actor.configuration.members or self._supervisor.status().refused is not None

    def _is_silent(self, id: str) -> bool:
        """Return whether a connected member has been silent for too long, as seen by a leader or a candidate."""
        silent_s = self._transport.silence_s(id)
        if self._actor.leader == self.book.member:
            return silent_s > self._timeout_s / 2
        alone_s = 0.0 if self._alone_since_s is None else self._now_s() - self._alone_since_s
        return min(silent_s, alone_s) > SILENCE_TIMEOUTS * self._timeout_s

    def _save(self) -> None:
        """Save the address book. A full disk is harmless: --peers supplies the addresses again at the next start."""
        try:
            self._directory.write_addresses(self.book.entries)
        except OSError as error:
            logger.warning(self._spelled("cannot save the addresses of --peers in {}: {}"), self._path, error)

    def _bring_up_to_date(self, actor: NodeActor) -> None:
        """Propose the new addresses of members that have moved."""
        configuration = actor.configuration
        if configuration.joint or configuration != actor.committed[1]:
            return
        moved = self.book.moved(self._transport.reached)
        self._report_disputes(moved.disputes)
        if not moved.changes:
            return

        def done(error: Exception | None, _: object) -> None:
            self._asks = False
            if isinstance(error, InvalidChange):
                logger.error("the cluster refuses the new addresses of its members: {}", error)
            elif error is None:
                for change in moved.changes:
                    logger.info("{} has moved to {}", change.member, change.address)

        self._asks = True
        actor.actor_ref.tell(ChangeMembership(moved.changes, done))

    def _report_disputes(self, disputes: list[tuple[str, str, str]]) -> None:
        """Log a conflict, once, when several members claim the same address.

        A brief conflict is normal when two members swap addresses.
        """
        now_s = self._now_s()
        self._disputes = {dispute: self._disputes.get(dispute, now_s) for dispute in disputes}
        for (member, address, other), since_s in self._disputes.items():
            if since_s and now_s - since_s >= GRACE_TIMEOUTS * self._timeout_s:
                self._disputes[member, address, other] = 0.0
                logger.error(
                    self._spelled(
                        "{} claims the address {}, and so does {}: restart each with its own address in --peers or "
                        "--advertise, or remove the one that is gone"
                    ),
                    member,
                    address,
                    other,
                )

    def _log_missing_members(self, now_s: float) -> None:
        """Log the unreachable members: after a grace period, then on every change, or with exponential backoff."""
        attempt_timeout_s = GRACE_TIMEOUTS * self._timeout_s
        if self._alone_since_s is None:
            self._alone_since_s = self._reported_s = now_s
            self._resend_s = attempt_timeout_s
            self._logged_missing = ""
        missing = self.missing() or NO_LEADER
        if missing != self._missing:
            self._missing, self._missing_since_s = missing, now_s
        has_changed = self._logged_missing not in ("", missing) and now_s >= self._missing_since_s + attempt_timeout_s
        if not has_changed and now_s < self._reported_s + self._resend_s:
            return
        logger.warning("no leader for {:.0f} s: {}", now_s - self._alone_since_s, self._spelled(missing))
        self._resend_s = min(2 * max(self._resend_s, RESEND_S / 2), MAX_RESEND_S)
        self._logged_missing, self._reported_s = missing, now_s
