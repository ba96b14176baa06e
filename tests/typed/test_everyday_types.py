"""Times, paths, IP addresses and pydantic's types: as arguments, results and state, and through JSON."""

from dataclasses import dataclass
from datetime import UTC, date, datetime, time
from enum import Enum
from ipaddress import IPv4Address, IPv4Interface, IPv4Network, IPv6Address, IPv6Interface, IPv6Network
from pathlib import Path, PurePath, PurePosixPath
from zoneinfo import ZoneInfo

import pytest
from pydantic import (
    AnyUrl,
    AwareDatetime,
    BaseModel,
    EmailStr,
    HttpUrl,
    IPvAnyAddress,
    IPvAnyNetwork,
    JsonValue,
    PastDate,
    PostgresDsn,
    TypeAdapter,
)

from quorate import Machine, WrongArgument
from quorate.typed.annotations import Kinds
from quorate.typed.description import DESCRIBE_STATE
from quorate.typed.encoding import REQUEST_2, VALUE_2, Misfit
from quorate.typed.hooks import Hooks
from quorate.typed.json_snapshots import snapshot_as_json
from quorate.typed.packing import unpack
from quorate.typed.scalars import MAX_ADDRESS_LENGTH
from tests.typed.json_calls import call, described, echo_machine, validator

Colour = Enum("Colour", {"RED": "red", "BLUE": "blue"})


@dataclass
class Tin:
    colour: Colour


class Paint(BaseModel, use_enum_values=True):
    colours: list[Colour]
    base: Colour = Colour.RED


def parsed(annotation, text):
    return annotation, TypeAdapter(annotation).validate_python(text), text


FORMS = [
    parsed(HttpUrl, "https://example.com/a?b=1"),
    parsed(AnyUrl, "mailto:a@example.com"),
    parsed(PostgresDsn, "postgres://u@a:1,b:2/db"),
    (AwareDatetime, datetime(2030, 1, 31, tzinfo=UTC), "2030-01-31T00:00:00+00:00"),
    (PastDate, date(2020, 1, 31), "2020-01-31"),
    (EmailStr, "a@example.com", "a@example.com"),
    (JsonValue, {"a": [1, None]}, {"a": [1, None]}),
    (time, time(9, 30, 15, 250_000), "09:30:15.250000"),
    (time, time(9, tzinfo=UTC), "09:00:00+00:00"),
    *[(cls, cls("/a/../b c"), "/a/../b c") for cls in (Path, PurePath, PurePosixPath)],
    parsed(IPv4Address, "192.0.2.1"),
    parsed(IPv4Interface, "192.0.2.1/24"),
    parsed(IPv4Network, "192.0.2.0/24"),
    parsed(IPv6Address, "fe80::1%eth0"),
    parsed(IPv6Interface, "2001:db8::1/64"),
    parsed(IPv6Network, "2001:db8::/32"),
    parsed(IPvAnyAddress, "2001:db8::1"),
    parsed(IPvAnyNetwork, "192.0.2.0/24"),
    (Paint, Paint(colours=[Colour.BLUE], base=Colour.RED), {"colours": ["blue"], "base": "red"}),
]


@pytest.mark.parametrize(("annotation", "value", "form"), FORMS)
def test_a_value_is_an_argument_a_result_and_state(annotation, value, form):
    machine, received = echo_machine(annotation)
    echo = machine._typed.calls["echo"]
    assert echo.answer(machine.apply(echo.encode((value,), {}))) == value
    assert call(machine, "echo", {"value": form}) == form
    assert [(type(each), each) for each in received] == [(type(value), value)] * 2
    validator(described(machine)).validate(form)

    shelf = type("Shelf", (Machine,), {"__annotations__": {"items": list[annotation]}})()
    shelf.items.append(value)
    assert Hooks(shelf).lost_by_restore() == ""
    state = snapshot_as_json(b"".join(shelf._inside.snapshot(shelf)), unpack(shelf.read(DESCRIBE_STATE)))
    assert state["fields"] == {"items": [form]}


def test_a_time_keeps_its_zone_and_fold():
    kind, value = Kinds().of(time), time(2, 30, tzinfo=ZoneInfo("Europe/Berlin"), fold=1)
    assert repr(kind.read(kind.encode(value, REQUEST_2), REQUEST_2)) == repr(value)


def test_an_ipv4_mapped_address_has_one_encoding_on_every_python():
    encoded = Kinds().of(IPv6Address).encode(IPv6Address("::ffff:192.0.2.1"), VALUE_2)
    assert encoded == "0000:0000:0000:0000:0000:ffff:c000:0201"


def test_use_enum_values_keeps_a_default_member_and_ends_with_its_model():
    kinds = Kinds()
    assert kinds.of(Paint).copy(Paint(colours=[])).base is Colour.RED
    assert kinds.of(Tin).encode(Tin(Colour.RED), VALUE_2) == {"colour": "RED"}
    assert call(echo_machine(Paint)[0], "echo", {"value": {"colours": []}}) == {"colours": [], "base": "red"}


@pytest.mark.parametrize(
    ("annotation", "plain"),
    [
        (HttpUrl, "https://EXAMPLE.com"),
        (HttpUrl, "no url"),
        (Path, "a//b"),
        (Path, "a" * (MAX_ADDRESS_LENGTH + 1)),
        (IPv4Address, 1),
        (IPv4Network, "192.0.2.1/24"),
        (IPv6Address, "::1"),
        (time, "0930"),
        (Paint, {"colours": ["RED"]}),
        (Paint, {"colours": [[["red"]]]}),
    ],
    ids=lambda value: str(value)[:30],
)
def test_members_accept_only_the_normal_form(annotation, plain):
    with pytest.raises(Misfit):
        Kinds().of(annotation).read(plain, REQUEST_2)


def test_an_interface_is_not_an_address():
    with pytest.raises(Misfit):
        Kinds().of(IPv4Address).encode(IPv4Interface("192.0.2.1/24"), VALUE_2)


def test_a_json_caller_normalizes_and_validates():
    assert call(echo_machine(HttpUrl)[0], "echo", {"value": "https://EXAMPLE.com"}) == "https://example.com/"
    for annotation in (HttpUrl, IPv4Address, time):
        with pytest.raises(WrongArgument, match="value must be a"):
            call(echo_machine(annotation)[0], "echo", {"value": "no such thing"})
