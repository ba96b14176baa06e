"""What `make boards` builds behaves as the sources do."""

import ast
import builtins
import json
import re
import shutil
import symtable

import pytest

from quorate.micro.build import write_sources
from quorate.micro.passes.program import Module, bound, nodes_of
from quorate.raft.errors import LastVoter
from tests.micro.compiled import board, compile_with, run  # noqa: F401
from tests.micro.packages import CHECKOUT, listed
from tests.micro.scripts import SCENARIOS
from tests.micropython.replay import Replay
from tests.micropython.scenarios.clusters import CLUSTERS, recorded, text

REPLAY = "tests/micropython/replay.py"


@pytest.fixture(scope="module")
def shipped(tmp_path_factory):
    return compile_with(tmp_path_factory.mktemp("shipped"))


@pytest.fixture(scope="module")
def tracing(tmp_path_factory):
    return compile_with(tmp_path_factory.mktemp("tracing"), REPLAY, tracing=True)


@pytest.fixture(scope="module")
def meshed(tmp_path_factory):
    programs = [f"tests/micro/{name}.py" for name in ("scenarios", "mesh", "virtual_time")]
    return compile_with(tmp_path_factory.mktemp("meshed"), REPLAY, *programs)


class WithoutEvents(Replay):
    def effect(self, kind, node, value):
        if kind != "event":
            super().effect(kind, node, value)


def replayed(interpreter, folder, name):
    (folder / "scenario.txt").write_text(text(name), encoding="ascii")
    return run(interpreter, folder, "-m", "tests.micropython.replay", "scenario.txt").split()


@pytest.mark.parametrize("name", CLUSTERS)
def test_built_core_reproduces_the_recorded_digest(board, tracing, name):  # noqa: F811
    assert replayed(board, tracing, name) == [recorded()[name].digest, str(recorded()[name].effects)]


def test_removing_the_tracer_changes_nothing_but_events(board, meshed):  # noqa: F811
    name = next(iter(CLUSTERS))
    expected = WithoutEvents()
    for line in text(name).splitlines():
        expected.feed(line)
    expected.finish()

    assert replayed(board, meshed, name) == [str(expected.digest), str(expected.effects)]


@pytest.mark.parametrize("name", SCENARIOS)
def test_built_mesh_passes_the_scenario(board, meshed, name, tmp_path):  # noqa: F811
    assert "wasn't retrieved" not in run(board, meshed, "-m", "tests.micro.scenarios", name, tmp_path)


def globals_used(table):
    used = {symbol.get_name() for symbol in table.get_symbols() if symbol.is_global() and symbol.is_referenced()}
    return used.union(*map(globals_used, table.get_children()))


def test_every_name_and_import_in_the_built_code_resolves(tmp_path):
    """Also on paths that no test takes."""
    sources = {file: (tmp_path / file).read_text(encoding="utf-8") for file in write_sources(tmp_path)}
    tables = {Module(file, "").name: symtable.symtable(source, file, "exec") for file, source in sources.items()}
    defined = {
        name: {each.get_name() for each in table.get_symbols() if each.is_local()} for name, table in tables.items()
    }

    for name, table in tables.items():
        assert globals_used(table) <= defined[name] | {"__class__", *dir(builtins)}, name
    for node in nodes_of(Module(*file) for file in sources.items()):
        if isinstance(node, ast.ImportFrom) and node.module.startswith(("raft", "micro")):
            assert node.names[0].name in defined[node.module] or f"{node.module}.{node.names[0].name}" in defined


def test_every_public_name_can_still_be_imported(board, shipped):  # noqa: F811
    modules = [Module(file, (CHECKOUT / file).read_text(encoding="utf-8")) for file, _ in listed()]
    lines = [
        f"from {module.name} import {name}"
        for module in modules
        if not module.name.startswith("raft.events")
        for node in module.tree.body
        for name in bound(node)
        if name[0] != "_" and name != "TYPE_CHECKING"
    ]

    assert "from micro.board import Refused" in lines
    run(board, shipped, "-c", "\n".join(lines))


def test_errors_keep_their_texts_and_are_raised_even_without_the_file(board, shipped, tmp_path):  # noqa: F811
    program = "from raft.errors import *\ntry: raise LastVoter\nexcept ChangeRefused as error: print(error)"
    assert run(board, shipped, "-c", program) == f"{LastVoter()}\n"

    shutil.copytree(shipped, tmp_path, ignore=shutil.ignore_patterns("texts.txt"), dirs_exist_ok=True)

    offset = int(re.fullmatch(r"\(see byte (\d+) of raft/texts.txt\)\n", run(board, tmp_path, "-c", program))[1])
    assert (shipped / "raft/texts.txt").read_bytes()[offset:].startswith(str(LastVoter()).encode())


def test_package_lists_every_built_file(shipped):
    files = [file for file, _ in json.loads((shipped / "package.json").read_text(encoding="utf-8"))["urls"]]

    assert sorted(files) == sorted(file.relative_to(shipped).as_posix() for file in shipped.glob("*/**/*.*"))


def test_files_left_by_an_older_installation_are_never_loaded(board, shipped, tmp_path):  # noqa: F811
    shutil.copytree(shipped, tmp_path, dirs_exist_ok=True)
    for stale in ("raft/lazy_errors", "raft/events/tracer", "raft/events/observer", "raft/part9", "micro/part9"):
        assert not (tmp_path / f"{stale}.mpy").exists()
        (tmp_path / f"{stale}.mpy").write_bytes(b"not importable")

    run(board, tmp_path, "-c", "import micro.main, micro.udp, raft.changes, raft.errors, raft.node")
