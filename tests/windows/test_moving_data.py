"""Data directories and backups move between Linux and Windows, and open whole. `moving.py` has the checks."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.daemons import free_ports
from tests.windows import moving
from tests.windows.wine import WITHIN_S

SOURCE = Path(moving.__file__).read_text(encoding="utf-8")
WARNING = "a power failure may lose acknowledged writes"


def on_linux(wine, *arguments):
    (wine.folder / "moving.py").write_text(SOURCE, encoding="utf-8")
    command = [sys.executable, "moving.py", *arguments]
    done = subprocess.run(command, cwd=wine.folder, capture_output=True, text=True, timeout=WITHIN_S)
    assert done.returncode == 0, done.stderr
    assert WARNING not in done.stderr
    return done.stdout


def on_windows(wine, *arguments):
    (wine.folder / "moving.py").write_text(SOURCE, encoding="utf-8", newline="\r\n")
    process = wine.start("python", "moving.py", *arguments)
    assert process.wait() == 0, process.errors
    assert process.errors.count(WARNING) == 1
    return process.output


@pytest.mark.contract("W3")
@pytest.mark.parametrize(("writer", "reader"), [(on_linux, on_windows), (on_windows, on_linux)])
def test_data_opens_whole_on_the_other_system(wine, writer, reader):
    ports = [str(port) for port in free_ports(len(moving.CASES))]
    writer(wine, "write", *ports)
    for socket in filter(Path.is_socket, list(wine.folder.rglob("*"))):
        socket.unlink()  # a copy would not have it

    output = reader(wine, "read", *ports)

    assert output.split() == list(moving.CASES)
