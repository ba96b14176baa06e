"""The releases and the working tree: each runs daemons, commands and clients of its own."""

import os
import shutil
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

from quorate.system.files import try_lock
from tests.support.daemons import CHECKOUT, CLEAN_ENV, quorate
from tests.support.waiting import until

FIRST = "229e916ab4f95871a5f853692a78b9f8b9e3dce2"
PREVIOUS = "e54d83baa9ac4c1a5c87d1ea70e27261b4b25d1c"
THIRD = "30ecb349311fee3de0a946494b3ab9c4f436858e"
FOURTH = "e9f8ea8965a83543f90ce258f12b18c089e475c1"
LEVEL = 1
"""The highest feature level that the first release supports."""
PREVIOUS_LEVEL = 4
LEVELS = {FIRST: LEVEL, PREVIOUS: PREVIOUS_LEVEL, THIRD: 5, FOURTH: 6}

INSTALL_S = 300.0
PIPES = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}


class Program(NamedTuple):
    """One version of Quorate.

    Attributes:
        name: how messages call it.
        python: the interpreter of its environment.
        modules: where that finds modules besides.
        folder: where it runs.
    """

    name: str
    python: str
    modules: str
    folder: Path

    @property
    def launch(self):
        """What `Daemon.start` and `quorate` take."""
        return {"python": self.python, "environment": {"PYTHONPATH": self.modules}, "folder": self.folder}

    def run(self, *arguments):
        """What a command prints, which must succeed."""
        return _told(quorate(*arguments, **self.launch, **PIPES), f"{self.name}: {arguments}")

    def start_file(self, file, *arguments, **settings):
        """Starts a file of Python in its environment; the folder of the file is not on the path."""
        command = [self.python, "-P", file, *arguments]
        return subprocess.Popen(
            [*map(str, command)], env={**CLEAN_ENV, "PYTHONPATH": self.modules}, text=True, **settings
        )

    def run_file(self, file, *arguments):
        """What a file of Python prints, which must succeed."""
        return _told(self.start_file(file, *arguments, **PIPES), f"{self.name}: {file}")


TODAYS = Program("today's program", sys.executable, str(CHECKOUT), CHECKOUT)


def _told(process, what):
    until(lambda: process.poll() is not None, what)
    out, errors = process.communicate()
    assert process.returncode == 0, f"{what}: {out + errors}"
    return out


def released(commit=FIRST):
    """Return a release, installed from its commit into an environment of its own; once for each clone."""
    folder = CHECKOUT / ".venv" / f"released-{commit}-{sys.implementation.cache_tag}"
    python, complete = folder / "environment" / "bin" / "python", folder / "complete"
    folder.parent.mkdir(exist_ok=True)
    with open(folder.parent / "released.lock", "w") as lock:
        until(lambda: try_lock(lock.fileno()), "for other tests to install their releases", len(LEVELS) * INSTALL_S)
        if not complete.exists():
            shutil.rmtree(folder, ignore_errors=True)
            _install(commit, folder, python)
            complete.touch()
    return Program(f"release {commit[:7]}", str(python), "", folder)


def _install(commit, folder, python):
    git = ["git", "-C", CHECKOUT]
    there = subprocess.run([*git, "cat-file", "-e", f"{commit}^{{commit}}"], capture_output=True, text=True)
    assert there.returncode == 0, (
        f"The release {commit} is not in this clone. "
        f"`git fetch --unshallow` brings the whole history. ({there.stderr.strip()})"
    )
    sources, archive = folder / "sources", folder / "sources.tar"
    sources.mkdir(parents=True)
    _done(*git, "archive", "--output", archive, commit)
    _done("tar", "-xf", archive, "-C", sources)
    _done(sys.executable, "-m", "venv", "--without-pip", folder / "environment")
    # A build environment and bytecode for modules that nobody imports would nearly double the time.
    pip = (sys.executable, "-m", "pip", "--quiet")
    _done(*pip, "wheel", "--no-deps", "--no-build-isolation", "--wheel-dir", folder, sources)
    _done(*pip, "--python", python, "install", "--no-compile", *folder.glob("*.whl"))


def _done(*command):
    plain = {name: text for name, text in os.environ.items() if name != "PYTHONPATH"}
    done = subprocess.run([*map(str, command)], env=plain, capture_output=True, text=True, timeout=INSTALL_S)
    assert done.returncode == 0, f"{' '.join(map(str, command))}: {done.stdout}{done.stderr}"
