"""With --json, every way to fail prints one object."""

import json
import sys

import click
import pytest

from quorate.cli.main import cli, main


def commands_with_json(command=cli, path=()):
    if isinstance(command, click.Group):
        for name in command.list_commands(None):
            yield from commands_with_json(command.get_command(None, name), (*path, name))
    elif any("--json" in each.opts for each in command.params):
        yield " ".join(path)


def test_errors_are_one_object(tmp_path, capsys, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "stderr", sys.stderr)  # `main` wraps it
    (tmp_path / "junk").write_text("junk")
    failures = ["verify junk", "export junk", "wal verify .", "snapshot ls .", "keys generate junk", "sim replay junk"]
    failures += ["wal dump .", "sim explain junk", "sim convert junk --to etcd-tla -o out", "sim run --faults junk"]

    for line in [*failures, *(f"{name} --no-such-option" for name in commands_with_json())]:
        monkeypatch.setattr(sys, "argv", ["quorate", *line.split(), "--json"])
        with pytest.raises(SystemExit) as ended:
            main()
        printed = json.loads(capsys.readouterr().out)
        assert ended.value.code and printed["ok"] is False and printed["error"] and printed["message"], line


def test_uncaught_error_of_a_file_is_one_object(tmp_path, capsys, monkeypatch):
    monkeypatch.setattr(sys, "stderr", sys.stderr)
    monkeypatch.setattr(sys, "argv", ["quorate", "status", "--json"])
    monkeypatch.setattr(cli.get_command(None, "status"), "callback", lambda **_: (tmp_path / "missing").read_text())

    with pytest.raises(SystemExit, match="2"):
        main()

    assert json.loads(capsys.readouterr().out)["error"] == "FileNotFoundError"
