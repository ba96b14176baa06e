"""Where the checked sources are."""

from pathlib import Path

from quorate.layout import PACKAGES

CHECKOUT = Path(__file__).resolve().parents[2]


NOT_FOR_BOARDS = {"protocols.py", "build.py", "manifest.py"}  # for type checkers, and for the build on CPython


def core():
    """Every file of the algorithm, which is never empty: a checker of nothing would always pass."""
    return [file for folder in ("", "members", "driver", "events") for file in _python(CHECKOUT / "raft" / folder)]


def storage_and_machines():
    """Every file of what boards run beside the algorithm."""
    return _python(CHECKOUT / "raft" / "storage") + _python(CHECKOUT / "raft" / "machines")


def boards():
    """Every file of a board's program."""
    return _python(CHECKOUT / "micro")


def _python(folder):
    files = sorted(file for file in folder.glob("*.py") if file.name not in NOT_FOR_BOARDS)
    assert files, f"{folder} holds no Python file"
    return files


def shipped():
    """Every Python file that a user installs."""
    return sorted(file for folder in ("quorate", *PACKAGES) for file in (CHECKOUT / folder).rglob("*.py"))


def offenders(files, check):
    """What `check` finds wrong with each file, by name; files without findings are left out."""
    return {name(file): found for file in files if (found := check(file))}


def name(file):
    """The file as messages show it."""
    return file.relative_to(CHECKOUT).as_posix()
