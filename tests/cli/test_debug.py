"""`quorate debug` with a real daemon, and a daemon whose log nobody reads."""

import json
import os

from quorate.client.client import Client
from tests.support.daemons import bootstrapper, quorate, ready
from tests.support.waiting import T, until


def debug(daemon, *arguments):
    """(exit code, what `quorate debug` prints)."""
    process = quorate("debug", *arguments, "--endpoints", daemon.client_address, stdout=-1, stderr=-1)
    printed, errors = process.communicate(timeout=T)
    return process.returncode, printed + errors


def test_log_level_changes_at_run_time_and_dump_contains_no_user_data(tmp_path, closing):
    daemon = ready(closing(bootstrapper(tmp_path, "--log-format", "json")).start())
    client = closing(Client(daemon.client_address))
    client.put("confidential1", "confidential2", timeout=T)

    assert debug(daemon, "log-level") == (0, f"{daemon.client_address} logs at level info\n")
    assert debug(daemon, "log-level", "trace") == (0, f"{daemon.client_address} logs at level trace\n")
    client.put("confidential1", "confidential3", timeout=T)
    code, printed = debug(daemon, "dump")
    assert debug(daemon, "log-level", "warning", "--json")[0] == 0
    client.put("confidential1", "confidential4", timeout=T)

    assert code == 0
    (found,) = json.loads(printed)["nodes"]
    assert found["status"]["role"] == "leader"
    assert found["settings"]["log_level"] == "trace"
    assert [actor["actor"] for actor in found["actors"]] == ["NodeActor"]
    assert found["raft"]["timers_ms"]["role"] is not None
    assert [event["event"] for event in found["events"][:2]] == ["ConfigurationChanged", "RoleChanged"]
    assert "Applied" in {event["event"] for event in found["events"]}
    assert "confidential" not in printed

    daemon.stop()
    lines = [json.loads(text) for text in daemon.logged.splitlines()]
    changes = [at for at, line in enumerate(lines) if line["message"].startswith("log level changed")]
    events = [{line.get("event") for line in part} for part in (lines[: changes[0]], lines[changes[0] : changes[1]])]
    assert ["Applied" in each for each in events] == [False, True]
    assert {line["level"] for line in lines[changes[1] + 1 :]} <= {"warning", "error"}
    assert {"node", "term", "role", "index"} <= set(lines[-1])
    assert "confidential" not in daemon.logged


def test_dump_of_unreachable_daemon_exits_1(tmp_path, closing):
    daemon = bootstrapper(tmp_path)

    code, printed = debug(daemon, "dump", "--timeout", "0.2")

    assert code == 1
    assert json.loads(printed)["nodes"][0]["problem"]


def test_unread_log_blocks_neither_requests_nor_shutdown(tmp_path, closing):
    daemon = closing(bootstrapper(tmp_path))
    read, write = os.pipe()
    os.set_blocking(write, False)
    try:
        while True:
            os.write(write, b"\n" * 4096)
    except BlockingIOError:
        os.set_blocking(write, True)
    daemon.process = quorate(*daemon.arguments, "--log-level", "trace", stderr=write)
    os.close(write)

    until(lambda: daemon.is_ready)
    client = closing(Client(daemon.client_address))
    for number in range(20):
        client.put(f"{number}", "v", timeout=T)
    assert daemon.stop() == 0
    os.close(read)
