"""Planted bugs in eviction, in expiry by the wall clock, and in the cache's history. The simulator finds them all."""

from .mutation import Mutation

_SWEEP = "tests/floods/test_floods.py::test_many_seeds_pass"
_EVICTION = "raft/machines/kv_eviction"
_DEADLINES = "raft/machines/kv_deadlines"
_HISTORY = "raft/machines/kv_history"
_TIMEKEEPER = "raft/members/timekeeper"


def _bug(name, file, before, after):
    return Mutation(f"floods: {name}", ((f"{file}.py", before, after),), _SWEEP)


FLOODS = (
    # Eviction takes only what may be lost.
    _bug("pages evict a lock", _EVICTION, "elif group.kind == _CACHE:", "elif False:"),
    _bug(
        "a read is no use of a session",
        "quorate/client/store/updates",
        "elif wants_use and reports_use:",
        "elif False:",
    ),
    _bug("sessions in use go first", _EVICTION, "            lane = _UNUSED\n", "            pass\n"),
    _bug("limits are evicted", _EVICTION, "if name == _LIMITS and self._knows_kinds:", "if False:"),
    _bug(
        "a full space refuses a limit that exists",
        _EVICTION,
        "growth_bytes <= 0 or self.limits_bytes + growth_bytes <= most_bytes",
        "not writes or not self.are_limits_full(space_bytes)",
    ),
    _bug("a refused hit goes unreported", _EVICTION, "self._tally(_LIMITS, 0, 1)", "pass"),
    _bug("a lost session goes unreported", _EVICTION, "int(key in self._uses or group", "int(group"),
    _bug("a full space admits every hit", "quorate/limits/windows", "return EXHAUSTED\n", "return 0\n"),
    _bug("a moving window forgets early", "raft/machines/kv_windows", "& MAX_COST > period_ms", "& MAX_COST > 500"),
    _bug("a sliding window forgets its period", "raft/machines/kv_sliding", "<= period_ms", "<= 2 * period_ms"),
    # A TTL and a delay count real time.
    _bug("downtime does not count", _DEADLINES, "wall_ms = now_ms + self.earliest_ms", "wall_ms = now_ms"),
    _bug("a key expires by the latest time", _DEADLINES, "earliest_ms - self.origin_ms", "latest_ms - self.origin_ms"),
    _bug("a deadline counts from the earliest time", _DEADLINES, "else self.latest_ms", "else self.earliest_ms"),
    _bug(
        "a leader trusts its own clock",
        _TIMEKEEPER,
        "set_time(*bounds)",
        "set_time(*[self._poll.least[self._node.id]] * 2)",
    ),
    _bug(
        "a sole member notices a step late",
        "raft/driver/server",
        "- keeper.offset_ms) <= STEP_MS",
        "- keeper.offset_ms) >= 0",
    ),
    _bug("a read does not wait for the time", _TIMEKEEPER, "bool(self._awaits_time(node.term, query))", "False"),
    _bug(
        "an overdue key is visible", _DEADLINES, "self.overdue_ms = now_ms if is_behind else 0", "self.overdue_ms = 0"
    ),
    _bug(
        "a local read does not wait for the time",
        _TIMEKEEPER,
        " and not self.is_awaited()",
        "",
    ),
    Mutation(
        "floods: a granted lease follows the wall clock",
        (
            (f"{_DEADLINES}.py", "        if kind == GRANTED:", "        if False:"),
            (f"{_DEADLINES}.py", "    if lease.kind == GRANTED:", "    if False:"),
        ),
        _SWEEP,
    ),
    # Cache traffic ends nobody's watch.
    _bug(
        "the cache shares the history",
        _HISTORY,
        "if evictable is not None and EVICTABLE_ROOT <=",
        "if False and b'' <=",
    ),
    _bug(
        "evictions share the history",
        _HISTORY,
        "if evictable is not None and EVICTABLE",
        "if value and evictable and EVICTABLE",
    ),
)
