"""Each leader's contact with its voters, in true time. Leases, tenures and a leader's staleness are judged by it.

A response proves only that its sender followed the leader at some moment after the round was sent. So the record
assumes the fastest network, and measures each promise at the actual rate of the clock of the voter that gave it. It
knows nothing of how a leader allows for drift.
"""

from __future__ import annotations

from collections.abc import Mapping

from quorate.raft.leader import Leader
from quorate.raft.membership import Configuration
from quorate.raft.messages import Heartbeat, HeartbeatEcho
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.host import Host

from .quorums import FOREVER, NEVER, reached

ROUNDING_US = 3_000  # clocks count whole milliseconds


class Contact:
    """The heartbeats of one term of one leader, and their responses.

    Attributes:
        pause_ms: the longest pause that the leader has announced (contract L4).
    """

    def __init__(self, host: Host, hosts: Mapping[str, Host]) -> None:
        self.pause_ms = 0
        self._host = host
        self._hosts = hosts
        self._elected_us = host.clock.true_us
        self._rounds_us: dict[int, int] = {}  # when each round was sent
        self._answered_us = {host.id: FOREVER}  # by member: when the last round that it has answered was sent
        self._promised_us = {host.id: FOREVER}  # by member: when it may be free to elect another leader
        self._released_us = FOREVER  # when the leader first asked a member to take over, whatever the promises
        self._checked_round = 0

    def sent(self, heartbeat: Heartbeat) -> None:
        if heartbeat.round not in self._rounds_us:
            self._rounds_us[heartbeat.round] = self._host.clock.true_us
            self.pause_ms = max(self.pause_ms, heartbeat.pause_ms)

    def sent_timeout_now(self) -> None:
        self._released_us = min(self._released_us, self._host.clock.true_us)

    def answered(self, response: HeartbeatEcho) -> None:
        voter = response.sender
        sent_us = self._rounds_us.get(response.round, NEVER)
        if sent_us > self._answered_us.get(voter, NEVER):
            self._answered_us[voter] = sent_us
            if response.promise_ms:
                self._promised_us[voter] = sent_us + self._hosts[voter].lasts_us(response.promise_ms) + ROUNDING_US

    def confirmed_us(self, configuration: Configuration) -> int:
        """Return the last moment at which a quorum is known to have followed the leader."""
        return min(reached(self._answered_us, configuration), self._host.clock.true_us)

    def unrivalled_us(self, configuration: Configuration) -> int:
        """Return the moment from which a quorum may be free to elect another leader."""
        return min(reached(self._promised_us, configuration), self._released_us)

    def overrun_us(self, moment_ms: int, allowed_ms: int) -> int:
        """Return how much more than `allowed_ms` truly passes from the last contact until a time on the leader's clock.

        The election counts as contact.
        """
        host = self._host
        since_us = max(self.confirmed_us(host.node.configuration), self._elected_us)
        allowed_us = host.clock.may_last_us(allowed_ms) + ROUNDING_US
        return host.clock.when_us(moment_ms) - since_us - allowed_us

    def check(self, leader: Leader) -> None:
        """Ask the leader what it would do if it heard nothing more. A real read seldom hits the end of a lease."""
        host = self._host
        node = host.node
        if leader.round == self._checked_round and not node.configuration.outgoing:
            return  # once a round is enough, except in a joint configuration, which is brief
        self._checked_round = leader.round
        overrun_us = self.overrun_us(leader.quorum_heard_ms(node.now), 0)
        if overrun_us > 0:
            raise InvariantError(
                "L5", f"{host.id} would vouch for its state {overrun_us // 1000} ms beyond its contact with a quorum"
            )
        if not leader.lease_holds(node.now):
            return
        free_us = max(self.unrivalled_us(node.configuration), host.clock.true_us)
        if free_us < FOREVER and leader.lease_holds(host.clock.reading_ms(free_us)):
            raise InvariantError(
                "L2",
                f"{host.id} would still rely on its lease in {(free_us - host.clock.true_us) // 1000} ms, "
                "when a quorum may be free to elect another leader",
            )
