"""Increments from worker processes, through kills and takeovers."""

import pytest

from quorate.client.store import updates
from tests.support.seeds import first_find
from tests.workers.programs import Increments
from tests.workers.workers import Workers
from tests.workloads import check_reached, seen_in

pytestmark = [pytest.mark.contract("C6"), pytest.mark.long]


def test_history_of_a_counter_is_linearizable():
    check_reached({"increments", "increments in doubt"}, 10, Workers, Increments)


def test_increment_that_is_not_atomic_is_found():
    async def get_and_put(calls, key, amount, *_):
        total = int(await calls.get(key) or 0) + amount
        await calls.put(key, str(total))
        return total

    error = first_find(
        lambda monkeypatch: monkeypatch.setattr(updates, "incr", get_and_put),
        lambda seed: seen_in([seed], Workers, Increments),
    )

    assert "not linearizable" in str(error)
