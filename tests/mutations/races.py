"""Safety bugs that show only in a race, written from the core alone, without a look at what the simulator reaches.

The comment on each says how it breaks a promise. Those that name a test are seldom found by random runs. To
measure the simulator: `run.py --group races --seeds 40 --simulate`.
"""

from __future__ import annotations

from .mutation import Mutation, in_core

ELECTIONS = [
    # A member that lost its disk votes a second time in a term, or elects a candidate that lacks committed entries.
    in_core(
        "incarnations are never checked",
        "members/identity",
        "is_member = configuration.has(sender, message.incarnation)\n",
        "is_member = is_listed\n",
    ),
    # The new voters elect one leader while the old voters, who have not seen the joint entry, elect another.
    in_core(
        "a joint election counts only the new voters",
        "quorum",
        "    outcome = WON\n    for half in voter_sets:",
        "    outcome = WON\n    for half in voter_sets[:1]:",
    ),
    # The voter restarts without its vote, and votes for a second candidate.
    in_core(
        "a vote is written only together with a new term",
        "node",
        "        self.vote = candidate\n        self.outbox.vote_cast()\n",
        "        self.vote = candidate\n",
    ),
    # The second reply overtakes the write; after a crash the voter votes for another candidate.
    in_core(
        "a repeated vote request is answered before the vote is durable",
        "role",
        "        if granted and node.vote is None:\n            node.cast_vote(message.sender)\n",
        "        if granted and node.vote is None:\n            node.cast_vote(message.sender)\n"
        "        elif granted:\n            node.outbox.send(message.sender, VoteReply(node.id, node.term, True))\n",
    ),
    # A pre-vote binds nobody: the voter may give its real vote to a second candidate.
    in_core(
        "a late pre-vote is counted as a vote",
        "candidate",
        '    def on_vote_reply(self, message: "VoteReply", now: int) -> None:\n',
        "    def on_pre_vote_reply(self, message, now):\n"
        "        if message.granted and self._asked_ms is not None:\n"
        "            self.on_vote_reply(message, now)\n\n"
        '    def on_vote_reply(self, message: "VoteReply", now: int) -> None:\n',
    ),
    # A delayed TimeoutNow elects a member that lacks what was committed since.
    in_core(
        "the target of a transfer gets votes whatever its log",
        "role",
        "        withheld = node.eligibility.why_no_vote(",
        "        granted = granted or (message.transfer and node.vote is None and self.leader is None)\n"
        "        withheld = node.eligibility.why_no_vote(",
    ),
    # A deposed leader with a long uncommitted tail is elected, and overwrites committed entries.
    in_core(
        "a longer log is up to date whatever its last term",
        "log",
        "return last_term > own_term or (last_term == own_term and last_index >= self.last_index)",
        "return last_term > own_term or last_index >= self.last_index",
    ),
]

REPLICATION = [
    # After a short append the follower commits, and applies, a deposed leader's entries.
    in_core(
        "a follower commits entries that it has not verified",
        "follower",
        "log.commit_to(min(message.commit, verified))",
        "log.commit_to(message.commit)",
    ),
    # The leader counts entries that are still being written; a crash then loses a committed entry.
    in_core(
        "a repeated append is acknowledged without waiting for the disk",
        "follower",
        "        self._acknowledge(message.sender, verified)\n",
        "        if entries and not log.has_unstaged:\n"
        "            accepted = AppendAccepted(node.id, node.term, verified, self._round)\n"
        "            node.outbox.send_in_term(message.sender, accepted)\n"
        "        self._acknowledge(message.sender, verified)\n",
    ),
    # The acknowledged index has since been overwritten, so the leader commits an entry that only it holds.
    in_core(
        "an acknowledgement of an earlier term is counted",
        "node",
        "        if message.term < self.term:\n",
        '        if message.term < self.term:\n            if message.handler == "on_append_accepted":\n'
        "                return True\n",
    ),
    # A deposed leader's delayed append overwrites entries that the follower has acknowledged to its successor.
    in_core(
        "an append of an earlier term is accepted while no leader is known",
        "node",
        "        if message.term < self.term:\n",
        "        if message.term < self.term:\n"
        "            if isinstance(message, Append) and isinstance(self.role, Follower) and self.role.leader is None:\n"
        "                return True\n",
    ),
    # The read index says nothing about this log, which may still end with a deposed leader's entries.
    in_core(
        "a follower commits up to the index in a read reply",
        "follower",
        "            self.node.reads.on_reply(message)\n",
        "            self.node.log.commit_to(message.index)\n            self.node.reads.on_reply(message)\n",
    ),
    # An earlier write completes while a later one is in flight; the leader counts entries that a crash loses.
    in_core(
        "one completed write makes all staged entries durable",
        "log",
        "            durable = min(durable, touched - 1)\n",
        "            pass\n",
    ),
    # The client is given the result of another leader's command at the same index.
    in_core(
        "proposals outlive the leadership",
        "driver/actor",
        "if self._proposals and not node.leads(self._proposals_term):",
        "if self._proposals and node.leading is not None and not node.leads(self._proposals_term):",
    ),
]

SNAPSHOTS = [
    # The follower acknowledges entries, and the installation then deletes them.
    in_core(
        "appends are accepted while a snapshot is installed",
        "follower",
        "        if node.snapshots.installing is not None:\n            return  # a snapshot is about",
        "        if False:\n            return  # a snapshot is about",
    ),
    # The follower commits a deposed leader's entries up to the snapshot's index.
    in_core(
        "a snapshot is matched with the log by its index alone",
        "follower",
        "log.term_at(snapshot.index) == snapshot.term:",
        "log.term_at(snapshot.index) is not None:",
        "tests/raft/test_snapshots.py",
    ),
    # A delayed snapshot deletes acknowledged entries after it, which the leader still counts.
    in_core(
        "a snapshot replaces a log that holds its last entry",
        "follower",
        "if snapshot.index <= log.commit_index or log.term_at(snapshot.index) == snapshot.term:",
        "if snapshot.index <= log.commit_index:",
        "tests/raft/test_snapshots.py",
    ),
    # After a crash in the middle of an installation, a deposed leader's entries count as committed.
    in_core(
        "a restart keeps a log that conflicts with the snapshot",
        "log",
        "        if self.term_at(index) == snapshot.term:\n",
        "        if self.term_at(index) is not None:\n",
        "tests/raft/test_snapshots.py",
    ),
    # If that configuration is truncated later, the snapshot keeps it in force.
    in_core(
        "a snapshot records the newest configuration, committed or not",
        "snapshots",
        "log.stamp_at(index), log.configurations.at(index))",
        "log.stamp_at(index), log.configurations.newest)",
    ),
]

READS = [
    # The echoes were sent before the read arrived; another leader may have committed writes in between.
    in_core(
        "a read is confirmed by the round before its own",
        "reads",
        "self._rounds[0].number <= number:",
        "self._rounds[0].number <= number + 1:",
    ),
    # A delayed reply gives a later read an index from before writes that it must see.
    in_core(
        "a follower takes the read index of an earlier batch",
        "reads",
        "message.number == self._batch:",
        "message.number <= self._batch:",
    ),
    # The reply to the first request, with an older index, then answers reads that arrived after it was sent.
    in_core(
        "new reads join a request that is repeated",
        "reads",
        "            if now - self._asked_ms < node.config.retry_ms:\n                return\n",
        "            if now - self._asked_ms < node.config.retry_ms:\n                return\n"
        "            self._asked += self._fresh\n            self._fresh = []\n",
    ),
    # A delayed TimeoutNow elects the target in spite of all promises, while the old leader reads by its lease.
    in_core(
        "the lease returns when a transfer has timed out",
        "leader",
        "self.transfers.sent_timeout_now or",
        "self.node.transfer is not None or",
    ),
    # That round, and its commit index, precede the read: it misses writes that were acknowledged in between.
    in_core(
        "a follower's read joins the round that is in flight",
        "reads",
        "        self._requests.append((message.sender, message.nonce, message.number))\n",
        "        requests = self._rounds[-1].requests if self._rounds else self._requests\n"
        "        requests.append((message.sender, message.nonce, message.number))\n",
    ),
    # A deposed leader that still reaches a learner serves stale reads.
    in_core(
        "heartbeat responses of learners confirm reads",
        "leader",
        "        if self._read_rounds.wait:\n            self._read_rounds.echoed(\n",
        "        if self._read_rounds.wait:\n"
        "            rounds = sorted([self.round] + [self.progress[id].echoed_round for id in self._followers])\n"
        "            if not self.node.configuration.joint:\n"
        "                self._read_rounds.echoed(rounds[-(len(self.node.configuration.voters) // 2 + 1)])\n"
        "            self._read_rounds.echoed(\n",
    ),
]

MEMBERSHIP = [
    # Once the joint configuration is left, the new voters elect a leader that lacks committed entries.
    in_core(
        "a joint commit counts only the old voters",
        "quorum",
        "    return min(lowest)\n",
        "    return lowest[-1]\n",
    ),
    # Two steps of one voter each are in flight at once, and the majorities before and after them need not overlap.
    Mutation(
        "a change begins before the previous one is committed",
        (
            (
                "raft/reconfiguration.py",
                "if known.newest.joint or known.newest_index > node.log.commit_index:",
                "if known.newest.joint:",
            ),
            (
                "raft/reconfiguration.py",
                "committed = known.newest_index <= node.log.commit_index\n",
                "committed = known.newest_index <= node.log.commit_index or self._target is not None\n",
            ),
        ),
    ),
    # The member counts quorums of a configuration that no log holds.
    in_core(
        "a configuration survives the truncation of its own entry",
        "membership",
        "self._known[-1][0] >= first:",
        "self._known[-1][0] > first:",
    ),
    # A majority that includes the leader need not overlap a majority of the voters that remain.
    in_core(
        "a leader that removes itself still counts its own log",
        "leader",
        "        if index > log.commit_index and log.term_at(index) == self.node.term:\n",
        "        voters = self.node.configuration.voters\n"
        "        if not self.node.configuration.votes(self.node.id):\n"
        "            held = sorted([log.durable_index] + [self.match_of(id) for id in voters])\n"
        "            index = held[-(len(voters) // 2 + 1)]\n"
        "        if index > log.commit_index and log.term_at(index) == self.node.term:\n",
        "tests/raft/test_changes.py",
    ),
    # After a restart the member counts quorums of the snapshot's voters, which need not overlap the current ones.
    in_core(
        "a restart ignores the configurations in the log after a snapshot",
        "log",
        "            term = entry.term\n            if entry.kind == CONFIGURATION:",
        "            term = entry.term\n            if entry.kind == CONFIGURATION and not base_index:",
    ),
]

RACES: list[Mutation] = ELECTIONS + REPLICATION + SNAPSHOTS + READS + MEMBERSHIP
