"""Daemons that restart at other addresses."""

from quorate.client.client import Client
from tests.support.daemons import Daemon, free_ports

QUICK = ("--election-timeout-ms", "500", "--heartbeat-interval-ms", "100")


class Cluster:
    """Daemons by id, and what clients of them need."""

    def __init__(self, daemons, keys=None):
        self.daemons = {daemon.id: daemon for daemon in daemons}
        self.keys = keys

    def options(self, id):
        if self.keys is None:
            return QUICK
        return (*QUICK, "--allow-list", self.keys.allowed, "--key-file", self.keys.folder / id)

    @property
    def members(self):
        return members_of(self.daemons.values())

    def client(self):
        endpoints = [daemon.client_address for daemon in self.daemons.values()]
        if self.keys is None:
            return Client(endpoints)
        return Client(
            endpoints,
            keys=self.keys.pairs["ann"],
            server_keys=[self.keys.pairs[id].public for id in self.daemons],
        )

    def is_known(self):
        """Whether every member has the addresses of all as they are."""
        wanted = {id: daemon.address for id, daemon in self.daemons.items()}
        return all(known(daemon) == wanted for daemon in self.daemons.values())


def members_of(daemons):
    return ",".join(f"{daemon.id}={daemon.address}" for daemon in daemons)


def known(daemon):
    return daemon.status.get("configuration", {}).get("addresses")


def elsewhere(daemon, members=None, address=None, options=()):
    """The same member with its disk, at other ports."""
    ports = free_ports(3)
    if address is not None:
        ports[0] = address.rpartition(":")[2]
    moved = Daemon(daemon.id, daemon.data.parent, ports, "", options)
    moved.arguments += ["--peers", members] if members else []
    return moved
