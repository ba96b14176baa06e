"""Freezes what a board needs into a firmware: `include("…/micro/manifest.py")` in the manifest of your board.

Frozen modules run from flash, so they leave most of the heap free. Only MicroPython's build reads this file; it does so
from this folder.
"""

import runpy
from pathlib import Path

STRIPPED = Path("../build/firmware").resolve()

for file in runpy.run_path("build.py")["write_sources"](STRIPPED):
    module(file, base_path=str(STRIPPED), opt=3)  # type: ignore[name-defined]  # noqa: F821
