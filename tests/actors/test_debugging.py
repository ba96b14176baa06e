"""Debug dumps never contain user data, and a blocked event loop is detected."""

import json
import re
import signal
import subprocess
import sys
import time

import gevent
import pytest

from quorate.actors.debugging.flight_recorder import MAX_EVENTS, FlightRecorder
from quorate.actors.debugging.loop_watch import (
    AGAIN_S,
    IDLE_POLL_S,
    LIMIT_S,
    LOOK_S,
    MAX_REPORTED_FUNCTIONS,
    LoopWatch,
    Stall,
)
from quorate.actors.debugging.redaction import figures, redacted, without_passwords
from quorate.raft.entries import COMMAND, Entry
from quorate.raft.events.observer import Committed, ConfigurationChanged, MessageReceived, MessageSent
from quorate.raft.membership import Configuration
from quorate.raft.messages import Append, SnapshotChunk
from quorate.raft.snapshot import Snapshot
from tests.support.timeouts import ScaledDeadline
from tests.support.waiting import until
from tests.workers.user_log import WAITING

SECRET = b"secret"
MEMBERS = Configuration(("n1", "n2"))
ENTRIES = (Entry(5, 2, COMMAND, SECRET), Entry(6, 2, COMMAND, SECRET))
APPEND = Append("n1", 2, 4, 2, 4, ENTRIES)
CHUNK = SnapshotChunk("n1", 2, Snapshot(4, 2, 0, MEMBERS), 9, 0, SECRET, True)


def test_recorded_events_contain_no_user_data():
    recorder = FlightRecorder()
    for event in (
        ConfigurationChanged("n2", 3, MEMBERS),
        MessageReceived("n2", APPEND),
        MessageSent("n2", "n3", CHUNK),
        MessageReceived("n2", {SECRET: SECRET}),
    ):
        recorder.observe(event)

    configuration, append, chunk, unknown = recorder.events()
    assert configuration["configuration"]["voters"] == ["n1", "n2"]
    assert append["message"]["kind"] == "Append"
    assert append["message"]["entries"] == {"first": 5, "entries": 2}
    assert chunk["message"]["data"] == "6 bytes"
    assert unknown["message"] == "dict"
    assert "secret" not in json.dumps(recorder.events())


def test_only_the_newest_events_are_kept():
    recorder = FlightRecorder()
    for index in range(MAX_EVENTS + 5):
        recorder.observe(Committed("n1", index))

    assert [event["index"] for event in recorder.events()] == list(range(5, MAX_EVENTS + 5))


def test_debug_dump_includes_only_numbers_short_strings_and_collection_sizes():
    class Thing:
        def __init__(self):
            self.index = 7
            self._state = "probe"
            self.entries = [SECRET]
            self.data = SECRET
            self.other = MEMBERS

    assert figures(Thing()) == {"index": 7, "state": "probe", "entries": 1}
    assert figures(ENTRIES[0]) == {
        "index": 5,
        "kind": COMMAND,
        "size_bytes": ENTRIES[0].size_bytes,
        "stamp_ms": 0,
        "term": 2,
    }


def test_url_passwords_are_masked_and_long_strings_truncated():
    assert without_passwords("see http://ann:secret@host:1/x") == "see http://***@host:1/x"
    assert redacted("x" * 1000) == "x" * 300


@pytest.mark.real_time
def test_blocked_event_loop_is_reported_with_its_stack(logged, monkeypatch):
    # a busy machine may block it elsewhere, too
    monkeypatch.setattr("quorate.actors.debugging.loop_watch.MAX_REPORTED_FUNCTIONS", 1000)
    monkeypatch.setattr("quorate.actors.debugging.loop_watch.WARN_AFTER_S", LIMIT_S)
    monkeypatch.setattr(Stall, "cause", WAITING)  # test_stall_causes.py covers the others
    watch = LoopWatch()

    def holds_up():
        while watch._stack[0] != watch._since_s:  # until the thread has had the time to look
            time.sleep(0.001)
        time.sleep(LIMIT_S)

    gevent.sleep(0.001)
    for _ in range(2):
        gevent.spawn(holds_up).join()
        gevent.sleep(0.001)
    until(lambda: not watch._unjudged and any("holds_up" in line for line in logged))
    watch.close()

    first, second = [block for block in watch.blocks() if "holds_up" in block["stack"]]
    assert first["lasted_ms"] >= LIMIT_S * 1000
    assert first["stack"].startswith("holds_up actors/test_debugging.py:")
    assert second["at_ms"] > first["at_ms"]
    (said,) = [line for line in logged if "holds_up" in line]
    assert re.match(r"WARNING the event loop was blocked for \d+ ms, in holds_up", said)


@pytest.mark.real_time
def test_idle_loop_is_not_reported_as_blocked():
    watch = LoopWatch()
    gevent.sleep(0.001)
    assert watch._since_s is not None, "this test runs in the loop"
    deadline = ScaledDeadline(5)

    def sees_it_wait():
        while watch._since_s is not None and not deadline.expired:
            time.sleep(0.001)
        return watch._since_s is None

    assert gevent.get_hub().threadpool.apply(sees_it_wait)
    watch.close()


@pytest.mark.real_time
def test_loop_watchdog_polls_rarely_except_after_a_stall():
    watch = LoopWatch()
    assert watch.interval_s(time.monotonic()) == IDLE_POLL_S
    gevent.sleep(0.001)
    time.sleep(2 * LIMIT_S)
    gevent.sleep(0.001)
    watch.close()

    assert watch.interval_s(time.monotonic()) == LOOK_S
    assert watch.interval_s(time.monotonic() + 1.1 * AGAIN_S) == IDLE_POLL_S


def test_repeated_loop_blocking_does_not_flood_the_log(logged):
    watch = LoopWatch()
    for number in range(20):
        watch._judge({"stack": f"function{number} a.py:3"}, Stall(0.06, 0, 0, 0))
    assert logged == [], "these are short"
    for number in range(20):
        watch._judge({"stack": f"function{number} a.py:3"}, Stall(0.3, 0, 0, 0))
    watch.close()

    assert len(logged) == MAX_REPORTED_FUNCTIONS


WATCHED = """
import gevent, sys
from quorate.actors.debugging import loop_watch

loop_watch.HANGS_S = 0.2
loop_watch.LoopWatch()
print("ready", flush=True)
gevent.sleep(60)
"""


@pytest.mark.system
def test_suspended_process_is_reported_as_suspended():
    with subprocess.Popen([sys.executable, "-c", WATCHED], stdout=-1, stderr=-1, text=True) as watched:
        try:
            assert watched.stdout.readline() == "ready\n"
            watched.send_signal(signal.SIGSTOP)
            time.sleep(0.6)
            watched.send_signal(signal.SIGCONT)
            assert any("this process did not run for " in line for line in watched.stderr)
        finally:
            watched.kill()
