"""The process log: formats, repeated lines, reports from libraries, and a reader that stalls or exits."""

import json
import os
import subprocess
import sys
from datetime import UTC, datetime

import pytest

from quorate.actors.logging import writer
from quorate.actors.logging.line import Line, as_human, as_json, as_text
from quorate.actors.logging.writer import AFTER_S, FORGET_AFTER_S, MAX_KNOWN, SHOWN, Repeats, Writer

NOON = datetime(2026, 12, 24, 12, 0, 0, 5000, tzinfo=UTC)
FIELDS = {"node": "n1", "event": "Committed", "index": 7, "term": 3, "role": "leader", "trace_id": "ab12"}


def line(message, level="INFO", **fields):
    return Line(NOON, level, message, {"node": "n1", **fields})


def test_human_text_and_json_formats_render_a_line():
    said = Line(NOON, "ERROR", "it broke", FIELDS, "ValueError('x')", "f a.py:3")
    begin = "2026-12-24 12:00:00.005 ERROR   n1: it broke: ValueError('x') (f a.py:3)"

    assert as_human(said) == begin
    assert as_text(said) == f"{begin} term=3 role=leader index=7 trace_id=ab12"
    assert json.loads(as_json(said)) == {
        "time": "2026-12-24T12:00:00.005+00:00",
        "level": "error",
        "message": "it broke",
        **FIELDS,
        "exception": "ValueError('x')",
        "where": "f a.py:3",
    }


def test_field_cannot_inject_a_new_line():
    assert as_text(line("what a state machine says", role="a\nb")).endswith(r" role=a\nb")


def test_a_field_does_not_replace_the_message():
    said = line("message received")._replace(fields={"message": "Append"})

    assert json.loads(as_json(said))["message"] == "message received"


def test_identical_lines_are_summarized():
    repeats = Repeats()

    shown = [repeats.admit(line("again", index=index), 100.0) for index in range(SHOWN + 5)]

    assert shown == [True] * SHOWN + [False] * 5
    assert repeats.admit(line("again", "DEBUG"), 100.0), "another level is another line"
    assert repeats.due_s == 100.0 + AFTER_S[0]
    assert repeats.sums(100.0 + AFTER_S[0] - 0.1) == []
    (told,) = repeats.sums(100.0 + AFTER_S[0])
    assert told == line("again [5 more times in 10 s]", index=SHOWN + 4, repeated=5)


def test_persistent_problem_is_logged_once_then_summarized_with_backoff():
    repeats = Repeats()
    told = []
    for second in range(0, 8000, 5):
        told += [(second, said.message) for said in repeats.sums(second)]
        if repeats.admit(line("trouble", "WARNING"), second):
            told.append((second, "trouble"))

    assert told == [
        (0, "trouble"),
        (10, "trouble [once more in 10 s]"),
        (70, "trouble [12 more times in 60 s]"),
        (670, "trouble [120 more times in 600 s]"),
        (4270, "trouble [720 more times in 3600 s]"),
        (7870, "trouble [720 more times in 3600 s]"),
    ]
    assert not repeats.admit(line("trouble", "WARNING"), 8000 + FORGET_AFTER_S / 2)
    assert repeats.admit(line("trouble", "WARNING"), 8000 + 2 * FORGET_AFTER_S), "it had ended, and is news"
    repeats.sums(8000 + 2 * AFTER_S[-1])
    repeats.sums(8000 + 4 * AFTER_S[-1])
    assert repeats.due_s is None


def test_log_memory_is_bounded_for_any_number_of_distinct_lines():
    repeats = Repeats()

    assert all(repeats.admit(line(f"{number}"), 1.0) for number in range(2 * MAX_KNOWN))
    assert sum(map(len, repeats._known)) == MAX_KNOWN


@pytest.fixture
def full_pipe():
    """A pipe that takes nothing more until it is read: its two ends."""
    read, write = os.pipe()
    os.set_blocking(write, False)
    try:
        while True:
            os.write(write, b"\n" * 4096)
    except BlockingIOError:
        os.set_blocking(write, True)
    yield read, write
    for descriptor in (read, write):
        os.close(descriptor)


def test_logging_never_blocks_on_the_reader_and_counts_dropped_lines(full_pipe, monkeypatch):
    read, write = full_pipe
    monkeypatch.setattr(writer, "MAX_LINES", 10)
    log = Writer(write, as_json, "n1")

    for number in range(100):
        log.put(line(f"{number}"))  # would never return if it waited
    assert not log.close(0.01)

    told = []
    with open(read, closefd=False, encoding="utf-8") as lines:
        while not (told and ("lost" in told[-1] or told[-1]["message"] == "99")):
            text = lines.readline()
            told += [json.loads(text)] if text.strip() else []
    *numbers, gap = told
    assert [said["message"] for said in numbers] == [str(number) for number in range(len(numbers))]
    assert len(numbers) >= 10
    assert len(numbers) + gap["lost"] == 100
    assert "lines are missing here" in gap["message"]
    log._thread.join()


def test_unprintable_field_is_omitted():
    class Raises:
        def __str__(self):
            raise ValueError

    read, write = os.pipe()
    log = Writer(write, as_json, "n1")
    log.put(line("first", thing=Raises()))
    log.put(line("second"))

    assert log.close(20.0)
    os.close(write)
    with open(read, encoding="utf-8") as lines:
        first, second = map(json.loads, lines)
    assert (first["message"], first["unprintable"]) == ("first", "ValueError")
    assert second["message"] == "second"


def test_closed_reader_is_not_an_error():
    read, write = os.pipe()
    os.close(read)
    log = Writer(write, as_human, "n1")
    log.put(line("nobody reads this"))

    assert log.close(20.0)
    os.close(write)


FULL_DISK = """
import os, resource, sys, time
from datetime import datetime
from quorate.actors.logging.line import Line, as_human
from quorate.actors.logging.writer import Writer

log = Writer(1, as_human, "n1")
def tell(*messages):
    for message in messages:
        log.put(Line(datetime.now(), "INFO", message, {"node": "n1"}))
def limit(size):
    resource.setrlimit(resource.RLIMIT_FSIZE, (size, resource.RLIM_INFINITY))
limit(60)
tell("this line fits", "this line is torn", "this one is lost")
while log._unwritten < 2:
    time.sleep(0.001)
limit(resource.RLIM_INFINITY)
tell("there is space again")
log.close(20.0)
"""


@pytest.mark.system
def test_lines_lost_to_a_full_disk_are_counted_after_recovery(tmp_path):
    with open(tmp_path / "log", "wb") as file:
        subprocess.run([sys.executable, "-c", FULL_DISK], stdout=file, check=True, timeout=30)

    whole, torn, missing, last = (tmp_path / "log").read_text().splitlines()
    assert whole.endswith("n1: this line fits")
    assert not torn.endswith("is torn")
    assert "WARNING n1: 2 lines are missing here: the log's disk was full" in missing
    assert last.endswith("n1: there is space again")


PROGRAM = """
import logging, threading, warnings
import gevent
from quorate.actors.log import logger
from quorate.actors.logging.line import as_json
from quorate.actors.logging.process_log import ProcessLog

def fail():
    raise ValueError("two\\nlines")

class Odd(Exception):
    def __repr__(self):
        raise ValueError

def odd():
    raise Odd

log = ProcessLog("n1", "INFO", as_json)
log.position = lambda: {"term": 3, "role": "leader", "index": 7}
logging.getLogger("pykka").info("an %s", "actor")
logging.getLogger("pykka").debug("too fine")
logging.getLogger("other").warning("%d", "no number")
warnings.warn("old")
gevent.spawn(fail).join()
thread = threading.Thread(target=fail, name="t")
thread.start()
thread.join()
gevent.spawn(odd).join()
log.set_level("DEBUG")
logging.getLogger("pykka").debug("fine")
for _ in range(9):
    logger.bind(index=5).info("again")
log.flush_summaries()
logger.info("the end")
log.close()
fail()
"""


@pytest.mark.system
def test_library_logs_warnings_and_uncaught_errors_go_to_the_process_log():
    done = subprocess.run([sys.executable, "-c", PROGRAM], capture_output=True, text=True, check=False, timeout=60)

    told, _, rest = done.stderr.partition("Traceback")
    lines = [json.loads(text) for text in told.splitlines()]
    assert [said["message"].partition("\\n")[0] for said in lines] == [
        "pykka: an actor",
        "other: %d (TypeError in its arguments)",
        lines[2]["message"].partition("\\n")[0],
        "an unexpected error in a Greenlet",
        "an unexpected error in thread t",
        "an unexpected error in a Greenlet",
        "pykka: fine",
        *["again"] * SHOWN,
        "again [6 more times in 1 s]",
        "the end",
    ]
    assert "UserWarning: old" in lines[2]["message"]
    for said in lines:
        assert (said["node"], said["term"], said["role"]) == ("n1", 3, "leader")
        assert said["index"] == (5 if "again" in said["message"] else 7)
    assert lines[3]["exception"] == r"ValueError('two\nlines')"
    assert lines[5]["exception"] == "Odd, whose message raises ValueError"
    assert lines[3]["where"].startswith("fail ")
    assert "ValueError: two\nlines" in rest, "once the log is closed, Python reports errors itself"


@pytest.mark.system
@pytest.mark.contract("A7")
def test_secret_in_an_uncaught_error_is_masked():
    secret = "quorate_secret_" + "x" * 32
    program = PROGRAM.replace("two", secret).removesuffix("fail()\n")

    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True, timeout=60)

    assert "quorate_secret_***" in done.stderr
    assert secret not in done.stderr
