"""Following the manual's pages on boards produces a mesh that responds as documented."""

import json
import re
import shutil
import subprocess

import pytest

from tests.docs.pages import CHECKOUT, Block, blocks, missing, run
from tests.micro.example import EXAMPLE, MACHINE
from tests.support.boards import (
    interpreter,  # noqa: F401
    launch,
)
from tests.support.daemons import free_ports
from tests.support.waiting import until

TEXT = "".join((CHECKOUT / "docs" / name).read_text(encoding="utf-8") for name in ("boards.md", "boards-operation.md"))
PAGES = blocks(TEXT)
FIRST_PROMPT, ADD, REPLACE = [block.text for block in PAGES if block.language == "console"]
(CLIENT,) = [block for block in PAGES if "QUORATE_MESH" in block.text]
START = "import sys; sys.path[:] = ['', '.frozen', 'lib']; import main"  # as a board does


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    """Where the pages' commands were typed. `before-COMMAND` is the mesh directory before that command."""
    folder = tmp_path_factory.mktemp("boards")
    typed = []
    for block in PAGES:
        if command := re.match(r"quorate boards (create|replace|remove) --directory mesh ", block.text):
            typed.append(Block("sh", f"cp -r mesh before-{command[1]}", block.line))
        if block.language != "console" and block != CLIENT:
            typed.append(block)
    run(typed, folder, "export QUORATE_WIFI_PASSWORD=password")
    return folder / "page"


class Mesh:
    """The boards of the page as processes, each in a folder of its own."""

    def __init__(self, interpreter, folder, place):  # noqa: F811
        self.interpreter = interpreter
        self.folder = folder
        self.place = place
        self.boards = {}
        self.ports = free_ports(4)
        (place / "pump").touch()
        for id in "abcd":
            shutil.copytree(folder / "board", place / id)
            (place / id / "machine.py").write_text(MACHINE, encoding="utf-8")
            self.configure(id, "before-replace")

    def on_loopback(self, file):
        """Return the text of a settings file, with a local port in place of each address."""
        text = (self.folder / file).read_text(encoding="utf-8")
        text = re.sub(r"192\.168\.1\.1(\d):\d+", lambda found: f"127.0.0.1:{self.ports[int(found[1]) - 1]}", text)
        assert "192.168." not in text
        return text

    def configure(self, id, directory):
        settings = json.loads(self.on_loopback(f"{directory}/{id}/board.json"))
        settings["link"] = f"udp://127.0.0.1:{self.ports['abcd'.index(id)]}"
        (self.place / id / "board.json").write_text(json.dumps(settings), encoding="utf-8")

    def start(self, id):
        self.boards[id] = launch(
            self.interpreter.argv, self.place / id, ("-c", START), stdout=subprocess.PIPE, stderr=subprocess.STDOUT
        )

    def type(self, id, line):
        """Type a line at the prompt of a board, and return the answer."""
        board = self.boards[id]
        board.stdin.write(line + "\n")
        board.stdin.flush()
        return next(line for line in board.stdout if not line.startswith("setpoint: "))  # the program prints these

    def follow(self, steps, id):
        """Type the steps at the leader's prompt, with the incarnation of this board."""
        incarnation = re.search("'incarnation': '(.*?)'", self.type(id, "status()"))[1]
        for step in re.findall("^--> (.*)", steps, re.MULTILINE):
            assert self.type(self.leader(), re.sub('"[0-9a-f]{2,}"', f'"{incarnation}"', step)) == "None\n"

    def leader(self):
        return self.type("a", "status()['leader']").strip("'\n")

    def wait_for(self, id, part):
        """Wait until the status of a board has this part."""
        until(lambda: part in self.type(id, "status()"), f"has {id} {part}", 60, pause_s=0.05)

    def stop(self, id):
        board = self.boards.pop(id)
        board.kill()
        board.communicate()


@pytest.fixture
def mesh(interpreter, folder, tmp_path):  # noqa: F811
    mesh = Mesh(interpreter, folder, tmp_path)
    try:
        for id in "abc":
            mesh.start(id)
        for id in "abc":
            mesh.wait_for(id, "'leader': '")
        yield mesh
    finally:
        for id in sorted(mesh.boards):
            mesh.stop(id)


def test_page_shows_the_example_that_is_tested():
    _, program = EXAMPLE.read_text(encoding="utf-8").split("\n\n", 1)

    assert PAGES[0].text == "# main.py\n" + program


def test_upgrade_switches_the_watchdog_off_before_it_installs():
    steps = (CHECKOUT / "docs" / "upgrading.md").read_text(encoding="utf-8")

    assert steps.index('"watchdog": false') < steps.index("mpremote mip install")


def test_documented_mesh_responds_at_the_prompt_and_to_the_computer(mesh, tmp_path):
    mesh.wait_for("a", "'problem': None")
    for typed, answer in re.findall(r"^--> (.*)\n((?:(?!-->).*\n)*)", FIRST_PROMPT, re.MULTILINE):
        printed = mesh.type("a", typed)
        assert missing(answer or "None", printed) is None, printed

    (tmp_path / "client.json").write_text(mesh.on_loopback("before-create/laptop/client.json"), encoding="utf-8")
    (tmp_path / "client.json").chmod(0o600)
    printed = run([CLIENT], tmp_path, "unset QUORATE_ENDPOINTS; mkdir -p mesh/laptop; cp ../client.json mesh/laptop")

    assert missing("19.5\ngreeting … hello\nleader", printed[0]) is None, printed[0]
    assert mesh.type("a", "await get('setpoint')") == "19.5\n"


def test_documented_steps_add_one_board_and_replace_another(mesh):
    mesh.type("a", "await put('greeting', 'hello')")
    if mesh.leader() == "c":
        assert mesh.type("c", "await transfer('a')") == "'a'\n"
        assert mesh.type("a", "await put('leader', 'a')") == "None\n"  # before that it changes no members

    mesh.start("d")
    mesh.follow(ADD, "d")
    assert mesh.type("d", "await get('greeting')") == "'hello'\n"

    mesh.stop("c")
    shutil.rmtree(mesh.place / "c" / "data")
    mesh.configure("c", "before-remove")
    mesh.start("c")
    mesh.follow(REPLACE, "c")
    assert mesh.type("c", "await get('greeting')") == "'hello'\n"


def test_reads_do_not_write_to_flash(mesh):
    mesh.type("a", "await put('greeting', 'hello')")
    mesh.type("a", "await get('greeting')")
    before = mesh.type("a", "status()['flash_writes_a_day']")

    assert [mesh.type("a", "await get('greeting')") for _ in range(10)] == ["'hello'\n"] * 10
    assert int(mesh.type("a", "status()['flash_writes_a_day']")) == int(before) > 0


def test_stolen_board_is_locked_out(mesh):
    mesh.type("c", "await put('before', 'x')")
    for id in "ab":
        mesh.stop(id)
        mesh.configure(id, "mesh")
    for id in "ab":
        mesh.start(id)
    mesh.wait_for("a", "'leader': '")

    assert mesh.type("a", "await put('after', 'y')") == "None\n"
    assert mesh.type("b", "await get()") == "['after', 'before']\n"
    mesh.wait_for("c", "'leader': None")
    assert mesh.type("c", "local.get('before'), local.get('after')") == "('x', None)\n"


def test_page_lists_all_settings_that_users_add():
    program = (CHECKOUT / "micro" / "main.py").read_text(encoding="utf-8")
    read = dict(re.findall(r'settings\.get\("(\w+)"(?:, ([^)]+))?\)', program))

    assert {"pins", "map_bytes"} <= set(read)
    for name in set(read) - {"witness", "join"}:
        assert f"| `{name}` | " in TEXT
    for name in ("map_bytes", "capacity_bytes"):
        assert f"| `{name}` | {read[name]} |" in TEXT
