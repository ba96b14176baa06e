"""Windows' pytest runs the tests that `share.txt` and `further.txt` list, against the wheel."""

import os

import pytest

from tests.platforms import windows_paths

pytestmark = pytest.mark.contract("W2")

PARTS = 2  # for several workers
WITHIN_S = 400


@pytest.mark.parametrize("part", range(PARTS))
def test_share_passes(wine, installation, part):
    assert_pass(wine, installation, windows_paths("share.txt")[part::PARTS])


def test_further_tests_pass(wine, installation):
    assert_pass(wine, installation, windows_paths("further.txt"))


def assert_pass(wine, installation, paths):
    options = ["--tier=fast", "--verbose", "--durations=20", "-p", "no:cacheprovider"]  # in this tier, a skip fails
    # With these, the tests take their ports from this worker's.
    worker = {name: value for name, value in os.environ.items() if name.startswith("PYTEST_XDIST_WORKER")}

    output = wine.run(
        "python", "-m", "pytest", *options, *paths, folder=installation / "checkout", timeout=WITHIN_S, **worker
    )

    print(output)
    passed = [line for line in output.splitlines() if " PASSED" in line]
    assert [path for path in paths if not any(line.startswith(path) for line in passed)] == [], "all were deselected"
