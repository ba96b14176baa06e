"""Fault profiles, and the mix of faults that a seed draws from them."""

from collections import Counter

import pytest

from quorate import Simulation
from quorate.transport_sim.faults.fault_profile import CLIMATES, STRUCK, THEMES, draw_climate, draw_profile, focus_of
from quorate.transport_sim.faults.kinds import FAULTS, KINDS
from quorate.transport_sim.world.rng import RandomSource


def test_all_fault_profiles_are_drawn_with_a_bias_to_the_harshest():
    drawn = Counter(draw_climate(RandomSource(seed).fork("climate")) for seed in range(2000))
    assert set(drawn) == set(CLIMATES)
    for name, climate in CLIMATES.items():
        assert drawn[name] == pytest.approx(20 * climate.weight, rel=0.25)
    assert {name for name, _ in drawn.most_common(2)} == {"flaky", "hostile"}


@pytest.mark.parametrize("name", CLIMATES)
def test_fault_mix_respects_its_profile_and_the_enabled_kinds(name):
    climate = CLIMATES[name]
    for seed in range(50):
        profile = draw_profile(RandomSource(seed), name, KINDS)
        assert profile.network_conditions.drop in climate.drop
        assert profile.disk_speed.usual_us in climate.disk_us
        assert set(profile.struck) <= set(STRUCK)
        assert bool(profile.struck) == bool(climate.pace_us)
        none = draw_profile(RandomSource(seed), name, ())
        assert (none.network_conditions.drop, none.busy, none.struck, none.rot, none.past) == (0.0, 0.0, (), 0.0, False)


def test_sole_enabled_fault_kind_is_always_drawn():
    for seed in range(20):
        assert draw_profile(RandomSource(seed), "lan", ("bridge",)).struck == ("bridge",)


def test_leases_are_disabled_in_runs_with_clock_jumps():
    jumped = 0
    for seed in range(60):
        simulation = Simulation(seed, climate="hostile")
        if "clock-jump" in simulation._profile.struck:
            jumped += 1
            assert simulation.config.lease_promise_ms == 0
    assert jumped > 8


@pytest.mark.parametrize("first", [0, 1_000_001])
def test_any_40_seeds_combine_the_rare_features_with_both_odd_and_even_seeds(first):
    for start in (first, first + 1):
        runs = [Simulation(seed, 3) for seed in range(start, first + 40, 2)]
        settings = [run.cluster.setting for run in runs]
        assert sum(each.storage == "real" and bool(each.policy.interval_ms) for each in settings) >= 2
        assert any(run._profile.usurper and run.config.lease_promise_ms for run in runs)
        assert {theme for run in runs for theme in run._profile.themes} == set(THEMES)


def test_focus_enables_no_fault_kind_that_was_left_out():
    for seed in range(40):
        profile = draw_profile(RandomSource(seed), "flaky", ("bridge",), focus=focus_of(seed))
        assert profile.struck == ("bridge",)
        assert not any((profile.themes, profile.lasting, profile.usurper, profile.rot, profile.tearing))


def test_every_fault_kind_has_a_description():
    assert tuple(FAULTS) == KINDS
    assert all(FAULTS.values())
    assert set(STRUCK) <= set(KINDS)


def test_fault_themes_vary_between_runs_and_are_often_absent():
    drawn = Counter(draw_profile(RandomSource(seed), "flaky", KINDS).themes for seed in range(300))
    assert 100 < drawn[()] < 200
    assert all((theme,) in drawn for theme in THEMES)
    without = [kind for kind in KINDS if kind != "worst-moment"]
    assert not any(draw_profile(RandomSource(seed), "flaky", without).themes for seed in range(30))
