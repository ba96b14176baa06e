"""Replacing a board of a running mesh with `quorate boards`, on MicroPython processes."""

import ast
import json
import shutil
import socket
import subprocess
import time

import pytest
from click.testing import CliRunner

from quorate.cli.commands.boards import command
from tests.micropython.interpreters import find, none_found
from tests.support.boards import launch
from tests.support.daemons import free_ports
from tests.support.timeouts import ScaledDeadline
from tests.support.waiting import until

CONFIG = {"election_timeout_ms": 300}


class RunningMesh:
    """Three boards, whose flash is apart from the directory of `quorate boards`."""

    def __init__(self, folder, interpreter):
        self.folder, self.interpreter = folder, interpreter
        self.processes = {}
        self.addresses = {
            id: f"127.0.0.1:{port}" for id, port in zip("abc", free_ports(3, socket.SOCK_DGRAM), strict=True)
        }
        self.run("create", *(f"{id}={address}" for id, address in self.addresses.items()))
        for file in folder.glob("mesh/*/board.json"):
            file.write_text(json.dumps(json.loads(file.read_text()) | {"config": CONFIG}))

    def run(self, name, *arguments):
        for line in (
            [name, "--directory", str(self.folder / "mesh"), *arguments],
            ["check", str(self.folder / "mesh")],
        ):
            result = CliRunner().invoke(command, line)
            assert result.exit_code == 0, result.output

    def start(self, id):
        """Copy a board's file to it, and start or restart it."""
        self.stop(id)
        (self.folder / id).mkdir(exist_ok=True)
        text = (self.folder / "mesh" / id / "board.json").read_text()
        (self.folder / id / "board.json").write_text(text.replace("0.0.0.0", "127.0.0.1"))
        self.processes[id] = launch(self.interpreter.argv, self.folder / id, stdout=subprocess.PIPE)

    def stop(self, id):
        if process := self.processes.pop(id, None):
            process.kill()
            process.communicate()

    def erase(self, id):
        self.stop(id)
        shutil.rmtree(self.folder / id)

    def ask(self, id, line):
        """Type a line at a board's prompt; return the value, or the text of the error."""
        process = self.processes[id]
        process.stdin.write(f"{line}\n'done'\n")
        process.stdin.flush()
        *_, answer = iter(lambda: process.stdout.readline() or pytest.fail(f"{id} exited"), "'done'\n")
        try:
            return ast.literal_eval(answer)
        except (ValueError, SyntaxError):
            return answer

    def expect(self, answer, id, line):
        """Repeat a line until it has this answer."""
        until(lambda: self.ask(id, line) == answer, lambda: f"{line}: {self.ask(id, line)}", 60, pause_s=0.05)

    def change(self, line, members):
        """Type a membership change on the leader, again if leadership moves, until it is in force."""
        deadline = ScaledDeadline(60)
        while True:
            for id in self.processes:
                if self.ask(id, "status()['role']") == "leader":
                    answer = self.ask(id, line)
                    if self.ask(id, "status()['members']") == members:
                        return self.expect(None, id, "await put('changed', 'yes')")
                    assert not deadline.expired, answer
            assert not deadline.expired, "no leader"
            time.sleep(0.05)

    def add(self, id, members):
        incarnation = self.ask(id, "status()['incarnation']")
        self.change(f"await add('{id}', '{incarnation}')", members)


@pytest.fixture
def mesh(tmp_path):
    mesh = RunningMesh(tmp_path, (find() or [None])[0] or none_found())
    try:
        for id in "abc":
            mesh.start(id)
        for id in "abc":
            mesh.expect(None, id, "await put('greeting', 'hello')")
        yield mesh
    finally:
        for id in list(mesh.processes):
            mesh.stop(id)


@pytest.mark.parametrize("moves", [False, True], ids=["same address", "new address"])
@pytest.mark.contract("B7")
def test_erased_board_is_replaced_without_restarting_the_others(mesh, moves):
    mesh.erase("c")

    mesh.run("replace", f"c=127.0.0.1:{free_ports(1, socket.SOCK_DGRAM)[0]}" if moves else "c")
    mesh.change("await remove('c')", ["a", "b"])
    mesh.start("c")
    mesh.add("c", ["a", "b", "c"])

    mesh.stop("a")  # now every write needs c
    mesh.expect(None, "c", "await put('after', 'yes')")
    mesh.expect("hello", "c", "await get('greeting')")


def test_erased_board_that_started_with_its_old_file_can_be_added_again(mesh):
    mesh.erase("c")
    mesh.start("c")

    mesh.change("await remove('c')", ["a", "b"])
    mesh.add("c", ["a", "b", "c"])

    mesh.stop("a")
    mesh.expect("hello", "c", "await get('greeting')")


def test_removed_board_gives_its_address_to_a_board_with_new_keys(mesh):
    mesh.erase("c")

    mesh.change("await remove('c')", ["a", "b"])
    mesh.run("remove", "c")
    mesh.run("create", f"d={mesh.addresses['c']}")
    for id in "abd":
        mesh.start(id)
    mesh.add("d", ["a", "b", "d"])

    mesh.stop("a")
    mesh.expect(None, "d", "await put('after', 'yes')")
    mesh.expect("hello", "d", "await get('greeting')")
