"""`quorate demo --processes`: its text and JSON output, and its cleanup."""

import json
import re
import signal
from pathlib import Path

import pytest

from tests.support.daemons import quorate
from tests.support.waiting import until


def test_demo_loses_no_write_when_the_leader_is_killed(tmp_path):
    process = quorate("demo", "--processes", "--json", stdout=-1, stderr=-1, environment={"TMPDIR": str(tmp_path)})
    out, errors = process.communicate(timeout=90)

    found = json.loads(out)
    assert (process.returncode, errors) == (0, ""), out
    assert found["passed"] is True
    assert [check["claim"] for check in found["checks"] if not check["held"]] == []
    assert len(found["checks"]) == 7
    assert found["acknowledged"] >= 400
    assert found["lost"] == 0
    assert 0 < found["failover_ms"] < 30_000
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize(
    ("number", "ending"),
    [(signal.SIGINT, (130, "quorate: interrupted")), (signal.SIGTERM, (143, "")), (signal.SIGHUP, (129, ""))],
)
def test_interrupted_demo_has_printed_its_urls_and_leaves_no_daemons(tmp_path, number, ending):
    process = quorate(
        *("demo", "--processes"),
        stdout=-1,
        stderr=-1,
        environment={"TMPDIR": str(tmp_path)},
        preexec_fn=lambda: signal.signal(number, signal.SIG_DFL),  # the tests may run under nohup
    )
    logs = until(lambda: [*tmp_path.glob("*/n3.log")])
    until(lambda: "for clients at" in logs[0].read_text(encoding="utf-8"))
    process.send_signal(number)
    out, errors = process.communicate(timeout=30)

    assert (process.returncode, errors.strip()) == ending
    pages = re.findall(r"^    http://(127\.0\.0\.1:\d+)/$", out, re.MULTILINE)
    assert len(pages) == 3
    assert (
        out.replace("\n", " ").count("--http-peers " + ",".join(f"n{i + 1}={page}" for i, page in enumerate(pages)))
        == 3
    )
    assert list(tmp_path.iterdir()) == []
    assert not [daemon for daemon in Path("/proc").glob("[0-9]*/cmdline") if str(tmp_path) in _words(daemon)]


def _words(file):
    try:
        return file.read_bytes().decode(errors="replace")
    except OSError:  # it has ended meanwhile
        return ""


def test_json_flag_requires_processes_flag():
    process = quorate("demo", "--json", stdout=-1, stderr=-1)
    _, errors = process.communicate(timeout=30)

    assert process.returncode == 2
    assert "--json needs --processes" in errors
