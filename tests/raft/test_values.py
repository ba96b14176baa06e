"""Value objects compare by all their fields, and errors keep their arguments."""

from inspect import signature

import pytest

from quorate.raft import errors
from quorate.raft.entries import Entry
from quorate.raft.machines.session_table import Reply
from quorate.raft.messages import MESSAGES
from quorate.raft.snapshot import Download, Snapshot


@pytest.mark.parametrize("kind", [Entry, Snapshot, Download, Reply, *MESSAGES])
def test_values_are_equal_only_if_all_fields_are(kind):
    fields = dict.fromkeys(signature(kind).parameters, "1" if kind is Reply else 1)
    value = kind(**fields)

    assert {value} == {kind(**fields)}
    assert value != object()
    assert repr(value).startswith(kind.__name__)
    for name in fields:
        assert value != kind(**fields | {name: 2})


@pytest.mark.parametrize(
    "kind", [each for each in vars(errors).values() if isinstance(each, type) and "__init__" in vars(each)]
)
def test_error_has_a_message_and_its_documented_attributes(kind):
    arguments = {name: f"<{name}>" for name in signature(kind).parameters}
    lines = kind.__doc__.partition("Attributes:")[2].splitlines()
    documented = {name for line in lines for name in line.partition(":")[0].strip().split(", ")}

    error = kind(*arguments.values())

    assert " " in error.args[0]
    for name in documented & set(arguments):
        assert getattr(error, name) == arguments[name]
