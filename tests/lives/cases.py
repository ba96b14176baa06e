"""Draws whole lives of a service: starts in any order, edited peers, lost disks, leaves and replacements.

python -m tests.lives.cases 1000 3000    run 3,000 seeds from 1000 on
python -m tests.lives.cases 1042 1       run one seed, and print its story if it fails
"""

import sys
import traceback
from collections import Counter

from quorate.actors.log import MUTED
from quorate.daemon.membership.yielding import YOUNG_S
from quorate.daemon.options import AUTO
from quorate.transport_sim.checks.quorums import is_quorum
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.network import NetworkConditions
from quorate.transport_sim.world.rng import RandomSource
from tests.lives.life import NAMES, E, Life

YIELD_TIMEOUTS = 5  # contract M19


class Case:
    """One life. Half of them use only `join="auto"`; in the others, every start may have any value."""

    def __init__(self, seed):
        self.rng = rng = RandomSource(seed).fork("script")
        self.joins = rng.pick(([AUTO], [AUTO], [AUTO], [False], [False, True], [False, True, AUTO]))
        self.unedited = rng.pick((0, 0.3, 1))  # the share of restarts that keep the earlier settings
        self.life = Life(
            seed,
            remove_absent_after_ms=rng.pick((0, 3 * E, 5 * E)),
            storage=rng.pick(("model",) * 7 + ("real",)),
            snapshot_entries=rng.pick((10, 10_000)),
            snapshot_tail_entries=2,
        )
        self.unused = list(NAMES)
        self.peers = [self.unused.pop(0) for _ in range(rng.pick((1, 1, 3, 3, 3, 5)))]  # as deployed now
        self.is_excused = False  # whether assumption 2 or 3 has been broken

    def run(self):
        rng, life = self.rng, self.life
        life.network.network_conditions = NetworkConditions(
            drop=rng.pick((0, 0, 0.02, 0.1)), reorder=rng.pick((0, 0.1))
        )
        self._deploy(self.peers)
        if len(self.peers) == 1 and rng.happens(0.7):
            rng.pick((self._outgrow_and_lose_first, self._grow_while_first_is_down))()
        steps = self._grow, self._grow, self._wipe, self._wipe, self._leave, self._replace, self._restart, self._split
        for _ in range(rng.between(1, 6)):
            self._pause()
            rng.pick(steps)()
        self._pause()
        self._check_accidents_yield()
        if self.joins == [AUTO] and not self.is_excused:
            self._check_one_cluster()
        life.seen[f"lives with {min(len(life.born_us), 2)} clusters and join in {self.joins}"] += 1
        return life.seen

    # Steps

    def _pause(self):
        self.life.run(self.rng.pick((0, E / 100, E, 3 * E, 8 * E, 12 * E)) * (0.5 + self.rng.unit()))

    def _start(self, id):
        life = self.life
        peers = self.peers
        join = self.rng.pick(self.joins)
        if id in life.settings and self.rng.happens(self.unedited):
            peers, join = life.settings[id]
        self._note_edit(peers)
        life.start(id, peers, join)
        self._note_keepers()

    def _deploy(self, ids):
        """Start members with the current settings, in any order and with any delay. One may stay down."""
        ids = self.rng.shuffle(ids)
        for id in ids[self.rng.happens(0.2) :]:
            self._start(id)
            if self.rng.happens(0.6):
                self._pause()

    def _grow(self):
        new, self.unused = self.unused[:2], self.unused[2:]
        old, self.peers = self.peers, self.peers + new
        if self.rng.happens(0.5):
            self.life.stop(*old)
        self._deploy(self.peers if self.rng.happens(0.7) else new)

    def _outgrow_and_lose_first(self):
        """Grow a cluster of one whose first member still lists only itself, and restart that one without its disk."""
        life, join = self.life, AUTO if AUTO in self.joins else True
        life.start("n1", self.peers, self.joins[0])
        self.peers = self.peers + [self.unused.pop(0) for _ in range(2)]
        life.run(3 * E)
        for id in self.peers[1:]:
            life.start(id, self.peers, join)
        self._pause()
        life.stop(*self.peers if self.rng.happens(0.8) else ())
        life.wipe("n1")
        life.restart("n1")
        self._note_keepers()
        self._pause()
        life.network.network_conditions = self._check_accidents_yield()

    def _grow_while_first_is_down(self):
        life = self.life
        life.start("n1", self.peers, self.joins[0])
        life.run(3 * E)
        life.stop("n1")
        self.peers = self.peers + [self.unused.pop(0) for _ in range(2)]
        for id in self.peers[1:]:
            self._start(id)
        self._pause()
        self._pause()
        life.network.network_conditions = self._check_accidents_yield()

    def _wipe(self):
        lost = self.rng.shuffle(self.peers)[: self.rng.pick((1, 1, 1, len(self.peers) // 2 + 1))]
        if self.rng.happens(0.4):
            self.life.stop(*self.peers)
        self.is_excused |= self._is_bootstrapping()
        self.life.wipe(*lost)
        self._note_keepers()
        self._deploy([id for id in self.peers if id not in self.life.running])

    def _leave(self):
        if running := [id for id in self.peers if id in self.life.running]:
            id = self.rng.pick(running)
            outcome = self.life.leave(id)
            self.life.expect("M20", f"the end of {id}'s leave", lambda: outcome)
            if outcome == [None] and len(self.peers) > 1:
                self.peers = [each for each in self.peers if each != id]
            else:
                self._start(id)

    def _replace(self):
        if self.unused:
            old, new = self.rng.pick(self.peers), self.unused.pop(0)
            if self.rng.happens(0.3):
                self.life.stop(old)
            self.peers = [*self.peers, new]
            self._start(new)
            self._pause()
            self.life.stop(old)
            self.peers = [id for id in self.peers if id != old]

    def _restart(self):
        ids = [id for id in self.peers if self.rng.happens(0.6)]
        self.life.stop(*ids)
        self._pause()
        self._deploy(ids)

    def _split(self):
        self.life.log("the network splits")
        self.life.network.partition(*self.rng.split(NAMES))
        self._pause()
        if self.rng.happens(0.5):
            self.life.log("the network heals")
            self.life.network.heal()

    # Assumptions

    def _is_bootstrapping(self):
        life = self.life
        return not life.acknowledged and any(life.node(id).configuration.members for id in life.members)

    def _note_edit(self, peers):
        lists = {frozenset(each) for each, _ in self.life.settings.values()}
        self.is_excused |= self._is_bootstrapping() and lists != {frozenset(peers)}

    def _note_keepers(self):
        life = self.life
        for id in life.running if life.born_us else ():
            self.is_excused |= not any(map(life.has_data, life.settings[id][0]))

    # Checks

    def _check_accidents_yield(self):
        """Heal everything; a cluster that has a reason to yield must do so in time. Return the earlier conditions."""
        life = self.life
        life.network.heal()
        conditions, life.network.network_conditions = life.network.network_conditions, NetworkConditions()
        for id in self.peers:
            if id not in life.running:
                self._start(id)
        life.run(8 * E)
        due = self._accidents()
        for _ in range(2 * YIELD_TIMEOUTS):
            life.run(E / 2)
            due &= self._accidents()
        for cluster, why in due:
            life.seen[f"clusters that yield {why}"] += 1
            members = [id for id in life.running if life.cluster_of(id) == cluster and not life.node(id).yield_reason]
            if serving := [id for id in members if life.node(id).role.leader is not None]:
                raise InvariantError("M19", f"{serving} of cluster {cluster:x} should yield {why}")
        return conditions

    def _accidents(self):
        life, found = self.life, set()
        for id in life.running:
            own, voted_s = life.node(id).configuration, life.origin(id).get("voted_s")
            if voted_s is None or life.node(id).role.leader is None:
                continue
            for other in life.running:
                theirs, known_s = life.node(other).configuration, life.origin(other).get("known_s")
                if theirs.cluster == own.cluster or known_s is None or known_s > voted_s - 0.1:
                    continue
                is_young = life.scheduler.now_us / 1e6 < voted_s + YOUNG_S
                if is_young and other in own.members and other not in own.incarnations:
                    found.add((own.cluster, "to an initial member"))
                rebound = [each for each in own.voters if theirs.incarnations.get(each) != own.incarnations.get(each)]
                is_displaced = len(rebound) == len(own.voters) and {*rebound} <= theirs.incarnations.keys()
                if is_displaced and 2 * len(rebound) < len(theirs.voters) and life.node(other).leading is not None:
                    found.add((own.cluster, "as a minority"))
        return found

    def _check_one_cluster(self):
        life = self.life
        life.run(10 * E)
        if len(life.acknowledged) > 1:
            raise InvariantError("M18", "a second cluster has acknowledged a write")
        if not life.born_us:
            if len({frozenset(life.settings[id][0]) for id in self.peers} | {frozenset(self.peers)}) == 1:
                raise InvariantError("M18", f"no cluster is bootstrapped: {[*map(life.why_not_ready, self.peers)]}")
            return
        cluster = next(iter(life.born_us))
        if life.leader(cluster) is None:
            life.seen["lives with auto that lose a majority"] += 1
            if all(self._has_quorum(id) for id in life.running if life.cluster_of(id)) and self._has_quorum():
                raise InvariantError("M18", "the cluster has a majority, but no leader")
            return
        # A member that lists only members that are gone cannot find the cluster.
        present = {*life.leader(cluster).configuration.members} & {*life.running}
        able = [id for id in self.peers if present & {*life.settings[id][0]} - {id} or present == {id}]

        def has_all():
            leader = life.leader(cluster)
            return leader is not None and life.are_ready(*able) and {*able} <= {*leader.configuration.voters}

        life.expect("M18", "every member is a ready voter", has_all)
        life.seen["lives with auto in which every member ends as a voter"] += 1
        acknowledged = list(life.acknowledged[cluster])
        life.run(E)
        for id in able:
            if not {*acknowledged} <= {*life.host(id).machine.commands}:
                raise InvariantError("S5", f"{id} lacks an acknowledged write")

    def _has_quorum(self, id=None):
        """Whether the running members are a majority of a member's configuration, or of the last committed one."""
        life = self.life
        configuration = life.committed(next(iter(life.born_us))) if id is None else life.node(id).configuration
        present = [each for each in life.running if configuration.has(each, life.host(each).disk.incarnation)]
        return is_quorum(present, configuration.voter_sets)


def run(seed):
    """Run one life, and return what has happened in it."""
    case, muted = Case(seed), MUTED.set(True)
    try:
        return case.run()
    except Exception as error:
        error.add_note("\n".join([f"seed {seed}", *case.life.story[-60:]]))
        raise
    finally:
        case.life.close()
        MUTED.reset(muted)


def main(run):
    """Run the seeds that the command line names, and print what has happened in them."""
    first, count = map(int, sys.argv[1:])
    seen, failed = Counter(), []
    for seed in range(first, first + count):
        try:
            seen += run(seed)
        except Exception as error:
            failed.append(seed)
            print(traceback.format_exc() if count == 1 else f"seed {seed}: {error!r}"[:400], flush=True)
    print(*[f"{times:6} {what}" for what, times in sorted(seen.items())], f"{len(failed)} of {count} failed", sep="\n")
    sys.exit(bool(failed))


if __name__ == "__main__":
    main(run)
