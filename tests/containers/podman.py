"""Podman, by default with the storage that `tests/containers/fetch` has made."""

import os
import shutil
import subprocess
from pathlib import Path

from tests.support.programs import unavailable

FETCH = Path(__file__).with_name("fetch")
FETCHED = FETCH.parents[2] / ".containers"


def program(name="podman"):
    """Where podman or another tool is; skips the test, or fails it where they must be, if it cannot run here."""
    places = (str(FETCHED), str(FETCHED / "tools" / "bin"), os.environ.get("PATH", ""))
    found = shutil.which(name, path=os.pathsep.join(places))
    if found is None or os.geteuid() != 0:
        unavailable(f"no {name} here, or not root: run {FETCH} as root")
    return found


def podman(*arguments, **settings):
    """What it prints; fails the test if it fails."""
    done = attempt(*arguments, **settings)
    assert done.returncode == 0, f"podman {' '.join(map(str, arguments))}: {done.stdout}{done.stderr}"
    return done.stdout.strip()


def attempt(*arguments, **settings):
    """The process of a command that may fail."""
    return subprocess.run([program(), *map(str, arguments)], capture_output=True, text=True, **settings)
