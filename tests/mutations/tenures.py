"""Deliberate bugs in the tenures of leader-only jobs (contract H6 to H8)."""

from __future__ import annotations

from .mutation import Mutation, in_core

_SIMULATED = "tests/transport_sim/test_tenures.py"
_RANDOM = f"{_SIMULATED}::test_tenures_hold_under_random_faults"
_RESTORED = "tests/raft/test_token_offset.py"


def _bug(name: str, before: str, after: str, test: str = _SIMULATED) -> Mutation:
    return in_core(name, "members/tenure", before, after, test)


TENURES = (
    _bug("a tenure begins before its entry is applied", "node.log.readable_index >= self._index", "True"),
    _bug(
        "a second tenure in a term never begins",
        "node.now)\n            self._is_used = False\n",
        "node.now)\n            self._is_used = False\n            self._index += 1 << 20\n",
    ),
    _bug(
        "a tenure is missed if several entries are applied at once",
        "index >= self._index",
        "index == self._index",
        _RANDOM,
    ),
    _bug("a member without jobs appends entries for its tenures", "self._is_used and has_jobs", "self._is_used"),
    _bug("a leader extends its tenure without hearing a majority", "leader.quorum_heard_ms(node.now)", "node.now"),
    _bug("a tenure continues during a transfer", "node.transfer is not None or ", ""),
    _bug(
        "a tenure that expired during a pause resumes",
        "self.current is not None and self.current.holds(now)",
        "self.current is not None",
    ),
    _bug("a deposed leader's tenure runs until it expires", "            self.current.end()\n", ""),
    _bug("the token is the term", "node.term) + self._index", "node.term) + node.term"),
    _bug(
        "each term counts its tokens from 0",
        "node.term) + self._index",
        "node.term) + self._index - leader.first_index",
        _RANDOM,
    ),
    _bug(
        "a restore does not move the tokens to the clock", "if floor > offset + backup.index:", "if False:", _RESTORED
    ),
    _bug(
        "a restore with a slow clock takes the tokens back", "if floor > offset + backup.index:", "if True:", _RESTORED
    ),
)
