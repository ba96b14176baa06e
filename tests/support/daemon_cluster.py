"""A cluster of real daemons on the loopback interface."""

import shutil
import signal
from contextlib import suppress

from quorate import Client, OutcomeUnknown, TransferFailed, TransferRefused
from tests.support.daemons import Daemon, free_ports, leader_of, ready
from tests.support.waiting import T, until

IDS = ("n1", "n2", "n3")


class Daemons:
    """Three initial members, not started. Methods that take ids apply to these three if none is given.

    Args:
        folder: where data directories and logs are.
        options: more of each member's command line, or a function that returns them for an id.
        programs: the release that runs a member, by id; the working tree runs the others.

    Attributes:
        members: the daemons by id, at their current addresses.
    """

    def __init__(self, folder, options=(), programs=()):
        self.folder = folder
        self.programs = dict(programs)
        self.members = {}
        self._options = options if callable(options) else lambda id: options
        self._created = []
        self._log_offsets = {}
        folder.mkdir(exist_ok=True)
        self.move()

    # Hosts and disks

    def member(self, id, ports, peers="", *options):
        """Return a daemon that closes with the cluster. It has the disk of any earlier one with its id."""
        daemon = Daemon(id, self.folder, ports, peers, (*options, *self._options(id)))
        self._created.append(daemon)
        return daemon

    def move(self, *ids, ports=()):
        """Give stopped members new addresses, and a `--peers` that lists them. Other members are not notified.

        Args:
            ports: the peer, client and HTTP ports of each; free ones by default.
        """
        ids = ids or IDS
        assert not any(self.members[id].runs for id in ids if id in self.members)
        for id, own in zip(ids, ports or [free_ports(3) for _ in ids], strict=True):
            self.members[id] = self.member(id, own)
        for id in ids:
            self.members[id].arguments += ["--peers", self.peers]

    def never_join(self):
        """From their next start on, let the members bootstrap with a majority, and wait for an operator otherwise."""
        for member in self.members.values():
            member.arguments.append("--no-join")

    def lose_disk(self, *ids):
        for id in ids or IDS:
            self.members[id].close()
            shutil.rmtree(self.members[id].data)

    def ports(self, id):
        member = self.members[id]
        return [int(address.rpartition(":")[2]) for address in (member.address, member.client_address, member.http)]

    @property
    def peers(self):
        return ",".join(f"{id}={self.members[id].address}" for id in IDS)

    @property
    def endpoints(self):
        return ",".join(member.client_address for member in self.members.values())

    # Processes

    def start(self, *ids):
        for id in ids or IDS:
            member, program = self.members[id], self.programs.get(id)
            self._log_offsets[id] = member.log.stat().st_size if member.log.exists() else 0
            member.start(**(program.launch if program else {}))

    def joiner(self, id):
        """Return a new member, not started, that will wait to be added."""
        self.members[id] = self.member(id, free_ports(3), "", "--join")
        return self.members[id]

    def stop(self, *ids):
        """Stop members gracefully, all at the same time."""
        stopping = [self.members[id] for id in ids or IDS]
        for member in stopping:
            member.signal(signal.SIGTERM)
        codes = [member.wait() for member in stopping]
        assert codes == [0] * len(stopping), f"exit codes: {codes}"

    def kill(self, *ids):
        for id in ids or IDS:
            self.members[id].kill()

    def close(self):
        for daemon in self._created:
            daemon.close()

    # What they report

    def ready(self, *ids):
        """Wait until members are ready; fail at once if one exits."""
        for id in ids or IDS:
            ready(self.members[id])

    def leader(self):
        return leader_of(self.members.values())

    def hand_over(self, id):
        with Client(self.endpoints) as client:
            hand_over(client, self.members.values(), self.members[id])

    def knows_addresses(self):
        """Whether every member has the current addresses of all."""
        current = {id: member.address for id, member in self.members.items()}
        return all(member.known_addresses == current for member in self.members.values())

    def log(self, id):
        """What a member has logged since its last start."""
        return self.members[id].log.read_bytes()[self._log_offsets[id] :].decode()


def hand_over(client, daemons, target):
    """Make one of the daemons the leader. On a busy machine, a transfer can time out or meet an election."""

    def leads():
        if leader_of(daemons) is target:
            return True
        with suppress(TransferRefused, TransferFailed, OutcomeUnknown):
            # One without the code in force passes the lead on at once, so a poll would rarely see it lead.
            return client.cluster.transfer_leadership(target.id, T) == target.id
        return False

    until(leads, f"does {target.id} lead")


def trio(folder, options=()):
    """The members of a new cluster, for tests that start and close each one themselves."""
    return list(Daemons(folder, options).members.values())
