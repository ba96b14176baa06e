"""Checks feature levels after every event (contract M10)."""

from __future__ import annotations

from collections.abc import Sequence

from quorate.raft.driver.actor import RaftActor
from quorate.raft.entries import COMMAND, CONFIGURATION
from quorate.raft.features import BASE_LEVEL, MIN_LEVEL
from quorate.raft.machines.session_commands import OPEN, REGISTER, SESSION, STORE_SESSION
from quorate.raft.membership import Configuration
from quorate.raft.node import Node
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.host import Host
from quorate.transport_sim.world.membership import Membership

_OF_CLIENTS = {bytes([kind]) for kind in (REGISTER, OPEN, SESSION, STORE_SESSION)}  # no leader writes these by itself


def awaits_level(node: Node) -> bool:
    """Whether a node of this release has yet to see the minimum feature level in force."""
    return node.features.level < MIN_LEVEL <= node.config.feature_level


class Levels:
    """Raises `InvariantError` if a feature level decreases, or is used before it is committed and supported."""

    def __init__(self, hosts: Sequence[Host]) -> None:
        self._hosts = hosts
        self._seen: dict[str, tuple[Node, int, Configuration]] = {}  # by host: node, level, newest configuration
        self._committed: list[int | None] = [BASE_LEVEL]  # the level at each committed index, None if unknown
        self._highest = BASE_LEVEL  # the highest committed level

    def turn_ended(self, host: Host) -> None:
        node = host.node
        log = node.log
        newest = log.configurations.newest
        if newest.feature_level > node.config.feature_level:
            raise InvariantError(
                "M10",
                f"{host.id} has feature level {newest.feature_level} in its log, but its release supports only "
                f"{node.config.feature_level}",
            )
        seen = self._seen.get(host.id)
        if log.commit_index >= len(self._committed):
            self._follow_commit(host)
        in_force = node.features.level
        agreed = self._committed[log.appliable_index]
        if agreed is not None and in_force > agreed:
            raise InvariantError("M10", f"{host.id} uses feature level {in_force}, which is not committed")
        if seen is not None and seen[0] is node and in_force < seen[1]:
            raise InvariantError("M10", f"the feature level of {host.id} decreased from {seen[1]} to {in_force}")
        committed = log.configurations.at(log.commit_index)
        if committed.members and self._committed[log.commit_index] not in (None, committed.feature_level):
            raise InvariantError(
                "M10",
                f"at entry {log.commit_index}, {host.id} has feature level {committed.feature_level}, "
                "unlike other members",
            )
        if seen is None or seen[2] is not newest:
            self._check_raise(host)
        self._seen[host.id] = (node, in_force, newest)
        if node.leading is not None and awaits_level(node):
            self._check_held(host)

    def stopped(self, host: Host, level: int) -> None:
        """Check that a node that stopped because of an unsupported feature level has stored no data of that level."""
        stored = [
            Membership.read(entry.data).feature_level for entry in host.disk.entries if entry.kind == CONFIGURATION
        ]
        stored += [snapshot.configuration.feature_level for snapshot, _ in host.disk.snapshots]
        if any(held >= level for held in stored):
            raise InvariantError(
                "M10",
                f"{host.id} stops on unsupported feature level {level}, but has already stored data of that level",
            )

    def _follow_commit(self, host: Host) -> None:
        log = host.node.log
        snapshot = host.node.snapshots.newest
        # A node that started from a snapshot does not know earlier configurations, even if its log has earlier entries.
        known_from = log.base_index if snapshot is None else max(log.base_index, snapshot.index)
        for index in range(len(self._committed), log.commit_index + 1):
            if index < known_from:
                self._committed.append(None)
                continue
            level = self._highest
            if index == known_from:
                level = log.configurations.at(index).feature_level
            elif log.entry(index).kind == CONFIGURATION:
                level = Membership.read(log.entry(index).data).feature_level
            if level < self._highest:
                raise InvariantError(
                    "M10", f"the feature level decreases from {self._highest} to {level} at committed entry {index}"
                )
            self._highest = level
            self._committed.append(level)

    def _check_held(self, host: Host) -> None:
        """Check that a server of this release has logged no client's command below the minimum level."""
        log = host.node.log
        assert host.actor is not None and host.node.leading is not None
        if type(host.actor.behaviour) is RaftActor:
            return  # as on a board
        for index in range(max(host.node.leading.first_index, log.base_index + 1), log.last_index + 1):
            entry, level = log.entry(index), log.configurations.at(index).feature_level
            if entry.kind == COMMAND and entry.data[:1] in _OF_CLIENTS and level < MIN_LEVEL:
                raise InvariantError("M10", f"{host.id} logs a client's command at feature level {level}")

    def _check_raise(self, host: Host) -> None:
        """Check that a leader raises the level only if all members support it, except those with an unbound disk."""
        node = host.node
        known = node.log.configurations
        index, newest = known.newest_index, known.newest
        if not node.leads(node.log.term_at(index) or 0) or newest.feature_level <= known.at(index - 1).feature_level:
            return
        for other in self._hosts:
            if other.id not in newest.members or newest.incarnations.get(other.id) != other.disk.incarnation:
                continue
            if newest.feature_level == MIN_LEVEL and other.actor is None:
                continue  # it comes back with a release that supports this level, or not at all
            if not other.starts or other.node.config.feature_level < newest.feature_level:
                raise InvariantError(
                    "M10",
                    f"{host.id} raises the feature level to {newest.feature_level}, "
                    f"which the release on {other.id} does not support",
                )
