"""The metrics overhead benchmark counts real operations, and its verdict can fail."""

import json

import pytest
from click.testing import CliRunner

from bench.telemetry import Report, Step, main, measure


def test_metrics_overhead_is_amortized_over_a_batch():
    one, many = measure(100, 1), measure(1000, 100)

    turns, events, syncs = one.steps
    assert turns.per_command >= 3
    assert syncs.per_command >= 2
    assert events.per_command < 0.1
    assert many.steps[0].per_command < 1
    assert many.steps[2].per_command < 1
    assert many.is_within_bounds, many


@pytest.mark.parametrize(("on_us", "off_us", "within"), [(4.9, 0.9, True), (5.1, 0.9, False), (4.9, 1.1, False)])
def test_verdict_checks_overhead_with_metrics_on_and_off(on_us, off_us, within):
    assert (
        Report(200.0, [Step("turns", 1.0, on_us, off_us), Step("syncs", 1.0, on_us, off_us)]).is_within_bounds is within
    )


def test_command_prints_text_or_json():
    ran = CliRunner().invoke(main, ["--commands", "200"])
    assert "Metrics take" in ran.output
    ran = CliRunner().invoke(main, ["--commands", "200", "--json"])
    assert json.loads(ran.output)["steps"]["turns"]["per_command"] > 0
