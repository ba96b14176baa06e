"""Boards as processes of MicroPython's unix port."""

import subprocess

import pytest

from tests.micropython.interpreters import find, none_found
from tests.support.daemons import CHECKOUT, CLEAN_ENV

MAIN = ("-m", "micro.main")


def smallest_interpreter():
    """One of the interpreters, since other tests compare them: that of the smallest boards if it is there."""
    found = {interpreter.name: interpreter for interpreter in find()}
    return found.get("i386") or next(iter(found.values()), None) or none_found()


@pytest.fixture
def interpreter():
    return smallest_interpreter()


def launch(argv, folder, program=MAIN, *, modules=CHECKOUT, text=True, **settings):
    """Start a board and return its process, whose standard input is a pipe to the prompt.

    Args:
        argv: the command that starts the interpreter.
        folder: the board's file system, with its `board.json`.
        program: the interpreter's arguments.
        modules: where it finds modules, as in `MICROPYPATH`.
        settings: for `subprocess.Popen`.
    """
    environment = {**CLEAN_ENV, "MICROPYPATH": f".frozen:{modules}"}
    return subprocess.Popen(
        [*argv, *program], cwd=folder, env=environment, stdin=subprocess.PIPE, text=text, **settings
    )
