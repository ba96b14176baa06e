"""One worker of the service in `prefork.py`. It has the routes and the events of `replica.py`."""

import json
import logging
import os
import threading
import time
from contextlib import suppress
from http import HTTPStatus
from pathlib import Path

from release import Release  # `prefork.py` writes this module, and edits it before each reload

from quorate import Member, NotAppliedHere, OutcomeUnknown, ReadFailed, Unavailable
from tests.faults.ledger import record

TICK_S = 0.25
READ_PAUSE_S = 0.05

logging.basicConfig(level=logging.INFO, format="%(levelname)s %(asctime)s [%(process)d] %(message)s")
member = Member(Release, start_timeout=None, snapshot_entries=300, snapshot_tail_entries=30)
progress_seen = 0


@member.while_leader
def job(lead):
    record("start", lead.token)
    lead.lost.wait()
    record("end", lead.token)


def check_progress():
    global progress_seen
    before, now = progress_seen, member.local.progress()
    assert now >= before, f"H4: local reads went back from {before} to {now}"
    progress_seen = now


def keep_reading():
    """Read during takeovers too, when requests are waiting for their calls."""
    while True:
        time.sleep(READ_PAUSE_S)
        with suppress(ReadFailed):
            check_progress()


def tick():
    while True:
        time.sleep(TICK_S)
        record("tick")


def call(name, arguments):
    """Make a call, and follow it with local reads. Return the status and the body."""
    try:
        result = getattr(member.calls, name)(**arguments)
    except Unavailable as error:
        return 503, str(error)
    except (OutcomeUnknown, NotAppliedHere) as error:
        return 504, str(error)
    try:
        local = member.local.get(arguments["key"]) if "value" in arguments else None
        check_progress()
    except ReadFailed as error:
        return 504, str(error)
    return 200, {"result": result, "local": local}


def application(request, respond):
    if request["PATH_INFO"] == "/ready":
        status, body = 200 if member.ready else 503, member.why_not_ready
    else:
        status, body = call(request["PATH_INFO"][1:], json.load(request["wsgi.input"]))
    respond(f"{status} {HTTPStatus(status).phrase}", [])
    return [json.dumps(body).encode()]


threading.Thread(target=tick, daemon=True).start()
member.start()
threading.Thread(target=keep_reading, daemon=True).start()
Path(f"{os.getpid()}.started").touch()
