"""What a schema records about a class, and how its file keeps that."""

import json

import pytest

from quorate.typed.packing import pack_state
from quorate.typed.safety import schema_file
from quorate.typed.safety.bytecode import ANYTHING, names_by_method
from quorate.typed.safety.schema import COMMANDS, FIELDS, OPTIONAL, VARYING, Part, Schema, drop_name, label
from tests.typed.methods import Methods

pytestmark = pytest.mark.contract("T4")


@pytest.mark.parametrize(
    ("key", "text", "name"),
    [
        ((FIELDS, "total"), "the field total", "total"),
        ((COMMANDS, "pay"), "the command pay", "pay"),
        (("pay()", "return"), "the result of pay", "pay.return"),
        (("pay()", "cents"), "the argument cents of pay", "pay.cents"),
        (("Card#2", "pin"), "Card#2.pin", "Card.pin"),
        (("(int | str)", "str"), "(int | str).str", "str"),
    ],
)
def test_part_is_named_in_messages_and_in_drops(key, text, name):
    assert (label(key), drop_name(key)) == (text, name)


def schema_with(default, since=1):
    return Schema(3, 1, {FIELDS: {"x": Part("int", [], default, since)}, COMMANDS: {}})


@pytest.mark.parametrize(
    ("default", "since", "entry"),
    [
        (OPTIONAL, 1, {}),
        (OPTIONAL, 3, {"since": 3}),
        (None, 1, {"required": True}),
        (VARYING, 1, {"packed": "c1"}),
        (pack_state(5), 1, {"default": 5}),
        (pack_state(b"a"), 1, {"packed": "c40161"}),
        (pack_state({1: 2}), 1, {"packed": "810102"}),
        (pack_state(1 << 53), 1, {"packed": "cf0020000000000000"}),
    ],
)
def test_file_keeps_a_part_exactly(default, since, entry):
    schema = schema_with(default, since)
    text = schema_file.encode("Shop", schema)

    assert json.loads(text)["parts"][FIELDS]["x"] == {"type": "int", **entry}
    for own in OPTIONAL, None, VARYING, pack_state(b"b"), pack_state(6):
        assert schema_file.decode(text.encode(), schema_with(own, since)) == ("Shop", schema)


def test_file_whose_type_lacks_its_owner_is_rejected():
    text = schema_file.encode("Shop", schema_with(None)).replace('"int"', '"{}"')

    with pytest.raises(ValueError, match="does not match"):
        schema_file.decode(text.encode(), schema_with(None))


@pytest.mark.parametrize(
    ("method", "names"),
    [
        ("reads", {"total", "print"}),
        ("calls", {"reads", "total", "print"}),
        ("passes_itself", {"print", ANYTHING}),
        ("takes_anything", {ANYTHING}),
        ("shown", {"total"}),
    ],
)
def test_method_may_use_the_attributes_that_it_names_or_any_if_it_passes_the_machine_on(method, names):
    assert names_by_method(Methods)[method] == names
