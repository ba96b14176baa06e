"""Planted bugs in typed machines."""

from functools import partial

from .mutation import in_package

_bug = partial(in_package, "quorate/typed")

TYPED_MACHINES = (
    _bug(
        "wall time follows a new leader's clock backwards",
        "wall_time",
        "max(self._floor_ms, self.now_ms + self._offset_ms)",
        "self.now_ms + self._offset_ms",
        "tests/typed/test_helpers.py::test_now_waits_for_a_new_leader_whose_clock_is_behind",
    ),
    _bug(
        "restore restarts the sequence of random values",
        "wall_time",
        "self.seed, self.entries] if",
        "self.seed, 0] if",
        "tests/typed/test_helpers.py::test_restored_machine_draws_the_same_values",
    ),
    _bug(
        "one command draws the same value twice",
        "wall_time",
        "1 + (self._draws[1] if self._draws[0] == entry else 0)",
        "1",
        "tests/typed/test_helpers.py::test_values_for_a_seed_are_fixed",
    ),
    _bug(
        "rescheduled alarm fires at its old time",
        "alarms",
        "self._set.get(heap[0][2]) is not heap[0]",
        "heap[0][2] not in self._set",
        "tests/typed/test_machine.py::test_postponed_alarm_fires_only_at_its_new_time",
    ),
    _bug(
        "snapshot orders simultaneous alarms by name",
        "alarms",
        "sorted((due_ms, number, alarm) for",
        "sorted((due_ms, 0, alarm) for",
        "tests/typed/test_machine.py::test_simultaneous_alarms_keep_their_order_in_a_snapshot",
    ),
    _bug(
        "exception in a command never stops the member",
        "replica",
        "self.is_first or machine._stops_on_error or stops_member(error, self.level)",
        "self.is_first or machine._stops_on_error",
        "tests/typed/test_failures.py::test_fatal_exceptions_stop_the_member",
    ),
    _bug(
        "new field may have a default that differs between members",
        "safety/compatibility",
        "elif self._new(key).default == VARYING:",
        "elif False:",
        "tests/typed/test_schemas.py::test_new_field_with_a_computed_default_is_refused",
    ),
    _bug(
        "verdict that precedes the own digest is forgotten",
        "safety/checksums",
        "if self._verdict is not None:",
        "if False:",
        "tests/typed/test_checksums.py::test_verdict_stops_a_diverged_replica_whose_digest_comes_later",
    ),
)
