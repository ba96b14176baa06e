"""Real processes that share a directory which cannot hold a socket."""

from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from tests.member.socketless import SYSTEMS, WSL
from tests.member.workers import ADD, TALLY
from tests.support.waiting import until

pytestmark = pytest.mark.contract("W4")

DEV = {"dev": True, "name": None, "peers": None}
AS_ON_WINDOWS = """
from quorate.system import local_sockets
local_sockets.HAS_UNIX_SOCKETS = False
local_sockets.open_directory = lambda directory: None
"""


@pytest.fixture
def temporary():
    """A folder whose path is short enough for a socket."""
    with TemporaryDirectory() as folder:
        yield Path(folder)


def program(system, project, tmpdir):
    tmpdir.mkdir(exist_ok=True)
    imitation = f"from tests.member.socketless import imitate; imitate({system!r}, {str(project)!r})"
    return f"{TALLY}\nos.environ['TMPDIR'] = {str(tmpdir)!r}\n{AS_ON_WINDOWS if system == 'Windows' else imitation}"


@pytest.mark.parametrize("system", [*(pytest.param(each, marks=pytest.mark.posix) for each in SYSTEMS), "Windows"])
def test_second_process_attaches_and_takes_over_after_a_kill(temporary, worker, tmp_path, system):
    directory = tmp_path / ("long" * 15)
    first = worker(program(system, tmp_path, temporary / "a"), data_dir=str(directory), **DEV)
    second = worker(program(system, tmp_path, temporary / "b"), data_dir=str(directory), **DEV)
    assert (first(ADD), second(ADD), second.is_owner) == (1, 2, False)
    assert second("member.put('k', bytes(10**6), timeout=60), len(member.local_store.get('k'))") == (None, 10**6)
    assert not (directory / "socket").exists()

    first.close()

    second.until("member._lifecycle.process.owner is not None")
    assert second(f"{ADD}, member.close()") == (3, None)
    assert not (directory / "processes").exists()
    assert not list(temporary.glob("b/*/*"))


@pytest.mark.posix
@pytest.mark.extended
def test_process_that_cannot_use_the_private_folder_names_the_cause_and_keeps_trying(temporary, worker, tmp_path):
    source = program(WSL, tmp_path, temporary)
    worker(source, **DEV)
    (folder,) = temporary.iterdir()
    folder.chmod(0o755)
    second = worker(source, starts=False, start_timeout=0.2, **DEV)
    cause = f"cannot use the one in {folder} (it is open to other users)"

    error = second("member.start()")

    assert error.startswith("MemberNotReady")
    assert cause in error
    patient = worker(source, start_timeout=0.2, wait_ready=False, **DEV)
    until(lambda: cause in patient.log.read_text())
    folder.chmod(0o700)
    assert patient(ADD) == 1
