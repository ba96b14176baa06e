"""Deliberate bugs that keep a cluster from its work while something is wrong, and that show in nothing else."""

from __future__ import annotations

from .mutation import Mutation


def _in_core(name: str, file: str, before: str, after: str, test: str) -> Mutation:
    return Mutation(name, ((f"raft/{file}.py", before, after),), test)


SCENARIOS = "tests/transport_sim/test_scenarios_progress.py"
ONE_IN_TROUBLE = f"{SCENARIOS}::test_one_faulty_member_does_not_block_progress"
ALL_SLOW = f"{SCENARIOS}::test_slow_disks_delay_the_cluster_but_do_not_stop_it"
WANTED = f"{SCENARIOS}::test_preferred_member_with_a_slow_disk_causes_no_leadership_flapping"
RECURRING = f"{SCENARIOS}::test_majority_is_undisturbed_by_recurring_trouble_elsewhere"
ONLY_HUB = f"{SCENARIOS}::test_only_member_that_reaches_a_majority_is_elected"

NEXT_FOLLOWER = "            last = self.sendable_to(follower)\n"

PROGRESS = (
    _in_core(
        "a member defers to rivals that reach nobody else",
        "role",
        "            node.eligibility.pre_vote_granted(message.term, now)\n",
        "            node.eligibility.pre_vote_granted(message.term, now)\n"
        "            if getattr(node, 'rival', message).sender != message.sender:\n"
        "                node.eligibility.wait_for_rival(now + 3 * node.config.election_timeout_ms)\n"
        "            node.rival = message\n",
        ONLY_HUB,
    ),
    _in_core(
        "a leader hands over whenever a follower returns",
        "leader",
        "            progress.returned(now)\n",
        "            progress.returned(now)\n"
        "            if self.node.transfer is None and self.transfers.best(now):\n"
        "                self.transfers.begin(0, None, now)\n",
        RECURRING,
    ),
    _in_core(
        "a leader repeats its commit notice after every heartbeat",
        "leader",
        "        self.witness_mode.beat()\n",
        "        self.witness_mode.beat()\n"
        "        for progress in self.progress.values():\n"
        "            progress.sent_commit = 0\n",
        RECURRING,
    ),
    _in_core(
        "a deposed leader campaigns while its rival's votes are being written",
        "node",
        "self.eligibility.wait_for_rival(now)",
        "pass",
        f"{SCENARIOS}::test_deposed_leader_lets_its_rival_collect_slow_votes",
    ),
    _in_core(
        "followers of a killed leader all campaign when their promise ends",
        "members/eligibility",
        "        return slot_ms\n",
        "        return self.promised_until_ms if node.now < self.promised_until_ms else slot_ms\n",
        "",
    ),
    _in_core(
        "members that granted a pre-vote all campaign when their wait ends",
        "members/eligibility",
        "            return self.slot_after(now)\n",
        "            return max(self.promised_until_ms, self._rival_until_ms)\n",
        "tests/raft/test_campaign_slots.py",
    ),
    Mutation(
        "a leader whose disk is slow steps down, whoever is quicker",
        (
            (
                "raft/leader.py",
                "node.eligibility.disk_is_stalled(now) and self.transfers.has_quicker(now):",
                "node.eligibility.disk_is_stalled(now):",
            ),
            (
                "raft/members/eligibility.py",
                "        grace_ms = max(self._node.config.election_timeout_ms, 2 * self.slowest_write_ms)\n",
                "        grace_ms = self._node.config.election_timeout_ms\n",
            ),
        ),
        ALL_SLOW,
    ),
    _in_core(
        "a witness helps out only for a voter that is not heard",
        "members/witness",
        "        return leader.hears(voter, now) and not leader.progress[voter].is_stuck(now, grace_ms)\n",
        "        return leader.hears(voter, now)\n",
        ONE_IN_TROUBLE,
    ),
    _in_core(
        "a leader whose disk is full keeps leading",
        "leadership_transfer",
        "0 if node.disk_space.is_full else node.configuration.priority(node.id) + 1",
        "node.configuration.priority(node.id) + 1",
        ONE_IN_TROUBLE,
    ),
    _in_core(
        "an entry commits once all reachable members have it",
        "leader",
        "        if index > log.commit_index and log.term_at(index) == self.node.term:\n",
        "        heard = [voter for voter in self.node.other_voters if self.hears(voter, self.node.now)]\n"
        "        index = min([index, *[self.match_of(voter) for voter in heard]])\n"
        "        if index > log.commit_index and log.term_at(index) == self.node.term:\n",
        ONE_IN_TROUBLE,
    ),
    _in_core(
        "a follower without capacity blocks later followers",
        "leader",
        NEXT_FOLLOWER,
        f"            if progress.no_room:\n                break\n{NEXT_FOLLOWER}",
        ONE_IN_TROUBLE,
    ),
    _in_core(
        "a leader steps down when one member is silent",
        "leader",
        "        return self._reached(now, {id: self.progress[id].heard_ms for id in self._followers})\n",
        "        return min([now, *[self.progress[follower].heard_ms for follower in self._followers]])\n",
        ONE_IN_TROUBLE,
    ),
    _in_core(
        "a leader sends only what its own disk has",
        "leader",
        NEXT_FOLLOWER,
        "            last = min(self.sendable_to(follower), log.durable_index)\n",
        ONE_IN_TROUBLE,
    ),
    Mutation(
        "leadership flaps between the preferred member and the fastest disk",
        (
            (
                "raft/members/eligibility.py",
                "        grace_ms = max(self._node.config.election_timeout_ms, 2 * self.slowest_write_ms)\n",
                "        grace_ms = self._node.config.election_timeout_ms\n",
            ),
            (
                "raft/leadership_transfer.py",
                "        leader.node.back_off.elected(now)\n",
                "        leader.node.back_off = BackOff(leader.node.config.election_timeout_ms)\n"
                "        leader.node.back_off.elected(now)\n",
            ),
            (
                "raft/leadership_transfer.py",
                "2 * progress.standstill_ms > node.config.election_timeout_ms",
                "False",
            ),
        ),
        WANTED,
    ),
)
