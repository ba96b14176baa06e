"""`quorate demo --boards`: what it shows, that it leaves nothing behind, and what it says without MicroPython."""

import json
import re
import signal
from pathlib import Path

import pytest

from quorate.cli.demo import board_process
from tests.micropython.interpreters import find, none_found
from tests.support.daemons import quorate


@pytest.fixture
def demo(tmp_path):
    """Starts the demonstration, whose files are in `tmp_path`, with one of the interpreters."""
    interpreter = (find() or [None])[0] or none_found()

    def start(*options):
        arguments = ("demo", "--boards", "--micropython", interpreter.argv[0], *options)
        return quorate(*arguments, stdout=-1, stderr=-1, environment={"TMPDIR": str(tmp_path)})

    return start


def test_demo_loses_no_write_when_two_of_five_boards_fail(demo, tmp_path):
    process = demo("--json")
    out, errors = process.communicate(timeout=90)

    found = json.loads(out)
    assert (process.returncode, errors) == (0, ""), out
    assert found["passed"] is True
    assert [check["claim"] for check in found["checks"] if not check["held"]] == []
    assert len(found["checks"]) == 6
    assert found["acknowledged"] >= 180
    assert found["lost"] == 0
    assert 0 < found["failover_ms"] < 30_000
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize(("number", "code"), [(signal.SIGINT, 130), (signal.SIGTERM, 143)])
def test_interrupted_demo_leaves_no_boards_running(demo, tmp_path, number, code):
    process = demo()
    processes = []
    while len(processes) < 5:
        processes += re.findall(r"^  [a-e]: process (\d+)$", process.stdout.readline(), re.MULTILINE)
    assert len([*tmp_path.glob("*/*/board.json")]) == 5
    process.send_signal(number)
    _, errors = process.communicate(timeout=30)

    assert process.returncode == code, errors
    assert "Traceback" not in errors
    assert list(tmp_path.iterdir()) == []
    assert not [id for id in processes if Path("/proc", id).exists()]


def test_missing_micropython_prints_a_one_line_install_hint(tmp_path):
    process = quorate("demo", "--boards", "--micropython", "no-such-program", stdout=-1, stderr=-1)
    out, errors = process.communicate(timeout=30)

    assert (process.returncode, out) == (2, "")
    (line,) = errors.splitlines()
    assert "apt install micropython" in line


def program(folder, *lines):
    """An executable of the name `micropython` that prints something."""
    folder.mkdir()
    file = folder / "micropython"
    file.write_text("\n".join(["#!/bin/sh", *lines]), encoding="utf-8")
    file.chmod(0o700)
    return str(file)


def test_micropython_is_found_on_path_or_else_in_the_checkout(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", str(tmp_path / "bin"))
    with pytest.raises(board_process.NoMicroPython, match="MicroPython was not found; install version 1.25"):
        board_process.find(fetched=tmp_path)

    fetched = Path(program(tmp_path / "amd64", "echo micropython 1 25"))
    fetched = str(fetched.rename(fetched.with_name("run")))
    assert board_process.find(fetched=tmp_path) == fetched

    on_path = program(tmp_path / "bin", "echo micropython 1 27")
    assert board_process.find(fetched=tmp_path) == on_path
    monkeypatch.chdir(tmp_path)
    assert board_process.find("amd64/run") == fetched


@pytest.mark.parametrize(
    ("line", "complaint"),
    [
        ("echo micropython 1 24", "is MicroPython 1.24; select version 1.25 or newer"),
        ("echo cpython 3 13", "is not MicroPython"),
        ("exit 1", "is not MicroPython"),
    ],
)
def test_interpreters_that_cannot_run_boards_are_rejected(tmp_path, line, complaint):
    with pytest.raises(board_process.NoMicroPython, match=re.escape(complaint)):
        board_process.find(program(tmp_path / "bin", line))
