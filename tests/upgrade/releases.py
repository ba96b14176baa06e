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

# By commit. Both of the first two call themselves 0.1.0.
V0_1_EARLY, V0_1, V0_2, V0_3, V0_4 = "229e916", "e54d83b", "30ecb34", "e9f8ea89", "97b98d1c"
LEVELS = {V0_1_EARLY: 1, V0_1: 4, V0_2: 5, V0_3: 6, V0_4: 7}
"""The highest feature level of each release."""

PREVIOUS = V0_4
"""The only release with which this version shares a running cluster."""
PREVIOUS_LEVEL = LEVELS[PREVIOUS]

PROGRAMS = Path(__file__).with_name("programs")
"""What the tests run under the releases. It is on each one's path, and may use that release's import names."""

PYTHON = "3.11"
"""What the releases run on, so that each upgrade changes Python too."""

INSTALL_S = 300.0
PIPES = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}


class Program(NamedTuple):
    """One version of Quorate.

    Attributes:
        name: how messages call it.
        python: the interpreter of its environment.
        modules: where that finds modules besides.
        folder: where it runs.
        main: the module that runs a member.
        variables: more of its environment.
    """

    name: str
    python: str
    modules: str
    folder: Path
    main: str = "quorate"
    variables: tuple = ()

    def with_environment(self, variables):
        return self._replace(variables=tuple(variables.items()))

    @property
    def launch(self):
        """What `Daemon.start` and `quorate` take."""
        # Without a secret, this version meets an earlier one only with insecure-bind, as the changelog says.
        environment = {"PYTHONPATH": self.modules, "QUORATE_INSECURE_BIND": "true", **dict(self.variables)}
        return {"python": self.python, "program": self.main, "environment": environment, "folder": self.folder}

    def run(self, *arguments):
        """What a command prints, which must succeed."""
        return _output(quorate(*arguments, **self.launch, **PIPES), f"{self.name}: {arguments}")

    def start_file(self, file, *arguments, **settings):
        """Start a file of Python in its environment. A relative path is one in `PROGRAMS`."""
        command = [self.python, "-P", PROGRAMS / file, *arguments]
        return subprocess.Popen([*map(str, command)], env=CLEAN_ENV | self.launch["environment"], text=True, **settings)

    def run_file(self, file, *arguments):
        """What a file of Python prints, which must succeed."""
        return _output(self.start_file(file, *arguments, **PIPES), f"{self.name}: {file}")


TODAYS = Program("this version", sys.executable, f"{CHECKOUT}{os.pathsep}{PROGRAMS}", CHECKOUT)


def _output(process, what):
    until(lambda: process.poll() is not None, what)
    out, errors = process.communicate()
    assert process.returncode == 0, f"{what}: {out + errors}"
    return out


def released(commit):
    """Return a release, installed from its commit into an environment of its own; once for each clone."""
    folder = CHECKOUT / ".venv" / f"released-{commit}-{PYTHON}"
    python, complete = folder / "environment" / "bin" / "python", folder / "complete"
    folder.parent.mkdir(exist_ok=True)
    with open(folder.parent / "released.lock", "w") as lock:
        until(lambda: try_lock(lock.fileno()), "for other tests to install their releases", len(LEVELS) * INSTALL_S)
        if not complete.exists():
            shutil.rmtree(folder, ignore_errors=True)
            _install(commit, folder, python)
            complete.touch()
    return Program(f"release {commit}", str(python), str(PROGRAMS), folder)


def extract(commit, folder, *paths):
    """Fill a folder with a release's files, or with those under some paths. Return the folder."""
    archive = subprocess.run(["git", "-C", CHECKOUT, "archive", commit, *paths], capture_output=True)
    assert archive.returncode == 0, (
        f"The release {commit} is not in this clone. "
        f"`git fetch --unshallow` brings the whole history. ({archive.stderr.decode().strip()})"
    )
    folder.mkdir(parents=True, exist_ok=True)
    subprocess.run(["tar", "-x", "-C", folder], input=archive.stdout, check=True)
    return folder


def _install(commit, folder, python):
    sources = extract(commit, folder / "sources")
    _done(_old_python(folder.parent), "-m", "venv", "--without-pip", folder / "environment")
    # A build environment and bytecode for modules that nobody imports would nearly double the time.
    pip = (sys.executable, "-m", "pip", "--quiet")
    _done(*pip, "wheel", "--no-deps", "--no-build-isolation", "--wheel-dir", folder, sources)
    _done(*pip, "--python", python, "install", "--no-compile", *folder.glob("*.whl"))


def _old_python(parent):
    prefix = parent / f"python-{PYTHON}"
    if not (prefix / "complete").exists():
        shutil.rmtree(prefix, ignore_errors=True)
        channel = "--override-channels", "--channel", "conda-forge"
        _done("micromamba", "create", "--yes", "--quiet", "--prefix", prefix, *channel, f"python={PYTHON}")
        (prefix / "complete").touch()
    return prefix / "bin" / "python"


def _done(*command):
    plain = {name: text for name, text in os.environ.items() if name != "PYTHONPATH"}
    done = subprocess.run([*map(str, command)], env=plain, capture_output=True, text=True, timeout=INSTALL_S)
    assert done.returncode == 0, f"{' '.join(map(str, command))}: {done.stdout}{done.stderr}"
