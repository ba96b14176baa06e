"""The object `head.json` in a bucket, and the names of the backups beside it."""

from pathlib import Path

import pytest

from quorate.runtime.bucket.archive import HEAD
from quorate.runtime.bucket.head import Copy, Head

pytestmark = pytest.mark.contract("M26", "M28")

BACKUP = Copy(root=0xABC, taken_ms=1_800_000_000_012, index=345, size_bytes=6789)
STOPPED = Head(
    serial=1,
    cluster=2**64 - 1,
    root=BACKUP.root,
    charter=2,
    replaces=(3, 4),
    former=((5, 3), (6, 4)),
    overruled=(8, 9),
    index=346,
    is_complete=True,
    backup=BACKUP,
    heir=7,
)


def test_format_is_stable():
    stored = Path(__file__).with_name("head_1.json").read_text(encoding="ascii").strip().encode()

    assert Head.decode(stored) == STOPPED
    assert STOPPED.encode() == stored


def test_names_are_stable():
    assert (HEAD, BACKUP.name) == ("head.json", "backups/0000000000000abc/20270115T080000.012Z-345.backup")
