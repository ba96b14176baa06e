"""The cluster under test as programs that embed a `Member` or an `AsyncMember`; see `member_host.py`.

They are killed and isolated like daemons. Writes, reads, transfers and membership changes are the members' own calls,
spread over them round robin, so most are forwarded. Only hand-numbered commands use the client port.
"""

from __future__ import annotations

import pickle
from collections import Counter
from itertools import count

from gevent import socket

from quorate.raft.changes import REMOVED
from quorate.raft.driver.requests import LINEARIZABLE
from tests.contract.blocking_client import BlockingClient
from tests.contract.daemons import DaemonCluster
from tests.contract.port import T


class MemberCluster(DaemonCluster):
    """Host programs on the loopback. `kind` names the class that they embed."""

    def __init__(self, folder, kind):
        self._kind = kind
        self._calls = count()
        self._in_flight = Counter()
        self._draining = set()
        self._outsiders = set()  # not added yet, removed, or without their disks
        super().__init__(folder)

    def _start(self, daemon):
        self._draining.discard(daemon.id)
        return daemon.start(program="tests.contract.member_host", options=("--kind", self._kind))

    # Clients

    def client(self):
        return _Client(self)

    def call(self, host, method, *args, **kwargs):
        """Have a host call a method of its member; with None, the next host that is in service."""
        host, connection = self.wait_until(lambda: self._connect(host), "a host takes the call")
        self._in_flight[host] += 1
        try:
            with connection, connection.makefile("rb") as answer:
                connection.sendall(pickle.dumps((method, args, kwargs)))
                connection.shutdown(socket.SHUT_WR)
                outcome = pickle.load(answer)
        finally:
            self._in_flight[host] -= 1
        if isinstance(outcome, Exception):
            raise outcome
        return outcome

    def _connect(self, host):
        if host is None:
            hosts = sorted(set(self.members).difference(self._draining, self._outsiders, self._silenced))
            host = hosts[next(self._calls) % len(hosts)]
        connection = socket.socket(socket.AF_UNIX)
        connection.settimeout(2 * T)
        try:
            connection.connect(f"{self._daemons[host].data}.socket")
        except FileNotFoundError, ConnectionRefusedError:  # it is starting
            connection.close()
            return None
        return host, connection

    # Members

    def _drain(self, *ids):
        """A host's callers die with it, so let them finish. Calls that others have forwarded to it stay in flight."""
        self._draining.update(ids)
        self.wait_until(lambda: not any(self._in_flight[id] for id in ids), f"the calls of {ids} have returned")

    def kill(self, *ids):
        self._drain(*ids)
        super().kill(*ids)

    def stop(self, id):
        self._drain(id)
        super().stop(id)

    def _transfer(self, to):
        return self.call(None, "cluster.transfer_leadership", to, T)

    def change(self, *changes):
        joining = {change.member for change in changes if change.address}
        self._outsiders |= joining
        self.call(None, "cluster.change_members", *changes, timeout=T)
        self._outsiders -= joining
        self._outsiders |= {change.member for change in changes if change.part == REMOVED}

    def lose_disk(self, id):
        self._outsiders.add(id)
        super().lose_disk(id)


class _Client(BlockingClient):
    """A read that names a member is that member's own call."""

    def __init__(self, cluster):
        self._call = cluster.call

    def propose(self, command, timeout):
        return self._call(None, "propose", command, timeout)

    def read(self, query, timeout, *, consistency=LINEARIZABLE, node=None):
        return self._call(node, "read", query, timeout, consistency=consistency)

    def read_stale(self, query, timeout, *, node=None):
        return self._call(node, "read_stale", query, timeout, node=node)
