"""`import quorate`: every public name under one roof, and a clear word where something is in the way."""

import subprocess
import sys

import pytest

import actors
import quorate
import transport_zmq
from quorate import recipes, typed


def python(program, folder):
    """What a script in a folder prints on stderr, with the folder first on the path as Python has it."""
    (folder / "program.py").write_text(program, encoding="utf-8")
    ran = subprocess.run([sys.executable, "program.py"], cwd=folder, capture_output=True, text=True, timeout=60)
    return ran.stderr.strip().splitlines()


def test_it_has_the_names_of_every_package():
    assert quorate.LocalCluster is actors.LocalCluster
    assert quorate.Client is transport_zmq.Client
    assert quorate.Lock is recipes.Lock
    assert quorate.Machine is typed.Machine
    assert {"LocalCluster", "Client", "AsyncClient", "KeyValue", "Lock", "Simulation", "Machine", "command"} <= set(
        quorate.__all__
    )
    with pytest.raises(AttributeError, match="no attribute 'Nothing'"):
        _ = quorate.Nothing


def test_what_is_not_asked_for_is_not_imported(tmp_path):
    program = "import sys, quorate; quorate.LocalCluster; assert not {'zmq', 'msgpack', 'click'} & set(sys.modules)"

    assert python(program, tmp_path) == []


def test_the_command_imports_nothing_before_it_knows_what_to_do(tmp_path):
    program = "import sys, quorate.__main__; assert not {'actors', 'gevent', 'click'} & set(sys.modules)"

    assert python(program, tmp_path) == []


def test_a_folder_called_storage_is_in_nobodys_way(tmp_path):
    (tmp_path / "storage").mkdir()
    (tmp_path / "storage" / "__init__.py").write_text("raise RuntimeError", encoding="utf-8")

    assert python("from quorate import Client, LocalCluster, Simulation", tmp_path) == []


@pytest.mark.parametrize(
    ("name", "program"),
    [
        ("raft", "from actors import LocalCluster"),
        ("raft", "from transport_zmq import Client"),
        ("raft", "from transport_sim import Simulation"),
        ("actors", "from transport_sim import Simulation"),
        ("actors", "from transport_zmq import Client"),
        ("actors", "from quorate import LocalCluster"),
    ],
)
def test_a_file_that_hides_a_package_is_named(tmp_path, name, program):
    file = tmp_path / f"{name}.py"
    file.write_text("", encoding="utf-8")

    assert python(program, tmp_path)[-1] == f"ImportError: {file} hides the package '{name}' of Quorate: rename it"
