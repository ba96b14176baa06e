"""Follows the committed log of the `releases` workload, and judges from outside when the window of T5 is open.

It never asks a member whether its state is certain. It knows which release each process runs, what is on the disks, how
each node has stopped, and which links were cut.
"""

from collections import defaultdict

import msgpack

from quorate.raft.entries import COMMAND
from quorate.transport_sim.world.checker_state import InvariantError
from tests.deploys.history import Window

STEPS = ("mark", "seal", "switch")
FAILED_TRANSFERS = 3  # after which a leader may put its own code in force
DELIVERY_S = 0.1  # by when a checksum has arrived over a sound link, and is in the notes


def step_of(entry):
    """Return the step of a switch that an entry is, or None."""
    is_step = entry.kind == COMMAND and entry.data.startswith(b"\x11")
    return STEPS[msgpack.unpackb(entry.data[1:])[0]] if is_step else None


def is_named_by(entry, machine):
    """Whether a switch puts a class in force."""
    return machine().__quorate__.release.own.matches(msgpack.unpackb(entry.data[1:])[1])


class Onlooker:
    """Fills in a `History`.

    Args:
        sites: those of the replicas.
        releases: by class, all releases so far.
        calls: by command, its method and number.

    Attributes:
        steps: how many steps of switches are committed.
        takeovers: how many switches are those of a leader that has failed to hand over.
    """

    def __init__(self, service, history, sites, releases, calls):
        self.steps = 0
        self.takeovers = 0
        self._service = service
        self._history = history
        self._sites = sites
        self._releases = releases
        self._calls = calls
        self._mark_index = 0  # of the latest committed mark
        self._fence_index = 0  # of the mark before the latest switch
        self._effect_index = 0  # see `may_contradict`
        self._length = 0
        self._broken_s = defaultdict(float)  # by host, or by link: when it last did not work
        self._marked_s = {}  # by term: when its leader appended its latest mark
        self._appended = {}  # by term: its leader's last index
        self._transfers = defaultdict(set)  # by term: those that its leader has begun
        self._windows = {}  # by the index and term of a seal
        self._stopping = defaultdict(dict)  # by site and run: the index that a clean stop must save
        self._noted = defaultdict(set)  # by site and its count of power losses: the entries whose records it has
        self._applied = {}  # by site and run: the last index that a holder has applied
        self._leaders = {}  # by call: the holder that has committed it, its run, and when

    def after_batch(self, site):
        self._note_faults()
        node = site.host.node
        if node.leading is not None:
            self._follow_appends(site)
            if node.transfer is not None:
                self._transfers[node.term].add(node.transfer)
        for index in range(self._history.commit_index + 1, node.log.commit_index + 1):
            self._commit(site, index)
        if site in self._sites and self._is_holder(site):
            self._follow_holder(site)

    def acknowledge(self, number):
        """Note who must have the checksum of a result that a caller has got."""
        if number not in self._leaders:
            return  # other code has committed it, which records nothing; a holder has answered a retry
        leader, run, power_losses, committed_s = self._leaders[number]
        if leader.host.starts != run or leader.runtime is None:
            return  # another member may have answered a retry
        _, index = self._history.commands[number]
        self._noted[leader, power_losses].add(index)
        notes = {site: self._noted[site, site.power_losses] for site in self._sites}

        def deliver():
            for site in self._reached(leader, committed_s - self._service.timeout_s):
                if site is not leader:
                    notes[site].add(index)

        self._service.scheduler.after(int(DELIVERY_S * 1e6), deliver)

    def note_jump(self, host):
        """To a node, a jump of its clock is a pause."""
        self._broken_s[host.id] = self._service.now_s()

    def note_lost_disk(self, site):
        self._stopping.pop(site, None)
        self._noted.pop((site, site.power_losses), None)

    def may_contradict(self, machines=()):
        """Whether members that all reach each other may be unable to replay what the code in force has done.

        Args:
            machines: their classes; by default, those that their sites have.
        """
        in_force = self._history.in_force
        running = [self._releases[each] for each in machines or [site.release for site in self._sites]]
        is_edited = any(each.factors != in_force.factors or {*in_force.fields} - {*each.fields} for each in running)
        has_tail = self._effect_index > max(map(self._saved_index, self._sites))
        return is_edited and has_tail and not any(map(self._is_holder, self._sites))

    def _note_faults(self):
        service = self._service
        now_s = service.now_s()
        held = [link for hold in service.network.holds if hold.kind != "duplicate" for link in hold.links]
        for link in [*service.network.cut, *held]:
            self._broken_s[frozenset(link)] = now_s
        for host in service.cluster.hosts:
            if host.actor is None or host.is_paused or service.network.network_conditions.drop:
                self._broken_s[host.id] = now_s

    def _follow_appends(self, site):
        node = site.host.node
        log = node.log
        self._marked_s.setdefault(node.term, self._service.now_s())  # it may continue with an earlier leader's mark
        for index in range(max(self._appended.get(node.term, 0), self._history.commit_index) + 1, log.last_index + 1):
            entry = log.entry(index)
            if entry.term == node.term and step_of(entry) == "mark":
                self._marked_s[node.term] = self._service.now_s()
            elif entry.term == node.term and step_of(entry) == "seal":
                self._windows[index, node.term] = self._window(site, index)
        self._appended[node.term] = log.last_index

    def _window(self, leader, index):
        """Return the entries that a leader's seal may leave to other code, if any."""
        reached = self._reached(leader, self._marked_s[leader.host.node.term])
        if any(map(self._is_holder, reached)):
            return None
        return Window(
            first=max(self._fence_index, *map(self._saved_index, reached)) + 1,
            last=index,
            releases=frozenset(self._releases[worker.release] for site in self._sites for worker in site.started),
            noted=frozenset().union(*[self._noted[site, site.power_losses] for site in reached]),
        )

    def _reached(self, leader, since_s):
        """Return the replicas that a leader could reach all the time."""
        self._note_faults()

        def broken_s(id):
            return max(self._broken_s[each] for each in (id, leader.host.id, frozenset((id, leader.host.id))))

        return [site for site in self._sites if site is leader or broken_s(site.host.id) < since_s]

    def _commit(self, site, index):
        history = self._history
        log = self._service.cluster.checker._log
        entry = site.host.node.log.entry(index)
        history.stamps_ms.append(entry.stamp_ms)
        for command in log.commands[log.commands_at[index - 1] : log.commands_at[index]]:
            if command in self._calls:
                method, number = self._calls[command]
                history.commands[number] = method, index
                if self._is_holder(site):
                    self._leaders[number] = site, site.host.starts, site.power_losses, self._service.now_s()
        step = step_of(entry)
        self.steps += step is not None
        if step == "mark":
            self._mark_index = index
        elif step == "seal" and (window := self._windows[index, entry.term]):
            history.windows.append(window)
            self._service.log(f"entries {window.first} to {index} have no holder")
        elif step == "switch":
            release = self._named_by(entry)
            if release is not history.in_force:  # otherwise it may only describe new queries, without a fence
                self._fence_index = self._mark_index
            history.switches[index] = release
            self.takeovers += len(self._transfers[entry.term]) >= FAILED_TRANSFERS
            self._service.log(f"entry {index} switches to {history.in_force}")
            self._service.seen["switches"] += 1

    def _named_by(self, entry):
        for machine, release in self._releases.items():
            if is_named_by(entry, machine):
                return release
        raise InvariantError("T5", f"entry {entry.index} switches to code that nobody has")

    def _is_holder(self, site):
        """Whether a site runs the code in force, and has the state with which that code began."""
        if site.runtime is None or site.host.actor is None:
            return False
        has_code = self._releases[site.holder.release].code == self._history.in_force.code
        return has_code and _snapshot_index(site) >= self._fence_index

    def _follow_holder(self, site):
        host = site.host
        applied_index = host.node.log.applied_index
        if len(host.machine.inner.trail) > self._length:
            self._length = len(host.machine.inner.trail)
            self._effect_index = applied_index
        self._follow_records(site, applied_index)
        if not site.runtime.state.ending:
            self._stopping[site][host.starts] = applied_index

    def _follow_records(self, site, applied_index):
        """A holder records what it applies: at once if it leads, and else soon, unless it stops first."""
        host = site.host
        run = site, host.starts
        first = max(self._applied.get(run, 0), _snapshot_index(site)) + 1
        self._applied[run] = applied_index
        noted = self._noted[site, site.power_losses]
        indexes = range(first, applied_index + 1)

        def write():
            self._note_faults()
            if host.starts == run[1] and self._broken_s[host.id] < applied_s:
                noted.update(indexes)

        applied_s = self._service.now_s()
        if not indexes or host.replay.replay.is_replaying:
            return
        if host.node.leading is not None:
            noted.update(indexes)
        else:
            self._service.scheduler.after(int(DELIVERY_S * 1e6), write)

    def _saved_index(self, site):
        """Return up to which entry a site has saved the state, or should have when it stopped cleanly."""
        left = [index for run, index in self._stopping[site].items() if run in site.clean_runs]
        return max([_snapshot_index(site), *left])


def _snapshot_index(site):
    return max((snapshot.index for snapshot, _ in site.host.disk.snapshots), default=0)
