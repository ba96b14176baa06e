"""Finds a MicroPython interpreter for the board demo."""

from __future__ import annotations

import os
import shutil
import subprocess
from pathlib import Path

from raft.errors import PortableError

PACKAGES = Path(__file__).resolve().parents[3]  # the directory that contains `micro` and `raft`
FETCHED = PACKAGES / ".micropython"  # where `tests/micropython/fetch` installs it
OLDEST = (1, 25)
ASK_VERSION = "import sys; print(sys.implementation.name, *sys.implementation.version[:2])"
ANSWERS_WITHIN_S = 20.0


class NoMicroPython(PortableError):
    """No suitable MicroPython interpreter was found; the message says how to install one."""


def find(given: str | None = None, fetched: Path = FETCHED) -> str:
    """Return the absolute path of an interpreter.

    Args:
        given: the interpreter's path, or its name on PATH; None to search for one.
        fetched: the checkout's own copy, used if there is none on PATH.

    Raises:
        NoMicroPython: the interpreter is missing, or cannot run boards.
    """
    found = shutil.which(given or "micropython")
    if found is None and given is None:
        found = next((str(run) for run in sorted(fetched.glob("*/run"))), None)
    oldest = ".".join(map(str, OLDEST))
    if found is None:
        missing = "MicroPython was not found" if given is None else f"{given} is not an executable"
        raise NoMicroPython(
            f"{missing}; install version {oldest} or newer (on Debian 13: apt install micropython), "
            "or give its path with --micropython PATH"
        )
    version = _version(found)
    if version is None or version < OLDEST:
        is_what = "not MicroPython" if version is None else f"MicroPython {'.'.join(map(str, version))}"
        raise NoMicroPython(f"{found} is {is_what}; select version {oldest} or newer with --micropython PATH")
    return os.path.abspath(found)  # each board has its own working directory


def _version(program: str) -> tuple[int, ...] | None:
    try:
        ran = subprocess.run(
            [program, "-c", ASK_VERSION],
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            errors="replace",
            timeout=ANSWERS_WITHIN_S,
            check=False,
        )
    except (OSError, subprocess.TimeoutExpired):
        return None
    name, *version = ran.stdout.split() or [""]
    return tuple(map(int, version)) if ran.returncode == 0 and name == "micropython" else None
