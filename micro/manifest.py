"""Freezes the modules into a firmware: add `include("…/micro/manifest.py")` to your board's manifest.

Frozen modules run from flash, leaving most of the heap free. Only MicroPython's build runs this file, in this
directory.
"""

import runpy
from pathlib import Path

STRIPPED = Path("../build/firmware").resolve()

for file in runpy.run_path("build.py")["write_sources"](STRIPPED):
    module(file, base_path=str(STRIPPED), opt=3)  # type: ignore[name-defined]  # noqa: F821
