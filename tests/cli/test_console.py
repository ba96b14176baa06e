"""Commands print keys, addresses and paths verbatim: rich must not read emoji codes or markup into them."""

import json
import re
from pathlib import Path

import pytest
from click.testing import CliRunner

import quorate.cli
from quorate.cli.commands import status
from quorate.cli.console import plain_console, table_console
from quorate.cli.main import cli
from quorate.client.core import EndpointStatus

AWKWARD = ["[2001:db8:100:a::1]:7101", "[bold]x[/bold]", "[/old]", "a\\[b]\\"]


@pytest.mark.parametrize("text", AWKWARD)
def test_settings_table_shows_values_verbatim(text):
    assert text in CliRunner().invoke(cli, ["config", "show", "--name", "n1", "--data-dir", text]).stdout


@pytest.mark.parametrize("text", AWKWARD)
def test_status_table_shows_endpoints_verbatim(text, capsys):
    table_console().print(status._report([EndpointStatus(text, None, "no connection")], cluster=False))

    (row,) = [line for line in capsys.readouterr().out.splitlines() if "unreachable" in line]
    assert row.split()[1:3] == [text, "unreachable"]


@pytest.mark.parametrize("text", AWKWARD)
def test_status_shows_a_bucket_and_its_problem_verbatim(text, capsys):
    bucket = {"url": f"s3://b/{text}", "backup_age_s": 90_000.5, "unsaved_s": 61.5, "problem": f"{text}\x1b[2J"}
    node = {"id": "n1", "role": "follower", "term": 1, "commit_index": 1, "applied_index": 1, "bucket": bucket}
    table_console().print(status._report([EndpointStatus("h:1", node, None)], cluster=False))

    expected = f"bucket s3://b/{text}: newest backup 1 day, 1:00:00 old, changes unsaved for 0:01:01 n1: {text}\\x1b[2J"
    assert " ".join(capsys.readouterr().out.split()).endswith(expected)


def test_history_checker_shows_keys_verbatim(tmp_path):
    history = tmp_path / "history.ndjson"
    operation = {"process": 1, "op": "get", "key": "user:a:[b]", "result": "never written", "start": 0, "end": 1}
    history.write_text(json.dumps(operation) + "\n")

    assert (
        'not linearizable: "user:a:[b]"'
        in CliRunner().invoke(cli, ["sim", "check", str(history), "--model", "kv"]).stderr
    )


def test_terminal_output_is_not_highlighted(monkeypatch, capsys):
    monkeypatch.setenv("FORCE_COLOR", "1")
    plain_console().print("/data/n1 at 10.0.0.1:7101")

    assert capsys.readouterr().out == "/data/n1 at 10.0.0.1:7101\n"


def test_no_command_creates_its_own_console():
    sources = Path(quorate.cli.__file__).parent.rglob("*.py")

    assert [file.name for file in sources if re.search(r"\bConsole\(", file.read_text("utf-8"))] == ["console.py"]
