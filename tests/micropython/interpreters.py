"""The MicroPython interpreters that tests can run."""

import shutil
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.support.programs import unavailable

FETCHED = Path(__file__).resolve().parents[2] / ".micropython"
WEBASSEMBLY = "webassembly"


class Interpreter(NamedTuple):
    """One interpreter: its name in test ids, and the command that starts it."""

    name: str
    argv: tuple[str, ...]


def find(fetched=FETCHED):
    """Lists the interpreters that tests/micropython/fetch brought and the one on PATH, always in the same order."""
    runs = [run for run in sorted(fetched.glob("*/run")) if run.parent.name != WEBASSEMBLY]
    found = [Interpreter(run.parent.name, (str(run),)) for run in runs]
    on_path = shutil.which("micropython")
    if on_path:
        found.append(Interpreter("path", (on_path,)))
    return found


def find_all(fetched=FETCHED):
    """Lists the WebAssembly build, too, which only computes: it has no network, and its files are in memory."""
    run = fetched / WEBASSEMBLY / "run"
    return find(fetched) + ([Interpreter(WEBASSEMBLY, (str(run),))] if run.exists() else [])


def none_found():
    """Skips the test, or fails it where an interpreter is required."""
    unavailable("no MicroPython found: run tests/micropython/fetch, or put micropython on PATH")


def _name(interpreter):
    return interpreter.name if interpreter else "none"


@pytest.fixture(params=find() or [None], ids=_name)
def micropython(request):
    """Runs the test once with each interpreter that can do what boards can."""
    return request.param or none_found()


@pytest.fixture(params=find_all() or [None], ids=_name)
def any_micropython(request):
    """Runs the test once with each interpreter."""
    return request.param or none_found()
