"""Planted bugs in the logic of embedded members (contract H3 to H7, L5, M6)."""

from __future__ import annotations

from .mutation import Mutation

_JOINING = "quorate/runtime/membership/joining"
_SCRIPTED = "tests/transport_sim/test_embedded.py"


def _bug(name: str, file: str, before: str, after: str, test: str = "") -> Mutation:
    return Mutation(name, ((f"{file}.py", before, after),), test)


MEMBER_LOGIC = (
    _bug(
        "a member's write returns before it is applied there",
        "quorate/client/core",
        "if self.links.is_behind():",
        "if False:",
    ),
    _bug(
        "a forwarded answer carries a commit index that is too low",
        "quorate/runtime/forwarding",
        "stream, self._node.commit_index,",
        "stream, max(0, self.actor.commit_index - 1),",
    ),
    _bug(
        "the parts of two forwarded answers are joined",
        "quorate/runtime/forwarding",
        "of = (part.number,",
        "of = (0,",
        _SCRIPTED,
    ),
    _bug(
        "a member's write waits for the commit, not for the state machine",
        "quorate/member/links",
        "not actor.has_applied(index)",
        "actor.commit_index < index",
    ),
    _bug(
        "a restarted member serves local reads at once",
        "quorate/member/sharing/process",
        "if node.has_replayed:",
        "if True:",
    ),
    _bug("a joining member stays a learner", _JOINING, "await self._claim_role(actor.leader)", "True"),
    _bug("a restart abandons a join", _JOINING, "for step in (_ADD, _PROMOTE):", "for step in ():"),
    _bug(
        "a job starts beside one of the previous tenure",
        "quorate/member/leadership",
        "if not self._jobs or self._running:",
        "if not self._jobs:",
    ),
    _bug(
        "a job's lead revives with the next tenure",
        "quorate/member/leadership",
        "not self._watch.holds(self._tenure)",
        "self._watch.current() is None",
    ),
    _bug(
        "a late heartbeat opens local reads after a restart",
        "actors/supervision/node_view",
        ">= self._stored\n",
        ">= self._stored or self.staleness_ms() is not None\n",
        _SCRIPTED,
    ),
    _bug(
        "an outdated refusal keeps a member from being ready",
        "actors/supervision/supervisor",
        "(actor.accepted_ms or 0) > self._refused_ms",
        "False",
        _SCRIPTED,
    ),
    _bug(
        "a late heartbeat makes a follower current after a campaign",
        "raft/reads",
        "term == message.term and number >= message.round",
        "False",
    ),
)
