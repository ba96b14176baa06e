from hypothesis import given
from hypothesis import strategies as st

from quorate.transport_sim.world.rng import RandomSource


def test_equal_seeds_give_equal_streams():
    assert [RandomSource(7).between(0, 999) for _ in range(3)] == [RandomSource(7).between(0, 999) for _ in range(3)]
    first, second = RandomSource(7), RandomSource(7)
    assert [first.unit() for _ in range(100)] == [second.unit() for _ in range(100)]


@given(st.integers(), st.integers(-1000, 1000), st.integers(0, 1000))
def test_between_stays_within_its_bounds(seed, low, width):
    assert low <= RandomSource(seed).between(low, low + width) <= low + width


@given(st.integers(), st.integers(0, 10_000), st.integers(0, 10_000))
def test_long_tailed_stays_within_its_bounds(seed, least, usual):
    assert least <= RandomSource(seed).long_tailed(least, usual) <= least + 5 * usual


@given(st.integers(), st.integers(2, 9))
def test_split_partitions_items_into_two_non_empty_groups(seed, count):
    items = list(range(count))
    left, right = RandomSource(seed).split(items)
    assert left and right
    assert sorted(left + right) == items


def test_zero_probability_consumes_no_randomness():
    first, second = RandomSource(1), RandomSource(1)
    assert not first.happens(0.0)
    assert first.unit() == second.unit()
