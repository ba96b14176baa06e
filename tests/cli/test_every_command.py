"""Every command works on every system, or says in one sentence that it does not."""

import re
import signal
import subprocess
import sys
from contextlib import chdir, contextmanager
from pathlib import Path

import click
import pytest
from click.testing import CliRunner

from quorate.cli.main import cli
from quorate.system import detached
from tests.support.daemons import CHECKOUT, CLEAN_ENV, bootstrapper, ready
from tests.support.waiting import T, until

QUORATE = [sys.executable, "-P", "-m", "quorate"]
BINARY = b"\r\n\n\x1a" + bytes(range(256))
UNIX_ONLY = ("gateway", "bench", "demo --boards", "serve --maelstrom")
TIMEOUT = ("--timeout", str(T))

APP = """
from quorate import Machine, command

class Seats(Machine):
    guests: dict[str, str]

    @command
    def book(self, seat: str, guest: str) -> None:
        self.guests[seat] = guest
"""
WORKER = """
from quorate import Client, Queue

mail = Queue(Client(), "mail", str)
mail.worker()(print)
"""

# Each line has the exit code and the arguments.
ONLINE = """
0 put 雪 белый
0 cas 雪 белый grün
0 get 雪
1 get missing
0 incr visits
0 expire visits 600
0 delete visits
0 call book 1A Zoë
0 status
0 state
0 export ключи.jsonl
0 export ключи.jsonl --force
0 import ключи.jsonl
0 lease grant 600
0 lease list
0 lease show {lease}
0 lease keep-alive {lease} --once
0 lease revoke {lease}
0 member list
5 member add n1 --address 127.0.0.1:1 --incarnation 1
5 member promote n9
5 member demote n9
5 member remove n1
5 transfer n9
1 queue show mail
0 queue list
0 queue requeue mail --all
0 queue discard mail --all
0 quota set 64MiB
0 quota set-eviction-budget 8MiB
0 quota show
0 token revoke web
0 token revoked
0 token reinstate web
0 debug dump
0 debug log-level info
0 backup копия
0 backup копия --force
"""
OFFLINE = """
0 verify копия --machine seats_app:Seats
2 backups копия
0 restore копия новый --members n1 --machine seats_app:Seats
0 state новый/n1 --machine seats_app:Seats
0 backup новый/n1 second --machine seats_app:Seats
0 recover новый/n1 recovered --yes --machine seats_app:Seats
0 snapshot ls новый/n1
0 snapshot verify новый/n1
0 snapshot export новый/n1 copy.snap
0 snapshot import copy.snap imported --node n2
0 wal inspect новый/n1
0 wal dump новый/n1 --json
0 wal verify новый/n1
2 wal skip новый/n1 1
0 keys generate ключ
0 keys allow allowed n1 --role peer --key-file ключ
0 keys show allowed
0 keys revoke allowed n1
0 secret generate
0 token create web --role client --secret-file secret
0 config show --name n1 --data-dir data --peers n1=127.0.0.1:7101
0 boards create --directory mesh a=127.0.0.1:7401 b=127.0.0.1:7402 c=127.0.0.1:7403 --client laptop
0 boards replace --directory mesh c
0 boards remove --directory mesh laptop
0 boards check mesh
0 completion bash
"""
# These need a process of their own: see below, `test_process_demo.py`, `test_founding.py`, and the tests of the
# simulator and of `check`.
ELSEWHERE = ("serve", "lock", "watch", "work", "demo", "sim", "check", "init")


def commands(group=cli, path=()):
    context = click.Context(group)
    for name in group.list_commands(context):
        command = group.get_command(context, name)
        if isinstance(command, click.Group):
            yield from commands(command, (*path, name))
        else:
            yield (*path, name)


def environment(daemon):
    variables = {name: value for name, value in CLEAN_ENV.items() if name not in ("PYTHONUTF8", "PYTHONIOENCODING")}
    return {**variables, "PYTHONPATH": str(CHECKOUT), "QUORATE_ENDPOINTS": daemon.client_address}


@contextmanager
def running(daemon, log, *arguments):
    with open(log, "wb") as output:
        process = detached.start([*QUORATE, *map(str, arguments)], environment(daemon), output)
    try:
        yield process
    finally:
        process.kill()
        process.wait()


def exit_code(process):
    until(lambda: process.poll() is not None, "the exit")
    return process.returncode


def press_ctrl_c(process):
    if sys.platform == "win32":
        process.terminate()
    else:
        process.send_signal(signal.SIGINT)
    return exit_code(process)


@pytest.fixture(scope="module")
def daemon(tmp_path_factory):
    folder = tmp_path_factory.mktemp("commands")
    (folder / "seats_app.py").write_text(APP)
    (folder / "mail_app.py").write_text(WORKER)
    daemon = bootstrapper(folder, "--machine", "seats_app:Seats")
    with chdir(folder), running(daemon, daemon.log, *daemon.arguments) as daemon.process:
        yield ready(daemon)
        assert press_ctrl_c(daemon.process) == 0, daemon.logged
    assert "clean shutdown" in daemon.logged


@pytest.fixture
def endpoints(daemon):
    return [daemon.client_address]


def test_every_command_has_help_and_is_tried():
    for path in commands():
        assert CliRunner().invoke(cli, [*path, "--help"], catch_exceptions=False).exit_code == 0
        assert path[0] in (*ELSEWHERE, *UNIX_ONLY) or re.search(rf"\n\d {' '.join(path)}\s", ONLINE + OFFLINE), path


def test_commands_work(daemon, client):
    runner = CliRunner(env={"QUORATE_ENDPOINTS": daemon.client_address})
    Path("secret").touch(0o600)
    Path("secret").write_text(runner.invoke(cli, ["secret", "generate"]).output)
    online = ONLINE.format(lease=client.grant(600, timeout=T).id)
    for script, options in ((online, TIMEOUT), (OFFLINE, ())):
        for line in script.strip().splitlines():
            code, *arguments = line.split()
            result = runner.invoke(cli, [*arguments, *options], catch_exceptions=False)
            assert result.exit_code == int(code), f"{line}: {result.output}"

    assert b"\r" not in Path("ключи.jsonl").read_bytes()


@pytest.mark.windows
@pytest.mark.parametrize("line", UNIX_ONLY)
def test_unix_only_command_says_so(line):
    result = CliRunner().invoke(cli, line.split())

    assert result.exit_code == 2
    assert re.fullmatch(r"quorate: .* does not run on Windows; run it in WSL 2 or a Linux container\n", result.output)


def test_arguments_and_binary_values_pass_unchanged(daemon, client):
    key = "~/$PATH/%PATH%/雪"

    subprocess.run([*QUORATE, "put", key, "-", *TIMEOUT], env=environment(daemon), input=BINARY, check=True)
    printed = subprocess.check_output([*QUORATE, "get", key, *TIMEOUT], env=environment(daemon))

    assert client.get(key, timeout=T) == BINARY
    assert printed == BINARY + b"\n"


def test_watch_prints_utf8_lines_until_its_pipe_is_closed(daemon, client):
    client.put("weather", "雪", timeout=T)
    argv = [*QUORATE, "watch", "--latest", "weather", *TIMEOUT]
    with subprocess.Popen(argv, env=environment(daemon), stdout=subprocess.PIPE, stderr=subprocess.PIPE) as watch:
        try:
            assert watch.stdout.readline().endswith(" put weather 雪\n".encode())
            watch.stdout.close()
            client.put("weather", "rain", timeout=T)

            assert (exit_code(watch), watch.stderr.read()) == (141, b"")
        finally:
            watch.kill()


def test_watch_runs_a_command_until_ctrl_c(daemon, client, tmp_path):
    client.put("code", "7", timeout=T)
    log = tmp_path / "log"
    command = [sys.executable, "-S", "-c", "raise SystemExit(int(input()))"]
    with running(daemon, log, "watch", "--latest", "code", *TIMEOUT, "--", *command) as watch:
        until(lambda: b"exited with code 7" in log.read_bytes(), log.read_bytes)

        assert press_ctrl_c(watch) == 130
    assert log.read_bytes().endswith(b"quorate: interrupted\n")


def test_ctrl_c_ends_the_command_and_releases_the_lock(daemon, client, tmp_path):
    log = tmp_path / "log"
    command = [sys.executable, "-S", "-uc", "import time\nprint('holding')\nwhile True: time.sleep(0.1)"]
    with running(daemon, log, "lock", "--ttl", "600", "nightly", *TIMEOUT, "--", *command) as lock:
        until(lambda: b"holding" in log.read_bytes(), log.read_bytes)
        assert client.prefix("nightly", timeout=T).items

        assert press_ctrl_c(lock) == 130
    assert not client.prefix("nightly", timeout=T).items
    assert b"Warning" not in log.read_bytes()


def test_work_stops_cleanly_on_ctrl_c(daemon, tmp_path):
    log = tmp_path / "log"
    with running(daemon, log, "work", "mail_app:mail") as work:
        until(lambda: b"working on" in log.read_bytes(), log.read_bytes)

        assert press_ctrl_c(work) == 0


@pytest.mark.windows
def test_demo_passes(daemon):
    assert "✓".encode() in subprocess.check_output([*QUORATE, "demo"], env=environment(daemon))
