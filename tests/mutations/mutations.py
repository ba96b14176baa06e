"""Deliberate bugs in the core and in the client sessions, each one that a real implementation had or easily could have.

A mutation is a set of replacements in the source; each must fit exactly once, so that a mutation cannot go stale
unnoticed. The simulator must find each of them, but for those that name a test: that is how we know that its checks can
fail. (Bugs that only a message shows which no correct leader sends, such as acknowledging more than an append verified,
are left to the tests of the roles.)
"""

from __future__ import annotations

from .boards import BOARDS
from .bucket import BUCKET
from .clusters import CLUSTERS
from .command_line import COMMAND_LINE
from .connections import CONNECTIONS
from .deploys import DEPLOYS
from .embedded import EMBEDDED
from .first_machine import FIRST_MACHINE
from .floods import FLOODS
from .gateway import GATEWAY
from .histories import HISTORIES
from .identity import IDENTITY
from .key_value import KEY_VALUE
from .lives import LIVES
from .locks import LOCKS
from .member_logic import MEMBER_LOGIC
from .members_and_reads import MEMBERS_AND_READS
from .migrations import MIGRATIONS
from .mirrors import MIRRORS
from .moving import MOVING
from .mutation import BURSTS, Mutation, in_actors, in_core
from .payloads import PAYLOADS
from .progress import PROGRESS
from .queues import QUEUES
from .races import RACES
from .read_leases import READ_LEASES
from .replicas import REPLICAS
from .reports import REPORTS
from .restored import RESTORED
from .restoring import RESTORING
from .saving import SAVING
from .schedules import SCHEDULES
from .schemas import SCHEMAS
from .sessions import SESSIONS
from .side_store import SIDE_STORE
from .slices import SLICES
from .stand_ins import STAND_INS
from .standing import STANDING
from .storage_and_clocks import STORAGE_AND_CLOCKS
from .storage_files import STORAGE_FILES
from .tenures import TENURES
from .transactions import TRANSACTIONS
from .typed_machines import TYPED_MACHINES
from .untrusted import UNTRUSTED
from .upgrades import UPGRADES
from .workers import WORKERS

__all__ = ["MUTATIONS", "Mutation"]

MUTATIONS = (
    in_core(
        "vote not persisted",
        "node",
        "(self.term, self.vote) if outbox.stage_hard_state(number)",
        "(self.term, None) if outbox.stage_hard_state(number)",
    ),
    in_core(
        "vote taken back on stepping down",
        "node",
        "        if isinstance(self.role, Follower):\n",
        "        self.vote = None\n        if isinstance(self.role, Follower):\n",
    ),
    in_core(
        "vote request before it is durable",
        "candidate",
        "node.outbox.send_when_durable(voter, request)",
        "node.outbox.send(voter, request)",
    ),
    in_core(
        "vote reply before it is durable",
        "role",
        "node.outbox.send_when_durable(message.sender, reply",
        "node.outbox.send(message.sender, reply",
    ),
    in_core(
        "acknowledgement before it is durable",
        "follower",
        "node.outbox.send_when_durable(leader, AppendAccepted(",
        "node.outbox.send(leader, AppendAccepted(",
    ),
    in_core(
        "duplicate votes counted",
        "candidate",
        "        self.votes.setdefault(message.sender, message.granted)\n",
        "        silent = [voter for voter in self.node.configuration.voters if voter not in self.votes]\n"
        "        repeated = message.sender in self.votes and silent\n"
        "        self.votes[silent[0] if repeated else message.sender] = message.granted\n",
    ),
    in_core(
        "late votes of an older term counted",
        "node",
        "            return False\n        reason = ",
        '            return message.handler == "on_vote_reply"\n        reason = ',
        "tests/raft/test_candidate.py",
    ),
    in_core(
        "votes twice in a term",
        "role",
        "(node.vote is None and self.leader is None and",
        "(self.leader is None and",
    ),
    in_core(
        "candidate's log not compared",
        "log",
        "return last_term > own_term or (last_term == own_term and last_index >= self.last_index)",
        "return True",
    ),
    in_core(
        "half of the voters are a majority",
        "quorum",
        "return size // 2 + 1",
        "return (size + 1) // 2 - 1 or 1",
    ),
    in_core(
        "stickiness off",
        "follower",
        "return self.heard_ms is not None and",
        "return False and",
    ),
    in_core("leader never checks its quorum", "leader", "self._woke_ms) > self.grace_ms:", "self._woke_ms) > 1 << 60:"),
    in_core("pre-vote raises the term", "node", "            not message.binds_term or message", "            message"),
    in_core(
        "no no-op at the start of a term",
        "leader",
        '        self.append(NOOP, b"", now)\n',
        "",
    ),
    in_core(
        "commit by counting old terms",
        "leader",
        "if index > log.commit_index and log.term_at(index) == self.node.term:",
        "if index > log.commit_index:",
    ),
    in_core(
        "leader counts its own unsynced entries",
        "leader",
        "self._reached(log.durable_index, ",
        "self._reached(log.last_index, ",
    ),
    Mutation(
        "match index from heartbeat",
        (
            (
                "raft/follower.py",
                "message.round, node.log.appliable_index, promise_ms,",
                "message.round, node.log.last_index, promise_ms,",
            ),
            (
                "raft/leader.py",
                "        progress.retry_lost(now, config.retry_ms, config.election_timeout_ms)\n",
                "        progress.retry_lost(now, config.retry_ms, config.election_timeout_ms)\n"
                "        if progress.accepted(min(message.commit, self.node.log.last_index), now, self.round):\n"
                "            self.commit()\n",
            ),
        ),
    ),
    in_core(
        "truncation without conflict",
        "log",
        "        known = self.last_index\n",
        "        if entries and self.commit_index < entries[0].index <= self.last_index:\n"
        "            self._truncate(entries[0].index)\n"
        "        known = self.last_index\n",
    ),
    in_core("no truncation on conflict", "log", "if self.term_at(entry.index) == entry.term:", "if True:"),
    in_core(
        "a conflict before the base goes unnoticed",
        "log",
        "        if index <= self.commit_index:\n            own",
        "        if self.base_index <= index <= self.commit_index:\n            own",
        "tests/transport_sim/test_sync_policies.py",
    ),
    in_core(
        "a snapshot that contradicts a committed entry is acknowledged",
        "follower",
        "        log.confirm(snapshot.index, snapshot.term, message.sender)\n",
        "",
        "tests/raft/test_snapshots.py",
    ),
    in_core(
        "applies before its own disk has it",
        "log",
        "appliable = min(self.commit_index, self.durable_index)",
        "appliable = self.commit_index",
    ),
    in_core(
        "truncated entries still count as durable",
        "log",
        "        self.durable_index = min(self.durable_index, first - 1)\n",
        "",
    ),
    in_core(
        "completions out of order count",
        "writes",
        """        while finished < len(self._pending) and self._pending[finished][0] in self._completed:
            self.done = self._pending[finished][0]
            self._completed.remove(self.done)
            finished += 1
""",
        """        while finished < len(self._pending) and self._pending[finished][0] <= number:
            finished += 1
        self.done = number
""",
    ),
    in_core(
        "vote requests are heard beside a leader",
        "members/eligibility",
        "        if node.role.hears_leader(now):\n",
        "        if False:\n",
    ),
    in_core(
        "pre-vote request raises the voter's term",
        "role",
        "        granted = (\n            message.term > node.term\n",
        "        if message.term > node.term:\n"
        "            node.become_follower(message.term, None, now)\n"
        "        granted = (\n            message.term >= node.term\n",
    ),
    in_core(
        "pending bytes leak on truncation",
        "log",
        "            self.pending_bytes -= entry.size_bytes\n        self._give_back",
        "            pass\n        self._give_back",
    ),
    in_core(
        "heartbeat response reports unsynced entries", "follower", "node.log.appliable_index,", "node.log.commit_index,"
    ),
    in_core(
        "committed commands are answered twice",
        "driver/actor",
        "            proposal.settle(None, answers[begin - first",
        "            proposal.settle(None, answers[begin - first : begin - first + count], place, place + count)\n"
        "            proposal.settle(None, answers[begin - first",
    ),
    in_core(
        "commands are answered with another's result",
        "driver/actor",
        "            proposal.settle(None, answers[begin - first : begin - first + count],",
        "            proposal.settle(None, (answers[begin - first - 1 :] + answers)[:count],",
    ),
    in_core(
        "proposers are not answered",
        "driver/actor",
        "            proposal.settle(None, answers[begin - first",
        "            (lambda *_: None)(None, answers[begin - first",
    ),
    in_core(
        "packing skips an entry",
        "log",
        "            if size_bytes > max_bytes and i > start:\n                stop = i\n",
        "            if size_bytes > max_bytes and i > start:\n                start += 1\n",
    ),
    in_core(
        "lost appends are not sent again",
        "leader",
        "        progress.retry_lost(now, config.retry_ms, config.election_timeout_ms)\n",
        "",
    ),
    in_core(
        "lost commit notices are not sent again", "progress", "self.sent_commit = min(self.sent_commit, commit)", "pass"
    ),
    in_core(
        "rejected pre-vote does not report the term",
        "candidate",
        "        elif message.term > self.node.term:",
        "        elif False:",
        "tests/raft/test_candidate.py",
    ),
    in_core(
        "log cut off beyond the snapshot",
        "snapshots",
        "self._node.log.compact(snapshot.index - self._node.config.snapshot_tail_entries)",
        "self._node.log.compact(self._node.log.applied_index)",
    ),
    in_core("snapshot taken below the commit index", "follower", "if snapshot.index <= log.commit_index or", "if"),
    in_core("chunks are taken at any offset", "snapshots", "if chunk.offset == download.size_bytes:", "if True:"),
    in_core(
        "snapshot acknowledged before it is installed",
        "follower",
        "        if node.snapshots.installing is None:\n            received",
        "        if node.snapshots.installing is not None:\n"
        "            node.outbox.send(message.sender, AppendAccepted(node.id, node.term, snapshot.index, 0))\n"
        "        else:\n            received",
    ),
    in_core(
        "state machine not restored from an installed snapshot",
        "driver/restoring",
        "        content = self._storage.read_snapshot(snapshot)\n",
        "        if snapshots.installing is not None:\n            snapshots.restored(snapshot)\n            return\n"
        "        content = self._storage.read_snapshot(snapshot)\n",
    ),
    in_core(
        "the core is not notified of an inline write",
        "driver/actor",
        "            node.persisted(ready.write.number, now)\n",
        "            pass\n",
    ),
    in_core(
        "a heartbeat's commit index counts before it is applied",
        "reads",
        "        if index <= self._node.log.readable_index:\n",
        "        if True:\n",
    ),
    Mutation(
        "stale leader is not sent the higher term",
        (
            (
                "raft/node.py",
                "            if isinstance(message, (Append, Heartbeat, SnapshotChunk, VoteRequest)):",
                "            if False:",
            ),
        ),
        test="tests/raft/test_elections.py",
    ),
    Mutation(
        "a deposed leader answers a command with its replacement's result",
        (
            (
                "raft/driver/actor.py",
                "            if self._proposals and not node.leads(self._proposals_term):\n",
                "            if self._proposals and not goes_on and not node.leads(self._proposals_term):\n",
            ),
        ),
        test="tests/raft/test_actor.py",
    ),
    Mutation(
        "news of a commit waits for entries for ever",
        (("raft/commit_notice.py", "now < self.due_ms)", "True)"),),
        test="tests/raft/test_commit_notice.py",
    ),
    in_core(
        "lost chunks are not sent again",
        "progress",
        "if self._probe_sent_ms is not None and now",
        "if self.state == PROBE and self._probe_sent_ms is not None and now",
    ),
    in_core(
        "log time by the clock of each leader",
        "leader",
        "        return self.stamp_offset_ms + now\n",
        "        return now\n",
    ),
    in_core(
        "session command applied again",
        "machines/session_table",
        "        if kept is not None:\n            return kept\n",
        "",
    ),
    in_core(
        "session command applied again after its reply was dropped",
        "machines/session_table",
        "if sequence < session.lowest:\n            return Reply(ANSWERED)",
        "if False:\n            return Reply(ANSWERED)",
        BURSTS,
    ),
    in_core(
        "session window not checked",
        "machines/session_table",
        "if sequence >= session.lowest + self._limits.window:",
        "if False:",
        BURSTS,
    ),
    in_core(
        "session replies not bounded by bytes",
        "machines/session_table",
        "if session.reply_bytes >= self._limits.session_reply_bytes and sequence > session.lowest:",
        "if False:",
    ),
    in_core(
        "replies of all sessions not bounded by bytes",
        "machines/session_table",
        "if self._reply_bytes >= self._limits.reply_bytes and not self.is_agreed:",
        "if False:",
        "tests/machines/test_sessions.py",
    ),
    in_core(
        "session replies not in the snapshot",
        "machines/session_table",
        "session.lowest, session.replies.copy(), ",
        "session.lowest, {}, ",
    ),
    in_core(
        "lowest unanswered sequence not in the snapshot",
        "machines/session_table",
        "session = Session(used_ms, lowest)",
        "session = Session(used_ms)",
    ),
    in_core(
        "session expires by the time since it was opened",
        "machines/session_table",
        "        session.used_ms = now_ms\n",
        "",
    ),
    in_core("restored session never expires", "machines/session_table", "        self._by_use = table._by_use\n", ""),
    in_core(
        "sessions expire only when one is opened",
        "machines/sessions",
        "        if due_ms is not None and entry.stamp_ms > due_ms:\n",
        '        if due_ms is not None and entry.stamp_ms > due_ms and entry.data == b"\\x01":\n',
        BURSTS,
    ),
    in_actors(
        "session client asks again under another sequence",
        "client/session_client",
        "        if isinstance(error, OutcomeUnknown):\n            deadline.in_doubt = error\n",
        "        if isinstance(error, OutcomeUnknown):\n"
        "            session.end(sequence)\n"
        "            sequence = session.take(1)[0]\n",
    ),
    *MEMBERS_AND_READS,
    *MOVING,
    *CLUSTERS,
    *CONNECTIONS,
    *HISTORIES,
    *KEY_VALUE,
    *LOCKS,
    *MIRRORS,
    *RESTORING,
    *RESTORED,
    *SAVING,
    *STAND_INS,
    *STANDING,
    *REPORTS,
    *STORAGE_AND_CLOCKS,
    *STORAGE_FILES,
    *UNTRUSTED,
    *TENURES,
    *MEMBER_LOGIC,
    *LIVES,
    *REPLICAS,
    *BUCKET,
    *WORKERS,
    *QUEUES,
    *PAYLOADS,
    *FLOODS,
    *READ_LEASES,
    *SCHEDULES,
    *TYPED_MACHINES,
    *TRANSACTIONS,
    *EMBEDDED,
    *GATEWAY,
    *COMMAND_LINE,
    *BOARDS,
    *PROGRESS,
    *UPGRADES,
    *DEPLOYS,
    *SLICES,
    *SCHEMAS,
    *MIGRATIONS,
    *SESSIONS,
    *SIDE_STORE,
    *FIRST_MACHINE,
    *RACES,
    *IDENTITY,
)
