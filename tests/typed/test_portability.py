"""Values are the same on every system."""

from datetime import UTC, datetime, timedelta
from pathlib import Path, PurePosixPath
from zoneinfo import ZoneInfo

import pytest

from quorate import Machine, command
from quorate.typed.annotations import Kinds
from quorate.typed.encoding import REQUEST_2, Unacceptable
from tests.typed.calls import do

pytestmark = pytest.mark.contract("W3")

ROME = ZoneInfo("Europe/Rome")


@pytest.mark.parametrize(
    ("annotation", "value", "plain"),
    [
        (datetime, datetime.min, "0001-01-01T00:00:00"),
        (datetime, datetime(1960, 1, 1, tzinfo=ROME), ["1960-01-01T00:00:00", 0, "Europe/Rome"]),
        (datetime, datetime(9999, 1, 1, tzinfo=UTC), "9999-01-01T00:00:00+00:00"),
        (Path, Path("/srv", "café"), "/srv/café"),
        (PurePosixPath, PurePosixPath("c:a\\b"), "c:a\\b"),
    ],
)
def test_value_has_one_encoding(annotation, value, plain):
    kind = Kinds().of(annotation)
    assert kind.encode(value, REQUEST_2) == plain
    assert kind.read(plain, REQUEST_2) == value


def test_folder_of_time_zones_is_an_unknown_zone():
    with pytest.raises(Unacceptable):
        Kinds().of(datetime).read(["2020-01-01T00:00:00", 0, "Europe"], REQUEST_2)


class Calendar(Machine):
    @command
    def convert(self, seconds: int) -> datetime:
        return datetime.fromtimestamp(seconds, UTC)

    @command
    def add(self, seconds: int) -> datetime:
        return datetime(1970, 1, 1, tzinfo=UTC) + timedelta(seconds=seconds)


@pytest.mark.windows
@pytest.mark.parametrize(("seconds", "year"), [(-(10**6), 1969), (10**11, 5138)])
def test_timestamp_that_only_windows_rejects_stops_the_member_instead_of_diverging(seconds, year):
    with pytest.raises(OSError, match="Invalid argument"):
        do(Calendar(), "convert", seconds)
    assert do(Calendar(), "add", seconds).year == year
