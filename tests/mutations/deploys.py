"""Deliberate bugs in the deploys of typed machines (contract T4, T5, T6, M16)."""

from __future__ import annotations

from .mutation import Mutation, in_actors, in_core


def _in_replay(name: str, before: str, after: str) -> Mutation:
    return Mutation(name, (("actors/replay_check.py", before, after),), "tests/deploys/test_replays.py")


DEPLOYS = (
    in_actors(
        "class not checked against the noted schema",
        "replay_check",
        "        if _SCHEMA in self._latest:\n",
        "        if _SCHEMA in self._latest and not self._frames:\n",
    ),
    in_actors(
        "edited class starts although it changes a replayed result",
        "replay_check",
        "        if not self._accepts_results:\n",
        "        if self._accepts_results:\n",
    ),
    _in_replay(
        "replay may contradict its notes if the fingerprint is unchanged",
        "        if not self._accepts_results:\n",
        "        if not self._accepts_results and self._has_code_changed:\n",
    ),
    _in_replay(
        "replay excuses a result although the command has stored it",
        "if second is not None and second.has_run:",
        "if second is not None and not second.has_run:",
    ),
    _in_replay(
        "replay that is refused notes its own results",
        "self._withheld += outcomes\n",
        "self._unwritten += outcomes\n",
    ),
    in_core(
        "clean stop does not ask for a snapshot",
        "driver/server",
        "scheduler.is_last, node.snapshots.goal = True, node.log.applied_index\n",
        "scheduler.is_last = True\n",
    ),
    in_core(
        "schema waits for the class of a witness",
        "members/machine_versions",
        " and one not in configuration.witnesses]",
        "]",
    ),
    in_core(
        "no verdict on a member that differs from the majority",
        "members/checksum_comparison",
        "        if differing or (has_majority",
        "        if (differing and not has_majority) or (has_majority",
    ),
    Mutation(
        "now() follows a new leader's clock backwards",
        (("quorate/typed/wall_time.py", "- stamp_ms, self._wall_ms, payload", "- stamp_ms, 0, payload"),),
    ),
)
