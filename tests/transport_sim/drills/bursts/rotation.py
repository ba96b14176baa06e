"""Ends a run with a few bursts. The kinds rotate through the seeds."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.rng import RandomSource

from . import entries, indexes, origins, results, store

SECONDS_PER_BURST = 2  # of a run; bursts then take about 3 % of its time
MAX_BURSTS = 3

Burst = Callable[[RandomSource], None]

_FREQUENT: tuple[tuple[str, Burst], ...] = (
    ("commands", partial(store.run, store.StoreBurst)),
    ("queue commands", partial(store.run, store.QueueBurst)),
    ("entries for the store", partial(entries.run, entries.StoreEntries)),
    ("commands for many keys", partial(store.run, store.WideBurst)),
    ("writes to a queue's keys", partial(store.run, store.SharedQueueBurst)),
    ("entries for a user's machine", partial(entries.run, entries.MachineEntries)),
    ("cache commands", partial(store.run, store.CacheBurst)),
    ("commands during upgrades", store.run_upgrades),
    ("changes to indexes", indexes.run),
)
BURSTS = (*_FREQUENT, ("results", results.run), *_FREQUENT, ("first entries", origins.run))


def run_bursts(seed: int, seconds: float) -> None:
    """Run the bursts of a run that has this seed and length, or raise `InvariantError`.

    They depend on nothing else, so a run that fails here shrinks to one without faults and commands.
    """
    for number in range(min(int(seconds / SECONDS_PER_BURST), MAX_BURSTS)):
        name, burst = BURSTS[(seed + number) % len(BURSTS)]
        try:
            burst(RandomSource(seed, name=f"burst {number}"))
        except InvariantError as error:
            raise InvariantError(error.invariant, f"in a burst of {name}, {error.message}", error.place) from error
