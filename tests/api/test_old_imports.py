"""Import paths of earlier releases still work."""

import subprocess
import sys
from importlib import import_module, reload
from pathlib import Path

import pytest

from quorate import InvalidConfig
from quorate.actors.machine import import_machine
from quorate.layout import SHORT_NAMES
from quorate.old_names import moved_modules

CHECKOUT = Path(__file__).parents[2]
RELEASES = sorted((CHECKOUT / "tests" / "golden" / "api" / "modules").glob("*.txt"))


def test_moved_modules_forward_every_name():
    for old, new in moved_modules().items():
        module = import_module(old)
        assert module.__file__ == import_module(new).__file__, f"{old} still exists"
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
        "import raft.quorum; from quorate.raft import quorum; assert raft.quorum is quorum",
        "from raft.config import Config; import quorate; assert Config is quorate.Config",
        "from micro.board import Refused; from quorate.micro import board; assert Refused is board.Refused",
        "import micro.flash; from quorate.raft.ready import Restored; assert micro.flash.Restored is Restored",
        "import actors, raft; assert 'LocalCluster' in dir(actors) and 'const' in dir(raft)",
        "import actors; assert actors.errors.NodeStopped is actors.NodeStopped",
    ],
)
@pytest.mark.parametrize("is_in_checkout", [False, True], ids=["elsewhere", "in the checkout"])
def test_old_import_works_in_a_fresh_interpreter(program, is_in_checkout, tmp_path):
    folder = CHECKOUT if is_in_checkout else tmp_path
    subprocess.run([sys.executable, "-c", program], cwd=folder, check=True, timeout=60)


@pytest.mark.system
def test_module_runs_as_a_script_under_its_old_name(tmp_path):
    command = [sys.executable, "-m", "micro.build", "--sources", "boards"]
    subprocess.run(command, cwd=tmp_path, check=True, timeout=120, capture_output=True)

    assert (tmp_path / "boards" / "micro" / "main.py").exists()


@pytest.mark.system
@pytest.mark.parametrize("first", ["pass", "import quorate"])
@pytest.mark.parametrize(
    ("file", "program"),
    [
        ("NAME/uploads.py", "from NAME.uploads import OWN; assert not find_spec('NAME.errors')"),
        ("later/NAME.py", "from NAME import OWN"),
        ("later/NAME/__init__.py", "import NAME; NAME.OWN; assert not find_spec('NAME.errors')"),
        ("NAME/data.txt", "import NAME; NAME.DISTRIBUTION"),
        ("NAME/data.txt", "sys.meta_path.append(type('Old', (), {'find_module': lambda *_: None})); import NAME"),
    ],
)
def test_short_names_step_aside_for_a_programs_own_code(first, file, program, tmp_path):
    for name in SHORT_NAMES:
        own = tmp_path / file.replace("NAME", name)
        own.parent.mkdir(parents=True, exist_ok=True)
        own.write_text("OWN = True", encoding="utf-8")
        path = [str(CHECKOUT / "aliases"), "later"]
        before = f"import sys; from importlib.util import find_spec; sys.path += {path}; {first}; "
        command = [sys.executable, "-c", before + program.replace("NAME", name)]
        subprocess.run(command, cwd=tmp_path, check=True, timeout=60)


@pytest.mark.parametrize(("module", "name"), [("kv_types", "Item"), ("transactions", "Outcome"), ("watches", "Event")])
def test_result_classes_are_where_the_pickles_of_0_2_expect_them(module, name):
    assert getattr(import_module(f"quorate.client.{module}"), name) is getattr(import_module("quorate"), name)


def test_reloading_installs_no_second_finder():
    before = list(sys.meta_path)

    reload(import_module("quorate"))

    assert sys.meta_path == before


def test_missing_own_module_is_not_mistaken_for_the_alias(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", list(sys.path))

    with pytest.raises(InvalidConfig, match="actors has no Shop; that is Quorate's alias, since .* has no such module"):
        import_machine("actors:Shop")


def test_unknown_names_are_still_errors():
    with pytest.raises(ModuleNotFoundError, match=r"actors\.nothing"):
        import_module("actors.nothing")
    with pytest.raises(AttributeError, match=r"'actors\.kv' has no attribute 'nothing'"):
        _ = import_module("actors.kv").nothing
    with pytest.raises(AttributeError, match="'actors' has no attribute 'Client'"):
        _ = import_module("actors").Client
