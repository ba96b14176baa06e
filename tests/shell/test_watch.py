"""`quorate watch KEY -- COMMAND`, with real processes and a real daemon."""

import base64
import json
import os
import signal
import subprocess

import pytest

from quorate.cli.commands.watch import command
from tests.shell.shells import T, exit_code, state_of
from tests.support.waiting import until

WATCH = ("quorate", "watch", "--timeout", "60")
EXISTING = (*WATCH, "--prefix", "--initial")


@pytest.mark.parametrize(
    ("line", "key", "argv"),
    [
        ("-- -k", "-k", ()),
        ("--prefix -- --", "--", ()),
        ("k --", "k", ()),
        ("k --prefix -- ls --json -- x", "k", ("ls", "--json", "--", "x")),
        ("-- -k -- ls -l", "-k", ("ls", "-l")),
    ],
)
def test_double_dash_introduces_a_key_or_a_command(line, key, argv):
    parameters = command.make_context("watch", line.split()).params

    assert (parameters["key"], parameters["argv"]) == (key, argv)


def test_command_gets_exact_keys_and_values_and_may_fail(shell, client, name):
    prefix = name.encode()
    changes = [
        (prefix + b"/$(touch hacked) \xff\n", b"`touch hacked`; \xfe\n"),
        (prefix + b"/\0", b"a\0b"),
        (prefix + b"/huge", b"x" * 1024 * 1024),
        (prefix + b"/empty", b""),
        (prefix + b"/empty", None),
    ]
    first = client.put_item(*changes[0], timeout=T).revision
    for key, value in changes[1:]:
        client.delete(key, T) if value is None else client.put(key, value, timeout=T)
    script = "n=$QUORATE_WATCH_REVISION; cat > $n.stdin; cat /proc/$$/environ > $n.env; exit 3"
    stale = {"QUORATE_WATCH_KEY": "stale", "QUORATE_WATCH_VALUE": "stale"}

    shell.start(*WATCH, "--prefix", name, "--from-revision", str(first), "--", "sh", "-c", script, variables=stale)

    until(lambda: shell.read("stderr").count("sh exited with code 3") == len(changes), "did all commands run", T)
    for number, (key, value) in enumerate(changes):
        entries = (shell.folder / f"{first + number}.env").read_bytes().split(b"\0")
        variables = dict(entry.split(b"=", 1) for entry in entries if entry)
        assert (shell.folder / f"{first + number}.stdin").read_bytes() == (value or b"")
        assert variables[b"QUORATE_WATCH_CHANGE"] == (b"delete" if value is None else b"put")
        assert variables[b"QUORATE_WATCH_KEY_BASE64"] == base64.b64encode(key)
        assert variables.get(b"QUORATE_WATCH_KEY") == (None if number == 1 else key)
        assert variables.get(b"QUORATE_WATCH_VALUE") == (None if number in (1, 2) else value)
    assert not (shell.folder / "hacked").exists()


def test_command_gets_json_and_a_closed_pipe_ends_the_watch(shell, client, name):
    client.put(name, "1", timeout=T)
    process = shell.start(*EXISTING, "--json", name, "--", "cat", stdout=subprocess.PIPE)

    with process.stdout:
        assert json.loads(process.stdout.readline())["value"] == "1"
    client.put(name, "2", timeout=T)

    assert exit_code(process) == 141


@pytest.mark.parametrize(("number", "code"), [(signal.SIGINT, 130), (signal.SIGKILL, -signal.SIGKILL)])
def test_signal_ends_the_watch_and_a_command_that_ignores_its_input(shell, client, name, number, code):
    client.put(name, bytes(1024 * 1024), timeout=T)
    process = shell.start(*EXISTING, name, "--", "sh", "-c", "sleep 600 & echo $$ $! > pids; wait")
    pids = shell.numbers("pids")

    os.kill(process.pid, number)

    assert exit_code(process) == code
    until(lambda: not any(map(state_of, pids)), "is the group dead", T)


@pytest.mark.parametrize(
    ("flags", "expected"), [(("--prefix", "--initial"), ["1", "2", "3"]), (("--latest",), ["1", "3"])]
)
def test_changes_during_a_command_are_queued_or_skipped(shell, client, name, flags, expected):
    script = 'echo "$QUORATE_WATCH_VALUE" >> seen; until test -e go; do sleep 0.05; done'
    (shell.folder / "seen").touch()
    client.put(name, "1", timeout=T)
    shell.start(*WATCH, *flags, name, "--", "sh", "-c", script)
    until(lambda: shell.read("seen"), "did the command run at the start", T)

    client.put(name, "2", timeout=T)
    client.put(name, "3", timeout=T)
    (shell.folder / "go").touch()

    until(lambda: "3" in shell.read("seen"), "did the command get the last value", T)
    assert shell.read("seen").split() == expected
