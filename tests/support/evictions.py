"""Real losses in a store, for the tests of what shows them."""

from tests.support.waiting import T

BUDGET_BYTES = 16 << 10
RESULT = "x" * 6000  # two of these fit


def lose_results(client, count):
    """Lower the eviction budget, and store task results until `count` of them have been evicted."""
    client.cluster.set_eviction_budget(BUDGET_BYTES, T)
    for number in range(2 + count):
        client.put(f"quorate/evictable/tasks/{number}", RESULT, timeout=T)
