"""The measure of memory on which the limit of unfinished messages rests."""

import subprocess
import sys

import pytest

GROWS = """
from quorate.system.memory import allocated_bytes

before = allocated_bytes()
held = b"x" * (32 << 20)
print((allocated_bytes() - before) >> 20)
"""


@pytest.mark.linux
@pytest.mark.contract("W1")
@pytest.mark.parametrize(
    "beginning",
    ["", "import ctypes; ctypes.CDLL = lambda _: object()", "import sys; sys.modules['ctypes'] = None"],
    ids=["glibc", "another C library", "no ctypes"],
)
def test_growth_is_measured(beginning):
    mebibytes = int(subprocess.check_output([sys.executable, "-c", beginning + GROWS]))
    assert 24 <= mebibytes <= 40
