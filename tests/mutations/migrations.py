"""Deliberate bugs in the trials of `migrate` (contract T4)."""

from __future__ import annotations

from .mutation import Mutation


def _in_trial(name: str, before: str, after: str) -> Mutation:
    return Mutation(name, (("quorate/typed/safety/migration.py", before, after),), "tests/deploys/test_migrations.py")


MIGRATIONS = (
    _in_trial("member starts although its migrate fails", "migration_problem(copy.replica) if", "str() if"),
    _in_trial("leader tries migrate without its unapplied entries", "copy.collect(node.log.last_index)", "pass"),
)
