"""Scripted deploys, with limits on the time and the work of each step (contract T4, T5, M16)."""

import pytest

from tests.deploys.drills.procedures import Canaries, Heals, Outages, Stalls
from tests.deploys.drills.timed import Handovers, Successions, Windows
from tests.support.drills import SEEDS

pytestmark = [pytest.mark.contract("T4", "T5", "M16"), pytest.mark.long, pytest.mark.parametrize("seed", SEEDS)]


def test_canary_stays_out_of_force_until_the_rest_get_its_code(seed):
    Canaries.perform(Canaries.mix_releases, seed)


def test_last_holder_carries_on_until_the_new_release_can_save_the_state(seed):
    Stalls.perform(Stalls.stall_a_switch, seed)


def test_other_code_replays_the_logs_after_an_outage_unless_they_contradict_it(seed):
    Outages.perform(Outages.replay_with_other_code, seed)


def test_corrupt_replica_heals_until_that_would_hide_a_lasting_fault(seed):
    Heals.perform(Heals.corrupt_repeatedly, seed)


def test_elected_canary_hands_back_unless_no_holder_can_lead(seed):
    Handovers.perform(Handovers.elect_canary, seed)


def test_replica_whose_result_differs_turns_to_the_next_source(seed):
    Handovers.perform(Handovers.silence_source, seed)


def test_rollback_of_a_field_switches_promptly(seed):
    Handovers.perform(Handovers.roll_back_field, seed)


def test_switch_waits_for_a_slow_digest(seed):
    Handovers.perform(Handovers.digest_slowly, seed)


def test_canary_that_differs_at_the_fence_fetches_a_state_and_takes_over(seed):
    Handovers.perform(Handovers.differ_at_fence, seed)


def test_canary_that_is_never_certain_still_compacts_its_log(seed):
    Handovers.perform(Handovers.keep_busy, seed)


def test_failing_migrate_holds_the_switch_up_until_the_data_is_corrected(seed):
    Successions.perform(Successions.object_to_migration, seed)


def test_switch_waits_while_a_replica_may_yet_save_the_state(seed):
    Successions.perform(Successions.save_slowly, seed)


def test_release_takes_over_a_state_that_cannot_be_saved(seed):
    Successions.perform(Successions.fail_to_read, seed)


def test_seal_refuses_a_replay_even_after_a_restart(seed):
    Windows.perform(Windows.contradict_digest, seed)


def test_leader_waits_for_a_holder_that_restores_its_state(seed):
    Windows.perform(Windows.restore_slowly, seed)


def test_replay_that_contradicts_a_lost_holders_result_needs_consent(seed):
    Windows.perform(Windows.contradict_result, seed)
