"""Runs the scripts of this folder to their end."""

import os
import re
import subprocess
from pathlib import Path

from tests.micro.packages import CHECKOUT

SOURCE = Path(__file__).with_name("scenarios.py")
SCENARIOS = re.findall(r"^async def (\w+_\w+_\w+)\(mesh\b", SOURCE.read_text(encoding="utf-8"), re.MULTILINE)


def run(interpreter, module, *arguments):
    done = subprocess.run(
        [*interpreter, "-m", f"tests.micro.{module}", *arguments], cwd=CHECKOUT,
        env={**os.environ, "PYTHONDONTWRITEBYTECODE": "1"}, capture_output=True, text=True, timeout=120,
    )  # fmt: skip
    assert done.returncode == 0, done.stderr or done.stdout
    return done.stdout


def run_unchecked(interpreter, script, *arguments):
    return subprocess.run(
        [*interpreter.argv, "-X", "heapsize=16m", "-m", f"tests.micro.{script}", *arguments],
        cwd=CHECKOUT, capture_output=True, text=True, timeout=200,
    )  # fmt: skip
