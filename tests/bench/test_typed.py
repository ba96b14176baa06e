"""The typed command benchmark compares two equivalent machines, and its verdict can fail."""

import json
import sys

import pytest
from click.testing import CliRunner

from bench import typed, typed_writes


def test_both_machines_behave_the_same():
    with (
        typed.LocalCluster(1, machine=typed.Counters) as plain,
        typed.LocalCluster(1, machine=typed.TypedCounters) as other,
    ):
        for number in (1, 2, 101):
            assert typed.by_bytes(plain)(number) == typed.by_types(other)(number)


def test_command_prints_text_or_json():
    ran = CliRunner().invoke(typed.main, ["--rounds", "1", "--commands", "100"])
    assert "of the throughput" in ran.output
    ran = CliRunner().invoke(typed.main, ["--rounds", "1", "--commands", "100", "--json"])
    assert json.loads(ran.output)["typed_us"] > 0


@pytest.mark.parametrize(("typed_us", "code"), [(109.0, 0), (112.0, 1)])
def test_exit_code_reflects_the_verdict(monkeypatch, typed_us, code):
    monkeypatch.setattr(typed, "measure", lambda machine, *_: 100.0 if machine is typed.Counters else typed_us)
    assert CliRunner().invoke(typed.main, ["--rounds", "3"]).exit_code == code


@pytest.mark.parametrize(("bound", "code"), [(1000.0, 0), (0.001, 1)])
def test_writes_are_compared_with_those_of_another_interpreter(monkeypatch, bound, code):
    monkeypatch.setattr(typed_writes, "MAX_RATIO", bound)
    ran = CliRunner().invoke(typed_writes.main, [sys.executable, "--members=1", "--rounds=2", "--commands=100"])
    assert ran.exit_code == code
    assert "The median ratio is" in ran.output
