"""Reads of the cache under a lease, beside writes from everywhere and under every fault (L6, J3)."""

from contextlib import nullcontext, suppress
from functools import partial
from unittest.mock import patch

from quorate.actors.client.deadline import Deadline
from quorate.actors.storage.marks import Marks
from quorate.client.connections import cluster
from quorate.member.sharing import cache_feed
from quorate.raft.changes import LEARNER, REMOVED, VOTER, Change
from quorate.raft.entries import CONFIGURATION
from quorate.raft.errors import QuorateError
from quorate.raft.machines import kv_quota
from quorate.raft.machines.kv import KeyValue
from quorate.raft.members.read_leases import LeaseGrant, LeaseRelease, LeaseRequest
from quorate.raft.members.timekeeper import ClockNote
from quorate.raft.messages import Append, SnapshotChunk
from quorate.runtime.options import AUTO
from quorate.transport_sim.faults import partitions
from quorate.transport_sim.faults.blows import ask_for_snapshot, delay_work
from quorate.transport_sim.faults.states import Work
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.network import NetworkConditions
from tests.service.client import ClientProcess, SimNodeConnection, client_address
from tests.service.worker import Worker
from tests.service.workload import Step, Workload
from tests.workers.queues import seed_queues
from tests.workers.releases import First
from tests.workers.scripts import result

from .history import KEYS, PAGE_KEYS, SESSION_KEYS, History
from .holds import LEASE_MS, Holds
from .programs import LEASE_LEVEL, OUTAGE_TTL_S, TIMEOUT_S, Readers, Writers

LEASE_S = LEASE_MS / 1000
READ_S = 0.03  # the mean time between two reads of a process, besides those that follow a write or an expiry
WRITE_S = 0.15  # between two writes in the service, besides those of the steps
MAX_WRITES = 8  # in flight
BUDGET_BYTES = 5000  # evicts a page now and then, and makes a use worth reporting again after any other
SHORT_HOLD_S = 0.1  # no reply waits this long for an acknowledgement, in a calm cluster
TRAPS = "lock", "listen", "welcome", "hello", "shut down", "release", "cache_wanted", "cache_begin", "cache", "results"


def _ignore(error, answer):
    pass


class _DeletedMarks(Marks):
    is_in_place = False


class Cache(Workload):
    """Runs alone. Random faults seldom fall within one lease of each other, so most steps aim several at once."""

    has_harsh_steps = True

    @classmethod
    def prepare(cls, plan, rng):
        plan.machine = rng.pick((KeyValue,) * 7 + (First,))
        plan.max_workers = 3 if plan.members == 1 else 2
        plan.join = AUTO
        plan.pauses = (0, 0.05, 0.3, 0.5)
        plan.poll_s = 0.02
        drift_ppm = rng.pick((10_000, 10_000, 100_000))
        plan.config |= {"max_clock_drift_ppm": drift_ppm, "heartbeat_interval_ms": rng.pick((100, 100, 130))}
        plan.config |= {"snapshot_entries": rng.pick((10, 10_000, 10_000)), "snapshot_tail_entries": rng.pick((0, 2))}
        if "drift" in plan.kinds:
            plan.drifts_ppm = {id: rng.pick((-drift_ppm, drift_ppm)) for id in plan.ids}
        if "busy" in plan.kinds:
            plan.busy = rng.pick((0, 0, 0.3))
            plan.slow_restores = rng.pick((0, 0.3))
        if plan.members in (3, 5) and rng.happens(0.1):
            plan.witnesses = plan.ids[-1:]
        elif rng.happens(0.05):
            plan.programs = dict.fromkeys(plan.ids, LEASE_LEVEL) | {rng.pick(plan.ids): LEASE_LEVEL - 1}

    def __init__(self, service):
        super().__init__(service)
        self._own_rng = rng = service.rng.fork("cache")
        skew_ms = rng.pick((0, 30))
        for host in service.cluster.hosts:
            host.wall.skew_ms = rng.between(0, skew_ms)
        drift = service.plan.config["max_clock_drift_ppm"] / 1e6
        self._history = History(service, drift, skew_ms / 1000, self._read_at_expiry)
        self._holds = Holds(service)
        self._readers = Readers(service, self._history)
        self._writers = Writers(service, self._history, self._holds, self._readers)
        self._clients = []
        self._disturbed_until_s = 0
        self._is_quiet = False  # whether only a step writes
        self._removed = set()  # the hosts whose removal was asked for, until they have a new disk or it has failed
        limits = {
            "MESSAGE_KEYS": rng.pick((1, 2, cache_feed.MESSAGE_KEYS)),
            "MESSAGE_BYTES": rng.pick((20, cache_feed.MESSAGE_BYTES)),
            "MAX_UNSENT_KEYS": rng.pick((3, cache_feed.MAX_UNSENT_KEYS, cache_feed.MAX_UNSENT_KEYS)),
        }
        service.enter_context(patch.multiple(cache_feed, **limits))
        service.enter_context(patch.object(cluster, "NodeConnection", SimNodeConnection))
        service.callback(self._end_clients)
        seed_queues(service)
        for site in service.sites.values():
            site.keywords["client_peers"] = {id: client_address(id) for id in service.sites}

    def start(self):
        service = self.service
        if self._own_rng.happens(0.3):
            self._clients.append(ClientProcess(service, "client", service.deployed))
        self._read_repeatedly()
        service.settle()
        if len(service.deployed) in (2, 4) and self._own_rng.happens(0.7):
            self._change(service.sites[service.deployed[-1]], LEARNER)
        self._write(self._writers.set_many)
        self._write_repeatedly()

    def begin(self, worker):
        """Until one of its processes reads, an owner marks nothing. That matters after a takeover."""
        delay_s = worker.rng.pick((0, LEASE_S, LEASE_S) if worker.site.launches > 1 else (0, 0, 0, 0.1))
        worker.loop.call_later(delay_s, partial(self._readers.add, worker))

    def after_batch(self, site):
        self._holds.after_batch(site.host)

    def excuses(self, worker, error):
        return worker.site.host.id in self._removed

    def _end_clients(self):
        for client in self._clients:
            client.vanish()

    # Reads and writes

    def _read_repeatedly(self):
        self._readers.read_some()
        self._holds.check()
        if not self.service.is_ending:
            self._after(2 * READ_S * self._own_rng.unit(), self._read_repeatedly)

    def _read_at_expiry(self, key, at_s):
        left_s = at_s - self.service.now_s()
        if 0 < left_s < 2:
            for offset_s in (-1e-5, 1e-5):
                self._after(left_s + offset_s, self._readers.read_everywhere, key)

    def _write_repeatedly(self):
        if not self.service.is_ending:
            if not self._is_quiet:
                self._write()
            self._after(2 * WRITE_S * self._own_rng.unit(), self._write_repeatedly)

    def _write(self, action=None, site=None):
        """Begin a write: in any process, or in one on a certain host."""
        workers = [each for each in (site or self.service).workers if each.is_open and not each.is_frozen]
        processes = workers if site else workers + self._clients
        if processes and (site or len(self._writers.pending) < MAX_WRITES):
            self._writers.start(self._own_rng.pick(processes), action)

    def _write_at_leader(self, action=None):
        if leader := self._leader():
            self._write(action or self._writers.set_for_ever, leader)

    def _keep_writing(self, seconds, pause_s=0.06):
        until_s = self.service.now_s() + seconds
        while self.service.now_s() < until_s:
            self._write_at_leader()
            self.service.run(pause_s)

    def before_step(self):
        for _ in range(self._rng.between(0, 3)):
            self._write()

    # Steps

    def steps(self):
        steps = [Step("crash", take) for take in (self._kill_owner, self._kill_owner, self._cut_power, self._stop_all)]
        steps += [Step("pause", self._freeze), Step("worst-moment", self._trap)]
        steps += [Step("rolling-restart", take) for take in (self._replace_worker, self._stop_gracefully)]
        steps += [Step("rolling-restart", self._upgrade)] * 10 * (not self._has_leases())
        steps += [Step("disk-error", self._delete_marks), Step("slow-disk", self._stall_disk)]
        steps += [Step("latency", self._use_sessions), Step("latency", self._change_ttl_by_id)]
        if len(self.service.deployed) == 1:
            return steps
        cuts = self._isolate_reader, self._isolate_reader, self._partition, self._depose, self._depose, self._lag
        delays = self._send_snapshot, self._send_snapshot, self._grant_ahead_of_log, self._disturb_leases
        steps += [Step("partition", take) for take in cuts] + [Step("latency", take) for take in delays]
        steps += [Step("drop", self._degrade), Step("transfer", self._transfer_without_reader)]
        changes = [self._remove_reader] * 3 + [self._remove_leader, self._reseat, self._lose_disk_at_takeover]
        # Without the member of the last release, the level would rise, and that member could not return.
        may_change = self._has_leases() and not self.service.plan.witnesses
        return steps + [Step("membership", take) for take in changes] * may_change

    def faults(self):
        faults = {"crash": Worker.kill, "pause": self._freeze_worker, "rolling-restart": Worker.close}
        actions = self.service.blows.actions() | {kind: partial(self._hit, fault) for kind, fault in faults.items()}
        return {name: partial(self._strike, action) for name, action in actions.items()}

    def _strike(self, action, aim):
        self._disturb_for(aim.lasts_us / 1e6)
        action(aim)

    def _hit(self, fault, aim):
        worker = aim.process or self.service.sites[aim.host.id].holder
        if worker is not None and worker.lifecycle.process is not None and worker.is_alive:
            fault(worker)

    # Faults of processes

    def _kill_owner(self, site=None):
        """Its workers keep their lease while the next owner acknowledges entries. Their loops may not even notice."""
        site = site or self._site()
        if len(site.workers) < 2 and (worker := site.start()).is_open:
            self._readers.add(worker)
            self.service.run(LEASE_S / 3)
        if site.holder is None:
            return
        for worker in site.workers:
            if worker is not site.holder and self._rng.happens(0.8):
                self._freeze_worker(worker)
        site.holder.kill()
        self.service.run(0)
        site.start()
        self._keep_writing(LEASE_S / 2, 0.04)

    def _cut_power(self):
        self._site().lose_power()

    def _stop_all(self):
        """Let a TTL end during or after a downtime, which only the wall clocks can tell."""
        service = self.service
        expiry_s = service.now_s() + OUTAGE_TTL_S
        self._write_at_leader(self._writers.set_for_an_outage)
        service.run(0.03)
        for site in service.deployed_sites:
            site.lose_power()
        service.run(self._rng.pick((0.1, 0.3, 2)))
        if service.now_s() > expiry_s:  # the next leader then serves for a while before it knows of the downtime
            self._hold(partitions.between(*[[id] for id in service.deployed]), [ClockNote], 2.5 * service.timeout_s)
        service.settle()
        if service.now_s() < expiry_s and (follower := self._follower()):
            service.run(max(0, expiry_s - 0.02 - service.now_s()))
            self._isolate(follower, LEASE_S)  # from the entry that removes the key
            service.run(LEASE_S)

    def _freeze(self):
        site = self._site()
        if site.workers:
            self._freeze_worker(site.holder if site.holder and self._rng.happens(0.6) else self._rng.pick(site.workers))
            self._keep_writing(LEASE_S, 0.1)

    def _freeze_worker(self, worker):
        if not worker.is_frozen:
            worker.freeze(worker.rng.pick((0.3, 0.8, 1.5, 3)) * LEASE_S)

    def _trap(self):
        site = self._site()
        for _ in range(2):
            site.traps[self._rng.pick(TRAPS)] = self._rng.pick((Worker.kill, self._freeze_worker, Worker.close))
        self._replace_worker(site)

    def _replace_worker(self, site=None):
        site = site or self._site()
        old = site.workers
        site.options += self._rng.happens(0.3)  # the owner then hands the member over
        site.start()
        if old and (worker := self._rng.pick(old)).is_open:
            self._rng.pick((Worker.close, Worker.close, Worker.kill))(worker)

    def _upgrade(self):
        programs = self.service.cluster.programs
        site = min(self.service.deployed_sites, key=lambda each: programs.config(each.host.id).feature_level)
        site.lose_power()
        programs.replace_all(dict.fromkeys(self.service.deployed, LEASE_LEVEL))
        site.deploy()
        self.service.seen["upgrades to leases"] += 1

    def _stall_disk(self):
        """Entries wait in memory, unmarked, and the followers may commit those of a leader."""
        self._stall(self._site(), LEASE_S)
        self._keep_writing(LEASE_S)

    def _delete_marks(self):
        """The owner notices at its next renewal, and may fail to make new ones at first."""
        site = self._site()
        self._calm_down()
        directory = self.service.machines.directory(site.host)
        if (marks := directory.marks()) is None:
            return
        self.service.log(f"the marks of {site.host.id} are deleted")
        self.service.seen["marks that are deleted"] += 1
        marks.__class__ = _DeletedMarks
        directory._marks = None
        with (
            patch.object(directory, "new_marks", side_effect=OSError("full"))
            if self._rng.happens(0.3)
            else nullcontext()
        ):
            self._keep_writing(LEASE_S / 2, 0.05)
        self._kill_owner(site)

    def _change_ttl_by_id(self):
        """These commands name no key, so only their leases tell what they change."""
        self._write_at_leader(self._writers.set_for_an_outage)
        for _ in range(2):
            self.service.run(0.03)
            self._write_at_leader(self._writers.end_or_renew_lease)

    # Faults of the network

    def _isolate_reader(self):
        """Let a lease run out, while a reply waits for that."""
        if follower := self._follower():
            self.service.run(self._rng.unit() * LEASE_S / 3)
            self._isolate(follower, 1.3 * LEASE_S)
            self._write_at_leader()
            self._write_at_leader(self._writers.set)
            self.service.run(1.1 * LEASE_S)

    def _partition(self):
        ids = self.service.deployed
        victim = self._site().host.id
        shapes = partitions.one_way(self._rng, ids, victim), partitions.split(self._rng, ids, victim, victim)
        self._cut(self._rng.pick(shapes), self._rng.pick((0.5, 1.5, 3)) * LEASE_S)

    def _degrade(self):
        seconds = 2 * LEASE_S
        self.service.log("the network degrades")
        self.service.degrade_network(drop=self._rng.pick((0, 0.1, 0.3)), reorder=0.3)
        self._disturb_for(seconds)
        self._after(seconds, setattr, self.service.network, "network_conditions", NetworkConditions())

    def _disturb_leases(self):
        """Deliver the leases' messages late, twice or not at all."""
        links = partitions.around(self._site().host.id, self.service.deployed)
        types = self._rng.shuffle((LeaseRequest, LeaseGrant, LeaseRelease))[: self._rng.between(1, 3)]
        kind = self._rng.pick(("latency", "duplicate", "reorder", "drop"))
        self._hold(links, types, self._rng.pick((0.3, 0.6, 1.5)) * LEASE_S, kind)

    def _depose(self):
        """Have the others elect a leader at once, while the old one still grants leases."""
        leader = self._leader()
        if leader is None:
            return
        others = [site.host for site in self.service.deployed_sites if site is not leader]
        if self._rng.happens(0.6):
            self._cut({(host.id, leader.host.id) for host in others}, 2.5 * LEASE_S)
            leader.host.transfer(None, _ignore)
        else:
            self._isolate(leader, 2.5 * LEASE_S)
            for host in others:
                host.report_peer_down(leader.host.id)
        self._write_at_next_leader(leader)
        self.service.run(1.2 * LEASE_S)

    def _transfer_without_reader(self):
        """Elect a leader that has never heard of a lease."""
        if follower := self._follower():
            self._isolate(follower, 1.3 * LEASE_S)
            self._transfer(follower)

    def _transfer(self, absent):
        leader = self._leader()
        if leader is None:
            return
        voters = [id for id in leader.host.node.configuration.voters if id not in (leader.host.id, absent.host.id)]
        if voters:
            self.service.log(f"{leader.host.id} hands over")
            leader.host.transfer(self._rng.pick(voters), _ignore)
            self._write_at_next_leader(leader)
            self.service.run(LEASE_S / 3)

    def _write_at_next_leader(self, old):
        self._run_until(lambda: self._leader() not in (None, old), LEASE_S)
        self._write_at_leader()

    def _send_snapshot(self):
        """Have a host with a lease acknowledge a write by installing a snapshot."""
        leader, follower = self._leader(), self._follower()
        if follower is None:
            return
        self._hold({(leader.host.id, follower.host.id)}, [Append], 0.04, "drop")
        follower.host.restoring_us = self._rng.pick((None, 50_000))
        self._after(LEASE_S, setattr, follower.host, "restoring_us", None)
        for _ in range(3):
            self._write_at_leader()
        self.service.run(0.015)
        if leader.runtime is not None:
            ask_for_snapshot(leader.host)
            self._write_at_leader()
        self.service.run(LEASE_S / 2)

    def _grant_ahead_of_log(self):
        """Let a write finish while a host has no lease, and then grant it one before it gets that entry."""
        leader, follower = self._leader(), self._follower()
        if follower is None:
            return
        for seconds in (1.7 * LEASE_S, LEASE_S / 2):  # the first lag ends its lease, and it catches up in between
            self._hold({(leader.host.id, follower.host.id)}, [Append], seconds)
            self._write_at_leader(self._writers.set_many)
            self.service.run(seconds + 0.01)

    # Changes of the membership

    def _reseat(self):
        leader, site = self._leader(), self._site()
        if leader is not None and not self._why_not_seated():
            voters = leader.host.node.configuration.voters
            self._change(site, LEARNER if site.host.id in voters and len(voters) > 1 else VOTER)

    def _remove_reader(self):
        """Remove a member that still has a lease, and perhaps elect a leader that does not know it."""
        follower = self._follower()
        if follower is None or self._why_not_seated():
            return
        self._isolate(follower, 1.3 * LEASE_S)
        self._removed.add(follower.host.id)
        outcome = self._change(follower, REMOVED)
        self._run_until(lambda: outcome, LEASE_S / 3)
        if self._rng.happens(0.7):
            self._transfer(follower)
        self._write_at_leader()
        self.service.run(LEASE_S)

    def _remove_leader(self):
        """Its own host keeps a lease that it has granted itself. Or any member leaves by itself."""
        leader, site = self._leader(), self._site()
        if self._why_not_seated() or len(leader.host.node.configuration.voters) < 2:
            return
        if self._rng.happens(0.5) or site.runtime is None:
            self._removed.add(leader.host.id)
            self._change(leader, REMOVED)
        else:
            self._removed.add(site.host.id)
            site.holder.loop.call_soon(partial(site.holder.loop.spawn, partial(self._leave, site.holder)))
        self._keep_writing(LEASE_S)

    async def _leave(self, worker):
        worker.log("leaves")
        with suppress(QuorateError):
            await worker.process.leave(Deadline(LEASE_S))

    def _lose_disk_at_takeover(self):
        """The workers keep the marks of a directory that the next owner does not have."""
        site = self._site()
        self._calm_down()
        if len(self._leader().host.node.configuration.voters) > 2:
            site.loses_disk = True
            self._kill_owner(site)
            self.service.settle()

    def _change(self, site, part):
        outcome = []
        self.service.log(f"{site.host.id} is to be {part}")
        self.service.seen[f"members that are to be {part}"] += 1
        self._leader().host.change([Change(site.host.id, part)], lambda *reply: outcome.append(reply))
        return outcome

    # The prices, which only a calm cluster can show

    def _stop_gracefully(self):
        site = self._site()
        self._calm_down()
        self.service.run(max(0, self._history.elected_s + 1.15 * LEASE_S - self.service.now_s()))  # see below
        role = "leader" if site is self._leader() else "follower"
        if role == "leader" and self._may_hide_removal(site.host.node.log.last_stamp_ms):
            self.service.run(1.2 * LEASE_S)
            self._keep_writing(0.03)
        since_s = self.service.now_s()
        since_ms = min(each.host.node.log.last_stamp_ms for each in self.service.deployed_sites)
        for worker in site.workers if self._rng.happens(0.7) else [site.holder]:
            worker.close()
        self._keep_writing(LEASE_S, 0.05)
        if role == "follower" or not self._may_hide_removal(since_ms):
            self.service.seen[f"graceful stops of a {role}"] += 1
            self._check_holds(since_s, f"the graceful stop of {site.host.id}")

    def _may_hide_removal(self, since_ms):
        """Whether a new leader may have to presume a former member: it has a recent change, or a recent snapshot."""
        for site in self.service.deployed_sites:
            log = site.host.node.log
            indexes = range(log.base_index + 1, log.last_index + 1)
            latest = max((each for each in indexes if log.entry(each).kind == CONFIGURATION), default=log.base_index)
            if log.stamp_at(latest) >= since_ms - LEASE_MS - 1:
                return True
        return False

    def _lag(self):
        """A member that asks for leases, but acknowledges nothing, delays writes only once."""
        self._calm_down()
        leader, follower = self._leader(), self._follower()
        if follower is None or leader.host.node.configuration.voters == (leader.host.id, follower.host.id):
            return
        link = leader.host.id, follower.host.id
        seconds = 3.5 * LEASE_S
        how = self._rng.pick(("gets no entries", "hears nothing", "is not heard", "has a stalled disk"))
        self.service.log(f"{follower.host.id} {how}")
        self.service.seen[f"a reader that {how}"] += 1
        if how == "gets no entries":
            self._hold({link}, [Append, SnapshotChunk], seconds, "drop")
        elif how == "has a stalled disk":
            self._stall(follower, seconds)
        else:
            self._cut({link if how == "hears nothing" else link[::-1]}, seconds)
        term = leader.host.node.term
        self._keep_writing(0.01, 0.09)
        # Another fault may keep that write from committing, and until then the follower lacks nothing.
        node = leader.host.node
        is_behind = node.leading is not None and node.leading.match_of(follower.host.id) < node.log.commit_index
        self._keep_writing(2 * LEASE_S - 0.09, 0.17)
        since_s = self.service.now_s()
        self._keep_writing(1.2 * LEASE_S, 0.12)
        if is_behind and self._leader() is leader and leader.host.node.term == term:
            self._check_holds(since_s, f"{follower.host.id}, which has lagged for two leases,")

    def _use_sessions(self):
        """A read reports a session's use whenever the store wants to know."""
        self._calm_down()
        if not self._has_leases():
            return
        self._be_quiet()
        reader = self._rng.pick(self._readers.workers)
        _, key, other = SESSION_KEYS
        store = self._history.store
        result(reader, reader.calls._command(kv_quota.set_budget(BUDGET_BYTES), TIMEOUT_S))
        result(reader, self._writers.set_for_ever(reader, key))
        for is_again in (False, True):
            while is_again and not store._wants_use(key):
                result(reader, self._writers.set_for_ever(reader, other))
                result(reader, self._readers.ask(reader, other))
            self.service.run(SHORT_HOLD_S)  # nobody waits for a copy to learn of the other session's use
            if not self._readers.read_locally(reader, key):
                result(reader, self._readers.ask(reader, key))
            if store._wants_use(key):
                raise InvariantError("J3", f"{reader} reads a session without reporting its use")
            self.service.expect("L6", lambda: not self._readers.read_locally(reader, key) and "a session is remote", 2)
        self.service.seen["sessions whose use is reported again"] += 1
        self._is_quiet = False
        self._readers.may_ask = True

    def _be_quiet(self):
        self._is_quiet = True
        self._readers.may_ask = False
        self.service.expect("H3", lambda: self._writers.pending or self._readers.asking & set(self.service.workers))

    def _check_holds(self, since_s, cause):
        if (held_s := self._holds.longest_s(since_s)) > SHORT_HOLD_S:
            raise InvariantError("L6", f"{cause} delays a write by {held_s:.3f} s")

    def _calm_down(self):
        """Wait until all faults are over, and every process reads under a lease."""
        service = self.service
        service.pairing.wait_out()
        service.run(max(0, self._disturbed_until_s - service.now_s()))
        service.settle()
        for worker in service.workers:
            self._readers.add(worker)
        if self._has_leases():
            # A removal whose outcome was unknown may still take effect.
            service.expect("L6", lambda: self.why_unsettled() or self._without_lease(), 5)

    def _without_lease(self):
        read = partial(self._readers.read_locally, reports_use=False)
        return [f"{each} has no lease" for each in self._readers.workers if not any(read(each, key) for key in KEYS)]

    # Tools of the steps

    @property
    def _rng(self):
        return self.service.step_rng

    def _leader(self):
        leader = self.service.cluster.leader()
        return leader and self.service.sites[leader.id]

    def _follower(self):
        leader = self._leader()
        others = [site for site in self.service.deployed_sites if site is not leader and site.runtime is not None]
        return self._rng.pick(others) if leader and others else None

    def _site(self):
        site = self._rng.pick(self.service.deployed_sites)
        return (self._rng.happens(0.4) and self._leader()) or site

    def _has_leases(self):
        programs = self.service.cluster.programs
        return all(programs.config(id).feature_level >= LEASE_LEVEL for id in self.service.deployed)

    def _after(self, seconds, action, *arguments):
        self.service.scheduler.after(int(seconds * 1e6), action, *arguments)

    def _run_until(self, condition, seconds):
        scheduler = self.service.scheduler
        scheduler.run_until(scheduler.now_us + int(seconds * 1e6), condition)

    def _disturb_for(self, seconds):
        self._disturbed_until_s = max(self._disturbed_until_s, self.service.now_s() + seconds)

    def _stall(self, site, seconds):
        delay_work(self.service.cluster, site.host, Work.DISK, int(seconds * 1e6))
        self._disturb_for(seconds)

    def _isolate(self, site, seconds):
        self._cut(partitions.around(site.host.id, self.service.deployed), seconds)

    def _cut(self, links, seconds):
        self.service.log(f"{sorted(links)} are cut for {seconds:.2f} s")
        self.service.network.cut_for(links, int(seconds * 1e6))
        self._disturb_for(seconds)

    def _hold(self, links, types, seconds, kind="latency"):
        self.service.log(f"{kind} of {[each.__name__ for each in types]} on {sorted(links)} for {seconds:.2f} s")
        hold = self.service.network.hold(links, types)
        hold.kind = kind
        self._after(seconds, self.service.network.release, hold)
        self._disturb_for(seconds)

    # Checks

    def why_unsettled(self):
        self._readers.check_copies()
        self._replace_removed()
        for site in self.service.deployed_sites:
            if not site.workers:
                site.deploy()
        for worker in self.service.workers:
            if worker.is_frozen or not worker.is_open or worker.process.why_not_ready():
                return f"{worker} is not ready: {worker.process.failure or worker.process.why_not_ready()}"
        if ownerless := [site.host.id for site in self.service.deployed_sites if site.runtime is None]:
            return f"{ownerless} have no owner"
        return self._why_not_seated()

    def _configuration(self):
        """Return the configuration, unless there is no leader, or it may yet change."""
        leader = self.service.cluster.leader()
        if leader is None or not leader.node.leading.is_serving or leader.node.leading.reconfiguration.ticket:
            return None
        log = leader.node.log
        configuration = log.configurations.newest
        is_final = configuration is log.configurations.at(log.commit_index) and not configuration.outgoing
        return configuration if is_final else None

    def _why_not_seated(self):
        configuration = self._configuration()
        disks = {site.host.id: site.host.disk.incarnation for site in self.service.deployed_sites}
        if configuration is None or configuration.incarnations != disks:
            return f"the configuration is {configuration}"
        return None

    def _replace_removed(self):
        if configuration := self._configuration():
            for id in sorted(self._removed - set(configuration.members)):
                self._removed.remove(id)
                site = self.service.sites[id]
                site.lose_power()
                site.lose_disk()
                self.service.seen["removed members that join again"] += 1

    def finish(self):
        """Nearly all reads are local in a calm cluster: all but those of keys that are being written, or expire."""
        self._calm_down()
        if not self._has_leases():
            self.service.seen["runs below level 8"] += 1
            return
        self._be_quiet()
        writer = self._rng.pick(self.service.workers)
        result(writer, self._writers.set_for_ever(writer, PAGE_KEYS[0]))
        self._write(self._writers.set_for_ever)
        self.service.expect("L6", self._without_lease, 2)
        are_local = []
        for _ in range(20):
            self.service.run(LEASE_S / 20)
            # A member applies no entry while it saves the state of a typed machine.
            readers = [each for each in self._readers.workers if not each.site.host.node.log.is_paused]
            are_local += [self._readers.read(each, PAGE_KEYS[0]) for each in readers]
        if sum(are_local) < 0.8 * len(are_local):
            raise InvariantError("L6", f"in a calm cluster, only {sum(are_local)} of {len(are_local)} reads are local")

    def why_not_done(self):
        return [f"a write of {process} has not returned" for process in self._writers.pending]

    def check(self):
        self._holds.check()
        self._readers.check_copies()
