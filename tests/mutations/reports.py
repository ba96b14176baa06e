"""Bugs in what a node reports, and in how it treats invalid input."""

from .mutation import in_core

REPORTS = (
    in_core("a leader reports no commits", "leader", "            self.node.tracer.committed()\n", ""),
    in_core("the status calls voters learners", "status", "node.configuration.learners", "node.configuration.members"),
    in_core("a commit notice sets no timer", "node", "transfer, commit_notice, bootstrap", "transfer, bootstrap"),
    in_core("NotLeader names no leader", "node", "NotLeader(self.role.leader,", "NotLeader(None,"),
    in_core("an entry may have any timestamp", "messages", " or not 0 <= entry.stamp_ms <= LIMIT:", ":"),
    in_core("a change may name a member twice", "changes", "        seen.append(member)\n", ""),
    in_core("a change ignores a new priority", "changes", "priorities[member] = change.priority", "pass"),
    in_core("a follower never counts as current", "follower", "node.reads.heard_commit(message, now)", "pass"),
    in_core("transfers ignore their back-off", "leadership_transfer", "now < node.back_off.due_ms", "False"),
)
