"""Rolling deploys that each change a constant, on real processes under load."""

import json
import subprocess
import sys

import pytest

from tests.docs.pages import CHECKOUT

pytestmark = [pytest.mark.system, pytest.mark.contract("T5")]


@pytest.mark.parametrize(
    ("edit", "deploys", "records"),
    [
        ("fee", 2, 100),
        pytest.param("fee", 20, 10_000, marks=pytest.mark.extended),
        pytest.param("limit", 1, 10_000, marks=pytest.mark.extended),
        pytest.param("field", 1, 10_000, marks=pytest.mark.extended),
    ],
)
def test_no_request_fails_and_the_replicas_stay_equal(edit, deploys, records):
    command = [sys.executable, "-m", "bench.deploys", str(deploys), "--records", str(records), "--edit", edit, "--json"]
    ran = subprocess.run(command, cwd=CHECKOUT, capture_output=True, text=True, check=False)

    assert ran.returncode == 0, ran.stdout + ran.stderr
    figures = json.loads(ran.stdout)
    assert figures["failed_requests"] == 0
    assert figures["replicas_are_equal"]
    assert figures["state_matches_results"]
    assert len(figures["pauses_ms"]) == deploys
    assert all(0 < one <= whole for one, whole in zip(figures["switch_pauses_ms"], figures["pauses_ms"], strict=True))
