"""Values and fingerprints are the same on every system."""

import importlib
import sys
from datetime import UTC, datetime, timedelta
from pathlib import Path, PurePosixPath
from zoneinfo import ZoneInfo

import pytest

from quorate import Machine, command
from quorate.typed.annotations import Kinds
from quorate.typed.encoding import REQUEST_2, Unacceptable
from quorate.typed.safety.fingerprints import fingerprint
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


def test_fingerprint_of_paths_is_that_on_linux(monkeypatch):
    class Prices:  # without methods, whose bytecode differs between Python versions
        relative = Path("data", "prices.csv")
        absolute = Path(__file__).parent / relative
        text = str(absolute)

    with monkeypatch.context() as patch:
        patch.setattr(sys.implementation, "cache_tag", "any")
        assert fingerprint(Prices).hex() == "dfc53384021172ac"


def test_fingerprint_does_not_depend_on_line_endings(tmp_path, monkeypatch):
    def code(source):
        class Shop:
            def fee(self):
                from shop_fees import FEE

                return FEE

        (tmp_path / "shop_fees.py").write_bytes(source.encode())
        importlib.invalidate_caches()
        return fingerprint(Shop)

    monkeypatch.syspath_prepend(tmp_path)
    assert code("FEE = '1 €'\n") == code("FEE = '1 €'\r\n") != code("FEE = '2 €'\n")
