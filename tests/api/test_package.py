"""The `quorate` package: its names, as people and type checkers see them, and what importing it loads."""

import pydoc
import subprocess
import sys

import pytest

import quorate
from tests.api import stub
from tests.support import installed


def python(program, folder):
    """What a script in a folder prints on stderr, with the folder first on the path as Python has it."""
    (folder / "program.py").write_text(program, encoding="utf-8")
    ran = subprocess.run([sys.executable, "program.py"], cwd=folder, capture_output=True, text=True, timeout=60)
    return ran.stderr.strip().splitlines()


def test_names_of_every_package_are_exported():
    assert {"LocalCluster", "Client", "AsyncClient", "KeyValue", "Lock", "Simulation", "Machine", "command"} <= set(
        quorate.__all__
    )
    with pytest.raises(AttributeError, match="no attribute 'Nothing'"):
        _ = quorate.Nothing


@pytest.mark.contract("W1")
@pytest.mark.parametrize(
    ("line", "broken"),
    [
        ("from quorate import Machine", "quorate.typed"),
        ("import quorate; hasattr(quorate, 'events')", "quorate.events"),
        ("from quorate.errors import Refusal", "quorate.transport_zmq.refusal"),
        ("from quorate.django import Cache", "quorate.django.cache"),
    ],
)
def test_error_in_a_lazy_import_is_not_reported_as_a_missing_name(line, broken, tmp_path):
    program = f"""
import os, sys, quorate

class Broken:
    def find_spec(name, *_):
        if name == {broken!r}:
            os.call_of_another_system

sys.meta_path.insert(0, Broken)
{line}
"""
    *_, error = python(program, tmp_path)

    assert error.startswith("ImportError: cannot import quorate.")
    assert error.endswith("module 'os' has no attribute 'call_of_another_system'")


def test_dir_and_help_show_every_name():
    text = pydoc.render_doc(quorate, renderer=pydoc.plaintext)

    assert {*quorate.__all__, "events", "testing"} <= set(dir(quorate))
    assert "class Client(" in text


def test_events_and_test_tools_are_importable():
    assert quorate.events.CampaignWon.level == quorate.events.INFO
    assert {"CampaignWon", "Event", "INFO"} <= set(quorate.events.__all__)
    assert quorate.testing.Simulation is quorate.Simulation


def test_stub_matches_the_exports():
    assert stub.STUB.read_text(encoding="utf-8") == stub.text(), "run: python -m tests.api.stub"


@pytest.mark.extended
def test_type_checker_rejects_a_misspelled_name(tmp_path):
    text = "from quorate import Client, NoEffect\nfrom quorate.events import CampaignWon\nfrom quorate import Clinet"
    (tmp_path / "program.py").write_text(text, encoding="utf-8")
    packages = installed.build(tmp_path / "packages")
    command = [sys.executable, "-m", "mypy", "--config-file=", "--follow-imports=silent", tmp_path / "program.py"]
    ran = subprocess.run(command, cwd=packages, capture_output=True, text=True, timeout=600)

    (error,) = [line for line in ran.stdout.splitlines() if "error:" in line]
    assert 'no attribute "Clinet"' in error


def test_unused_libraries_are_not_imported(tmp_path):
    program = "import sys, quorate; quorate.LocalCluster; assert not {'zmq', 'msgpack', 'click'} & set(sys.modules)"

    assert python(program, tmp_path) == []


def test_member_for_threads_does_not_load_asyncio(tmp_path):
    program = "import sys; from quorate import Machine, Member; assert 'asyncio' not in sys.modules"

    assert python(program, tmp_path) == []


@pytest.mark.parametrize(
    ("program", "unneeded", "limit"),
    [
        (
            "from quorate import Member",
            ("quorate.micro", "quorate.typed", "quorate.cli.", "quorate.member.guests"),
            353,
        ),
        (
            "from quorate.cli.main import cli; cli.main(['put', '--help'], standalone_mode=False)",
            ("quorate.micro", "quorate.client.client", "quorate.transport_zmq.wire", "quorate.raft.node"),
            60,
        ),
    ],
    ids=["Member", "put --help"],
)
def test_only_the_needed_modules_are_loaded(program, unneeded, limit, tmp_path):
    listing = f"{program}; import sys; print(*sys.modules)"
    ran = subprocess.run([sys.executable, "-c", listing], cwd=tmp_path, capture_output=True, text=True, check=True)

    ours = [name for name in ran.stdout.splitlines()[-1].split() if name.partition(".")[0] == "quorate"]
    assert [name for name in ours if name.startswith(unneeded)] == []
    assert 0 < len(ours) <= limit


def test_entry_point_defers_heavy_imports(tmp_path):
    program = "import sys, quorate.__main__; assert not {'quorate.actors', 'gevent', 'click'} & set(sys.modules)"

    assert python(program, tmp_path) == []
