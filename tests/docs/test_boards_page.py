"""Following the manual page on boards produces a mesh that responds as documented."""

import json
import re
import shutil
import subprocess
import time

import pytest

from tests.docs.pages import CHECKOUT, blocks, missing, run
from tests.micropython.interpreters import micropython  # noqa: F401
from tests.patience import Patience
from tests.transport_zmq.daemon.daemons import free_ports

PAGE = blocks((CHECKOUT / "docs" / "boards.md").read_text(encoding="utf-8"))
START = "import sys; sys.path[:] = ['', '.frozen', 'lib']; import main"  # as a board does


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    """Where the commands of the page were typed."""
    folder = tmp_path_factory.mktemp("boards")
    run([block for block in PAGE if block.language != "console"], folder)
    return folder / "page"


class Mesh:
    """The boards of the page as processes, each in a folder of its own."""

    def __init__(self, interpreter, folder, place):
        self.interpreter = interpreter
        self.place = place
        self.boards = {}
        ids = sorted(file.parent.name for file in folder.glob("mesh/*/board.json"))
        ports = dict(zip(ids, free_ports(len(ids)), strict=True))
        for id in ids:
            shutil.copytree(folder / "board", place / id)
            settings = json.loads((folder / "mesh" / id / "board.json").read_text(encoding="utf-8"))
            settings["link"] = f"udp://127.0.0.1:{ports[id]}"
            for peer, entry in settings["peers"].items():
                entry["address"] = f"udp://127.0.0.1:{ports[peer]}"
            self.write(id, settings)
            self.start(id)
        self.wait_for("a", "'leader': '")

    def settings(self, id):
        return json.loads((self.place / id / "board.json").read_text(encoding="utf-8"))

    def write(self, id, settings):
        (self.place / id / "board.json").write_text(json.dumps(settings), encoding="utf-8")

    def start(self, id):
        self.boards[id] = subprocess.Popen(
            [*self.interpreter.argv, "-c", START],
            cwd=self.place / id,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )

    def type(self, id, line):
        """Type a line at the prompt of a board, and return the answer."""
        board = self.boards[id]
        board.stdin.write(line + "\n")
        board.stdin.flush()
        return board.stdout.readline()

    def wait_for(self, id, part):
        """Wait until the status of a board has this part."""
        patience = Patience(60)
        while part not in self.type(id, "status()"):
            assert not patience.is_over
            time.sleep(0.05)

    def stop(self, id):
        board = self.boards.pop(id)
        board.kill()
        board.communicate()


@pytest.fixture
def mesh(micropython, folder, tmp_path):  # noqa: F811
    mesh = Mesh(micropython, folder, tmp_path)
    yield mesh
    for id in sorted(mesh.boards):
        mesh.stop(id)


def test_documented_mesh_responds_as_shown(mesh):
    shown, _ = [block.text for block in PAGE if block.language == "console"]

    for typed, answer in re.findall(r"^--> (.*)\n((?:(?!-->).*\n)*)", shown, re.MULTILINE):
        printed = mesh.type("a", typed)
        assert missing(answer or "None", printed) is None, printed


def test_documented_steps_add_one_board_and_remove_another(mesh):
    _, shown = [block.text for block in PAGE if block.language == "console"]
    add, remove = re.findall("^--> (.*)", shown, re.MULTILINE)
    incarnation = re.search("'incarnation': '(.*?)'", mesh.type("d", "status()"))[1]
    mesh.type("a", "await put('greeting', 'hello')")
    leader = re.search("'leader': '(.)'", mesh.type("a", "status()"))[1]

    assert mesh.type(leader, re.sub('"[0-9a-f]{2,}"', f'"{incarnation}"', add)) == "None\n"
    assert mesh.type("d", "await get('greeting')") == "'hello'\n"
    if leader != "a":
        assert mesh.type(leader, "await transfer('a')") == "'a'\n"
        assert mesh.type("a", "await put('greeting', 'from a')") == "None\n"  # before that it changes no members
    assert mesh.type("a", remove) == "None\n"
    mesh.wait_for("d", "'members': ['a', 'b', 'd']")


def test_reads_do_not_write_to_flash(mesh):
    mesh.type("a", "await put('greeting', 'hello')")
    before = mesh.type("a", "board._files.syncs")

    assert [mesh.type("a", "await get('greeting')") for _ in range(10)] == ["'hello'\n"] * 10
    assert mesh.type("a", "board._files.syncs") == before


def test_stolen_board_is_locked_out(mesh):
    mesh.type("c", "await put('before', 'x')")
    for id in "ab":
        mesh.stop(id)
        settings = mesh.settings(id)
        del settings["peers"]["c"]
        mesh.write(id, settings)
        mesh.start(id)
    mesh.wait_for("a", "'leader': '")

    assert mesh.type("a", "await put('after', 'y')") == "None\n"
    assert mesh.type("b", "await get()") == "['after', 'before']\n"
    mesh.wait_for("c", "'leader': None")
    assert "after" not in mesh.type("c", "board._raft._machine.read(None)")


def test_page_lists_all_settings_that_users_add():
    text = (CHECKOUT / "docs" / "boards.md").read_text(encoding="utf-8")
    program = (CHECKOUT / "micro" / "main.py").read_text(encoding="utf-8")
    read = dict(re.findall(r'settings\.get\("(\w+)"(?:, ([^)]+))?\)', program))

    assert {"pins", "map_bytes"} <= set(read)
    for name in set(read) - {"witness", "join"}:
        assert f"| `{name}` | " in text
    for name in ("map_bytes", "capacity_bytes"):
        assert f"| `{name}` | {read[name]} |" in text
