"""A simulated operator that changes the membership and transfers leadership at random during faults."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from quorate.raft.changes import LEARNER, REMOVED, VOTER, Change
from quorate.transport_sim.cluster import Cluster
from quorate.transport_sim.world.exemptions import Exemption
from quorate.transport_sim.world.host import Host
from quorate.transport_sim.world.repeated import Repeated
from quorate.transport_sim.world.rng import RandomSource
from quorate.transport_sim.world.watchers import Reply

JOIN_CRASH_PROBABILITY = 0.1  # probability that a joining machine crashes at once, so that it never catches up


class Operator(Repeated):
    """A simulated operator that requests membership changes and leadership transfers, one at a time.

    It also counts the requests that succeed.

    Args:
        kinds: the enabled actions: "membership", "transfer".

    Attributes:
        paused, held: whether new requests are suspended.
        is_busy: whether a machine is being replaced, which blocks other changes.
    """

    def __init__(self, cluster: Cluster, rng: RandomSource, kinds: Sequence[str]) -> None:
        super().__init__(cluster.scheduler, rng, 0, least_pause_us=50_000)
        self.changes = 0
        self.transfers = 0
        self._hosts = cluster.hosts
        self._leader = cluster.leader
        self._record = cluster.record
        self.held = False
        self.is_busy = False
        # Pending requests by number: the receiving host, its start count, and the affected members.
        self._asked: dict[int, tuple[Host, int, set[str]]] = {}
        self._number = 0
        actions = {"membership": self._change, "transfer": self._transfer}
        self._actions = [actions[kind] for kind in actions if kind in kinds and len(cluster.hosts) > 1]
        self._mean_pause_us = rng.pick((300_000, 1_000_000, 5_000_000))
        if self._actions:
            self._again()

    def role_changed(self, host: Host, role: str) -> None:
        """Sometimes request a membership change from a new leader before it has committed anything."""
        if role == "leader" and self._change in self._actions and not self._stopped and self._rng.happens(0.2):
            self._scheduler.after(self._rng.between(0, 2_000), self._ask_new_leader, host)

    def _ask_new_leader(self, host: Host) -> None:
        if host.actor is not None and not self._stopped and not self.held:
            self._change(host)

    def _act(self) -> None:
        leader = None if self.held else self._leader()
        if leader is not None:
            self._rng.pick(self._actions)(leader)

    def prompt(self, kind: str, leader: Host) -> None:
        """Request a "membership" change or a "transfer" now, if that kind is enabled."""
        action = self._change if kind == "membership" else self._transfer
        if action in self._actions:
            action(leader)

    def _transfer(self, leader: Host) -> None:
        target = self._rng.pick([None, *(host.id for host in self._hosts)])

        def reply(error: Exception | None, result: object) -> None:
            self._record("transfer", target, error, result)
            self.transfers += error is None

        if self._rng.acts("transfer"):
            leader.transfer(target, reply)

    def swap_voters(self, leader: Host) -> None:
        """Promote two hosts and demote up to two voters at once, which needs a joint configuration."""
        voters = leader.node.configuration.voters
        hosts = self._rng.shuffle(self._hosts)
        coming = [(host, VOTER) for host in hosts if host.id not in voters and (host.actor or not host.starts)][:2]
        leaving = [(host, LEARNER) for host in hosts if host.id in voters and not host.is_witness]
        self._change(leader, coming + leaving[: min(2, len(leaving) - 1)])

    def reseat(self, host: Host) -> None:
        """Make a voter a learner, and any other host a voter."""
        leader = self._leader()
        if leader is not None and self._change in self._actions:
            self._change(leader, [(host, LEARNER if host.id in leader.node.configuration.voters else VOTER)])

    def _change(self, leader: Host, parts: Sequence[tuple[Host, str]] = ()) -> None:
        if self.is_busy or not self._rng.acts("change"):
            return
        # A member whose removal is not committed may become a member again, so it must keep its disk.
        log = leader.node.log
        members = set(log.configurations.at(log.commit_index).members + log.configurations.newest.members)
        self.ask(leader, self._prepare(parts or self._draw_parts(), members))

    @property
    def waits(self) -> bool:
        """Whether a change is pending on a host that has not crashed since the request."""
        return bool(self._in_flight())

    def _in_flight(self) -> list[set[str]]:
        """Return the members named in each pending change."""
        return [named for host, run, named in self._asked.values() if host.actor is not None and host.starts == run]

    def ask(self, leader: Host, changes: list[Change], done: Reply = lambda error, result: None) -> None:
        self._number += 1
        number = self._number

        def reply(error: Exception | None, result: object) -> None:
            self._record("change", changes, error, result)
            self._asked.pop(number, None)
            self.changes += error is None and bool(changes)
            done(error, result)

        if leader.change(changes, reply):
            self._asked[number] = (leader, leader.starts, {change.member for change in changes})

    def _draw_parts(self) -> Iterator[tuple[Host, str]]:
        """Draw up to three changes; the leader may refuse them."""
        for host in self._rng.shuffle(self._hosts)[: self._rng.pick((1, 1, 2, 3))]:
            yield host, self._rng.pick((VOTER, VOTER, LEARNER, REMOVED))

    def _prepare(self, parts: Iterable[tuple[Host, str]], members: set[str]) -> list[Change]:
        """Start the hosts that are to join, and return the changes to ask for."""
        changes = []
        named = set().union(*self._in_flight())  # members that may still be added must keep their disks
        for host, part in parts:
            if part != REMOVED and host.id not in members and host.id in named:
                continue
            if part != REMOVED and host.id not in members:
                host.prepare_to_join()
                if host.actor is None:
                    continue  # its disk is corrupt
                if self._rng.happens(JOIN_CRASH_PROBABILITY) and not Exemption.VOLATILE_DISK.covers(host.disk.forgets):
                    host.crash()
            changes.append(self._change_of(host, part))
        return changes

    def _change_of(self, host: Host, part: str) -> Change:
        if part == REMOVED:
            return Change(host.id, REMOVED)
        priority = self._rng.pick((None, None, 0, 4, 5))
        return Change(host.id, part, host.address, host.disk.incarnation, host.is_witness, priority)
