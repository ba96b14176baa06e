"""Planted bugs that count a member by its id alone (contract M6), or hand the cluster to those who cannot serve."""

from __future__ import annotations

from .mutation import Mutation, in_core

_SCENARIOS = "tests/transport_sim/test_scenarios_identity.py"

IDENTITY = (
    Mutation(
        "a member campaigns as the voter that had its id before",
        (
            ("raft/members/eligibility.py", "if identity.is_witness or identity", "if identity"),
            (
                "raft/members/eligibility.py",
                "if configuration.incarnations.get(node.id, 0) != identity.incarnation:",
                "if False:",
            ),
        ),
    ),
    in_core(
        "an unbound id counts with any disk",
        "membership",
        "not (bound or self.is_bootstrapped)",
        "not bound",
    ),
    in_core(
        "an outdated binding rejects a candidate",
        "members/identity",
        "(is_ours and message.cluster)",
        '(is_ours and message.cluster and "vote" not in message.handler)',
    ),
    in_core(
        "after a restart only the snapshot's voters finish their removal",
        "members/eligibility",
        "configurations.since(node.log.commit_index)",
        "configurations.since(node.log.commit_index)[:1]",
    ),
    in_core(
        "a late member is bound before the term's first commit",
        "reconfiguration",
        "        if not committed or not leader.has_committed:\n",
        "        if not committed or not leader.has_committed:\n            leader.bind(now)\n",
    ),
    in_core(
        "the first leader binds only those that elected it",
        "leader",
        "node.identity.unbound.update(voted)",
        "node.identity.unbound = dict(voted)",
        _SCENARIOS,
    ),
    in_core(
        "a stored vote is granted again to any log",
        "role",
        "if node.vote == message.sender and not is_up_to_date:",
        "if False:",
        "tests/raft/test_identity.py",
    ),
    in_core(
        "a joining member helps to bootstrap a cluster",
        "members/eligibility",
        " or (is_joining and not request.cluster)",
        "",
        _SCENARIOS,
    ),
    in_core(
        "a full member stores a witness's entries",
        "members/witness",
        "None if is_witness is False else tuple(",
        "tuple(",
        _SCENARIOS,
    ),
    in_core(
        "a full member installs a witness's snapshot",
        "members/witness",
        "None if is_witness is False else SnapshotChunk(",
        "SnapshotChunk(",
        _SCENARIOS,
    ),
    in_core(
        "voters change without a roll call",
        "reconfiguration",
        "if target.voters == node.configuration.voters:",
        "if True:",
    ),
    in_core(
        "an old heartbeat response answers the roll call",
        "reconfiguration",
        "progress.echoed_round < round",
        "not leader.hears(id, now)",
        _SCENARIOS,
    ),
    in_core(
        "the roll call ignores the leader's own disk",
        "reconfiguration",
        "if node.disk_space.is_full or node.eligibility.disk_is_stalled(now):",
        "if False:",
        _SCENARIOS,
    ),
    in_core(
        "a target that failed is chosen again",
        "leadership_transfer",
        "-self._asked.get(voter, 0)",
        "0",
        _SCENARIOS,
    ),
    in_core(
        "the target of a transfer campaigns without reaching a majority",
        "follower",
        "if pre_vote.is_won:",
        "if True:",
    ),
)
