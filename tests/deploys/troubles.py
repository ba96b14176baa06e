"""The faults that strike during a rollout: at random times, and at each step of a switch. All of them pass."""

from functools import partial

from quorate.raft.changes import LEARNER, VOTER, Change
from quorate.transport_sim.faults import partitions
from quorate.transport_sim.world.network import NetworkConditions
from tests.deploys.onlooker import STEPS, step_of

OF_HOSTS = ("crash", "pause", "slow-disk", "disk-error", "disk-full", "clock-jump")
OF_CLUSTERS = ("partition", "one-way", "bridge", "ring", "drop", "transfer", "membership")
MESSAGES = {"TimeoutNow": "is handed the leadership", "StateRequest": "is asked for its state", "StateChunk": "fetches"}
MOMENTS = (
    *[f"{verb} a {step}" for verb in ("appends", "applies") for step in STEPS],
    *MESSAGES.values(),
    "begins a save",
    "ends a save",
)


class Troubles:
    """Injects the faults.

    Args:
        on_jump: called with a host whose clock jumps.

    Attributes:
        count: how many have struck.
        until_s: when the last of them ends.
        demoted: the members whose seats the operator has moved to a learner.
    """

    def __init__(self, service, on_jump):
        self.count = 0
        self.until_s = 0.0
        self.demoted = set()
        self._service = service
        self._on_jump = on_jump
        self._traps = {}  # by moment: the random source of its fault
        self._progress = {}  # by site, as of its last batch
        service.cluster.overheard = self._overhear

    def cause(self, rng):
        """Arm the pairing of states and faults, and set a trap or schedule a fault."""
        service = self._service
        own_rng = rng.fork(f" trouble {rng.between(0, 1 << 30)}")
        service.pairing.arm(self._actions(), own_rng.fork(" pairs"))
        if rng.happens(0.6):
            if "worst-moment" in service.plan.kinds:
                self._traps[own_rng.pick(MOMENTS)] = own_rng
            return
        fault = own_rng.pick(OF_HOSTS + OF_CLUSTERS)
        delay_s = own_rng.pick((0, 0.02, 1)) * own_rng.unit()
        self._later(delay_s, partial(self._strike, fault, own_rng.pick(service.deployed_sites), own_rng))

    def disarm(self):
        self._traps.clear()
        self._service.pairing.wait_out()

    def _actions(self):
        def strike(fault, aim):
            self._strike(fault, self._service.sites[aim.host.id], aim.rng)

        def counted(act, aim):
            self.count += 1
            act(aim)

        blows = {name: partial(counted, act) for name, act in self._service.blows.actions().items()}
        return {fault: partial(strike, fault) for fault in OF_HOSTS} | blows | {"change": partial(strike, "membership")}

    def after_batch(self, site):
        host = site.host
        log = host.node.log
        now = log.last_index, log.applied_index, host.disk.snapshots_begun, host.snapshot_index
        last_index, applied_index, begun, saved_index = self._progress.get(site, now)
        self._progress[site] = now
        if not self._traps:
            return
        for verb, before, after in ("appends", last_index, log.last_index), ("applies", applied_index, now[1]):
            for index in range(max(before + 1, log.base_index + 1), after + 1):
                self._reach(site, f"{verb} a {step_of(log.entry(index))}")
        if host.disk.snapshots_begun > begun:
            self._reach(site, "begins a save")
        if host.snapshot_index > saved_index:
            self._reach(site, "ends a save")

    def _overhear(self, receiver, message):
        self._reach(self._service.sites[receiver], MESSAGES.get(type(message).__name__))

    def _reach(self, site, moment):
        service = self._service
        rng = self._traps.get(moment)
        if rng is None or rng.happens(0.4):  # otherwise it would always be the leader, which gets there first
            return
        del self._traps[moment]
        service.log(f"{site.host.id} {moment}")
        fault = rng.pick(("crash", "crash", "crash", "partition", "pause"))
        service.seen[f"{fault} when a member {moment}"] += 1
        alike = [each for each in service.deployed_sites if each.release is site.release]
        for victim in rng.pick(([site], [site], [rng.pick(service.deployed_sites)], alike, service.deployed_sites)):
            service.scheduler.next(partial(self._strike, fault, victim, rng))

    def _strike(self, fault, site, rng):
        service = self._service
        if fault not in service.plan.kinds or site.runtime is None or not rng.strikes(fault):
            return
        self.count += 1
        seconds = rng.pick((0.3, 1.5, 5)) * service.timeout_s
        service.log(f"{fault} at {site.host.id}")
        if fault == "crash" and rng.happens(0.4):
            site.lose_power()
        elif fault == "crash":
            site.holder.kill()
        elif fault == "pause":
            site.holder.freeze()
        elif fault == "clock-jump":
            site.host.jump_clock(int(rng.pick((-0.25, 0.5, 2, 25)) * service.cluster.timeout_us))
            self._on_jump(site.host)
        elif fault == "disk-error":
            site.host.disk.fails = True
            self._later(seconds, partial(setattr, site.host.disk, "fails", False))
        elif fault == "disk-full":
            site.host.disk.space.fill()
            self._later(seconds, site.host.disk.make_space)
        elif fault == "slow-disk":
            site.host.disk.speed.stall = 0.3
            self._later(seconds, partial(setattr, site.host.disk.speed, "stall", 0.0))
        elif len(service.deployed) > 1:
            self._disturb_cluster(fault, site.host.id, rng)
            self._later(seconds, service.heal)

    def _disturb_cluster(self, fault, id, rng):
        service = self._service
        leader = service.cluster.leader()
        if fault == "partition":
            service.network.cut = partitions.split(rng, service.deployed, id, leader and leader.id)
        elif fault == "one-way":
            service.network.cut = partitions.one_way(rng, service.deployed, id)
        elif fault == "bridge":
            service.network.cut = partitions.bridge(rng, service.deployed)
        elif fault == "ring":
            service.network.cut = partitions.ring(rng, service.deployed)
        elif fault == "drop":
            shares = {
                kind: rng.pick((0, 0.2)) for kind in ("drop", "duplicate", "reorder") if kind in service.plan.kinds
            }
            service.network.network_conditions = NetworkConditions(**shares)
        elif leader is not None and fault == "transfer":
            leader.transfer(id, lambda *_: None)
        elif leader is not None:
            for learner in set(leader.node.configuration.learners) - {id}:
                self.demoted.add(id)
                leader.change([Change(learner, VOTER), Change(id, LEARNER)], lambda *_: None)

    def _later(self, seconds, action):
        self.until_s = max(self.until_s, self._service.now_s() + seconds)
        self._service.scheduler.after(int(seconds * 1e6), action)
