"""Planted bugs in dropped fields and harmless edits (contract T4)."""

from functools import partial

from .mutation import in_package

_bug = partial(in_package, "quorate/typed")
_ABSENT = "tests/deploys/test_absent_replica.py::"
_DROPS = "tests/typed/test_dropped_fields.py::"
_EDITS = "tests/typed/test_harmless_edits.py::"

SCHEMAS = (
    _bug(
        "a field that not all replicas have had may be renamed",
        "releases/fitness",
        'return problem if is_latest else ""',
        'return ""',
        _ABSENT + "test_undeclared_rename_is_refused_at_the_first_replica_and_the_remedy_works",
    ),
    _bug(
        "a snapshot from before a rollback shows a rename",
        "releases/fitness",
        'return problem if is_latest else ""',
        "return problem",
        _ABSENT + "test_replica_that_has_missed_the_rollback_starts_with_a_later_release",
    ),
    _bug(
        "a switch discards the fields that the next code lacks",
        "safety/state_shape",
        "filter(self.schema.is_field, found.missing)",
        "()",
        _DROPS + "test_dropped_data_comes_back_with_a_rollback",
    ),
    _bug(
        "an adoption discards data that the class has not named",
        "safety/in_force",
        "self._unwanted() - self.filled",
        "self._unwanted()",
        _DROPS + "test_oldest_alone_keeps_the_data_until_a_release_takes_it_back_or_names_it",
    ),
    _bug(
        "a changed default changes a stored value",
        "safety/state_shape",
        "if name in others:",
        "if False:",
        _EDITS + "test_replay_with_other_defaults_starts_from_those_of_the_code_in_force",
    ),
    _bug(
        "a wider argument does not wait for all replicas",
        "safety/compatibility",
        "narrows=bool(types)",
        "narrows=False",
        _EDITS + "test_wider_argument_waits_for_all_replicas",
    ),
    _bug(
        "a revert takes a zero for no data",
        "safety/state_shape",
        "!= initial for value in paced(values))",
        "!= initial for value in paced(values) if value)",
        _EDITS + "test_addition_can_be_reverted_while_it_holds_no_data",
    ),
)
