"""Deliberate bugs in the commands that run a member while no server does (contract J1)."""

from __future__ import annotations

from .mutation import Mutation

_ROLLOUT = "quorate/typed/releases/rollout.py"
_ACTOR = "raft/driver/stand_in.py"


def _in(file: str, name: str, before: str, after: str) -> Mutation:
    return Mutation(f"stand-in {name}", ((file, before, after),), "tests/deploys/test_stand_ins.py")


STAND_INS = (
    _in(_ROLLOUT, "offers its code", "self._is_leaving or self._node.is_stand_in)", "self._is_leaving)"),
    _in(
        _ROLLOUT,
        "whose replay differs holds the store's commands",
        "self._release.is_foreign and self._is_open(leader)",
        "self._release.is_foreign and not self._release.trust.is_lost and self._is_open(leader)",
    ),
    _in(_ACTOR, "with other code takes the machine's commands", "if all(passes):", "if True:"),
    _in(_ACTOR, "refuses the store's part of a batch", "if passes[start]:", "if False:"),
    _in(
        "quorate/runtime/stand_in.py", "keeps the leadership", "if servers and node.leader", "if False and node.leader"
    ),
)
