"""Tests with one or two daemons: joining, keys, failures, systemd, logs, state machines and unsynced disks."""

import json
import re
import signal
import socket
import subprocess

import pytest

from quorate import OutcomeUnknown, RaftError
from quorate.client.client import Client
from quorate.raft.errors import EntryTooLarge
from quorate.transport_zmq.security.allow_list_file import allow, revoke
from quorate.transport_zmq.security.keys import KeyPair
from tests.support.daemon_cluster import trio
from tests.support.daemons import FAST, Daemon, bootstrapper, free_ports, quorate, ready
from tests.support.waiting import T, until
from tests.typed.machines import Stock


def test_member_joins_over_curve_and_a_key_is_revoked_at_run_time(tmp_path, closing):
    allowed = tmp_path / "allowed"
    for name, roles in (("n1", ["peer"]), ("n2", ["peer"]), ("ann", ["client", "admin"])):
        keys = KeyPair.generate()
        keys.save(tmp_path / name)
        allow(allowed, name, roles, keys.public)
    secured = ("--allow-list", allowed, "--key-file")
    first = ready(closing(bootstrapper(tmp_path, *secured, tmp_path / "n1")).start())
    second = closing(Daemon("n2", tmp_path, free_ports(3), "", (*FAST, "--join", *secured, tmp_path / "n2"))).start()
    until(lambda: second.ask("/readyz") == (503, "not ready: it waits to be added to a cluster\n"))

    keys, server = KeyPair.load(tmp_path / "ann"), KeyPair.load(tmp_path / "n1").public
    client = closing(Client(first.client_address, keys=keys, server_keys=server, discover=False))  # n2 may reload later
    client.put("k", "v", timeout=T)
    client.cluster.add_member("n2", second.address, int(second.status["incarnation"], 16), timeout=T)

    ready(second)
    assert first.status["configuration"]["voters"] == ["n1", "n2"]
    assert second.status["leader"] == "n1"
    assert second.status["encrypted"] is True

    # A joined member comes back by itself, whatever --join says.
    second.kill()
    ready(second.start())

    good_list = allowed.read_text(encoding="utf-8")
    revoke(allowed, "ann")  # noticed without a signal
    until(lambda: "reloaded the allow-list" in first.logged)
    with pytest.raises(RaftError):
        client.put("k", "w", timeout=0.5)
    assert sum(first.status["transport"]["refused"].values()) > 0

    allowed.write_text("no list", encoding="utf-8")
    first.signal(signal.SIGHUP)
    until(lambda: "line 1: expected three fields" in first.logged and "keeping the previous list" in first.logged)
    assert first.is_ready

    # A key that is allowed again is good again; and who was removed is not ready any more.
    reloads = {each: each.logged.count("reloaded the allow-list") for each in (first, second)}
    allowed.write_text(good_list, encoding="utf-8")
    for daemon in reloads:
        daemon.signal(signal.SIGHUP)
    until(lambda: all(each.logged.count("reloaded the allow-list") > count for each, count in reloads.items()))
    endpoints = [first.client_address, second.client_address]
    both = closing(Client(endpoints, keys=keys, server_keys=[server, KeyPair.load(tmp_path / "n2").public]))
    both.cluster.remove_member("n1", timeout=T)
    until(lambda: second.status["configuration"]["voters"] == ["n2"] and second.is_ready)
    until(lambda: not first.is_ready)


MACHINE = '''
class Fails:
    """A state machine that cannot stand a command."""

    def apply(self, command):
        raise RuntimeError("this command is too much")
'''


def test_node_failure_exits_1_and_logs_the_cause(tmp_path, closing):
    (tmp_path / "machines.py").write_text(MACHINE, encoding="utf-8")
    daemon = ready(
        closing(bootstrapper(tmp_path, "--machine", "machines:Fails", "--log-format", "json")).start(folder=tmp_path)
    )
    client = closing(Client(daemon.client_address, machine=None))

    with pytest.raises(OutcomeUnknown):
        client.propose(b"x", timeout=2, session=False)

    assert daemon.wait() == 1
    lines = [json.loads(line) for line in daemon.logged.splitlines()]
    assert {line["node"] for line in lines} == {"n1"}
    assert any(line.get("event") == "RoleChanged" and line["role"] == "leader" for line in lines)
    assert lines[-1]["level"] == "error"
    assert "the node has failed, exiting: RuntimeError: this command is too much" in lines[-1]["message"]
    assert "machines.py:6 in apply" in lines[-1]["message"]

    crash = json.loads((daemon.data / "crash.json").read_text(encoding="utf-8"))
    assert (daemon.data / "crash.json").stat().st_mode & 0o777 == 0o600
    assert [event["role"] for event in crash["events"] if event["event"] == "RoleChanged"][-1] == "leader"
    assert crash["raft"]["log"]["commit_index"] > 0


QUOTING = """
class Quoting:
    def __init__(self):
        self.last = ""

    def apply(self, command):
        self.last = command.decode(errors="surrogateescape")
        if not self.last.isascii():
            raise ValueError(f"no such command: {self.last}")

    def snapshot(self):
        return [{"": b""}[self.last]]

    def restore(self, chunks):
        list(chunks)
"""


@pytest.mark.contract("A4")
def test_error_with_a_lone_surrogate_is_logged_and_the_daemon_exits_1(tmp_path, closing):
    (tmp_path / "machines.py").write_text(QUOTING, encoding="utf-8")
    daemon = ready(closing(bootstrapper(tmp_path, "--machine", "machines:Quoting")).start(folder=tmp_path))

    with pytest.raises(OutcomeUnknown):
        closing(Client(daemon.client_address, machine=None)).propose(b"\xff", timeout=2, session=False)

    assert daemon.wait() == 1
    assert r"exiting: ValueError: no such command: \udcff" in daemon.logged
    assert (daemon.data / "crash.json").exists()


def test_snapshot_error_message_is_in_the_log_but_not_in_status_or_dump(tmp_path, closing):
    (tmp_path / "machines.py").write_text(QUOTING, encoding="utf-8")
    options = ("--machine", "machines:Quoting", "--snapshot-entries", "10")
    daemon = ready(closing(bootstrapper(tmp_path, *options)).start(folder=tmp_path))
    client = closing(Client(daemon.client_address, machine=None))
    for _ in range(20):
        client.propose(b"private-key", T)
    until(lambda: daemon.status["snapshot_failure"] and "KeyError: 'private-key'" in daemon.logged)

    with quorate("debug", "dump", "--endpoints", daemon.client_address, stdout=subprocess.PIPE) as command:
        dump = command.stdout.read()

    assert re.fullmatch(r"KeyError \(.*machines.py:12 in snapshot\)", daemon.status["snapshot_failure"])
    assert "SnapshotFailed" in dump
    assert "private-key" not in dump


MISTAKE = """
from quorate import KeyValue
from quorate.runtime.member import MemberRuntime


def end(member, timeout_s):
    raise RuntimeError("a mistake in the program")


MemberRuntime.end = end
"""


def test_unexpected_crash_leaves_a_dump_or_thread_stacks(tmp_path, closing):
    (tmp_path / "machines.py").write_text(MISTAKE, encoding="utf-8")
    daemon = closing(bootstrapper(tmp_path, "--machine", "machines:KeyValue"))
    ready(daemon.start(folder=tmp_path))
    assert daemon.stop() == 1
    assert "a mistake in the program" in daemon.logged
    assert json.loads((daemon.data / "crash.json").read_text(encoding="utf-8"))["status"]["role"] == "leader"

    ready(daemon.start(folder=tmp_path)).signal(signal.SIGSEGV)
    assert daemon.wait() == -signal.SIGSEGV
    assert "Fatal Python error: Segmentation fault" in daemon.logged
    assert "worker.py" in daemon.logged


def test_systemd_is_notified_of_readiness_and_shutdown(tmp_path, closing):
    where = tmp_path / "notify"
    told = closing(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM))
    told.bind(str(where))
    told.settimeout(T)

    daemon = closing(bootstrapper(tmp_path)).start(environment={"NOTIFY_SOCKET": str(where)})
    heard = []
    while not any("READY=1" in said for said in heard):
        heard.append(told.recv(4096).decode())
    assert daemon.is_ready
    assert heard[-1] == "READY=1\nSTATUS=serving"
    assert all(said.startswith("STATUS=not ready: ") for said in heard[:-1])

    assert daemon.stop() == 0
    assert told.recv(4096).decode() == "STOPPING=1\nSTATUS=shutting down"


def test_data_directory_overrides_the_configured_members(tmp_path, closing):
    """Also before anybody was elected: the others found the cluster with the list that they were all given first."""
    daemon = closing(trio(tmp_path)[0]).start(options=["--no-join"])
    until(lambda: daemon.status)
    assert daemon.stop() == 0

    daemon.arguments[daemon.arguments.index("--peers") + 1] = f"n1={daemon.address}"
    daemon.start()

    assert until(lambda: daemon.status)["configuration"]["voters"] == ["n1", "n2", "n3"]


@pytest.mark.contract("D1")
def test_clean_shutdown_marks_the_whole_log_as_durable(tmp_path, closing):
    daemon = ready(closing(bootstrapper(tmp_path)).start())
    client = closing(Client(daemon.client_address))
    client.put("k", "here it is" * 10, timeout=T)
    assert daemon.stop() == 0

    # So a rotten end is not taken for a write that was cut off.
    segment = max(daemon.data.glob("*.wal"))
    data = bytearray(segment.read_bytes())
    data[data.rindex(b"here it is")] ^= 1
    segment.write_bytes(data)
    assert daemon.start().wait() == 3
    assert f"{daemon.data}: {segment.name} is damaged at offset" in daemon.logged.splitlines()[-1]


def test_initial_no_sync_member_restarts_empty_and_bootstraps_only_on_request(tmp_path, closing):
    daemon = ready(closing(bootstrapper(tmp_path, "--sync", "never")).start())
    assert daemon.stop() == 0

    daemon.start()

    until(lambda: "to begin again empty, set QUORATE_JOIN=auto" in daemon.ask("/readyz")[1], lambda: daemon.logged)
    assert daemon.stop() == 0
    ready(daemon.start(environment={"QUORATE_JOIN": "auto"}))


def test_config_show_prints_values_and_their_sources(tmp_path):
    file = tmp_path / "node.toml"
    file.write_text('name = "n1"\ndata-dir = "d1"\n[peers]\nn1 = "h:1"\n', encoding="utf-8")
    both = [
        quorate(
            "config", "show", "--config", file, "--http", "off", *more, stdout=-1, stderr=-1, environment=environment
        )
        for more, environment in (
            (["--json"], {"QUORATE_SYNC": "interval(50)"}),
            ([], {"QUORATE_KEY_FILE": "rq:rM>}U?@Lns47E1%kR.o@n%FcmmsL/@{H8]yf7"}),
        )
    ]
    (as_json, json_errors), (table, errors) = [process.communicate(timeout=T) for process in both]

    shown = json.loads(as_json)
    assert (both[0].returncode, json_errors) == (0, "")
    assert shown["peers"] == {"value": "n1=h:1", "source": f"file {file}"}
    assert shown["http"] == {"value": "off", "source": "flag --http"}
    assert shown["sync"] == {"value": "interval(50)", "source": "environment QUORATE_SYNC"}
    assert shown["listen"] == {"value": "127.0.0.1:7101", "source": "default"}

    assert both[1].returncode == 2
    assert "not the key" in errors
    assert "rq:rM" not in table + errors
    assert "│ name" in table


@pytest.mark.contract("A3")
def test_renamed_typed_client_is_served_and_an_oversized_integer_is_not_appended(tmp_path, closing):
    class Renamed(Stock):
        name = "Stock"

    daemon = ready(closing(bootstrapper(tmp_path, "--machine", "tests.typed.machines:Stock")).start())
    stock = closing(Renamed.client(daemon.client_address)).options(timeout=T)
    assert stock.reserve("ann").count == 1
    entries = daemon.status["last_index"]

    with pytest.raises(EntryTooLarge, match="an integer of more than 1,500 bytes"):
        stock.reserve("bob", 1 << 100_000)

    assert daemon.status["last_index"] == entries
    assert stock.reserve("bob").count == 1
