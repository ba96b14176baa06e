"""Draws whole lives of a service: starts in any order, edited peers, lost disks, leaves and replacements."""

from quorate.raft.changes import REMOVED, Change
from quorate.runtime.membership.yielding import YOUNG_S
from quorate.runtime.options import AUTO
from quorate.transport_sim.checks.quorums import is_quorum
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.exemptions import Exemption
from quorate.transport_sim.world.network import NetworkConditions
from tests.lives.life import NAMES, E, Life
from tests.service.workload import Step

YIELD_TIMEOUTS = 5  # contract M19


class Lives(Life):
    """Nearly half of the lives use only `join="auto"`; in the others, every start may have any value.

    Beside other workloads, a life keeps to the contract's assumptions, so that there is only one cluster.
    """

    has_harsh_steps = True

    @classmethod
    def prepare(cls, plan, rng):
        super().prepare(plan, rng)
        if not plan.may_split:
            plan.join = AUTO
            return
        plan.pauses = 0, 0.01, 1, 3, 8, 12
        plan.remove_absent_after_ms = rng.pick((0, 3 * E, 5 * E))
        plan.storage = rng.pick(("model",) * 7 + ("real",))
        plan.config |= {"snapshot_entries": rng.pick((10, 10_000)), "snapshot_tail_entries": 2}

    def __init__(self, service):
        super().__init__(service)
        rng = service.rng.fork("lives")
        self.joins = rng.pick(([AUTO], [AUTO], [AUTO], [False], [False, True], [False, True, AUTO]))
        if service.plan.members == 1 and rng.happens(0.3):
            self.joins = [False]  # growing from one member is how a second cluster arises
        self.is_careful = not service.plan.may_split
        self.joins = [AUTO] if self.is_careful else self.joins
        self.unedited = rng.pick((0, 0.3, 1))  # the share of restarts that keep the earlier settings
        self.unused = [id for id in NAMES if id not in self.peers]
        self.is_excused = False  # whether assumption 2 or 3 has been broken

    @property
    def rng(self):
        return self.service.step_rng

    @property
    def peers(self):
        return self.service.deployed

    @peers.setter
    def peers(self, ids):
        self.service.deployed = ids

    def start(self):
        rng = self.rng
        if self.is_careful:
            return
        self.service.degrade_network(drop=rng.pick((0, 0, 0.02, 0.1)), reorder=rng.pick((0, 0.1)))
        self._deploy(self.peers)
        accident = rng.pick((self._outgrow_and_lose_first, self._grow_while_first_is_down))
        if len(self.peers) == 1 and "membership" in self.service.plan.kinds and rng.strikes("accident", 0.7):
            accident()

    def steps(self):
        if self.is_careful:
            changes = self._scale_out, self._scale_in, self._replace_disk
            return [*(Step("membership", take) for take in changes), Step("crash", self._cut_power)]
        changes = self._grow, self._grow, self._wipe, self._wipe, self._leave, self._replace
        return [
            *(Step("membership", take) for take in changes),
            Step("crash", self._restart),
            Step("partition", self._split),
        ]

    def faults(self):
        return {} if self.is_careful else self.service.blows.actions()

    def why_unsettled(self):
        leader = self.service.cluster.leader()
        if leader is None:
            return "there is no leader"
        committed = self.committed(leader.node.identity.cluster)
        bound = [id for id in committed.voters if committed.incarnations.get(id) == self.host(id).disk.incarnation]
        if committed.outgoing or sorted(bound) != sorted(self.peers):
            return f"the voters are {bound} instead of {self.peers}"
        return [f"{id} is not ready: {reason}" for id in self.peers if (reason := self.why_not_ready(id))]

    def finish(self):
        if not self.is_careful:
            self._check_accidents_yield()
        if self.joins == [AUTO] and not self.is_excused:
            self._check_one_cluster()
        self.seen[f"lives with {min(len(self.born_us), 2)} clusters and join in {self.joins}"] += 1

    # Steps

    def _start(self, id):
        peers = self.peers
        join = self.rng.pick(self.joins)
        if id in self.settings and self.rng.happens(self.unedited):
            peers, join = self.settings[id]
        self._note_edit(peers)
        self.start_member(id, peers, join)
        self._note_keepers()

    def _deploy(self, ids):
        """Start members with the current settings, in any order and with any delay. One may stay down."""
        ids = self.rng.shuffle(ids)
        for id in ids[self.rng.happens(0.2) :]:
            self._start(id)
            if self.rng.happens(0.6):
                self.service.pause()

    def _grow(self):
        new = self.unused[:2]
        self.unused = self.unused[2:]
        old = self.peers
        self.peers = self.peers + new
        if self.rng.happens(0.5):
            self.stop(*old)
        self._deploy(self.peers if self.rng.happens(0.7) else new)

    def _outgrow_and_lose_first(self):
        """Grow a cluster of one whose first member still lists only itself, and restart that one without its disk."""
        join = AUTO if AUTO in self.joins else True
        self.start_member("n1", self.peers, self.joins[0])
        self.peers = self.peers + [self.unused.pop(0) for _ in range(2)]
        self.run(3 * E)
        for id in self.peers[1:]:
            self.start_member(id, self.peers, join)
        self.service.pause()
        self.stop(*self.peers if self.rng.happens(0.8) else ())
        self.wipe("n1")
        self.restart("n1")
        self._note_keepers()
        self.service.pause()
        self.network.network_conditions = self._check_accidents_yield()

    def _grow_while_first_is_down(self):
        self.start_member("n1", self.peers, self.joins[0])
        self.run(3 * E)
        self.stop("n1")
        self.peers = self.peers + [self.unused.pop(0) for _ in range(2)]
        for id in self.peers[1:]:
            self._start(id)
        self.service.pause()
        self.service.pause()
        self.network.network_conditions = self._check_accidents_yield()

    def _wipe(self):
        lost = self.rng.shuffle(self.peers)[: self.rng.pick((1, 1, 1, len(self.peers) // 2 + 1))]
        if self.rng.happens(0.4):
            self.stop(*self.peers)
        self.is_excused |= Exemption.BOOTSTRAP.covers(self._is_first_commit_pending())
        self.wipe(*lost)
        self._note_keepers()
        self._deploy([id for id in self.peers if id not in self.running])

    def _leave(self):
        if running := [id for id in self.peers if id in self.running]:
            id = self.rng.pick(running)
            outcome = self.leave(id)
            self.expect("M20", f"the end of {id}'s leave", lambda: outcome)
            if outcome == [None] and len(self.peers) > 1:
                self.peers = [each for each in self.peers if each != id]
            else:
                self._start(id)

    def _replace(self):
        if self.unused:
            old = self.rng.pick(self.peers)
            new = self.unused.pop(0)
            if self.rng.happens(0.3):
                self.stop(old)
            self.peers = [*self.peers, new]
            self._start(new)
            self.service.pause()
            self.stop(old)
            self.peers = [id for id in self.peers if id != old]

    def _restart(self):
        ids = [id for id in self.peers if self.rng.happens(0.6)]
        self.stop(*ids)
        self.service.pause()
        self._deploy(ids)

    def _split(self):
        self.log("the network splits")
        self.network.partition(*self.rng.split(NAMES))
        self.service.pause()
        if self.rng.happens(0.5):
            self.log("the network heals")
            self.network.heal()

    # Steps beside other workloads

    def _scale_out(self):
        if len(self.peers) > 3 or len(self.unused) < 2:
            return
        self.service.settle()
        new = self.unused[:2]
        self.unused = self.unused[2:]
        old = self.peers
        self.peers = self.peers + new
        for id in new:
            self.service.sites[id].release = self.service.release
        for id in new + old:
            self.start_member(id, self.peers)
        self.service.settle()

    def _scale_in(self):
        if len(self.peers) > 2:
            self.service.settle()
            id = self.rng.pick(self.peers)
            self.peers = [each for each in self.peers if each != id]
            outcome = self.leave(id)
            self.expect("M20", f"the end of {id}'s leave", lambda: outcome == [None])
            self.run(E)
            self.stop(id)

    def _replace_disk(self):
        if len(self.peers) > 2:
            self.service.settle()
            id = self.rng.pick(self.peers)
            self.wipe(id)
            self.start_member(id, self.peers)
            self.service.settle()

    def _cut_power(self):
        id = self.rng.pick(self.peers)
        self.stop(id)
        self.service.pause()
        self.start_member(id, self.peers)

    # Assumptions

    def _is_first_commit_pending(self):
        return not self.acknowledged and any(self.node(id).configuration.members for id in self.settings)

    def _note_edit(self, peers):
        lists = {frozenset(each) for each, _ in self.settings.values()}
        self.is_excused |= Exemption.BOOTSTRAP.covers(self._is_first_commit_pending() and lists != {frozenset(peers)})

    def _note_keepers(self):
        for id in self.running if self.born_us else ():
            self.is_excused |= Exemption.HIDDEN_CLUSTER.covers(not any(map(self.has_data, self.settings[id][0])))

    # Checks

    def _check_accidents_yield(self):
        """Heal everything; a cluster that has a reason to yield must do so in time. Return the earlier conditions."""
        self.network.heal()
        conditions = self.network.network_conditions
        self.network.network_conditions = NetworkConditions()
        for id in self.peers:
            if id not in self.running:
                self._start(id)
        self.run(8 * E)
        due = self._accidents()
        for _ in range(2 * YIELD_TIMEOUTS):
            self.run(E / 2)
            due &= self._accidents()
        for cluster, why in due:
            self.seen[f"clusters that yield {why}"] += 1
            members = [id for id in self.running if self.cluster_of(id) == cluster and not self.node(id).yield_reason]
            if serving := [id for id in members if self.node(id).role.leader is not None]:
                raise InvariantError("M19", f"{serving} of cluster {cluster:x} should yield {why}")
        return conditions

    def _accidents(self):
        found = set()
        for id in self.running:
            own = self.node(id).configuration
            voted_s = self.origin_s(id, "voted_s")
            if voted_s is None or self.node(id).role.leader is None:
                continue
            for other in self.running:
                theirs = self.node(other).configuration
                known_s = self.origin_s(other, "known_s")
                if theirs.cluster == own.cluster or known_s is None or known_s > voted_s - 0.1:
                    continue
                is_young = self.scheduler.now_us / 1e6 < voted_s + YOUNG_S
                if is_young and other in own.members and other not in own.incarnations:
                    found.add((own.cluster, "to an initial member"))
                rebound = [each for each in own.voters if theirs.incarnations.get(each) != own.incarnations.get(each)]
                is_displaced = len(rebound) == len(own.voters) and {*rebound} <= theirs.incarnations.keys()
                if is_displaced and 2 * len(rebound) < len(theirs.voters) and self.node(other).leading is not None:
                    found.add((own.cluster, "as a minority"))
        return found

    def _check_one_cluster(self):
        self.run(10 * E)
        if len(self.acknowledged) > 1:
            raise InvariantError("M18", "a second cluster has acknowledged a write")
        if not self.born_us:
            if len({frozenset(self.settings[id][0]) for id in self.peers} | {frozenset(self.peers)}) == 1:
                raise InvariantError("M18", f"no cluster is bootstrapped: {[*map(self.why_not_ready, self.peers)]}")
            return
        cluster = next(iter(self.born_us))
        if self.leader(cluster) is None:
            self.seen["lives with auto that lose a majority"] += 1
            if all(self._has_quorum(id) for id in self.running if self.cluster_of(id)) and self._has_quorum():
                raise InvariantError("M18", "the cluster has a majority, but no leader")
            return
        # A member that lists only members that are gone cannot find the cluster.
        present = {*self.leader(cluster).configuration.members} & {*self.running}
        able = [id for id in self.peers if present & {*self.settings[id][0]} - {id} or present == {id}]

        def has_all():
            leader = self.leader(cluster)
            if leader is None:
                return False
            self._unblock_joiners(leader)
            return self.are_ready(*able) and {*able} <= {*leader.configuration.voters}

        self.expect("M18", "every member is a ready voter", has_all)
        self.seen["lives with auto in which every member ends as a voter"] += 1
        acknowledged = set(self.acknowledged[cluster])

        def have_applied():
            return all(acknowledged <= {*self.host(id).machine.commands} for id in able)

        self.expect("S5", "every member has applied the acknowledged writes", have_applied)

    def _unblock_joiners(self, leader):
        """Follow the advice of members that wait for a voter that is gone, unless the leader may remove it itself."""
        advice = " ".join(filter(lambda text: "while a voter is absent" in text, map(self.why_not_ready, self.running)))
        gone = [id for id in leader.configuration.voters if id not in self.running and id in advice]
        if gone and not self._remove_absent_after_ms:
            self.seen["voters that an operator removes for a joiner"] += 1
            self.host(leader.id).change([Change(gone[0], REMOVED)], lambda *_: None)

    def _has_quorum(self, id=None):
        """Whether the running members are a majority of a member's configuration, or of the last committed one."""
        configuration = self.committed(next(iter(self.born_us))) if id is None else self.node(id).configuration
        present = [each for each in self.running if configuration.has(each, self.host(each).disk.incarnation)]
        return is_quorum(present, configuration.voter_sets)
