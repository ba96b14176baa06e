"""Decides how a member starts: with which initial configuration, and whether as a witness.

An existing data directory decides that. The settings count only for a new directory.
"""

from __future__ import annotations

from dataclasses import dataclass

from quorate.actors.storage.policy import NEVER
from quorate.raft.membership import Configuration
from quorate.raft.storage.identity import Identity
from quorate.transport_zmq.sockets.address import is_board

from .errors import ConflictingSettings, MissingSetting
from .options import AUTO
from .settings import Settings

_FORGOTTEN = "it has restarted without its data, as it never syncs; to begin again empty, set QUORATE_JOIN=auto"


@dataclass(frozen=True)
class Beginning:
    """How a member begins.

    Attributes:
        first: the initial configuration that its directory records; None for a member that joins, or that asks its
            peers before it bootstraps.
        of_node: the configuration with which its node starts; None if `Joining` decides whether to bootstrap.
        is_bootstrapping: whether this start is about to create a cluster.
        obstacle: why it must not bootstrap a cluster, even if all its peers are empty; or "".
    """

    first: Configuration | None
    of_node: Configuration | None
    is_witness: bool
    is_bootstrapping: bool
    obstacle: str

    @classmethod
    def of(cls, settings: Settings, stored: Identity | None) -> Beginning:
        """Decide how a member begins.

        Raises:
            MissingSetting: a new member has neither --peers nor --join.
            ConflictingSettings: a board is not a witness.
        """
        first = _first_configuration(settings, stored)
        is_alone = settings.join == AUTO and set(settings.peers) == {settings.name}
        is_bootstrapping = stored is None and (first is not None or is_alone)
        # Up to 0.4.0, the default recorded `first` at the first start. Such a member may have voted for a first leader,
        # so it resumes. An explicit auto is the remedy for one that should not have bootstrapped, so then it asks.
        is_explicit_auto = settings.join == AUTO and "join" not in settings.defaulted
        has_forgotten = stored is not None and settings.sync is NEVER
        return cls(
            first=first,
            of_node=None if is_explicit_auto else first,
            is_witness=_is_witness(settings, stored),
            is_bootstrapping=is_bootstrapping,
            obstacle=_FORGOTTEN if has_forgotten and not is_explicit_auto else "",
        )


def _first_configuration(settings: Settings, stored: Identity | None) -> Configuration | None:
    """Return the initial configuration, from the data directory or else --peers."""
    if stored is not None and settings.sync is NEVER:
        return None  # unsynced writes may be lost, so it cannot resume as an initial member (contract D6)
    if stored is not None:
        return Configuration.decode(stored.first) if stored.first else None
    if settings.join is True or settings.discover:
        return None
    if not settings.peers:
        raise MissingSetting(
            "peers",
            f"the data directory {settings.data_dir} is new, so list all members of the new cluster, "
            "or --join a running one",
        )
    full = [id for id, address in settings.peers.items() if is_board(address) and id not in settings.witnesses]
    if full and settings.name in settings.peers:
        raise ConflictingSettings(
            ("peers", "witnesses"),
            f"{full[0]} in peers is a board, which cannot run the servers' state machine; add it to witnesses",
        )
    if settings.join == AUTO:
        return None
    return Configuration(tuple(sorted(settings.peers)), witnesses=settings.witnesses, addresses=settings.peers)


def _is_witness(settings: Settings, stored: Identity | None) -> bool:
    """Return whether the member is a witness, according to its data directory or else the settings."""
    if stored is not None and not settings.witness:
        return stored.is_witness
    return settings.witness or settings.name in settings.witnesses
