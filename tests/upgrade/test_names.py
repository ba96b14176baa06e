"""Whatever a program could import from an earlier version it can import from this one."""

import subprocess
import sys
from importlib import import_module
from pathlib import Path

import pytest

import actors.moved
from raft.membership import Configuration
from raft.node import Node

NAMES = Path(__file__).with_name("names.txt")
"""Every module of earlier versions with its public names, but for some sizes and times of inner modules."""


def known():
    text = NAMES.read_text(encoding="utf-8").replace("\n    ", " ")
    return [(module, names.split()) for module, _, names in (line.partition(":") for line in text.splitlines())]


def test_every_earlier_module_has_its_names():
    missing = []
    for module, names in known():
        found = import_module(module)
        missing += [f"{module}.{name}" for name in names if not hasattr(found, name)]

    assert missing == []


@pytest.mark.parametrize(
    "program",
    [
        "from storage.log import Log; from raft.storage.log import Log as Same; assert Log is Same",
        "import actors.kv; from raft.machines.kv import KeyValue; assert actors.kv.KeyValue is KeyValue",
        "from transport_zmq.client import Client; from transport_zmq import Client as Same; assert Client is Same",
        "from transport_sim import shadow; assert shadow.Shadow",
        "from actors.kv_commands import *; put(b'a', b'1')",
        "from raft.room import Room; from raft.disk_space import DiskSpace; assert Room is DiskSpace",
        "from raft.message import *; assert number(1)",
    ],
)
def test_a_program_that_begins_with_an_earlier_name_runs(program, tmp_path):
    subprocess.run([sys.executable, "-c", program], cwd=tmp_path, check=True, timeout=60)


def test_what_never_was_is_not_there():
    with pytest.raises(ModuleNotFoundError, match=r"actors\.nothing"):
        import_module("actors.nothing")
    with pytest.raises(AttributeError, match=r"'actors\.kv' has no attribute 'nothing'"):
        _ = import_module("actors.kv").nothing


def test_every_place_is_there():
    for place in actors.moved.PLACES.values():
        assert import_module(place)


def test_every_renamed_name_is_found_by_its_old_one():
    for module, names in actors.moved.RENAMED.items():
        there = import_module(actors.moved.PLACES.get(module, module))
        for old, new in (pair.split("=") for pair in names.split()):
            assert getattr(import_module(module), old) is getattr(there, new)


def test_attributes_of_a_node_are_found_by_their_earlier_names():
    node = Node("a", Configuration(["a"]))

    assert (node.watch, node.room, node.restraint) == (node.tracer, node.disk_space, node.eligibility)
