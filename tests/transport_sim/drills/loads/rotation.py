"""Lists the drills. The seeds take them in rotation, so any 40 consecutive seeds have each."""

from collections.abc import Callable
from functools import partial
from typing import Any

from quorate.actors.log import MUTED
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.failures import as_violation, without_user
from quorate.transport_sim.world.rng import RandomSource

from . import amnesia, compaction, downloads, fitness, mistakes, overload, requests, sharing, stops
from .drill import TIMEOUT_MS, Drill
from .journal import Journal, Revised, Titled

PERIOD = 40  # the seeds beyond the list have no drill
MIN_SECONDS = 5  # nor has a shorter run, which is meant to be quick

_TYPED = {"machine": Journal}
_COMPARED = {"nodes": 2, "machine": Journal, "snapshot_chunk_bytes": 64}  # by which even this state is large
_NARROW = {"nodes": 3, "window_messages": 1, "max_append_entries": 1, "commit_delay_ms": 200}
_STALLING = {"nodes": 3, "snapshot_entries": 4}
_NO_TAIL = {"nodes": 3, "snapshot_tail_entries": 1}
_AMORTIZED = {"snapshot_growth_percent": 50}  # as with the default thresholds
_EXPLICIT = {"snapshot_growth_percent": 0}

DRILLS: dict[str, tuple[Callable[[Drill], None], dict[str, Any]]] = {
    "mixed requests": (requests.mixed_requests, {"nodes": 3, "machine": requests.Timer, "max_pending_reads": 8}),
    "narrow windows": (requests.narrow_windows, _NARROW),
    "shared snapshots": (sharing.share, {}),
    "a large backup": (sharing.share_large, {}),
    "sliced backups": (sharing.share_slices, _TYPED),
    "slow commands": (overload.slow_commands, {}),
    "slow commands and set thresholds": (overload.slow_commands, _EXPLICIT),
    "bursts": (overload.bursts, _TYPED),
    "large commands": (overload.large_commands, {"nodes": 3, "max_uncommitted_bytes": 3000, "max_append_bytes": 1500}),
    "long snapshots": (partial(compaction.long_snapshots, has_learner=False), _STALLING),
    "long snapshots and a learner": (partial(compaction.long_snapshots, has_learner=True), _STALLING),
    "requested snapshots": (compaction.requested_snapshots, {"nodes": 2}),
    "an irreplaceable leader": (compaction.irreplaceable_leader, {"nodes": 3}),
    "staggered snapshots": (compaction.staggered_snapshots, {"nodes": 2, "snapshot_entries": 10} | _AMORTIZED),
    "a growing state": (compaction.growing_state, {"snapshot_bytes": 4000} | _AMORTIZED),
    "comparisons": (partial(compaction.compared_state, is_shared=True), _COMPARED),
    "comparisons and set thresholds": (partial(compaction.compared_state, is_shared=False), _COMPARED | _EXPLICIT),
    "an idle machine": (stops.idle_machine, _TYPED),
    "clean stops": (stops.clean_stops, _TYPED | {"nodes": 3, "commit_delay_ms": 200, "max_append_entries": 2}),
    "another release": (stops.other_release, {"nodes": 3, "machine": [Journal, Revised, Titled]}),
    "other machines": (partial(mistakes.other_machines, name="Ledger"), {"snapshot_entries": 1}),
    "other machines than the store": (partial(mistakes.other_machines, name="KeyValue"), {}),
    "levels of events": (mistakes.other_levels, {}),
    "a stalled voter": (fitness.stalled_voter, {"nodes": 3}),
    "an outdated newcomer": (fitness.outdated_newcomer, {"nodes": 2}),
    "a late transfer": (fitness.late_transfer, {"nodes": 3}),
    "an endless restore": (fitness.endless_restore, {"nodes": 3, "snapshot_entries": 1}),
    "a slow favourite": (fitness.slow_favourite, {"nodes": 3}),
    "an absent favourite": (fitness.absent_favourite, {"nodes": 3}),
    "an empty majority": (amnesia.empty_majority, {"nodes": 3}),
    "a stale copy": (amnesia.stale_copy, {"nodes": 3, "lease_promise_ms": TIMEOUT_MS}),
    "a lost commit": (amnesia.lost_commit, {"nodes": 3}),
    "boards": (downloads.boards, _NO_TAIL | {"snapshot_entries": 3}),
    "an overtaken capture": (downloads.overtaken_capture, _COMPARED | _NO_TAIL),
    "overtaken reads": (downloads.overtaken_reads, _NO_TAIL),
    "long snapshots and bursts": (compaction.missed_slots, {"nodes": 2, "snapshot_entries": 2}),
    "failing snapshots": (compaction.failing_snapshots, {"snapshot_bytes": 4000} | _AMORTIZED),
    "a departing leader": (fitness.departing_leader, {"nodes": 2}),
    "a lagging leader": (fitness.lagging_leader, {"nodes": 3, "lease_promise_ms": TIMEOUT_MS // 3}),
    "a quiescent leader": (fitness.quiescent_leader, {"nodes": 3, "quiescent_timeouts": 4}),
}
"""The function of each drill, and the arguments of its `Drill`."""


def drill_of(seed: int, seconds: float) -> str | None:
    """Return the name of a run's drill, if it has one."""
    return dict(enumerate(DRILLS)).get(seed % PERIOD) if seconds >= MIN_SECONDS else None


def run_drill(name: str, seed: int) -> None:
    """Run a drill; raise `InvariantError` on a violation. It is short already, so shrinking leaves it alone."""
    function, arguments = DRILLS[name]
    drill = Drill(RandomSource(seed).fork("drill"), **arguments)
    muted = MUTED.set(True)
    try:
        function(drill)
    except Exception as error:
        broken = without_user(as_violation(error))
        where = f"after {drill.now_ms} ms of the drill with {name}"
        raise InvariantError(broken.invariant, f"{where}: {broken.message}", broken.place) from error
    finally:
        MUTED.reset(muted)
        drill.cluster.close()
