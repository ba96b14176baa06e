"""The file `charter`. A replica that could not read it would forget that its service has had a cluster."""

from pathlib import Path

import pytest

from quorate.runtime.membership.charter import Lineage, Order, Pledge, Record
from quorate.runtime.ports import Source

pytestmark = pytest.mark.contract("M23", "M25")

RECORD = Record(
    met=2**64 - 1,
    lineage=Lineage(1, 2, (3, 4)),
    pledge=Pledge(5, ((6, "10.0.0.1:7101"),), (7,)),
    order=Order(6, Source.SURVIVOR, "10.0.0.1:7101", Lineage(0, 5, (1, 2))),
    failure="the disk is full",
)


def test_format_is_stable():
    stored = Path(__file__).with_name("charter_1.json").read_text(encoding="ascii").strip()

    assert Record.decode(stored) == RECORD
    assert RECORD.encode() == stored
