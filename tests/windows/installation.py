"""Builds the wheel, and has Windows' own pip install it into a virtual environment."""

import shutil
import sys

from quorate.layout import PACKAGES
from tests.support import timeouts
from tests.support.daemons import CHECKOUT
from tests.windows.wine import WITHIN_S, booted

SOURCE = ("quorate", *PACKAGES, "setup.py", "setup.cfg", "pyproject.toml", "README.md", "LICENSE")
TESTS = ("tests", "examples", "docs", "bench", "pyproject.toml", "README.md")


def install(folder):
    """Fill drive Q: with the environment `venv`, and with a `checkout` that has the tests but not the product."""
    copy(TESTS, folder / "checkout")
    (folder / "proc").mkdir()
    (folder / "proc/loadavg").symlink_to("/proc/loadavg")  # the tests' timeouts scale with it
    with booted(folder.with_name("installer"), folder) as wine:
        wheel = build_wheel(wine.folder)
        wine.run(r"P:\python.exe", "-m", "venv", "--system-site-packages", "--without-pip", folder / "venv")
        wine.run("python", "-m", "pip", "install", "--no-index", "--no-compile", f"{wheel.name}[django,limits]")


def build_wheel(folder):
    source = folder / "source"  # since a build leaves files
    copy(SOURCE, source)
    command = [sys.executable, "-m", "build", "--wheel", "--no-isolation", "--skip-dependency-check", "-o", folder]
    done = timeouts.run(command, WITHIN_S, None, source)
    assert done.returncode == 0, done.stdout + done.stderr
    (wheel,) = folder.glob("*.whl")
    return wheel


def copy(names, target):
    """Copy files and folders of the checkout."""
    target.mkdir(parents=True)
    for name in names:
        if (CHECKOUT / name).is_dir():
            shutil.copytree(CHECKOUT / name, target / name, ignore=shutil.ignore_patterns("__pycache__", "*.egg-info"))
        else:
            shutil.copy(CHECKOUT / name, target)
