"""`make test-affected` runs every test that a change can reach, and leaves out the others."""

import subprocess

import pytest

from tests import affected
from tests.affected import Graph, changed_files

PROJECT = {
    "raft/quorum.py": "",
    "raft/machines/kv.py": "from ..quorum import majority",
    "raft/machines/table.json": "",
    "quorate/client/client.py": "def connect():\n    from quorate.actors import gone",
    "docs/guide.md": "",
    "tests/support/daemons.py": "import subprocess",
    "tests/support/mounts.py": "import subprocess\n@pytest.fixture\ndef namespace(): ...",
    "tests/conftest.py": "from tests.support.mounts import namespace",
    "tests/a/test_quorum.py": '"""See docs/guide.md."""\nfrom quorate.raft.quorum import majority',
    "tests/a/test_store.py": "from quorate import KeyValue",
    "tests/a/test_patched.py": 'patch("quorate.client.client.connect")',
    "tests/a/test_daemon.py": "from tests.support import daemons",
    "tests/a/test_mounted.py": "def test(namespace): ...",
    "tests/a/test_guide.py": 'read("docs/guide.md")',
    "tests/b/conftest.py": "from quorate import Client",
    "tests/b/test_fixture.py": "",
}


def write(root, files):
    for file, text in files.items():
        (root / file).parent.mkdir(parents=True, exist_ok=True)
        (root / file).write_text(text)


@pytest.mark.parametrize(
    ("changed", "expected"),
    [
        ("raft/quorum.py", "daemon mounted quorum store"),
        ("raft/machines/kv.py", "daemon mounted store"),
        ("raft/machines/table.json", "daemon mounted store"),
        ("quorate/client/client.py", "daemon fixture mounted patched"),
        ("actors/gone.py", "daemon fixture mounted patched"),
        ("ops/Dockerfile", "daemon mounted"),
        ("docs/another.md", "guide"),
        ("tests/a/test_store.py", "store"),
        ("setup.cfg", "daemon fixture guide mounted patched quorum store"),
    ],
)
def test_change_selects_the_tests_that_can_reach_it(tmp_path, changed, expected):
    write(tmp_path, PROJECT)

    tests = Graph(tmp_path, [*PROJECT, changed]).affected_tests([changed])

    assert sorted(test.rpartition("test_")[2].removesuffix(".py") for test in tests) == expected.split()


def test_files_with_special_rules_exist():
    named = [*affected.SETTINGS, *affected.SHARED_FIXTURES, *affected.ALWAYS, *affected.HARMLESS]
    named += [*affected.LOADED, *affected.LOADED.values()]

    assert [path for path in named if not (affected.ROOT / path).exists()] == []


@pytest.mark.system
def test_change_is_all_that_the_base_lacks(tmp_path):
    def git(*arguments):
        identity = ["-c", "user.name=Test", "-c", "user.email=test@example.com", "-c", "commit.gpgSign=false"]
        subprocess.run(["git", *identity, *arguments], cwd=tmp_path, check=True, capture_output=True)

    def commit(files):
        write(tmp_path, files)
        git("add", ".")
        git("commit", "--message", "change")

    git("init", "--initial-branch", "main")
    commit({"edited": "1", "moved": "2", "kept": "3"})
    git("branch", "topic")
    commit({"only on main": ""})
    git("switch", "topic")
    git("mv", "moved", "renamed")
    commit({})
    git("branch", "pushed")
    write(tmp_path, {"edited": "4", "new": ""})

    assert changed_files(tmp_path) == ["edited", "moved", "renamed", "new"]
    assert changed_files(tmp_path, "HEAD") == ["edited", "new"]
    git("branch", "--set-upstream-to", "pushed")
    assert changed_files(tmp_path) == ["edited", "new"]
