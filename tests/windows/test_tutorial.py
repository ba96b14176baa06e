"""The tutorial, as written. Bash and curl are Linux's, and all that they start of Python is Windows'."""

import shlex

import pytest

from tests.docs.pages import CHECKOUT, blocks, missing, run
from tests.windows.wine import REBOOT

pytestmark = pytest.mark.contract("W2")

# Python needs pipes for its streams. Wine turns SIGINT into Ctrl-C, which a console would send to the virtual
# environment's launcher and to its child alike. `kill` reaches only one process, so uvicorn runs without the launcher.
# curl waits for a replica until the page's deadline, which scales with the machine's load, unlike its own minute.
# n1 is killed and started again, so it has a machine of its own.
PROGRAMS = r"""
unset ${!QUORATE_@} ${!PYTHON@} ${!PYTEST_@}
export PYTEST_ADDOPTS='-p no:django -p no:hypothesispytest -p no:xdist -p no:xdist.looponfail' # readers lack these
set -o pipefail
curl() { command curl "$@" --retry 3600; }
python() { : | wine 'Q:\venv\Scripts\python.exe' "$@" 2> >(exec cat >&2) | cat; }
quorate() { : | wine 'Q:\venv\Scripts\quorate.exe' "$@" 2> >(exec cat >&2) | cat; }
uvicorn() {
    if [[ ${QUORATE_NAME-} == n1 ]]; then reboot_n1 </dev/null &>/dev/null; fi
    __PYVENV_LAUNCHER__='Q:\venv\Scripts\python.exe' exec wine 'P:\python.exe' -m uvicorn "$@" < <(:) > >(cat) 2>&1
}
"""


def export(wine):
    """Return the shell command that selects a machine."""
    return shlex.join(["export", *(f"{name}={value}" for name, value in wine.environment.items() if name != "PATH")])


def test_tutorial_runs_as_written(wine):
    page = blocks((CHECKOUT / "docs/tutorial.md").read_text(encoding="utf-8"))
    reboot_n1 = f"reboot_n1() {{ {export(wine.neighbour('n1'))}; set +e; {REBOOT}; }}"

    printed = run(page, wine.folder, f"{reboot_n1}; {export(wine)}{PROGRAMS}")

    for number, block in enumerate(page):
        if block.language == "text":
            assert missing(block.text, printed[number - 1]) is None, f"line {block.line}: {printed[number - 1]}"
    assert "platform win32" in "".join(printed.values())
    for name in ("n1", "n2", "n3"):
        log = (wine.folder / f"page/{name}.log").read_text(encoding="utf-8")
        assert "Application shutdown complete" in log
        assert "Traceback" not in log, log
