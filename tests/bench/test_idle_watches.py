"""The benchmark of idle watches runs, and its verdict can fail."""

import pytest
from click.testing import CliRunner

from bench import idle_watches


def test_command_prints_both_costs():
    ran = CliRunner().invoke(idle_watches.main, ["--rounds", "1", "--writes", "100", "--watches", "4"])
    assert "beside one watch" in ran.output


@pytest.mark.parametrize(("many_us", "code"), [(110.0, 0), (120.0, 1)])
def test_exit_code_reflects_the_verdict(monkeypatch, many_us, code):
    monkeypatch.setattr(idle_watches, "measure", lambda watches, _: 100.0 if watches == 1 else many_us)
    assert CliRunner().invoke(idle_watches.main, ["--json"]).exit_code == code
