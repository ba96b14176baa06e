"""Builds MicroPython's `qemu` port for the board in `board/`, with and without Quorate frozen in.

Results are kept in `.firmware/` under a hash of their inputs, so checkouts can share that folder. The interpreter is
compiled once; after a change to Quorate, only the frozen modules are. The `.mpy` files of `micro.build` are kept there
too, and need none of the programs that `fetch` brings.
"""

import fcntl
import hashlib
import os
import shutil
import subprocess
import sys
import time
from contextlib import contextmanager
from importlib.metadata import version
from pathlib import Path

CHECKOUT = Path(__file__).resolve().parents[2]
BOARD = Path(__file__).with_name("board")
FETCHED = (CHECKOUT / ".firmware").resolve()
SOURCE = FETCHED / "micropython"
PROGRAMS = ("qemu-system-arm", "arm-none-eabi-gcc", "make")
KEEP_S = 7 * 24 * 3600
BUILD = """
import pathlib, sys, micro.build
folder, *clients = map(pathlib.Path, sys.argv[1:])
micro.build.build(folder, clients, {tracing})
"""


def missing():
    """List what `tests/firmware/fetch` has yet to bring."""
    programs = [program for program in PROGRAMS if not shutil.which(program)]
    return programs if SOURCE.is_dir() else [*programs, "MicroPython's source"]


def firmware(frozen=None):
    """Return the path of a firmware: a stock one, or one with the `micro/manifest.py` of the checkout `frozen`."""
    with _cached("interpreter", _hash(BOARD, "*.[ch]", "*.ld", "*.mk")) as folder:
        image = folder / f"{_hash(BOARD, '**/*.py')}-{_hash_of_quorate(frozen) if frozen else 'stock'}.elf"
        if not image.exists():
            _make(folder, frozen)
            (folder / "objects/firmware.elf").rename(image)
        return image


def modules(clients=(), tracing=False, checkout=CHECKOUT):
    """Return a folder, only to be read, with what `micro.build.build` writes. `clients` are paths in the checkout."""
    compilers = f"{sys.implementation.cache_tag}-{version('mpy-cross')}"
    key = f"{compilers}-{_hash_of_quorate(checkout)}-{_hash(checkout, *clients)}-{tracing}"
    with _cached("boards", key) as folder:
        built = folder / "built"
        if not (built / "package.json").exists():
            command = [sys.executable, "-c", BUILD.format(tracing=tracing), built, *clients]
            subprocess.run(command, cwd=checkout, env={**os.environ, "PYTHONPATH": str(checkout)}, check=True)
        return built


def library(folder):
    """Return the files in the folders of a build, by their paths on a board."""
    return {f"lib/{file.relative_to(folder)}": file.read_bytes() for file in sorted(folder.glob("*/**/*.*"))}


def _make(folder, frozen):
    from mpy_cross import mpy_cross

    board = folder / "board"
    if not board.exists():
        shutil.copytree(BOARD, board)  # the objects remember the paths and times of their sources
    manifests = [BOARD / "manifest.py"]
    if frozen:
        manifests.append(_copy_quorate(frozen, folder / "quorate") / "micro/manifest.py")
    (folder / "manifest.py").write_text("".join(f"include({str(path)!r})\n" for path in manifests), encoding="utf-8")
    # The build goes by timestamps, which say nothing when the modules come from another checkout.
    shutil.rmtree(folder / "objects/frozen_mpy", ignore_errors=True)
    (folder / "objects/frozen_content.c").unlink(missing_ok=True)
    variables = {
        "BOARD_DIR": board,
        "BUILD": folder / "objects",
        "FROZEN_MANIFEST": folder / "manifest.py",
        "MPY_LIB_DIR": BOARD / "library",
        "PYTHON": sys.executable,
    }
    done = subprocess.run(
        ["make", f"-j{os.cpu_count()}", *(f"{name}={value}" for name, value in variables.items())],
        cwd=SOURCE / "ports/qemu",
        # The variables of a `make test` that runs this, such as ARGS, are not meant for MicroPython's build.
        env={"PATH": os.environ["PATH"], "MICROPY_MPYCROSS": str(mpy_cross), "GIT_CEILING_DIRECTORIES": str(FETCHED)},
        capture_output=True,
        text=True,
    )
    assert done.returncode == 0, f"the firmware does not build:\n{done.stdout[-1000:]}\n{done.stderr[-4000:]}"


def _copy_quorate(checkout, copy):
    """The manifest writes into its checkout, and another test may be running it at the same time."""
    shutil.rmtree(copy, ignore_errors=True)
    for package in ("micro", "raft"):
        shutil.copytree(checkout / package, copy / package, ignore=shutil.ignore_patterns("__pycache__"))
    shutil.copy(checkout / "package.json", copy)
    return copy


@contextmanager
def _cached(kind, key):
    """Lock a folder in the cache, and delete those that nobody has used for a week."""
    folder = FETCHED / "built" / f"{kind}-{key}"
    folder.mkdir(parents=True, exist_ok=True)
    folder.touch()
    for other in folder.parent.iterdir():
        if other.stat().st_mtime < time.time() - KEEP_S:
            shutil.rmtree(other, ignore_errors=True)
    with open(folder / "lock", "w", encoding="ascii") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield folder


def _hash_of_quorate(checkout):
    return _hash(checkout, "package.json", "micro/**/*.py", "raft/**/*.py")


def _hash(folder, *patterns):
    digest = hashlib.sha256()
    for file in sorted(file for pattern in patterns for file in folder.glob(pattern)):
        digest.update(repr((str(file.relative_to(folder)), file.read_bytes())).encode())
    return digest.hexdigest()[:12]


if __name__ == "__main__":
    print(firmware(), firmware(CHECKOUT), sep="\n")
