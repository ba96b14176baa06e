"""Deliberate bugs in membership, witnesses, reads, leases and transfer.

Reads and transfers that are never given up are left to the tests of the core: the simulator would run for ever.
"""

from __future__ import annotations

from .mutation import Mutation, in_core

MEMBERS_AND_READS = (
    in_core(
        "messages of another cluster taken",
        "members/identity",
        "if self.cluster and not is_ours and (message.cluster or not is_listed):",
        "if self.cluster and not message.cluster and not is_listed:",
    ),
    in_core("no joint quorum", "quorum", "    return min(lowest)", "    return lowest[0]"),
    Mutation(
        "a configuration is in force when it is committed",
        (
            (
                "raft/node.py",
                "        if known.newest is not self.configuration:\n            self.configuration = known.newest\n",
                "        if known.at(self.log.commit_index) is not self.configuration:\n"
                "            self.configuration = known.at(self.log.commit_index)\n",
            ),
        ),
    ),
    in_core("truncation leaves the configuration", "log", "        self.configurations.truncate(first)\n", ""),
    in_core(
        "snapshot installed without its configuration",
        "log",
        "        self.configurations = Configurations(index, snapshot.configuration)\n",
        "",
    ),
    in_core(
        "snapshot with the first configuration",
        "snapshots",
        "log.configurations.at(index)",
        "log.configurations.all[0]",
    ),
    in_core(
        "learners are counted",
        "membership",
        "self.voter_sets = (self.voters, self.outgoing) if self.outgoing else (self.voters,)",
        "self.voter_sets = (united(self.voters, self.learners),)",
    ),
    in_core(
        "any change in one step",
        "changes",
        "if len(added) + len(removed) <= 1 and leader not in removed:",
        "if leader not in removed:",
    ),
    in_core(
        "joint configuration left before it is committed",
        "reconfiguration",
        "        committed = known.newest_index <= node.log.commit_index\n",
        "        committed = known.newest.joint or known.newest_index <= node.log.commit_index\n",
    ),
    Mutation(
        "change before the term has committed anything",
        (
            (
                "raft/reconfiguration.py",
                "        if not leader.is_serving:  # a change would keep the level from rising\n"
                "            raise TermNotCommitted(node.term)\n",
                "",
            ),
            (
                "raft/reconfiguration.py",
                "        if not committed or not leader.has_committed:\n",
                "        if not committed:\n",
            ),
        ),
    ),
    in_core(
        "joint configuration is never left",
        "reconfiguration",
        "            if self._has_handed_over(now):\n",
        "            if False:\n",
    ),
    in_core(
        "removed leader never steps down",
        "reconfiguration",
        "        if not known.newest.votes(node.id):\n",
        "        if False:\n",
        "tests/raft/test_changes.py",
    ),
    in_core(
        "witness counted by what it was sent",
        "leader",
        "{id: self.progress[id].match_index for id in self._followers}",
        "{id: min(log.last_index, self.progress[id].next_index - 1) if id in self.node.configuration.witnesses"
        " else self.progress[id].match_index for id in self._followers}",
    ),
    Mutation(
        "witness campaigns",
        (
            ("raft/membership.py", "self.votes(member) and member not in self.witnesses\n", "self.votes(member)\n"),
            ("raft/members/eligibility.py", "if identity.is_witness or identity", "if identity"),
        ),
    ),
    in_core(
        "ReadIndex before the term's first commit",
        "leader",
        "        return self.node.log.commit_index >= self.first_index\n",
        "        return True\n",
    ),
    in_core(
        "read served before its index is applied",
        "reads",
        "    return read.index is not None and read.index <= applied_index\n",
        "    return read.index is not None\n",
    ),
    in_core(
        "reads of a lost leadership are confirmed by the next",
        "reads",
        "        if message.nonce == self._nonce and message.number == self._batch:\n",
        "        if True:\n",
        "tests/raft/test_reads.py",
    ),
    in_core(
        "lease from receive time",
        "leader",
        "if not progress.echoed(message.round, sent_ms, sent_ms + shortened_ms, message.feature_level):",
        "if not progress.echoed(message.round, sent_ms, now + shortened_ms, message.feature_level):",
        "tests/raft/test_leases.py",
    ),
    in_core(
        "lease renewed by a heartbeat response of an older round",
        "leader",
        "        sent_ms = self._round_sent_ms[len(self._round_sent_ms) - 1 - age]\n",
        "        sent_ms = self._round_sent_ms[-1]\n",
    ),
    Mutation(
        "lease allows for the drift of only one clock",
        (("raft/leader.py", "// (1_000_000 + drift)", "// 1_000_000"),),
        symptom="would still rely on its lease",
    ),
    in_core("lease read after a transfer", "leader", "or self.transfers.sent_timeout_now or", "or"),
    in_core(
        "restarted voter without E10",
        "members/eligibility",
        "        self.promised_until_ms = now + node.config.lease_promise_ms if has_past else 0\n",
        "        self.promised_until_ms = 0\n",
        "tests/raft/test_leases.py",  # a lease attack seldom completes within a short run
    ),
    Mutation(
        "leader keeps a stalled disk",
        (
            (
                "raft/leader.py",
                "        elif node.eligibility.disk_is_stalled(now) and self.transfers.has_quicker(now):\n",
                "        elif False:\n",
            ),
        ),
        test="tests/raft/test_stalled_disk.py",
    ),
    in_core(
        "old voter set of a joint configuration does not count",
        "membership",
        "self.voter_sets = (self.voters, self.outgoing) if self.outgoing else (self.voters,)",
        "self.voter_sets = (self.voters,)",
    ),
    in_core(
        "change is done when the joint configuration is committed",
        "reconfiguration",
        "            if self._has_handed_over(now):\n                self._final_index = self._enter(",
        "            self._final_index = known.newest_index\n"
        "            self._answer()\n"
        "            if self._has_handed_over(now):\n"
        "                self._final_index = self._enter(",
    ),
    Mutation(
        "a change's requester is forgotten when the next one begins",
        (
            (
                "raft/reconfiguration.py",
                "        self._answer()  # the last change may have been committed in this batch\n",
                "",
            ),
        ),
        "tests/transport_sim/test_audit.py",
    ),
    in_core(
        "failed transfer is reported as a success",
        "leadership_transfer",
        'error = TransferFailed(self.target, "it did not take over in time, and may be down or cut off")',
        "error = None",
    ),
    in_core(
        "stuck follower is not reported",
        "progress",
        "        return now - self.advanced_ms >= grace_ms\n",
        "        return False\n",
    ),
    in_core(
        "follower that has everything is reported as stuck",
        "progress",
        "        if self.match_index >= last_index:\n            self.advanced_ms = now\n",
        "        pass\n",
    ),
    in_core(
        "chunks are not signed",
        "snapshots",
        "            node.outbox.send(request.receiver, chunk)\n",
        "            node.outbox.messages.append((request.receiver, chunk))\n",
    ),
    Mutation(
        "each leader forgets how often it handed over",
        (
            (
                "raft/leadership_transfer.py",
                "        leader.node.back_off.elected(now)\n",
                "        leader.node.back_off.__init__(1000)\n",
            ),
        ),
        test="tests/raft/test_priorities.py",
    ),
    Mutation(
        "candidate gives up while its vote is being written",
        (
            ("raft/candidate.py", "        if self._asked_ms is None:\n", "        if False:\n"),
            (
                "raft/candidate.py",
                "        until = self._asked_ms + (",
                "        until = now if self._asked_ms is None else self._asked_ms + (",
            ),
        ),
        test="tests/raft/test_candidate.py",
    ),
    Mutation(
        "candidate that cannot hear keeps others from campaigning",
        (("raft/role.py", "        if granted and not node.outbox.hard_state_is_durable:\n", "        if granted:\n"),),
        test="tests/transport_sim/test_scenarios_leadership.py",
    ),
    Mutation(
        "one rejection ends the grace period for votes being written",
        (
            (
                "raft/candidate.py",
                "self._timeout_ms + 2 * self.node.eligibility.slowest_write_ms\n",
                "self._timeout_ms\n",
            ),
        ),
        test="tests/transport_sim/test_scenarios_disks.py",
    ),
    in_core(
        "all followers campaign at once when their leader exits",
        "members/leader_loss",
        "            silent_ms = max(now, role.heard_ms + 2 * interval_ms)\n",
        "            silent_ms, interval_ms = now, 0\n",
        test="tests/transport_sim/test_scenarios_ended_leader.py",
    ),
    in_core(
        "a leader that was reported down is ignored afterwards",
        "members/leader_loss",
        "role.heard_ms + 2 * interval_ms - node.config.election_timeout_ms",
        "None",
        test="tests/transport_sim/test_scenarios_ended_leader.py",
    ),
)
