"""A replica compares its checksums with the verdict in the log."""

import pytest

from quorate import Machine
from quorate.raft.errors import StateDiffers
from quorate.raft.members.checksum_comparison import RESULTS, STATE
from quorate.typed.releases.entries import Seal
from quorate.typed.safety.checksums import state_table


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
