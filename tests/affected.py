"""Runs the tests that a change can affect: `make test-affected`.

The change is everything since BASE, uncommitted and new files included. A test is affected if it imports a changed
file, however indirectly. Where imports do not tell, this errs on the side of running it:

- a test that starts a process or reads the sources is affected by all code;
- a test that names a page of the manual is affected by all pages;
- a data file counts as a change of the modules beside it, and the project's settings affect every test.

This reads the imports itself. grimp, which checks the architecture, sees `from quorate import Client` as an import of
the whole lazy package, and so would select nearly every test.
"""

import argparse
import ast
import os
import re
import subprocess
import sys
from collections import defaultdict
from pathlib import Path, PurePosixPath

import pytest

import quorate
from quorate.layout import PACKAGES
from tests.tiers import FAST, SYSTEM, TIERS

ROOT = Path(__file__).resolve().parents[1]

# Besides files, a module may depend on one of these.
ALL_CODE = "<all code>"
ALL_PAGES = "<all pages>"

PLUGIN = "transport_sim/pytest_plugin.py"
SETTINGS = {"Makefile", "pyproject.toml", "setup.cfg", "setup.py", "tests/conftest.py", "tests/tiers.py", PLUGIN}
# Every test may use their fixtures, without an import.
SHARED_FIXTURES = (PLUGIN, "tests/micropython/interpreters.py", "tests/support/mounts.py")
# They check the other tests' files too.
ALWAYS = ("tests/architecture/", "tests/test_contract_coverage.py", "tests/test_rotation.py")
# A test that uses one of these can reach code that it does not import.
ESCAPES = {"subprocess", "multiprocessing", "importlib", "pkgutil", "runpy", "pytester", "__file__", "__import__"}
# Many tests import these. What they use of `ESCAPES` reaches no other code, except through `STARTERS`.
HARMLESS = {"tests/support/seeds.py", "tests/support/timeouts.py"}
STARTERS = {"tests.support.timeouts", "tests.support.timeouts.run"}
# What the product loads by name, or runs in a process, as prefixes of paths.
LOADED = {
    "quorate/cli/main.py": "quorate/cli/",
    "quorate/daemon/local_daemons.py": "quorate/__main__.py",
    "transport_sim/hash_seeds/comparison.py": "transport_sim/hash_seeds/",
    "transport_sim/world/small_limits.py": "raft/machines/",
}
PAGE = re.compile(r"\.md\b|^docs\b|mkdocs")


class Graph:
    """Which files each Python file of a checkout depends on directly.

    Args:
        files: the paths of all files, with those that the change has deleted.
    """

    def __init__(self, root, files):
        self._files = set(files)
        present = [file for file in self._files if file.endswith(".py") and (root / file).exists()]
        trees = {file: ast.parse((root / file).read_bytes(), file) for file in present}
        self._fixtures = {name: file for file in SHARED_FIXTURES if file in trees for name in _fixtures(trees[file])}
        self._users = defaultdict(set)
        for file, tree in trees.items():
            for needed in self._needs(file, list(ast.walk(tree))):
                self._users[needed].add(file)
        self._tests = {file for file in present if _is_test(file)}

    def affected_tests(self, changed):
        """Return the files of the tests that these changed files can affect."""
        if SETTINGS.intersection(changed):
            return sorted(self._tests)
        reached = {each for file in changed for each in self._stands_for(file)}
        pending = list(reached)
        while pending:
            users = self._users[pending.pop()] - reached
            reached |= users
            pending += users
        return sorted(test for test in self._tests if test in reached or (changed and test.startswith(ALWAYS)))

    def _stands_for(self, file):
        """Return what counts as changed when this file has."""
        if _is_test(file):
            return [file]
        if file.endswith(".py"):
            return [file, ALL_CODE]
        if file.endswith(".md") or file.startswith(("docs/", "mkdocs.yml")):
            return [file, ALL_PAGES]
        for folder in PurePosixPath(file).parents[:-1]:
            beside = [each for each in self._files if each.endswith(".py") and PurePosixPath(each).parent == folder]
            if beside:
                return [file, ALL_CODE, *beside]
        return [file, ALL_CODE]

    def _needs(self, file, nodes):
        for module in _imports(file, nodes):
            yield from self._files_of(module)
            if module in STARTERS:
                yield ALL_CODE
        if file in LOADED:
            yield from (each for each in self._files if each.startswith(LOADED[file]) and each.endswith(".py"))
        if _is_test(file):
            # The topmost one is in `SETTINGS`; as a dependency, it would make every test start processes.
            yield from (f"{folder}/conftest.py" for folder in PurePosixPath(file).parents[:-2])
        if file.startswith("tests/") and file not in HARMLESS:
            yield from self._needs_without_import(nodes)

    def _needs_without_import(self, nodes):
        for word in _words(nodes):
            if word.partition(".")[0] in ESCAPES or word in ("quorate", *PACKAGES):  # the latter have lazy names
                yield ALL_CODE
            if word in self._fixtures:
                yield self._fixtures[word]
        for text in _strings(nodes):
            yield text.partition("::")[0]  # it may be a path
            if re.fullmatch(r"\w+(\.\w+)+(:\w+)?", text):
                yield from self._files_of(text.partition(":")[0])
            if PAGE.search(text):
                yield ALL_PAGES

    def _files_of(self, name):
        """Yield the files that run when a module, or a name in it, is imported."""
        package, _, last = name.rpartition(".")
        if package in ("quorate", "quorate.errors") and last in quorate._MODULE_OF:
            yield from self._files_of(quorate._MODULE_OF[last])
        parts = name.split(".")
        if parts[0] == "quorate" and parts[1:2] and parts[1] in PACKAGES:
            yield "quorate/__init__.py"
            del parts[0]
        for count in range(1, len(parts) + 1):
            path = "/".join(parts[:count])
            yield from self._files & {f"{path}.py", f"{path}/__init__.py"}


def _is_test(file):
    return file.startswith("tests/") and PurePosixPath(file).match("test_*.py")


def _imports(file, nodes):
    """Yield the full name of all that a module imports, in functions and for type checkers too."""
    for node in nodes:
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            package = PurePosixPath(file).parts[: -node.level] if node.level else ()
            module = [*package, node.module] if node.module else package
            yield from (".".join([*module, alias.name]) for alias in node.names)


def _words(nodes):
    """Yield the names that may reach code without an import: parameters, modules, and variables in `ESCAPES`."""
    for node in nodes:
        if isinstance(node, ast.Name) and node.id in ESCAPES:
            yield node.id
        elif isinstance(node, ast.arg):
            yield node.arg
        elif isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom) and node.module and node.module != "quorate":
            yield node.module


def _strings(nodes):
    """Return a module's string constants, without its docstrings."""
    docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
    constants = [node for node in nodes if isinstance(node, ast.Constant) and node not in docstrings]
    return [node.value for node in constants if isinstance(node.value, str)]


def _fixtures(tree):
    for node in tree.body:
        if isinstance(node, ast.FunctionDef) and any("fixture" in ast.unparse(each) for each in node.decorator_list):
            yield node.name


def _git(root, *arguments):
    return subprocess.check_output(["git", "-c", "core.quotePath=false", *arguments], cwd=root, text=True).splitlines()


def fork_point(root, base=""):
    """Return where HEAD has left `base`: by default, the upstream branch, or else main."""
    [branch] = _git(root, "rev-parse", "--symbolic-full-name", "HEAD")
    upstream = "".join(_git(root, "for-each-ref", "--format=%(upstream)", branch))
    [fork] = _git(root, "merge-base", "HEAD", base or upstream or "main")
    return fork


def changed_files(root, base=""):
    fork = fork_point(root, base)
    edited = _git(root, "diff", "--name-only", "--no-renames", fork, "--")
    return edited + _git(root, "ls-files", "--others", "--exclude-standard")


def affected_tests(root, changed):
    """Return the files of the tests in a checkout that these changed files can affect."""
    return Graph(root, [*_git(root, "ls-files"), *changed]).affected_tests(changed)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--base", default="", help="a commit (default: the upstream branch, or else main)")
    parser.add_argument("--tiers", nargs="+", choices=TIERS, default=[FAST, SYSTEM], help="default: fast system")
    parser.add_argument("--list", action="store_true", help="print the files of all tiers, and run nothing")
    parser.add_argument("for_pytest", nargs="*", help="after --, options for pytest")
    options = parser.parse_args()
    try:
        changed = changed_files(ROOT, options.base)
    except subprocess.CalledProcessError:
        sys.exit("Cannot tell what has changed. Name a commit to compare with: make test-affected BASE=origin/main")
    tests = affected_tests(ROOT, changed)
    print(f"Changed files: {len(changed)}. Affected files of tests: {len(tests)}.", file=sys.stderr)
    if options.list or not tests:
        print(*tests, sep="\n")
        return
    os.environ["QUORATE_BASE"] = fork_point(ROOT, options.base)  # the tiers depend on what has changed, too
    for tier in options.tiers:
        command = [sys.executable, "-m", "pytest", "--tier", tier, *options.for_pytest, *tests]
        code = subprocess.call(command, cwd=ROOT)
        if code not in (pytest.ExitCode.OK, pytest.ExitCode.NO_TESTS_COLLECTED):
            sys.exit(code)


if __name__ == "__main__":
    main()
