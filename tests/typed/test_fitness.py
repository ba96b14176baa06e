"""When a release is checked against the state, and what a replica gives up when it heals."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from quorate.typed.releases.fitness import MAX_STALENESS, Fitness
from quorate.typed.releases.healing import MAX_HEALS, PERIOD_MS
from quorate.typed.safety.notebook import Notebook
from quorate.typed.safety.recorder import FLUSH_MS
from tests.typed.in_force import OTHER, Replica
from tests.typed.rollouts import new_shop

pytestmark = pytest.mark.contract("T5")

TIMEOUT_MS = 100
LIMIT_MS = MAX_STALENESS * TIMEOUT_MS
RENAME = "the field total is missing"


class Member(Replica):
    """A holder that has been ready, and whose `migrate` would pass a trial."""

    def __init__(self):
        super().__init__()
        self.switch()
        self.release.was_ready = True
        self.staleness_ms = Mock(return_value=0)
        self.migration = SimpleNamespace(is_untried=False, problem=lambda: "")
        reads = SimpleNamespace(staleness_ms=self.staleness_ms)
        node = SimpleNamespace(now=0, reads=reads, config=SimpleNamespace(election_timeout_ms=TIMEOUT_MS))
        self.fitness = Fitness(node, self.typed, self.migration)

    def find_rename(self):
        self.typed.schema.undeclared_rename = lambda: RENAME


@pytest.fixture
def member():
    return Member()


def test_release_needs_a_check_only_once_other_code_is_in_force(member):
    assert not member.fitness.is_unchecked
    member.switch(OTHER)
    assert member.fitness.is_unchecked


@pytest.mark.parametrize("was_certain", [False, True])
def test_release_that_has_held_a_certain_state_needs_no_check_after_it_is_replaced(member, was_certain):
    if not was_certain:
        member.release.diverge(5, "the field total")
    member.fitness.waive()
    member.switch(OTHER)
    member.release.restore(member.release.saved())

    assert member.fitness.is_unchecked != was_certain


@pytest.mark.parametrize(("staleness_ms", "is_latest"), [(None, False), (LIMIT_MS + 1, False), (LIMIT_MS, True)])
def test_undeclared_rename_counts_only_in_the_latest_state_or_a_sealed_one(member, staleness_ms, is_latest):
    fitness = member.fitness
    member.switch(OTHER)
    fitness.check(0)
    member.find_rename()
    member.staleness_ms.return_value = staleness_ms
    assert fitness.is_unchecked == is_latest

    fitness.check(0)
    assert (RENAME in fitness.objection) == is_latest
    fitness.check(9)
    assert RENAME in fitness.objection


def test_release_without_a_rename_does_not_ask_how_stale_its_state_is(member):
    member.switch(OTHER)
    member.fitness.check(0)

    assert not member.fitness.is_unchecked
    member.staleness_ms.assert_not_called()


def test_objection_outweighs_a_migrate_that_works_and_lasts_until_it_is_waived(member):
    member.switch(OTHER)
    member.find_rename()
    member.migration.is_untried = True
    member.fitness.check(0)
    assert RENAME in member.fitness.objection

    member.fitness.waive()
    assert member.fitness.objection == ""


@pytest.mark.contract("M16")
def test_healing_drops_the_noted_outcomes_and_is_limited_within_a_period(no_idle_snapshots):
    with new_shop() as shop:
        host = shop.cluster.host("n3")
        node = shop.cluster.node("n3")
        shop.cluster.run(FLUSH_MS + 1)
        began_ms = node.now

        def heals(after_ms):
            node.now = began_ms + after_ms
            return host.replay.healing.begin(5, "the field total")

        assert Notebook(host.notes).found
        assert all(heals(after_ms) for after_ms in range(MAX_HEALS))
        assert not Notebook(host.notes).found
        assert [heals(after_ms) for after_ms in (PERIOD_MS - 1, PERIOD_MS, PERIOD_MS)] == [False, True, False]
