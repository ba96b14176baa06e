"""What happens to a test whose program has not been fetched."""

import os

import pytest

REQUIRED = "QUORATE_REQUIRE_PROGRAMS"


def unavailable(problem):
    """Skip the test, or fail it where nothing may be missing: in CI and at night."""
    if os.environ.get(REQUIRED) == "1":
        pytest.fail(problem)
    pytest.skip(problem)
