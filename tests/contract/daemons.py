"""The cluster under test as real daemons: `quorate serve` processes that communicate over ZeroMQ, and a real client.

Cutting links on the loopback needs privileges, so a member is isolated with SIGSTOP. Clients cannot reach it either,
so a test can query only the members that it has not isolated. Starting processes is the slowest part, so one cluster
serves many tests: after each it is repaired to three voters, not necessarily the same ones.
"""

from __future__ import annotations

import os
import shutil
import signal

from quorate import Client
from quorate.raft.changes import LEARNER, VOTER, Change
from quorate.raft.errors import OutcomeUnknown
from tests.contract.local import RealTime, apply_in_session, close_session, open_session
from tests.contract.port import SNAPSHOT_ENTRIES, TAIL_ENTRIES, Capability, Cluster, Seen, T
from tests.support.daemon_cluster import Daemons
from tests.support.keyring import Keyring
from tests.support.machines import CountingStore

ELECTION_TIMEOUT_MS = 400
OPTIONS = (
    "--machine",
    "tests.support.machines:CountingStore",
    "--election-timeout-ms",
    ELECTION_TIMEOUT_MS,
    "--heartbeat-interval-ms",
    40,
    "--snapshot-entries",
    SNAPSHOT_ENTRIES,
    "--snapshot-tail-entries",
    TAIL_ENTRIES,
)
MAXIMUM = 12  # members of one cluster, those that are gone too
CLIENT = "tester"


class DaemonCluster(RealTime, Cluster):
    """Daemons on the loopback.

    Args:
        folder: where their data, logs and keys are.
        encrypted: whether all of them, and the clients, have keys (CURVE).
    """

    capabilities = frozenset({Capability.KEEPS_REMOVED})
    poll_s = None  # each poll is a request to every daemon

    def __init__(self, folder, encrypted=False):
        super().__init__()
        self.election_timeout_s = ELECTION_TIMEOUT_MS / 1000
        self._folder = folder
        self._keyring = _keyring(folder) if encrypted else None
        self._cluster = Daemons(folder, self._options)
        self._daemons = self._cluster.members
        for daemon in self._daemons.values():
            daemon.arguments += ["--join", "false"]  # the suite adds and removes members itself
        self._silenced = []
        self._clients = []
        self._client_of_all = None
        try:
            for daemon in self._daemons.values():
                self._start(daemon)
        except BaseException:
            self.discard()
            raise

    def _options(self, id):
        if self._keyring is None:
            return OPTIONS
        return (*OPTIONS, "--key-file", self._folder / f"{id}.key", "--allow-list", self._keyring.path)

    def _start(self, daemon):
        return daemon.start()

    def tidy(self):
        voters = self.leading().voters
        for id, daemon in self._daemons.items():
            if id not in voters:
                daemon.close()
        for client in self._clients:
            client.close()
        self._clients.clear()

    def close(self):
        """Ends it; nothing that went wrong in a daemon may have shown as a traceback."""
        self.discard()
        told = {id: daemon.logged for id, daemon in self._daemons.items()}
        assert [id for id, text in told.items() if "Traceback" in text] == [], told

    def discard(self):
        """Ends it without a look."""
        for client in [*self._clients, self._client_of_all]:
            if client is not None:
                client.close()
        self._cluster.close()

    # Clients

    def client(self):
        client = self._connected()
        self._clients.append(client)
        return client

    def _connected(self):
        running = [daemon for daemon in self._daemons.values() if daemon.runs]
        endpoints = [daemon.client_address for daemon in running]
        if self._keyring is None:
            return Client(endpoints, machine=CountingStore)
        keys = self._keyring.keys
        server_keys = [keys[daemon.id].public for daemon in running]
        return Client(endpoints, machine=CountingStore, keys=keys[CLIENT], server_keys=server_keys)

    @property
    def _admin(self):
        """The client of the cluster itself."""
        if self._client_of_all is None:
            self._client_of_all = self._connected()
        return self._client_of_all

    def open_session(self):
        return open_session(self._admin._core.requester)

    def apply_in_session(self, session, sequence, command):
        return apply_in_session(self._admin._core.requester, session, sequence, command)

    def close_session(self, session):
        close_session(self._admin._core.requester, session)

    # Members

    @property
    def members(self):
        return tuple(self._daemons)

    def runs(self, id):
        return self._daemons[id].runs

    def look_at(self, id):
        if id in self._silenced or not self.runs(id):
            return None
        status = self._daemons[id].status
        return Seen.of(status) if status else None

    def kill(self, *ids):
        for id in ids:
            self._daemons[id].kill()

    def restart(self, *ids):
        for id in ids:
            self._start(self._daemons[id])

    def stop(self, id):
        assert self._daemons[id].stop() == 0

    def silence(self, *ids):
        for id in ids:
            self._daemons[id].signal(signal.SIGSTOP)
        for id in ids:  # a process's other threads keep running until its main thread has taken the signal
            os.waitpid(self._daemons[id].process.pid, os.WUNTRACED)
        self._silenced += ids

    def cut(self, sender, receiver):
        raise AssertionError(f"daemons cannot: {Capability.CUTS_LINKS.value}; a test must say that it needs it")

    def heal(self):
        for id in self._silenced:
            if self.runs(id):
                self._daemons[id].signal(signal.SIGCONT)
        self._silenced.clear()

    def transfer(self, to):
        while True:
            try:
                return self._transfer(to)
            except OutcomeUnknown:  # whoever was asked has gone down
                if self.wait_for_leader() == to:
                    return to

    def _transfer(self, to):
        return self._admin.cluster.transfer_leadership(to, timeout=T)

    def add(self, *, learner=False):
        assert len(self._daemons) < MAXIMUM
        daemon = self._start(self._cluster.joiner(f"n{len(self._daemons) + 1}"))
        incarnation = self.wait_until(lambda: daemon.status.get("incarnation"), f"{daemon.id} can be added")
        self.change(Change(daemon.id, LEARNER if learner else VOTER, daemon.address, int(incarnation, 16)))
        if self._client_of_all is not None:
            self._client_of_all.close()
            self._client_of_all = None  # the next one knows it too
        return daemon.id

    def change(self, *changes):
        self._admin.cluster.change_members(*changes, timeout=T)

    def lose_disk(self, id):
        shutil.rmtree(self._daemons[id].data)
        self._terms.pop(id, None)


def _keyring(folder):
    """Keys for as many members as there will be, and for a client that may do everything."""
    ids = [f"n{number}" for number in range(1, MAXIMUM + 1)]
    keyring = Keyring(folder, ids)
    keyring.add(CLIENT, CLIENT, "client admin")
    keyring.write()
    for id in ids:
        keyring.keys[id].save(folder / f"{id}.key")
    return keyring
