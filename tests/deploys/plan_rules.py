"""Holds each step of a leader to the reports that it has, and to the rules of a switch (contract T5, ADR 0027)."""

from math import inf

from quorate.raft.members.checksum_comparison import ChecksumReport
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.typed.releases.entries import Mark, Seal, Switch, backwards, decode
from quorate.typed.releases.reports import NO_PLAN

TRANSFERS = 3  # of the leadership, after which a leader that is no holder may go by its own code
FENCE_TIMEOUTS = 3  # the least time that a first fence gets, in election timeouts
RETRY_FACTOR = 10  # the longest pause after a fence has timed out, in multiples of its duration
FORCED_TIMEOUTS = 100  # the longest pause after a leader has gone by its own code, in election timeouts


class PlanRules:
    """Watches one leader for one term."""

    def __init__(self, switching, release):
        self._switching = switching
        self._step = switching.step
        self._release = release
        self._node = node = switching.leader.node
        self._timeout_ms = node.config.election_timeout_ms
        self._plan = NO_PLAN
        self._fences = {}  # by index: when it began
        self._timeouts_ms = []  # when fences were given up
        self._retry_by_ms = -inf
        self._served_ms = node.now
        self._marked_ms = -inf
        self._switch_index = 0  # until that entry is applied
        self._transfers = 0
        self._seal = None

    def step(self, now):
        """Have the leader take a step, and return its plan."""
        node = self._node
        before = self._plan
        last_index = node.log.last_index
        transfer = node.transfer
        was_fenced = self._switching.is_fenced()
        plan = self._plan = self._step(now)
        self._read_reports()
        if self._is_vetoed():
            return plan
        has_switched = 0 < self._switch_index <= node.log.applied_index
        if has_switched:
            if self._transfers >= TRANSFERS:
                self._retry_by_ms = now + FORCED_TIMEOUTS * self._timeout_ms
            self._transfers = 0
        if node.transfer not in (None, transfer):
            self._transfers += 1
            self._forbid(self._release.trust.is_authoritative, "hands over, although it could answer commands")
        if plan.fence_index not in (0, before.fence_index):
            self._check_fence(last_index, was_fenced)
        elif before.fence_index and plan.target and not (plan.fence_index or self._switch_index):
            self._check_timeout(now - self._fences[before.fence_index])
        if has_switched:
            self._switch_index = 0
        self._check_plan()
        self._check_sources()
        if self._transfers < TRANSFERS and not self._switch_index:
            self._check_target()
        for index in range(last_index + 1, node.log.last_index + 1):
            entry = decode(node.log.entry(index).data[1:])
            self._forbid(self._switch_index, "takes another step before its switch is applied")
            {Mark: self._check_mark, Seal: self._check_seal, Switch: self._check_switch}[type(entry)](entry)
        return plan

    def _forbid(self, is_broken, complaint):
        if is_broken:
            raise InvariantError("T5", f"the leader {self._node.id} {complaint}: {self._plan}")

    def _read_reports(self):
        configuration = self._node.configuration
        in_force = self._release.code
        self._reports = reports = self._switching.reports
        self._replicas = [id for id in configuration.members if id not in configuration.witnesses]
        self._fenced = {id: each for id, each in reports.items() if each.fence_index == self._plan.fence_index}
        self._voters = [each for id, each in reports.items() if configuration.may_lead(id) and not each.is_leaving]
        self._has_holder = any(each.code == in_force and each.is_certain for each in self._voters)
        if self._release.trust.is_authoritative and not reports[self._node.id].is_leaving:
            self._has_holder = True
            self._served_ms = self._node.now
        staying = [each.code for each in reports.values() if not each.is_leaving]
        self._willing = {each.code for each in self._voters if not each.objection}
        half = len({self._node.id, *self._replicas}) / 2
        self._majority = next((code for code in self._willing - {in_force} if staying.count(code) > half), None)

    def _is_vetoed(self):
        """Whether a holder's replay differs, and too few others have replayed theirs. Nothing may happen then."""
        reports = self._reports
        holders = {id: each for id, each in reports.items() if each.code == self._release.code}
        vetoing = {id for id, each in holders.items() if each.is_lost and each.objection}
        healthy = {id for id, each in reports.items() if each.is_offered} - vetoing
        is_vetoed = vetoing and not self._switch_index and not self._is_quorum(healthy)
        self._forbid(is_vetoed and (self._plan.sources or not self._switching.is_fenced()), "overrules a veto")
        return is_vetoed

    def _is_quorum(self, members):
        configuration = self._node.configuration
        counted = {*members, *configuration.witnesses}
        return all(2 * len(counted.intersection(each)) > len(each) for each in configuration.voter_sets)

    def _check_plan(self):
        plan = self._plan
        is_aiming = plan.target or self._switch_index
        commands_wait = is_aiming or not self._release.trust.is_authoritative
        self._forbid((plan.fence_index or plan.refusal) and not is_aiming, "holds up commands without a switch")
        self._forbid(self._switching.is_fenced() != bool(plan.fence_index), "misreports whether it has a fence")
        self._forbid(commands_wait and not plan.is_switching, "does not say that commands wait")
        self._forbid(plan.is_switching and not (commands_wait or self._majority), "holds up a deploy without a cause")
        if commands_wait or plan == NO_PLAN:
            self._marked_ms = -inf
        if plan != NO_PLAN:
            leaving = {id for id, each in self._reports.items() if each.is_leaving}
            needed = leaving if commands_wait and not plan.refusal else set()
            self._forbid(set(plan.dismissed) != leaving - needed, f"misjudges which of {sorted(leaving)} may stop")
            self._forbid(not plan.waits_for, "does not say what it waits for")

    def _check_sources(self):
        node = self._node
        sources = self._plan.sources
        diverged = set(node.extensions[ChecksumReport]._machine.state.diverged) - {node.id}
        sound = {id for id, each in self._reports.items() if each.is_certain and each.is_offered} - diverged
        self._forbid(self._plan != NO_PLAN and set(sources) != sound, f"has the sources {sorted(sound)}")
        lasting = {id for id in sources if self._reports[id].code == self._release.code}
        idle = {id for id in lasting if id != node.id and not self._reports[id].is_leaving}
        self._forbid(lasting and sources[0] not in (idle or lasting), "does not name the best source first")

    def _check_target(self):
        target = self._plan.target
        if self._majority or self._has_holder:
            self._forbid(target and target != self._majority, "switches to the code of a minority")
        elif target and self._willing:
            allowed = self._willing & {self._release.code} or self._willing
            self._forbid(target not in allowed, "passes over the code that should follow")
        may_wait = self._has_holder and (self._node.now < self._retry_by_ms or self._is_replaying(self._majority))
        self._forbid(self._majority and not (target or may_wait), "does not switch to the majority's code")

    def _is_replaying(self, code):
        return any(each.code == code and not each.is_offered for each in self._reports.values())

    def _check_fence(self, last_index, was_fenced):
        node = self._node
        plan = self._plan
        earlier = ((i, each) for i, each in backwards(node.log) if i <= last_index and not isinstance(each, Seal))
        index, last = next(earlier, (0, None))
        may_reuse = isinstance(last, Mark) and node.log.term_at(index) < node.term and not self._fences
        self._forbid(plan.fence_index != (index if may_reuse else last_index + 1), "puts its fence at the wrong entry")
        self._fences[plan.fence_index] = node.now
        if self._has_holder and self._transfers < TRANSFERS:
            paused_ms = node.now - max(self._timeouts_ms, default=-inf)
            self._forbid(paused_ms < FENCE_TIMEOUTS * self._timeout_ms, "leaves writes no time between two fences")
            self._forbid(self._is_replaying(plan.target) and not was_fenced, "makes writes wait for a replay")
        elif not (self._majority or self._release.trust.is_authoritative or self._transfers >= TRANSFERS):
            self._check_wait([id for id, each in self._reports.items() if each.is_offered])

    def _check_timeout(self, lasted_ms):
        self._timeouts_ms.append(self._node.now)
        self._retry_by_ms = self._node.now + RETRY_FACTOR * lasted_ms
        granted_ms = len(self._timeouts_ms) * FENCE_TIMEOUTS * self._timeout_ms
        self._forbid(lasted_ms < granted_ms or self._plan.refusal, f"gives up a fence after {lasted_ms} ms")

    def _check_wait(self, answered):
        """The leader continues without the other replicas, any of which might be a holder."""
        node = self._node
        has_disagreed = any(each.at_fence and each.at_fence.has_disagreed for each in self._reports.values())
        waited_ms = node.now - self._served_ms
        for id in sorted(set(self._replicas).difference(answered)):
            is_stalled = node.now - self._switching.present_ms.get(id, -inf) <= self._timeout_ms
            timeouts = 10 if has_disagreed or is_stalled or self._switching.leader.hears(id, node.now) else 1
            self._forbid(waited_ms < timeouts * self._timeout_ms, f"gives up on {id} after {waited_ms} ms")

    def _check_mark(self, mark):
        if not self._plan.target:
            is_wanted = any(each.wants_mark for each in self._reports.values())
            self._forbid(not is_wanted or self._node.now < self._marked_ms + 1000, "logs a needless mark")
            self._marked_ms = self._node.now

    def _check_seal(self, seal):
        node = self._node
        is_abandoned = not seal.is_fence and self._marked_ms == -inf
        self._forbid(is_abandoned or seal == self._seal, "logs a needless seal")
        self._seal = seal
        if not seal.is_fence:
            return
        states = {id: each.at_fence for id, each in self._fenced.items() if each.at_fence}
        certain = [id for id, each in self._fenced.items() if each.is_certain]
        self._forbid(self._reports[node.id].is_certain and node.id not in states, "seals before it has its own digest")
        is_repeated = bool(certain) and self._repeats_replay(seal)
        is_adopted = bool(seal.replayed_by) and not is_repeated
        self._forbid(is_adopted == bool(certain) or self._plan.refusal, "seals the wrong state")
        if is_adopted:
            self._check_wait(states)
            self._forbid(any(each.base_index > seal.base_index for each in states.values()), "adopts a longer replay")
            is_announced = node.now - self._fences[seal.mark_index] >= node.config.heartbeat_interval_ms
            self._forbid(set(self._replicas) - set(states) and not is_announced, "gives absent replicas no last call")

    def _repeats_replay(self, seal):
        """Whether the last seal in the log names the same replay as the one before it."""
        _, *earlier = (each for _, each in backwards(self._node.log) if isinstance(each, Seal))
        return bool(seal.replayed_by and earlier) and earlier[0]._replace(mark_index=seal.mark_index) == seal

    def _check_switch(self, switch):
        self._switch_index = self._node.log.last_index
        self._forbid(switch.code != self._plan.target or self._plan.refusal, "switches against its plan")
        saved = {id: each.code for id, each in self._fenced.items() if each.is_saved}
        has_quorum = self._is_quorum(saved)
        is_saveable = self._seal.state and (saved or any(each.can_save for each in self._fenced.values()))
        must_save = is_saveable or (self._has_holder and self._transfers < TRANSFERS)
        self._forbid(must_save and not (has_quorum and switch.code in saved.values()), "switches from an unsaved state")
