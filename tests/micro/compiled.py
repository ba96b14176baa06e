"""Runs programs on the 32-bit interpreter against what `make boards` builds."""

import shutil
import subprocess

import pytest

from tests.firmware.build import modules
from tests.micro.packages import CHECKOUT
from tests.micropython.interpreters import find, none_found


@pytest.fixture(scope="module")
def board():
    """The 32-bit interpreter, whose objects have the size of those on boards."""
    return next((found.argv for found in find() if found.name == "i386"), None) or none_found()


def compile_with(folder, *programs, tracing=False):
    """Build into a folder, add some files of the checkout with all that they need, and return the folder."""
    shutil.copytree(modules(programs, tracing), folder, dirs_exist_ok=True)
    for file in programs:
        (folder / file).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(CHECKOUT / file, folder / file)
    return folder


def run(interpreter, folder, *arguments, heap="32m"):
    """Return what a program prints."""
    command = [*interpreter, "-X", f"heapsize={heap}", *map(str, arguments)]
    ran = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=120)
    assert ran.returncode == 0, ran.stdout[-2000:] + ran.stderr
    return ran.stdout
