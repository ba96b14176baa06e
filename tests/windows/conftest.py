import os
import shutil

import pytest

from quorate.system.files import try_lock
from tests.support.programs import unavailable
from tests.support.waiting import until
from tests.windows.installation import install
from tests.windows.wine import FETCHED, WITHIN_S, booted


@pytest.fixture(scope="session")
def installation(tmp_path_factory):
    """The folder of drive Q:, which all workers of a run share."""
    if not (FETCHED / "fetched").exists() or not shutil.which("wine"):
        unavailable("Wine or Python for Windows is missing: run tests/windows/fetch")
    run = tmp_path_factory.getbasetemp()
    if "PYTEST_XDIST_WORKER" in os.environ:
        run = run.parent
    folder = run / "windows"
    with open(run / "windows.lock", "w") as lock:
        until(lambda: try_lock(lock.fileno()), "for another worker to install the wheel", 3 * WITHIN_S)
        if not folder.exists():
            install(folder)
    assert (folder / "venv/Scripts/quorate.exe").exists(), "another worker has failed to install the wheel"
    return folder


@pytest.fixture
def wine(installation, tmp_path):
    """A Windows machine with Quorate installed."""
    with booted(tmp_path / "wine", installation) as wine:
        yield wine
