"""Deliberate bugs in bootstrapping (contract M12), and in how removed members learn of it (M13)."""

from __future__ import annotations

from .mutation import in_core

_BOOTSTRAP = "tests/raft/test_bootstrap.py"
_REMOVAL = "tests/raft/test_removal.py"

STANDING = (
    in_core(
        "empty disks bootstrap a second cluster",
        "members/bootstrap",
        "        self.is_free = not self._pending\n",
        "        self.is_free = True\n",
        "tests/transport_sim/test_scenarios_bootstrap.py",
    ),
    in_core(
        "refusal forgotten while the one that refuses is silent",
        "members/bootstrap",
        "        if self._refusing:\n            self._ask(",
        "        if self._refusing and now < self._deadline_ms:\n            self._ask(",
        _BOOTSTRAP,
    ),
    in_core(
        "only a member that knows of a commit refuses an empty disk",
        "members/bootstrap",
        "        if message.sender not in self._refusing:\n",
        "        if not message.cluster:\n            return\n        if message.sender not in self._refusing:\n",
        "tests/transport_sim/test_scenarios_identity.py",
    ),
    in_core(
        "an initial member votes before it has asked its peers",
        "members/eligibility",
        '    def why_no_vote(self, request: "VoteRequest", now: int) -> "str | None":\n'
        '        """Return the reason why this node may not vote now, regardless of the candidate\'s log, or None."""\n'
        "        if self.abstains(request):\n",
        '    def why_no_vote(self, request: "VoteRequest", now: int) -> "str | None":\n'
        '        """Return the reason why this node may not vote now, regardless of the candidate\'s log, or None."""\n'
        "        if False:\n",
        _BOOTSTRAP,
    ),
    in_core(
        "the cluster's id is stored with the next entry only",
        "node",
        "outbox.hard_state_is_unstaged or self.identity.has_unstaged",
        "outbox.hard_state_is_unstaged",
        "tests/transport_sim/test_scenarios_bootstrap.py",
    ),
    in_core(
        "an old answer silences a member",
        "members/removal",
        "message.cluster != cluster or entry < self._newest_configuration():\n",
        "message.cluster != cluster:\n",
        _REMOVAL,
    ),
    in_core(
        "a change that is not committed removes a member",
        "members/removal",
        "        committed = log.configurations.at(index)\n",
        "        committed = log.configurations.newest\n",
        _REMOVAL,
    ),
    in_core(
        "removed members are notified at every feature level",
        "members/removal",
        "not is_request or node.features.level < NOT_MEMBER_LEVEL or not cluster",
        "not is_request or not cluster",
        _REMOVAL,
    ),
    in_core(
        "removed learners and witnesses are never notified",
        "members/removal",
        "        if not self._node.identity.cluster or",
        "        if True or",
        _REMOVAL,
    ),
    in_core(
        "removed for ever",
        "members/removal",
        "        return self.was_notified and self._told >= self._newest_configuration()\n",
        "        return self.was_notified\n",
        _REMOVAL,
    ),
)
