"""Import paths of earlier releases still work."""

import subprocess
import sys
from importlib import import_module
from pathlib import Path

import pytest

from quorate.compat import moved_modules

RELEASES = sorted((Path(__file__).parents[1] / "golden" / "api" / "modules").glob("*.txt"))


def test_moved_modules_forward_every_name():
    for old, new in moved_modules().items():
        module = import_module(old)
        assert not hasattr(module, "__file__") or old == "storage", f"{old} still exists"
        for name in module.__all__:
            assert getattr(module, name) is getattr(import_module(new), name)


@pytest.mark.parametrize("release", RELEASES, ids=lambda file: file.stem)
def test_modules_that_a_manual_named_keep_their_names(release):
    lost = []
    for path, *names in map(str.split, release.read_text(encoding="utf-8").splitlines()):
        module = import_module(path)
        lost += [f"{path}.{name}" for name in names if not hasattr(module, name)]
    assert lost == []


@pytest.mark.system
@pytest.mark.parametrize(
    "program",
    [
        "from storage.log import Log; from raft.storage.log import Log as Same; assert Log is Same",
        "import actors.kv; assert actors.kv.KeyValue is actors.KeyValue",
        "from actors.recipes import Lock; import quorate; assert Lock is quorate.Lock",
        "from actors.recipes.lock import Lock",
        "from actors import *; LocalCluster, DISTRIBUTION",
        "from actors.kv_commands import *; put(b'a', b'1')",
        "from transport_zmq.client import Client; from transport_zmq import Client as Same; assert Client is Same",
        "from transport_zmq.daemon.local_daemons import three",
        "from transport_sim import Simulation, shadow",
        "from raft.observer import CampaignWon, ESSENTIAL",
        "import quorate; from raft.actor import RaftActor",
    ],
)
def test_old_import_works_in_a_fresh_interpreter(program, tmp_path):
    subprocess.run([sys.executable, "-c", program], cwd=tmp_path, check=True, timeout=60)


@pytest.mark.system
@pytest.mark.parametrize(
    ("file", "program"),
    [
        ("storage/uploads.py", "from storage.uploads import OWN; assert not find_spec('storage.log')"),
        ("later/storage.py", "from storage import OWN"),
        ("later/storage/__init__.py", "import storage; storage.OWN"),
        ("storage/data.txt", "from storage.log import Log"),
        ("storage/data.txt", "sys.meta_path.append(type('Old', (), {'find_module': lambda *_: None})); import storage"),
    ],
)
def test_storage_steps_aside_for_a_programs_own_code(file, program, tmp_path):
    (tmp_path / file).parent.mkdir(parents=True)
    (tmp_path / file).write_text("OWN = True", encoding="utf-8")
    path = [str(Path(__file__).parents[2]), "later"]
    before = f"import sys; from importlib.util import find_spec; sys.path += {path}; "
    subprocess.run([sys.executable, "-c", before + program], cwd=tmp_path, check=True, timeout=60)


@pytest.mark.parametrize(("module", "name"), [("kv_types", "Item"), ("transactions", "Outcome"), ("watches", "Event")])
def test_result_classes_are_where_the_pickles_of_0_2_expect_them(module, name):
    assert getattr(import_module(f"quorate.client.{module}"), name) is getattr(import_module("quorate"), name)


def test_unknown_names_are_still_errors():
    with pytest.raises(ModuleNotFoundError, match=r"actors\.nothing"):
        import_module("actors.nothing")
    with pytest.raises(AttributeError, match=r"'actors\.kv' has no attribute 'nothing'"):
        _ = import_module("actors.kv").nothing
    with pytest.raises(AttributeError, match="'actors' has no attribute 'Client'"):
        _ = import_module("actors").Client
