"""`quorate lock`, with real processes and a real daemon."""

import json
import os
import signal
import subprocess
from contextlib import contextmanager

import pytest
from click.testing import CliRunner

from quorate import Lock
from quorate.cli.main import cli
from quorate.recipes import timeouts
from tests.shell.shells import T, exit_code, state_of
from tests.support.daemons import free_ports
from tests.support.waiting import until

LOCK = ("quorate", "lock", "--timeout", "60", "--ttl", "600")  # no stall of the machine outlasts these
# A command and a grandchild that only SIGKILL stops. The file lists them and the supervisor.
STUBBORN = "trap '' TERM; sleep 600 & trap 'echo 1 > terminated' TERM; echo $$ $! $PPID > pids; wait; wait"
POLITE = "sleep 600 & echo $$ $! $PPID > pids; wait"


def queue(client, name):
    return client.prefix(f"{name}/", timeout=T).items


@contextmanager
def holding(client, name):
    lock = Lock(client, name, ttl=600)
    assert lock.acquire(3 * T)
    try:
        yield lock
    finally:
        lock.release(T)


def are_dead(pids):
    return not any(map(state_of, pids))


def test_command_gets_the_token_its_arguments_and_descriptors(shell, client, name):
    with holding(client, name) as earlier:
        earlier_token = earlier.token
    script = 'echo "$QUORATE_LOCK_TOKEN" > token; '
    script += 'quorate get --timeout 60 --prefix "$QUORATE_LOCK_KEY" --json > entry; '
    script += 'cat - "$1" > input; printf %s "$2" > argument; exit 7'
    line = f'echo one | {" ".join(LOCK)} {name} -- sh -c "$0" sh <(echo two) "$1"'

    assert exit_code(shell.start("bash", "-c", line, script, b"--try $(x) \xff")) == 7

    (entry,) = json.loads(shell.read("entry"))["items"]
    assert shell.numbers("token") == [entry["revision"]]
    assert entry["revision"] > earlier_token
    assert shell.read("input") == "one\ntwo\n"
    assert (shell.folder / "argument").read_bytes() == b"--try $(x) \xff"
    assert shell.read("stderr") == ""
    assert queue(client, name) == []


@pytest.mark.parametrize(
    ("arguments", "code", "message"),
    [
        (["name"], 2, "Missing argument"),
        (["name", "true", "--try"], 2, "put -- directly before it"),
        (["--", "./backup.sh", "true"], 2, "put -- directly before it"),
        (["", "--", "true"], 2, "NAME is 0 bytes"),
        (["name", "--try", "--wait", "1", "--", "true"], 2, "only one of --try and --wait"),
        (["name", "--ttl", "nan", "--", "true"], 2, "not nan"),
        (["name", "--timeout", "0.1", "--", "true"], 3, "check that they run"),
        (["name", "--", "/"], 126, "Permission denied"),
        (["name", "--", "echo a | cat"], 127, "for shell syntax, use sh -c"),
        (["--", "-name", "--", "no-such-program"], 127, "cannot run 'no-such-program'"),
    ],
)
def test_mistake_is_reported_without_waiting_for_the_lock(arguments, code, message):
    result = CliRunner().invoke(cli, ["lock", "--endpoints", f"127.0.0.1:{free_ports(1)[0]}", *arguments])

    assert result.exit_code == code
    assert message in result.output


def test_script_in_the_working_directory_is_suggested_with_its_path(tmp_path, monkeypatch):
    (tmp_path / "nightly-backup.sh").touch()
    monkeypatch.chdir(tmp_path)

    result = CliRunner().invoke(cli, ["lock", "name", "--", "nightly-backup.sh"])

    assert result.exit_code == 127
    assert "write './nightly-backup.sh'" in result.output


def test_lock_is_released_if_the_command_cannot_be_executed(shell, client, name):
    (shell.folder / "script").write_text("echo no interpreter line\n")
    (shell.folder / "script").chmod(0o755)

    assert exit_code(shell.start(*LOCK, name, "--", "./script")) == 126
    assert "must begin with a #! line" in shell.read("stderr")
    assert queue(client, name) == []


def test_waiters_that_give_up_leave_the_queue_and_run_nothing(shell, client, name):
    with holding(client, name):
        for option in ("--try", "--wait=0.1"):
            process = shell.start(*LOCK, option, "--json", name, "--", "touch", "ran", stdout=subprocess.PIPE)
            assert exit_code(process) == 75
            assert json.loads(process.communicate()[0])["error"] == "NotAcquired"
        interrupted = shell.start(*LOCK, name, "--", "touch", "ran")
        until(lambda: any(item.value.endswith(b":%d" % interrupted.pid) for item in queue(client, name)), timeout=T)
        patient = shell.start(*LOCK, name, "--", "true")
        until(lambda: any(item.value.endswith(b":%d" % patient.pid) for item in queue(client, name)), timeout=T)
        interrupted.terminate()
        assert exit_code(interrupted) == 143

    assert exit_code(patient) == 0
    assert not (shell.folder / "ran").exists()


@pytest.mark.parametrize("option", ["--try", "--wait=1e-9"])
def test_cluster_gets_the_whole_timeout_however_short_the_wait(daemon, client, name, option, monkeypatch):
    monkeypatch.setattr(timeouts, "TRY_S", 0.0)
    monkeypatch.setattr(timeouts, "MIN_REQUESTS_S", 0.0)

    with holding(client, name):
        result = CliRunner().invoke(cli, [*LOCK[1:], "--endpoints", daemon.client_address, option, name, "--", "true"])

    assert result.exit_code == 75, result.output


def test_signals_reach_the_whole_group_unless_they_are_ignored(shell, client, name):
    process = shell.start("nohup", *LOCK, name, "--", "sh", "-c", POLITE, stdout=subprocess.DEVNULL)
    pids = shell.numbers("pids")

    os.killpg(pids[0], signal.SIGHUP)
    process.send_signal(signal.SIGHUP)
    process.terminate()

    assert exit_code(process) == 143
    assert are_dead(pids)
    assert shell.read("stderr") == ""
    assert queue(client, name) == []


@pytest.mark.contract("G1")
def test_lock_is_released_only_after_background_children_are_gone(shell, client, name):
    script = "trap '' TERM; sleep 600 & echo $! > pids"
    process = shell.start(*LOCK, name, "--", "sh", "-c", script)
    pids = shell.numbers("pids")

    with holding(client, name):
        assert are_dead(pids)
    assert exit_code(process) == 0
    assert "terminated the processes that sh left running" in shell.read("stderr")


@pytest.mark.contract("G1")
def test_broken_lock_terminates_and_then_kills_the_group(shell, client, name):
    process = shell.start(*LOCK, name, "--", "sh", "-c", STUBBORN)
    pids = shell.numbers("pids")

    client.delete_prefix(f"{name}/", T)

    assert exit_code(process) == 76
    assert are_dead(pids)
    assert shell.read("terminated")
    assert "its key was deleted" in shell.read("stderr")


@pytest.mark.contract("G1")
def test_group_dies_when_the_group_of_lock_is_killed(shell, name):
    process = shell.start(*LOCK, name, "--", "sh", "-c", STUBBORN)
    pids = shell.numbers("pids")

    os.killpg(process.pid, signal.SIGKILL)

    until(lambda: are_dead(pids), "is the group dead", T)


@pytest.mark.contract("G1")
def test_group_dies_when_the_supervisor_is_killed(shell, client, name):
    process = shell.start(*LOCK, name, "--", "sh", "-c", STUBBORN)
    pids = shell.numbers("pids")

    os.kill(pids[-1], signal.SIGKILL)

    assert exit_code(process) == 137
    assert are_dead(pids)
    assert "its supervisor process died" in shell.read("stderr")


@pytest.mark.contract("G1")
@pytest.mark.extended
def test_group_of_a_stopped_holder_dies_before_the_next_holder_starts(shell, client, name):
    # SIGTERM is due 11 seconds before this lease can expire, so a shorter stall cannot reverse the order.
    process = shell.start(*LOCK, "--ttl", "60", name, "--", "sh", "-c", POLITE)
    pids = shell.numbers("pids")

    os.killpg(process.pid, signal.SIGSTOP)

    with holding(client, name):
        assert are_dead(pids[:2])
    process.send_signal(signal.SIGCONT)
    assert exit_code(process) == 76
    assert "its lease was not renewed in time" in shell.read("stderr")


@pytest.mark.contract("G1")
def test_group_dies_when_the_cluster_stops_responding(shell, daemon, name):
    # With this TTL, the command starts even after a stall of 12 seconds.
    process = shell.start(*LOCK, "--ttl", "30", name, "--", "sh", "-c", STUBBORN)
    pids = shell.numbers("pids")

    daemon.signal(signal.SIGSTOP)
    try:
        until(lambda: are_dead(pids), "is the group dead", T)
    finally:
        daemon.signal(signal.SIGCONT)

    assert exit_code(process) == 76
    assert "its lease was not renewed in time" in shell.read("stderr")


def test_command_reads_the_terminal_and_can_be_suspended(shell, terminal, name):
    terminal.type(f"{' '.join(LOCK)} {name} -- sh -c 'echo $$ > pids; while read a; do echo got-$a; done'\n")
    (pid,) = shell.numbers("pids")
    terminal.type("one\n")
    terminal.expect("got-one")

    terminal.type("\x1a")  # Ctrl-Z
    terminal.expect("Stopped")
    assert state_of(pid) == "T"
    terminal.type("bg\n")
    terminal.expect("Stopped")  # it reads in the background
    terminal.type("fg\ntwo\n")
    terminal.expect("got-two")

    terminal.type("\x03")  # Ctrl-C
    terminal.expect("ready> ")
    terminal.type("echo code-$?\n")
    terminal.expect("code-130")


@pytest.mark.parametrize("first", [":", "read a"], ids=["script has the terminal", "command has the terminal"])
def test_ctrl_c_aborts_a_script_that_loops_over_lock(shell, client, terminal, name, first):
    loop = f"while :; do {' '.join(LOCK)} {name} -- sh -c '{first}; echo $$ > pids; exec sleep 600'; done"
    (shell.folder / "loop").write_text(loop)
    terminal.type("bash loop\n\n" if first != ":" else "bash loop\n")
    pids = shell.numbers("pids")
    until(lambda: os.readlink(f"/proc/{pids[0]}/exe").endswith("sleep"), "does sleep run", T)

    terminal.type("\x03")

    terminal.expect("ready> ")
    assert are_dead(pids)
    assert queue(client, name) == []


def test_script_gets_the_terminal_back(shell, terminal, name):
    script = f"{' '.join(LOCK)} {name} -- sh -c 'read a; echo command-$a'; read b; echo script-$b"
    (shell.folder / "script").write_text(script)

    terminal.type("sh script\none\ntwo\n")

    terminal.expect("command-one")
    terminal.expect("script-two")
