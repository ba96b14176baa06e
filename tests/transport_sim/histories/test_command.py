"""`quorate sim check`."""

import json

import pytest
from click.testing import CliRunner

from quorate.cli.sim.check import MODELS, command
from quorate.transport_sim.histories import MODELS as KNOWN_MODELS
from quorate.transport_sim.histories import checker, explanation, write_history
from tests.support.json_errors import json_error
from tests.transport_sim.histories.executed import executed, with_stale_result
from tests.transport_sim.histories.notation import history

GOOD = '0 put "a" 0-1\n1 get = "a" 2-3\n2 put "b" 2-?'
BAD = '0 put "a" 0-1\n0 put "[b]" 2-3\n1 get = "a" 4-5'


@pytest.fixture
def run(tmp_path):
    def invoke(operations, *options):
        file = tmp_path / "history.ndjson"
        write_history(file, operations)
        return CliRunner().invoke(command, [str(file), *options])

    return invoke


def last(result):
    return json.loads(result.stdout.splitlines()[-1])


def test_linearizable_history_exits_with_code_0(run):
    result = run(history(GOOD), "--model", "kv", "--json")

    assert result.exit_code == 0
    told = last(result)
    assert told.pop("seconds") >= 0
    assert told == {
        "linearizable": True,
        "operations": 3,
        "keys": 1,
        "configurations": told["configurations"],
        "violated": [],
        "undecided": [],
        "key": None,
        "explanation": None,
    }
    assert len(result.stdout.splitlines()) == 1


def test_non_linearizable_history_exits_with_code_1_and_an_explanation(run):
    result = run(history(BAD), "--model", "kv", "--json")

    assert result.exit_code == 1
    told = last(result)
    assert told["linearizable"] is False
    assert told["key"] == "x"
    assert told["explanation"]["operation"]["line"] == 3
    assert [each["line"] for each in told["explanation"]["core"]] == [1, 2, 3]


def test_text_output_explains_the_violation(run):
    result = run(history(BAD), "--model", "kv")

    assert result.exit_code == 1
    assert result.stdout == ""
    assert 'put "[b]"' in result.stderr
    assert "are consistent up to line 3" in result.stderr


def test_text_output_says_when_the_explanation_is_incomplete(run, monkeypatch):
    monkeypatch.setattr(explanation, "ALL_TRIES", 0)

    told = run(with_stale_result(executed(1, "kv", 400)), "--model", "kv").stderr

    assert "operations, of which these are the last, contradict each other" in " ".join(told.split())
    assert "a smaller set may exist; the search took too long" in " ".join(told.split())


def test_text_output_says_when_locating_the_conflict_timed_out(run, monkeypatch):
    monkeypatch.setattr(checker, "LOCATING", 0)
    monkeypatch.setattr(checker, "LOCATING_TIMES", 0)

    told = run(history(BAD), "--model", "kv").stderr

    assert "near line 2; locating the conflict took too long" in " ".join(told.split())


@pytest.mark.long
def test_undecided_history_exits_with_code_3(run):
    operations = with_stale_result(executed(1, "kv", 3000, values=3, unknown=0.1))

    result = run(operations, "--model", "kv", "--json", "--seconds", "0.2")

    assert result.exit_code == 3
    assert last(result)["linearizable"] is None
    assert last(result)["undecided"] == ["k0"]


def test_empty_history_is_linearizable(run):
    ran = run([], "--model", "list", "--json")

    assert ran.exit_code == 0
    assert "The history is empty" in ran.stderr


def test_allowance_option_relaxes_the_age_of_stale_reads(run):
    operations = history('0 put "a" 0-1\n0 put "b" 2-3\n1 get = "a" 4-5 stale 0.9')

    assert run(operations, "--model", "kv").exit_code == 1
    assert run(operations, "--model", "kv", "--allowance", "0.2").exit_code == 0


@pytest.mark.parametrize(
    ("content", "text"),
    [
        (None, "No such file or directory"),
        (b"nonsense", "line 1: invalid JSON at column 1"),
        (
            b'{"process": 0, "op": "put", "key": "x", "value": 1, "start": 0, "end": 1}',
            "1 is not a string",
        ),
    ],
)
def test_unreadable_history_exits_with_code_2(tmp_path, content, text):
    file = tmp_path / "history.ndjson"
    if content is not None:
        file.write_bytes(content)

    assert text in json_error("sim", "check", file, "--model", "kv")


def test_directory_is_rejected_as_a_history(tmp_path):
    assert CliRunner().invoke(command, [str(tmp_path), "--model", "kv"]).exit_code == 2


@pytest.mark.parametrize("options", [[], ["--model", "stack"], ["--model", "kv", "--seconds", "nan"]])
def test_usage_error_exits_with_code_2(run, options):
    assert run([], *options).exit_code == 2


def test_help_shows_an_example_and_the_exit_codes():
    text = CliRunner().invoke(command, ["--help"]).output

    for told in ("quorate sim check history.ndjson --model kv", "Exit codes: 0", '"end": null', "3 undecided"):
        assert told in text


def test_command_offers_all_models():
    assert set(MODELS) == set(KNOWN_MODELS)
