"""Random edits and deploys keep what was acknowledged, and the cases notice a bug in each of the guards."""

import re
from itertools import product

import pytest

from quorate.typed.hooks import Hooks
from quorate.typed.safety.compatibility import Compatibility
from quorate.typed.safety.in_force import SchemaInForce
from quorate.typed.specification import Specification
from tests.deploys.deploys import ROLLS, Deploys
from tests.service.run import ServiceRun
from tests.support.seeds import first_find, reach_all
from tests.workloads import seen_in

pytestmark = pytest.mark.contract("T4", "T5", "M16")

SEEDS = range(300)


def test_first_cases():
    assert seen_in(SEEDS[:4], Deploys)


@pytest.mark.parametrize("nodes", [2, 5])
def test_other_numbers_of_members(nodes):
    for seed in range(6):
        ServiceRun(seed, nodes, seconds=0.5, workloads=[Deploys]).run().check()


@pytest.mark.recorded_seed
def test_cases_hold_and_reach_every_kind_of_deploy():
    ways = [*product(("clean", "killed", "power loss"), ("1 together", "3 together", "rolling"))]
    ways += product(("reloaded",), ("1 together", "rolling"))
    wanted = {
        *(f"safe, {stop}, {how}: accepted" for stop, how in ways),
        *(f"undeclared, {stop}, {how}: refused" for stop, how in ways),
        *(f"divergence in {subject}, {has} a majority" for subject in ROLLS for has in ("with", "without")),
        *("behaviour, killed: refused", "rollback", "retire", "drop", "widen", "change_default", "NeedsVersion"),
        *("rename of a new field: refused", "retype of a new field: refused", "rollback of a new field with data"),
    }

    def events_of(seed):
        return {re.sub(r"(?<=^behaviour, killed), [^:]+", "", event) for event in seen_in([seed], Deploys)}

    reach_all(wanted, events_of, SEEDS, record="every deploy")


@pytest.mark.extended
def test_further_cases():
    assert seen_in(SEEDS, Deploys)


BUGS = {
    "a field that holds data is rolled back": (SchemaInForce, "losses", lambda self: []),
    "a part that drops names may not go": (Compatibility, "_may_remove", Compatibility._is_declared),
    "a changed default is refused": (Compatibility, "_may_change_default", lambda *_: False),
    "snapshots omit the schema": (SchemaInForce, "saved", lambda self: None),
    "an addition takes effect at once": (Specification, "restricted", lambda self, fit: self),
    "an undeclared removal is accepted": (Compatibility, "_removals", lambda self: ()),
    "members do not compare their fields": (Hooks, "finish_digest", lambda *_: None),
}


@pytest.mark.recorded_seed
@pytest.mark.parametrize("bug", BUGS)
@pytest.mark.extended
def test_planted_bug_is_caught(bug):
    def run(seed):
        seen_in([seed], Deploys)

    failure = first_find(lambda monkeypatch: monkeypatch.setattr(*BUGS[bug]), run, range(1000), record=bug)

    assert failure.result.violation.place is None, failure  # a check has failed, and not the planted code
