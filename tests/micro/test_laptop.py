"""`quorate put`, `get`, `delete`, `watch` and `status` with --mesh, against boards that are MicroPython processes."""

import json
import signal
import socket
import subprocess
import sys
from contextlib import ExitStack

import pytest
from click.testing import CliRunner

from quorate.cli.main import cli
from tests.micro.packages import CHECKOUT
from tests.micropython.interpreters import find, none_found
from tests.support.boards import launch
from tests.support.daemons import free_ports

LONG_TIMEOUT = ("--timeout", "60")


def quorate(*arguments, **environment):
    result = CliRunner().invoke(cli, arguments, env=environment, catch_exceptions=False)
    return result.exit_code, result.output


def owned(stack, process):
    stack.enter_context(process)
    stack.callback(process.kill)
    return process


@pytest.mark.system
def test_laptop_writes_reads_and_watches_a_mesh_that_loses_its_leader(tmp_path, monkeypatch):
    interpreter = (find() or none_found())[0]
    addresses = [f"{id}=127.0.0.1:{port}" for id, port in zip("abc", free_ports(3, socket.SOCK_DGRAM), strict=True)]
    assert quorate("boards", "create", "--directory", str(tmp_path), "--client", "laptop", *addresses)[0] == 0
    monkeypatch.setenv("QUORATE_MESH", str(tmp_path / "laptop" / "client.json"))
    command = [sys.executable, "-m", "quorate"]

    def run(*arguments):
        ran = subprocess.run([*command, *arguments], cwd=CHECKOUT, capture_output=True, text=True, check=False)
        return ran.returncode, ran.stdout + ran.stderr

    with ExitStack() as stack:
        boards = {id: owned(stack, launch(interpreter.argv, tmp_path / id)) for id in "abc"}

        assert run("put", "setpoint", "21.5", *LONG_TIMEOUT) == (0, "ok\n")
        watching = [*command, "watch", "--prefix", "--initial", "set", "--json", *LONG_TIMEOUT]
        watch = owned(stack, subprocess.Popen(watching, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))
        assert json.loads(watch.stdout.readline())["value"] == "21.5"
        assert run("put", "--value-json", "setpoint", "21.7", *LONG_TIMEOUT) == (0, "ok\n")
        assert json.loads(watch.stdout.readline())["value"] == 21.7
        assert quorate("put", "note", "\x1b[2J[red]\n", *LONG_TIMEOUT) == (0, "ok\n")
        assert run("get", "--prefix", "", *LONG_TIMEOUT) == (0, "note \\x1b[2J[red]\\n\nsetpoint 21.7\n")
        code, output = run("status", "--json", *LONG_TIMEOUT)
        assert code == 0, output

        leader = next(node["id"] for node in json.loads(output)["nodes"] if node["role"] == "leader")
        boards[leader].kill()
        boards[leader].wait()
        assert run("delete", "setpoint", *LONG_TIMEOUT) == (0, "ok\n")
        assert json.loads(watch.stdout.readline())["change"] == "delete"
        assert quorate("get", "setpoint", *LONG_TIMEOUT) == (1, "quorate: there is no key setpoint\n")
        code, output = quorate("status", "--timeout", "1")
        assert code == 1
        assert f"{leader}: no answer" in output
        watch.send_signal(signal.SIGINT)
        assert watch.wait() == 130


@pytest.mark.parametrize(
    ("arguments", "environment", "message"),
    [
        ("put k v --mesh f --ttl 5", {}, "--ttl works only with servers"),
        ("put k v --lease 5", {"QUORATE_MESH": "f"}, "--lease works only with servers"),
        ("delete k --mesh f --prefix", {}, "--prefix works only with servers"),
        ("watch k --mesh f --from-revision 3", {}, "--from-revision works only with servers"),
        ("get k --mesh f --endpoints 127.0.0.1:1", {}, "--endpoints works only with servers"),
        ("put k 1 --value-json", {}, "--value-json works only with a mesh"),
        ("put k 1 --value-json --endpoints 127.0.0.1:1", {"QUORATE_MESH": "f"}, "works only with a mesh"),
        ("get k", {"QUORATE_MESH": "f", "QUORATE_ENDPOINTS": "127.0.0.1:1"}, "are both set"),
        ("quota show", {"QUORATE_MESH": "f"}, "this command works only with servers"),
        ("status --mesh missing.json", {}, "missing.json: No such file"),
    ],
)
def test_wrong_use_is_rejected_in_one_line(arguments, environment, message):
    code, output = quorate(*arguments.split(), **environment)

    assert (code, output.count("\n")) == (2, 1)
    assert message in output


@pytest.mark.system
def test_commands_for_servers_do_not_load_the_code_for_boards():
    program = "import sys; from quorate.cli.commands import put, get, watch, status; print('micro.link' in sys.modules)"

    assert subprocess.check_output([sys.executable, "-c", program], cwd=CHECKOUT, text=True) == "False\n"
