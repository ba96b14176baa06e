"""What is read off a class for its schema: the defaults, the owners, and the attributes that its methods use."""

import json
from dataclasses import field, make_dataclass
from datetime import date
from itertools import count
from types import SimpleNamespace
from uuid import UUID

import pytest

from quorate import Machine
from quorate.typed.packing import pack_state
from quorate.typed.safety import schema, schema_file
from quorate.typed.safety.bytecode import ANYTHING, names_by_method
from quorate.typed.safety.schema import FIELDS, VARYING
from tests.typed.methods import Methods

pytestmark = pytest.mark.contract("T4")

NOW_S = 1_700_000_000


def extraction_of(**annotations):
    return type("Shop", (Machine,), {"__annotations__": annotations})._typed.extraction


@pytest.mark.parametrize(
    ("value", "is_varying"),
    [
        (date.fromtimestamp(NOW_S), True),
        (date(2000, 1, 1), False),
        (UUID("9f1c2d3e-aaaa-4bbb-8ccc-0123456789ab"), True),
        (UUID(int=0), False),
    ],
)
def test_default_that_was_probably_computed_on_import_is_not_recorded(monkeypatch, value, is_varying):
    monkeypatch.setattr(schema, "time", SimpleNamespace(time=lambda: NOW_S))
    card = make_dataclass("Card", [("it", type(value), value)])

    assert (extraction_of(cards=list[card]).schema.part(("Card", "it")).default == VARYING) is is_varying


def test_only_constant_defaults_are_offered_for_new_records():
    serial = field(default_factory=count().__next__)
    card = make_dataclass("Card", [("name", str), ("limit", int, 5), ("serial", int, serial)])

    assert extraction_of(cards=list[card]).stored_defaults == {"Card": {"limit": pack_state(5)}}


def test_record_is_kept_apart_from_a_namesake_inside_it():
    inner = make_dataclass("Card", [("pin", int)])
    outer = make_dataclass("Card", [("earlier", inner)])

    parts = extraction_of(cards=list[outer]).schema.parts

    assert parts["Card"]["earlier"].owners == ["Card#2"]
    assert list(parts["Card#2"]) == ["pin"]


def test_file_with_a_dangling_reference_is_rejected_even_in_a_field_that_the_class_lacks():
    own = extraction_of(total=int).schema
    content = json.loads(schema_file.encode("Shop", own))
    content["parts"][FIELDS]["card"] = {"type": "{}", "of": ["Card"]}

    with pytest.raises(ValueError, match="Card"):
        schema_file.decode(json.dumps(content).encode(), own)


def test_inherited_methods_use_what_they_name_or_anything_if_they_pass_the_machine_on():
    class Child(Methods):
        def registers(self, other):
            other.owner = self  # from Python 3.13 on, one instruction loads both variables

    assert names_by_method(Child) == {
        "reads": {"total", "print"},
        "calls": {"reads", "total", "print"},
        "passes_itself": {"print", ANYTHING},
        "takes_anything": {ANYTHING},
        "shown": {"total"},
        "registers": {"owner", ANYTHING},
    }


@pytest.mark.parametrize(
    ("module", "is_read"), [("shop", True), ("quorate.typed.machine", False), ("quorate.transport_sim.bank", True)]
)
def test_methods_of_libraries_are_skipped_but_not_those_of_the_simulators_machines(module, is_read):
    cls = type("Shop", (), {"__module__": module, "read": lambda self: self.total})

    assert names_by_method(cls) == ({"read": {"total"}} if is_read else {})
