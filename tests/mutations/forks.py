"""Runs a module in a fork of a process that has imported the libraries already.

Most planted bugs are found in less time than it takes to start Python and import pytest.
"""

import gc
import multiprocessing
import os
import runpy
import subprocess
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
# Nothing of Quorate, or a fork would run the source without its bug.
LIBRARIES = ["pytest", "hypothesis", "asyncio", "click", "gevent", "gevent.pywsgi", "msgpack", "pykka", "zmq"]

_context = multiprocessing.get_context("forkserver")
_context.set_forkserver_preload([*LIBRARIES, __name__])


def run_module(folder: Path, module: str, arguments: list[str], timeout_s: float) -> subprocess.CompletedProcess[str]:
    """Do what `python -m` does, with the sources in a folder.

    Raises:
        subprocess.TimeoutExpired: the module ran for too long, and was killed.
    """
    with _output() as stdout, _output() as stderr:
        process = _context.Process(target=_main, args=(str(folder), module, arguments, stdout.name, stderr.name))
        process.start()
        process.join(timeout_s)
        if process.exitcode is None:
            process.kill()
            process.join()
            raise subprocess.TimeoutExpired(module, timeout_s)
        return subprocess.CompletedProcess([module, *arguments], process.exitcode, stdout.read(), stderr.read())


def _output():
    return tempfile.NamedTemporaryFile("r", encoding="utf-8", errors="replace")


def _main(folder: str, module: str, arguments: list[str], stdout: str, stderr: str) -> None:
    gc.freeze()  # a collection would scan the libraries, and so copy their pages
    for descriptor, path in ((1, stdout), (2, stderr)):
        with open(path, "wb") as file:
            os.dup2(file.fileno(), descriptor)
    os.chdir(folder)

    # Cached bytecode saves each process seconds; with wide lines pytest does not shorten errors.
    os.environ.update(PYTHONPATH=folder, PYTHONDONTWRITEBYTECODE="", COLUMNS="500")
    sys.dont_write_bytecode = False

    # This module came from the checkout, whose tests and sources must not stand in for those in the folder.
    sys.path[:] = [folder, *(path for path in sys.path if Path(path).resolve() != ROOT)]
    for name in [name for name in sys.modules if name.partition(".")[0] == "tests"]:
        del sys.modules[name]
    assert "quorate" not in sys.modules

    sys.argv[1:] = arguments
    runpy.run_module(module, run_name="__main__", alter_sys=True)
