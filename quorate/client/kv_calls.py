"""The calls of a client or cluster that replicates the key-value store."""

from __future__ import annotations

from actors.arguments import as_bytes
from actors.client.deadline import Deadline
from actors.client.stale_read import StaleRead
from raft.driver.requests import LEASE, LINEARIZABLE
from raft.errors import InvalidConfig
from raft.machines import kv_commands
from raft.machines.kv import DONE

from .leases import Lease, LeaseCalls, check_no_lease
from .ranges import RangeCalls
from .transactions import TransactionCalls
from .watches import WatchCalls


class KeyValueCalls(TransactionCalls, LeaseCalls, RangeCalls, WatchCalls):
    """The calls of the key-value store.

    Keys and values are bytes; a str stands for its UTF-8 bytes. While the outcome of a write is in doubt, the write is
    sent again until the time is up. It takes effect only once.
    """

    def put(
        self,
        key: bytes | str,
        value: bytes | str,
        timeout: float = 5.0,
        *,
        lease: int | Lease = 0,
        ttl: float | None = None,
    ) -> None:
        """Store a value under a key.

        Args:
            key: 1 to 1024 bytes.
            value: 0 bytes to 1 MiB.
            timeout: seconds, 0 or more.
            lease: a lease or its id; the key is deleted when the lease ends. Without a lease the key stays, even if an
                earlier `put` attached it to one.
            ttl: seconds after which the key is deleted, 0.1 to 31,536,000 (a year); None for never. This grants a lease
                for this key alone. To renew it, or to share it between keys, call `grant` and pass the lease.

        Raises:
            LeaseExpired: the lease has ended, or never existed; nothing was stored.
            TooManyLeases: with a ttl, the store already has 100,000 leases; nothing was stored.
            OutOfBounds: the key or value is too short, too long, or neither bytes nor str; the ttl is out of its
                bounds, or was given with a lease; nothing was sent.
            InvalidConfig: the timeout is not a number of seconds.
            Unavailable: no leader accepted the command in time; it had no effect.
            OutcomeUnknown: a node accepted the command, but did not confirm it in time. It may still take effect, once.
                `SessionExpired` is a subclass.
            NotKeyValue: the cluster replicates another state machine.
            ClusterClosed, ClientClosed: the cluster or the client is closed.
        """
        command = kv_commands.put(as_bytes("key", key), as_bytes("value", value))
        if ttl is None and not lease:
            self._command(command, timeout)
            return
        deadline = Deadline(timeout)
        if ttl is not None:
            check_no_lease(lease)
            lease = self.grant(ttl, deadline.left_s)
        self.txn().put(key, value, lease=lease).commit(deadline.left_s)

    def get(self, key: bytes | str, timeout: float = 5.0, *, consistency: str = LINEARIZABLE) -> bytes | None:
        """Return the value of a key, or None if there is no such key.

        The read is linearizable: it returns the value at some moment during the call, and so reflects every write that
        was acknowledged before.

        Args:
            key: 1 to 1024 bytes.
            timeout: seconds, 0 or more.
            consistency: "linearizable" asks a majority whether the leader still leads. "lease" skips that while the
                leader holds a lease; see `LocalCluster.read` for the conditions.

        Raises:
            InvalidConfig: the timeout is not a number of seconds, or the consistency is neither of the two.
            OutOfBounds, Unavailable, NotKeyValue, ClusterClosed, ClientClosed: as for `put`.
        """
        if consistency not in (LINEARIZABLE, LEASE):
            raise InvalidConfig("consistency", consistency, f'"{LINEARIZABLE}" or "{LEASE}"; see get_stale')
        value: bytes | None = self._query(kv_commands.get(as_bytes("key", key)), timeout, consistency).value
        return value

    def get_stale(
        self, key: bytes | str, timeout: float = 5.0, *, node: str | int | None = None
    ) -> StaleRead[bytes | None]:
        """Return the value of a key on one node, and how old it may be.

        The node asks no other node. So this works at a node that is cut off, but it may miss writes that were
        acknowledged long ago.

            stale = cluster.get_stale("greeting")
            print(stale.value, stale.staleness_s)

        Args:
            key: 1 to 1024 bytes.
            timeout: seconds, 0 or more.
            node: the node to ask; any node when None.

        Raises:
            UnknownNode: there is no such node.
            OutOfBounds, InvalidConfig, Unavailable, NotKeyValue, ClusterClosed, ClientClosed: as for `put`.
        """
        query = kv_commands.get(as_bytes("key", key))
        self._check_key_value()
        stale = self.read_stale(query, timeout, node=node)
        return StaleRead(stale.value.value, stale.staleness_s)

    def delete(self, key: bytes | str, timeout: float = 5.0) -> bool:
        """Delete a key, and return whether it existed.

        Raises:
            OutOfBounds, InvalidConfig, Unavailable, OutcomeUnknown, NotKeyValue, ClusterClosed, ClientClosed: as for
                `put`.
        """
        return self._command(kv_commands.delete(as_bytes("key", key)), timeout).value is not None

    def cas(self, key: bytes | str, expected: bytes | str | None, value: bytes | str, timeout: float = 5.0) -> bool:
        """Store a value only if the key holds the expected one, and return whether it was stored (compare-and-set).

            if cluster.cas("owner", None, "me"):
                print("there was no owner before")

        Args:
            key: 1 to 1024 bytes.
            expected: the value that the key must hold; None if the key must not exist.
            value: the new value, 0 bytes to 1 MiB.
            timeout: seconds, 0 or more.

        Raises:
            OutOfBounds, InvalidConfig, Unavailable, OutcomeUnknown, NotKeyValue, ClusterClosed, ClientClosed: as for
                `put`.
        """
        expected = None if expected is None else as_bytes("expected", expected)
        command = kv_commands.cas(as_bytes("key", key), expected, as_bytes("value", value))
        return self._command(command, timeout).outcome == DONE
