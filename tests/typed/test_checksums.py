"""A replica compares its checksums with the verdict in the log."""

import pytest

from quorate import Machine
from quorate.raft.errors import StateDiffers
from quorate.raft.members.checksum_comparison import AUDIT, RESULTS, STATE
from quorate.typed.releases.entries import Seal
from quorate.typed.safety.checksums import difference, state_table
from quorate.typed.snapshots import ALARMS
from tests.support.logs import captured_log


@pytest.mark.contract("M16")
def test_verdict_stops_a_diverged_replica_whose_digest_comes_later():
    checksums = Machine().__quorate__.checksums
    checksums.judge(STATE, 7, True, state_table(1, {"accounts": 1}))

    with pytest.raises(StateDiffers, match="the field accounts"):
        checksums.check_state(7, state_table(2, {"accounts": 2}))


@pytest.mark.contract("M10")
@pytest.mark.parametrize("has_majority", [False, True])
@pytest.mark.parametrize(("code", "kept"), [(b"", {"pay": 1}), (b"code", {})])
def test_stored_verdict_on_results_only_resets_them_as_in_0_4(code, kept, has_majority):
    typed = Machine().__quorate__
    typed.release.code = code
    typed.checksums.restore([{"pay": 1}, []])
    typed.checksums.check_state(7, state_table(1, {"accounts": 1}))

    assert not typed.checksums.judge(RESULTS, 7, has_majority, state_table(2, {"pay": 2}))

    assert typed.checksums.saved() == [kept, []]


@pytest.mark.contract("M16")
@pytest.mark.parametrize("of_state", [[], [[STATE, ""]], [[STATE, "the field accounts"]]])
def test_snapshot_keeps_a_dispute_about_the_state_but_not_one_about_results(of_state):
    checksums = Machine().__quorate__.checksums

    checksums.restore([{}, [[RESULTS, "the results of pay"], *of_state]])

    assert checksums.saved() == [{}, of_state]


@pytest.mark.contract("T5")
def test_seal_is_matched_by_the_fields_and_the_kept_replies():
    seal = Seal(7, b"fields", b"results" + b"1234")

    assert seal.matches(b"fields", b"other" + b"1234")
    assert not seal.matches(b"fields", b"results" + b"0234")
    assert not seal.matches(b"other", seal.results)


OWN, OTHER = state_table(1, {"accounts": 1}), state_table(2, {"accounts": 2})


@pytest.fixture
def checksums():
    """Those of a replica that has the table `OWN` at entry 7."""
    checksums = Machine().__quorate__.checksums
    checksums.check_state(7, OWN)
    return checksums


@pytest.mark.contract("M16")
def test_dispute_begins_once_is_logged_once_and_ends_with_an_agreeing_majority(checksums):
    with captured_log() as lines:
        assert [checksums.judge(STATE, index, False, OTHER) for index in (7, 7, 6)] == [True, False, False]
    assert (len(lines), checksums.dispute) == (1, "the field accounts")

    assert checksums.judge(STATE, 6, True, OTHER) is False  # it has no table for that entry
    assert checksums.dispute == "the field accounts"
    checksums.judge(STATE, 7, True, OWN)
    assert checksums.dispute is None


@pytest.mark.contract("M16")
@pytest.mark.parametrize(("index", "table"), [(7, OWN), (6, OTHER)])
def test_replica_that_is_not_known_to_differ_from_the_leader_joins_a_dispute_silently(checksums, index, table):
    with captured_log() as lines:
        assert checksums.judge(STATE, index, False, table)

    assert (lines, checksums.dispute) == ([], "")


@pytest.mark.contract("M16")
def test_audit_keeps_its_table_for_the_verdict_despite_later_comparisons(checksums):
    checksums.judge(AUDIT, 6, False, OTHER)
    assert checksums.audited is None
    checksums.judge(AUDIT, 7, False, OTHER)
    checksums.check_state(9, OTHER)
    assert (checksums.audited, checksums.dispute, checksums.unreported) == ((7, OWN), None, [STATE])

    with pytest.raises(StateDiffers):
        checksums.judge(STATE, 7, True, OTHER)
    assert checksums.audited is None


@pytest.mark.contract("M16")
def test_no_state_is_given_up_for_an_audit_or_by_a_spare_or_provisional_replica(checksums):
    checksums.judge(AUDIT, 7, True, OTHER)
    checksums.is_judged = False
    checksums.judge(STATE, 7, True, OTHER)
    checksums.is_judged = True
    checksums._release.ran(7)
    checksums.judge(STATE, 7, True, OTHER)

    assert checksums.dispute is None


@pytest.mark.contract("M16")
def test_restore_forgets_the_comparisons(checksums):
    checksums.judge(AUDIT, 7, False, OTHER)
    checksums.restore(None)

    assert (checksums.tables, checksums.unreported, checksums.audited) == ({}, [], None)


@pytest.mark.contract("M16")
@pytest.mark.parametrize(
    ("table", "where"),
    [
        (OWN, ""),
        (state_table(2, {"accounts": 1}), "the key-value store"),
        (state_table(2, {"accounts": 1, ALARMS: 1}), "the alarms"),
        (state_table(1 << 48, {"accounts": 2}), ""),
        (OWN[:2] + b"\x01", ""),
    ],
)
def test_difference_of_two_tables_is_named_if_they_can_be_compared(table, where):
    assert difference(OWN, table) == where
