"""A replica compares its checksums with the verdict in the log."""

from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from quorate import Machine
from quorate.actors.runtime import slices
from quorate.raft.errors import StateDiffers
from quorate.raft.machines.session_table import SessionLimits, SessionTable
from quorate.raft.members.checksum_comparison import AUDIT, RESULTS, STATE
from quorate.typed.packing import pack
from quorate.typed.releases.entries import Seal
from quorate.typed.safety.checksums import REPLIES_BYTES, RESULT_BITS, by_field, difference, state_table
from quorate.typed.snapshots import ALARMS, Continuation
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


@pytest.mark.contract("M16")
def test_verdict_on_a_later_comparison_is_not_judged_by_the_audited_table(checksums):
    checksums.judge(AUDIT, 7, False, OTHER)
    checksums.check_state(9, OTHER)

    with pytest.raises(StateDiffers):
        checksums.judge(STATE, 9, True, OWN)


@pytest.mark.contract("M16")
@pytest.mark.parametrize(
    ("code", "may_heal", "stops"),
    [(b"code", True, False), (b"code", False, True), (b"code", None, True), (b"", True, True)],
)
def test_diverged_replica_stops_unless_a_release_is_in_force_and_its_healer_agrees(code, may_heal, stops):
    typed = Machine().__quorate__
    typed.release.code = code
    typed.checksums.healer = None if may_heal is None else SimpleNamespace(begin=lambda index, where: may_heal)
    typed.checksums.check_state(7, OWN)

    with pytest.raises(StateDiffers) if stops else nullcontext():
        typed.checksums.judge(STATE, 7, True, OTHER)


@pytest.mark.contract("M16")
def test_leader_logs_who_has_diverged_and_where(checksums):
    with captured_log() as lines:
        checksums.report(["n2", "n3"], OWN, OTHER)

    assert lines == ["ERROR replicas of Machine have diverged in the field accounts: n2, n3\n"]


def outcomes_of(*calls):
    """Record calls, each as its entry's index, its effect and its result. One that was undone has no effect."""
    checksums = Machine().__quorate__.checksums
    checksums.outcomes = []
    for index, effect, result in calls:
        checksums.entry = SimpleNamespace(index=index, term=1)
        if effect is not None:
            checksums.effect = effect
        checksums.record(result)
    return checksums.outcomes


@pytest.mark.contract("T5")
def test_outcome_of_each_entry_has_only_its_own_effect_and_result():
    outcomes = outcomes_of((5, None, 20), (6, 11, 21), (7, None, 22))

    assert outcomes == [5, 1, 20, 6, 1, 11 << RESULT_BITS | 21, 7, 1, 22]


@pytest.mark.contract("T5")
def test_outcome_of_an_entry_with_an_alarm_has_both_effects_in_order_and_the_commands_result():
    effects = [(10, 11), (12, 11), (10, 12), (11, 10)]
    found = [outcomes_of((5, of_alarm, 0), (5, of_command, 21)) for of_alarm, of_command in effects]

    assert {(index, term, outcome % (1 << RESULT_BITS)) for index, term, outcome in found} == {(5, 1, 21)}
    assert len({outcome for _, _, outcome in found}) == len(effects)


@pytest.mark.contract("T5")
def test_new_replica_blames_no_command_and_keeps_no_replies(checksums):
    assert (checksums.command, checksums.of_replies()) == ("", bytes(REPLIES_BYTES))


@pytest.mark.contract("T5")
def test_checksum_of_the_replies_covers_every_session_and_pauses_between_them(checksums):
    found = []
    for ids in (1, 2, 9), (1, 2, 9), (1, 3, 9):
        checksums.sessions = SessionTable(SessionLimits())
        for id in ids:
            checksums.sessions.register(id, 0)
        pauses = list(slices.steps(lambda: found.append(checksums.of_replies()), lambda: lambda: True))
        assert len(pauses) >= len(ids)

    assert found[0] == found[1] != found[2]


@pytest.mark.contract("M16")
@pytest.mark.parametrize("stray", [Continuation(b"rest"), pack({"version": 1}), pack([]), b""])
def test_chunk_of_no_field_is_passed_on_and_counts_for_none(stray):
    batch = pack(["accounts", 1])
    fields, expected = {}, {}
    list(by_field([batch], expected))

    assert list(by_field([stray, batch], fields)) == [stray, batch]
    assert (fields, list(fields)) == (expected, ["accounts"])
