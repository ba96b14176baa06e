"""What marks, seals and switches do to one replica, without a cluster around it."""

import pytest

from quorate.typed.releases.names import PYTHON
from quorate.typed.releases.trust import Lost, Provisional
from tests.support.logs import captured_log
from tests.typed.calls import do
from tests.typed.in_force import MARK_INDEX, OTHER, Replica
from tests.typed.rollouts import SHOP

pytestmark = pytest.mark.contract("T5")


@pytest.fixture
def replica():
    return Replica()


@pytest.fixture
def provisional(replica):
    replica.switch(OTHER)
    assert replica.release.trust == Provisional(3)
    return replica


# Marks and seals


@pytest.mark.parametrize("is_wanted", [False, True])
def test_mark_costs_a_digest_only_if_the_member_wants_one(provisional, is_wanted):
    provisional.mark(is_wanted)

    assert (provisional.release.digest_at(MARK_INDEX) is not None) == is_wanted


def test_seal_is_compared_with_the_state_at_its_mark_and_leaves_the_digest_for_reports(provisional):
    seal = provisional.seal()
    provisional.mark()
    do(provisional.machine, "tip", 100)

    assert provisional.apply(seal).is_certain
    assert provisional.release.digest_at(MARK_INDEX).state == seal.state


@pytest.mark.parametrize("is_fence", [False, True])
def test_replica_without_a_digest_of_the_mark_is_checked_only_at_a_fence(provisional, is_fence):
    trust = provisional.apply(provisional.seal(is_fence=is_fence))

    assert (trust.is_certain, trust.is_lost) == (is_fence, False)


def test_holder_does_not_read_its_state_for_a_seal_that_cannot_bind_it(replica):
    replica.switch()

    assert replica.apply(replica.seal(is_fence=True)).is_authoritative
    assert replica.release.digest is None


@pytest.mark.parametrize("comparable", [False, True])
def test_state_that_differs_from_a_seal_is_lost_and_counts_as_wrong_if_it_is_comparable(comparable):
    replica = Replica(f"{SHOP}\n    comparable = {comparable}")
    replica.switch(OTHER)
    seal = replica.seal(is_fence=True)
    do(replica.machine, "tip", 100)

    trust = replica.apply(seal)

    assert (trust.is_lost, replica.release.has_disagreed) == (True, comparable)
    assert trust.contradiction == ((MARK_INDEX, "the field total") if comparable else None)


@pytest.mark.parametrize(("code", "replayed_by", "base_index"), [(OTHER, b"", 3), (None, OTHER, 19)])
def test_seal_that_cannot_be_compared_costs_the_state_but_blames_nobody(replica, code, replayed_by, base_index):
    replica.switch(code)
    with captured_log() as lines:
        trust = replica.apply(replica.seal(state=b"", is_fence=True, replayed_by=replayed_by))

    assert (trust, replica.release.has_disagreed, lines) == (Lost(base_index, ""), False, [])


# Switches


@pytest.mark.parametrize(("label", "logged"), [(None, ""), ("", ""), ("v2", "v2")])
def test_switch_carries_the_label(replica, label, logged):
    replica.typed.name_release(label, has_project=False)
    replica.switch()

    assert (replica.release.code, replica.release.label) == (replica.release.own_code, logged)


def test_only_a_change_of_the_code_in_force_counts_as_a_switch(replica):
    counts = []
    for code in None, None, OTHER, OTHER, None:
        replica.switch(code)
        counts.append(replica.release.switches)

    assert counts == [0, 0, 1, 1, 2]


@pytest.mark.parametrize(("codes", "is_certain"), [([None], True), ([OTHER], False), ([None, OTHER], True)])
def test_state_becomes_provisional_only_if_the_first_switch_names_other_code(replica, codes, is_certain):
    for code in codes:
        replica.switch(code)

    assert (replica.release.trust.is_certain, bool(replica.release.ran_index)) == (is_certain, not is_certain)


@pytest.mark.parametrize(("code", "has_disagreed"), [(None, False), (b"third", True)])
def test_failed_check_is_remembered_until_the_class_is_in_force(provisional, code, has_disagreed):
    provisional.release.contradict(5, "the result of pay")
    provisional.switch(code, index=8)

    assert provisional.release.has_disagreed == has_disagreed


def test_contradiction_before_the_first_switch_bars_replays_from_before_that_switch_only(replica):
    replica.release.contradict(2, "the result of pay")

    assert [replica.switch(OTHER, index).min_base_index for index in (4, 8)] == [4, 4]


def test_each_restore_is_counted_so_that_copies_notice_it(replica):
    before = replica.release.restores
    replica.machine.restore(list(replica.machine.snapshot()))

    assert replica.release.restores == before + 1


# Queries


@pytest.mark.parametrize(
    ("form", "python", "is_own"),
    [
        ("same", PYTHON, False),
        ("edited", PYTHON, True),
        ("missing", PYTHON, True),
        ("edited", "cpython 2.7", False),  # the hashes cannot be compared
        ("missing", "cpython 2.7", True),
    ],
)
def test_query_is_own_if_the_code_in_force_lacks_it_or_is_known_to_differ(replica, form, python, is_own):
    queries = {"same": replica.release.own.queries, "edited": {"revenue": b"edited"}, "missing": {}}[form]
    replica.switch(OTHER, python=python, queries=queries)

    assert replica.release.is_own_query("revenue") is is_own
    assert replica.release.is_own_query("unknown") is False


def test_no_query_is_own_before_the_first_switch(replica):
    assert replica.release.is_own_query("revenue") is False
