"""Planted bugs in the logic of embedded members (contract H3 to H7, L5, M6)."""

from __future__ import annotations

from .mutation import Mutation

_SCRIPTED = "tests/transport_sim/test_embedded.py"


def _bug(name: str, file: str, before: str, after: str, test: str = "") -> Mutation:
    return Mutation(name, ((f"{file}.py", before, after),), test)


MEMBER_LOGIC = (
    _bug(
        "a member's write returns before it is applied there",
        "quorate/member/core",
        "        await self._catch_up(deadline)\n        return result",
        "        return result",
    ),
    _bug(
        "a forwarded answer carries a commit index that is too low",
        "quorate/daemon/forwarding",
        "stream, self.actor.commit_index,",
        "stream, max(0, self.actor.commit_index - 1),",
    ),
    _bug(
        "a member's write waits for the commit, not for the state machine",
        "quorate/member/links",
        "actor.has_applied(unapplied[0][0])",
        "actor.commit_index >= unapplied[0][0]",
    ),
    _bug("a restarted member serves local reads at once", "quorate/member/local", "not actor.has_replayed", "False"),
    _bug("a joining member stays a learner", "quorate/member/joining", "name in committed.voters and ", ""),
    _bug("a restart abandons a join", "quorate/member/joining", "step in (_ADD, _PROMOTE) and", "False and"),
    _bug(
        "a job starts beside one of the previous tenure",
        "quorate/member/leadership",
        "self._jobs and not self._running and",
        "self._jobs and",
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
