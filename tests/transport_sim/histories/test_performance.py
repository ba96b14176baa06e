"""Long histories are decided with bounded work: configurations visited, and function calls."""

import time

import pytest

from quorate.transport_sim.histories import check
from tests.support.work import Work
from tests.transport_sim.histories.executed import executed, with_stale_result

OPERATIONS = 5000

REGISTER = ("get", "get", "put", "put", "cas")


def decide(operations, model):
    return check(operations, model, seconds=600)


@pytest.mark.parametrize(
    ("model", "ops", "values", "most"),
    [
        ("register", REGISTER, 0, 3_000),
        ("register", REGISTER, 5, 20_000),
        ("register", REGISTER, 50, 10_000),
        ("register", None, 0, 10_000),
        ("kv", ("get", "put", "append"), 0, 20_000),
        ("kv", None, 0, 60_000),
        ("list", None, 0, 3_000),
        ("counter", None, 0, 10_000),
    ],
)
def test_linearizable_history_of_one_key_takes_bounded_work(model, ops, values, most):
    verdict = decide(executed(1, model, OPERATIONS, values=values, ops=ops), model)

    assert verdict.linearizable is True
    assert verdict.configurations <= most


@pytest.mark.parametrize(
    ("model", "ops", "values", "most"),
    [
        ("register", REGISTER, 0, 10_000),
        ("register", None, 0, 120_000),
        ("kv", ("get", "put", "append"), 0, 60_000),
        ("list", None, 0, 3_000),
    ],
)
def test_non_linearizable_history_of_one_key_takes_bounded_work(model, ops, values, most):
    operations = with_stale_result(executed(1, model, OPERATIONS, values=values, ops=ops))

    verdict = decide(operations, model)

    assert verdict.linearizable is False
    assert verdict.configurations <= most
    assert verdict.explanation.operation.line > OPERATIONS - 200


def test_history_of_many_keys_takes_bounded_work():
    verdict = decide(executed(1, "kv", OPERATIONS, keys=20), "kv")

    assert verdict.linearizable is True
    assert verdict.configurations <= 5_000


@pytest.mark.parametrize(
    ("model", "is_good", "max_calls"),
    [
        ("register", True, 180),
        ("register", False, 4_000),
        ("kv", True, 330),
        ("kv", False, 8_500),
        ("list", True, 1_500),
        ("list", False, 5_500),
        ("counter", True, 200),
    ],
)
def test_function_calls_per_operation_are_bounded(model, is_good, max_calls):
    """Each bound is about twice the count. The histories are short, because counting is slow."""
    operations = executed(1, model, 500)
    if not is_good:
        operations = with_stale_result(operations)

    with Work() as work:
        verdict = decide(operations, model)

    assert verdict.linearizable is is_good
    assert work.calls // len(operations) <= max_calls


def test_check_that_times_out_is_undecided():
    operations = with_stale_result(executed(1, "kv", OPERATIONS, values=3, unknown=0.1))
    begun = time.monotonic()

    verdict = check(operations, "kv", seconds=1)

    assert verdict.linearizable is None
    assert verdict.undecided == ["k0"]
    assert time.monotonic() - begun < 30
