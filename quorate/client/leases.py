"""Leases of the key-value store: keys that are deleted unless a client keeps their lease alive."""

from __future__ import annotations

from actors.errors import LeaseExpired, TooManyLeases
from raft.machines import kv_leases
from raft.machines.kv import CROWDED, NO_LEASE, Result
from raft.machines.kv_commands import OutOfBounds

from .kv_access import KeyValueAccess


class Granted:
    """A lease that the store has granted.

    The lease lives at least `ttl` seconds from the moment at which it was requested or last kept alive. It may live
    longer, because log time runs no faster than real clocks and stands still while there is no leader. So a holder that
    reads its own clock before each of these calls can rely on the lease for `ttl` seconds from then.

    Args:
        id: the lease's id.
        ttl: its time to live, in seconds.

    Attributes:
        id: the lease's id.
        ttl: its time to live, in seconds.
    """

    def __init__(self, id: int, ttl: float) -> None:
        self.id = id
        self.ttl = ttl

    def __repr__(self) -> str:
        return f"{type(self).__name__}({self.id}, {self.ttl:g} s)"


class Lease(Granted):
    """A lease with the calls of its holder. `grant` returns it; see `Granted` for how long it lives.

    Args:
        calls: those of the cluster that granted it.
        id: the lease's id.
        ttl: its time to live, in seconds.
    """

    def __init__(self, calls: LeaseCalls, id: int, ttl: float) -> None:
        super().__init__(id, ttl)
        self._calls = calls

    def keep_alive(self, timeout: float = 5.0) -> None:
        """Renew the lease for its whole time to live; see `LeaseCalls.keep_alive`."""
        self._calls.keep_alive(self.id, timeout)

    def revoke(self, timeout: float = 5.0) -> bool:
        """End the lease, delete its keys, and return whether it still existed; see `LeaseCalls.revoke`."""
        return self._calls.revoke(self.id, timeout)


class LeaseCalls(KeyValueAccess):
    """The calls for leases, which expire by log time (see `kv_leases`)."""

    def grant(self, ttl: float, timeout: float = 5.0) -> Lease:
        """Create a lease. Keys that are stored with it are deleted when it ends.

            lease = cluster.grant(ttl=10)
            cluster.put("workers/1", "ready", lease=lease)
            lease.keep_alive()  # repeat this, for instance every 3 seconds

        Args:
            ttl: seconds that the lease lives unless it is kept alive, 0.1 to 31,536,000 (a year).
            timeout: seconds, 0 or more.

        Raises:
            OutOfBounds: the ttl is out of its bounds; nothing was sent.
            TooManyLeases: the store already has 100,000 leases.
            InvalidConfig, Unavailable, OutcomeUnknown, NotKeyValue, ClusterClosed, ClientClosed: as for `put`.
        """
        return Lease(self, *granted(self._command(grant_of(ttl), timeout)))

    def keep_alive(self, lease: int | Lease, timeout: float = 5.0) -> None:
        """Renew a lease for its whole time to live.

        Args:
            lease: the lease or its id.
            timeout: seconds, 0 or more.

        Raises:
            LeaseExpired: the lease has ended, or never existed.
            OutOfBounds, InvalidConfig, Unavailable, OutcomeUnknown, NotKeyValue, ClusterClosed, ClientClosed: as for
                `put`.
        """
        check_kept(self._command(kv_leases.keep_alive(lease_id(lease)), timeout))

    def revoke(self, lease: int | Lease, timeout: float = 5.0) -> bool:
        """End a lease, delete its keys, and return whether it still existed.

        Args:
            lease: the lease or its id.
            timeout: seconds, 0 or more.

        Raises:
            OutOfBounds, InvalidConfig, Unavailable, OutcomeUnknown, NotKeyValue, ClusterClosed, ClientClosed: as for
                `put`.
        """
        was_there: bool = self._command(kv_leases.revoke(lease_id(lease)), timeout).value
        return was_there


def lease_id(lease: int | Granted) -> int:
    """Return the id of a lease, which is given as an object or by its id."""
    return lease.id if isinstance(lease, Granted) else lease


def check_no_lease(lease: int | Granted) -> None:
    """Raise `OutOfBounds` if a key that has a ttl of its own was given a lease, too."""
    if lease:
        raise OutOfBounds("ttl", "given with a lease", "given alone: a lease has its own")


def grant_of(ttl: float) -> bytes:
    """Return the command that creates a lease; raise `OutOfBounds` if the ttl is out of its bounds."""
    if type(ttl) not in (int, float) or not 0 <= ttl <= kv_leases.MAX_TTL_MS:
        raise OutOfBounds("ttl", repr(ttl), "0.1 to 31536000 seconds")
    return kv_leases.grant(round(ttl * 1000))


def granted(result: Result) -> tuple[int, float]:
    """Return the id and ttl of a new lease from the store's result; raise `TooManyLeases` if it was refused."""
    if result.outcome == CROWDED:
        raise TooManyLeases(result.value)
    id, ttl_ms = result.value
    return id, ttl_ms / 1000


def check_kept(result: Result) -> None:
    """Raise `LeaseExpired` if the store's result says that there is no such lease."""
    if result.outcome == NO_LEASE:
        raise LeaseExpired(result.value)
