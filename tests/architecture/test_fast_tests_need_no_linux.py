"""The fast tests, and the helpers that they import, name nothing that macOS lacks.

This only reads them. To run them, use `python -m tests.macos -m pytest --tier fast`.
"""

import ast
import re

import pytest

from tests.macos.names import linux_only
from tests.tiers import FAST, TESTS, listed_tier

pytestmark = pytest.mark.contract("W5")

EXEMPT = {
    "architecture/test_fast_tests_need_no_linux.py",
    "architecture/test_one_package_knows_the_system.py",  # only looks for such names
    "docs/pages.py",  # fast tests read pages, but do not run them
    "fuzz/strange_file.py",  # has a fallback
    "support/timeouts.py",  # has a fallback
    "system/test_refused_calls.py",  # adds the calls that it refuses
}
PLACE = re.compile(r"""["'](/proc|/sys|/dev/shm|/dev/full)\b""")
NAME = re.compile(r'(?:os|time|socket|signal|select|resource|fcntl|mmap|errno)(?:\.|, ")(\w+)(?!.*raising=False)')
MARKER = re.compile(r"mark\.(linux|system|real_time|long|extended)\b")
IMPORT = re.compile(r"from tests\.([\w.]+) import ([\w, ]*)")


def fast_sources():
    """Return the text of each file that the fast tier may run."""
    roots = [*TESTS.rglob("test_*.py"), *TESTS.rglob("conftest.py")]
    pending = [file for file in roots if listed_tier(file) == FAST]
    sources = {}
    while pending:
        file = pending.pop()
        if file not in sources and file.exists():
            sources[file] = file.read_text(encoding="utf-8")
            for module, names in IMPORT.findall(sources[file]):
                path = TESTS.joinpath(*module.split("."))
                pending += [path.with_suffix(".py"), *(path / f"{name}.py" for name in names.split(", "))]
    return sources


def linuxisms(source):
    """Return the paths and names that only Linux has, except in tests that are marked as Linux's or as slower."""
    lacking = set().union(*linux_only().values())

    def found_in(text):
        return PLACE.findall(text) + [name for name in NAME.findall(text) if name in lacking]

    if not found_in(source):
        return []  # parsing every file would take seconds
    found = []
    lines = source.split("\n")
    for statement in ast.parse(source).body:
        text = "\n".join(lines[statement.lineno - 1 : statement.end_lineno])
        if text.startswith("pytestmark") and MARKER.search(text):
            return []
        if not any(MARKER.search(ast.unparse(each)) for each in getattr(statement, "decorator_list", ())):
            found += found_in(text)
    return found


def test_fast_tests_name_nothing_that_only_linux_has():
    found = {file.relative_to(TESTS).as_posix(): linuxisms(source) for file, source in fast_sources().items()}

    assert "support/leaks.py" in found
    problems = {file: names for file, names in found.items() if names and file not in EXEMPT}
    assert not problems, "use quorate.system, or mark the test `linux` if that is its subject"


@pytest.mark.parametrize("line", ['open(f"/proc/{pid}")', "socket.TCP_INFO", 'patch.setattr(os, "fdatasync", id)'])
def test_linuxism_is_found_unless_its_test_is_marked(line):
    test = f"def test():\n    {line}"

    assert linuxisms(test)
    assert not linuxisms(f"@pytest.mark.linux\n{test}")
