import pytest

from tests.firmware import build
from tests.support.programs import unavailable


@pytest.fixture(scope="session", autouse=True)
def toolchain():
    """Skip these tests if their programs are missing, or fail them where those are required."""
    if missing := build.missing():
        unavailable(f"missing {', '.join(missing)}: run tests/firmware/fetch")
