"""Which clusters a service has had, who has asked for each, and which writes each has acknowledged."""

from quorate.actors.storage.ownership import CHARTER
from quorate.raft.quorum import majority
from quorate.runtime.membership.charter import Record
from quorate.runtime.options import AUTO
from quorate.runtime.ports import Source
from quorate.transport_sim.world.checker_state import InvariantError

from .commands import INIT, RECOVER, RESTORE, START_OVER

_ASKED_BY = {Source.SURVIVOR: RECOVER, Source.BACKUP: RESTORE, None: START_OVER}


class Accounts:
    """A cluster takes the place of another only if a command has asked for that. Nothing else may lose a write.

    Attributes:
        clusters: their ids, in the order in which they began.
        causes: by id, what has asked for each.
    """

    def __init__(self, service, commands, dns):
        self.clusters = []
        self.causes = {}
        self._service = service
        self._commands = commands
        self._dns = dns
        self._used = []  # the commands that have had their cluster
        self._acknowledged = {}  # by cluster

    def begin(self, site, holders):
        """Check a cluster that has just committed its id. `holders` are the replicas with an earlier one's data."""
        service = self._service
        cluster = site.host.node.configuration.cluster
        cause = self._cause(site, service.machines.renewals.sources.get(cluster), holders)
        service.log(f"{site.host.id} begins cluster {cluster:x}, by {cause}")
        service.seen[f"{'later' if self.clusters else 'first'} clusters by {cause}"] += 1
        self.clusters.append(cluster)
        self.causes[cluster] = cause
        self._acknowledged[cluster] = set()

    def _cause(self, site, source, holders):
        """Return what has asked for a new cluster."""
        host = site.host
        is_first = source is None and not holders
        wanted = [_ASKED_BY[source], *[INIT] * is_first]
        command = self._command_behind(site)
        if command is not None and command.words in wanted:
            self._used.append(command)
            self._check_nothing_is_left_behind(host, command)
            return command.words
        if not (is_first and site.join == AUTO):
            beside = f"a second cluster beside that of {holders}" if holders else "a cluster"
            raise InvariantError("M23", f"{host.id} begins {beside}, which nobody has asked for")
        return "join=auto"

    def _command_behind(self, site):
        """Return the command whose charter a replica carries out; None if there is none, or it has had its cluster."""
        charter = Record.decode(site.files.get(CHARTER, "")).lineage.charter
        unused = [each for each in self._commands.started if each.dns is self._dns and each not in self._used]
        return next((each for each in unused if charter in each.charters), None)

    def _check_nothing_is_left_behind(self, host, command):
        """Check that a recovery continues from the most advanced survivor."""
        if command.words != RECOVER:
            return
        inherited = set(self._service.cluster.checks.of(host).checker.commands)
        for address, (cluster, applied) in command.survivors.items():
            if self.clusters[-1:] == [cluster] and (lost := applied - inherited):
                raise InvariantError("M9", f"the recovery from {host.id} loses {sorted(lost)}, which {address} had")

    def acknowledge(self, command, seats):
        """Record a write whose call has returned."""
        checks = self._service.cluster.checks.by_id
        for cluster in self.clusters:  # the oldest that has it, since later ones may have inherited it
            checker = checks.get(cluster, checks[0]).checker
            if command in checker.commands:
                break
        else:
            raise InvariantError("S5", f"{command!r} is acknowledged, but no cluster has committed it")
        disks = checker.disks_with(checker.commands.index(command) + 1)
        if len(disks) < majority(seats):
            raise InvariantError("M22", f"{command!r} is acknowledged on too few disks for {seats} seats: {disks}")
        self._acknowledged[cluster].add(command)
        self._service.seen["acknowledged writes"] += 1
        self._service.seen["writes that a replaced cluster acknowledges"] += cluster != self.clusters[-1]

    def why_incomplete(self, host):
        """Return the writes that a member lacks, although no command has asked for their loss."""
        since = self.clusters.index(host.node.configuration.cluster)
        acknowledged = set().union(*(self._acknowledged[cluster] for cluster in self.clusters[since:]))
        missing = acknowledged - set(host.machine.commands)
        return missing and f"{host.id} lacks the acknowledged writes {sorted(missing)}"
