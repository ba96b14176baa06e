"""Windows' pytest runs the tests that `share.txt` lists, against the wheel."""

import os

import pytest

from tests.tiers import windows_share

pytestmark = pytest.mark.contract("W2")

PARTS = 4  # for several workers
WITHIN_S = 400


@pytest.mark.parametrize("part", range(PARTS))
def test_share_passes(wine, installation, part):
    paths = windows_share()[part::PARTS]
    options = ["--tier=fast", "--verbose", "--durations=20", "-p", "no:cacheprovider"]  # in this tier, a skip fails
    # With these, the tests take their ports from this worker's.
    worker = {name: value for name, value in os.environ.items() if name.startswith("PYTEST_XDIST_WORKER")}

    output = wine.run(
        "python", "-m", "pytest", *options, *paths, folder=installation / "checkout", timeout=WITHIN_S, **worker
    )

    print(output)
    passed = [line for line in output.splitlines() if " PASSED" in line]
    assert [path for path in paths if not any(line.startswith(path) for line in passed)] == [], "all were deselected"
