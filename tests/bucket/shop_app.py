"""A replica, as a script or under a WSGI server. No call is safe to repeat, so one that is doubled shows.

Each request, and each job of the queue `slow`, creates the file `busy-PID`, and waits until a test deletes it.
"""

import os
import signal
import socket
import sys
import time
from pathlib import Path

from shop import Shop

from quorate import Member, Queue
from tests.cli.replica import getaddrinfo

TIMEOUT_S = 60

socket.getaddrinfo = getaddrinfo
member = Member(Shop, wait_ready=False)


def work_slowly():
    busy = Path(f"busy-{os.getpid()}")
    busy.write_text(member.name)
    while busy.exists():
        time.sleep(0.02)
    member.calls.note("slow", os.getpid(), timeout=TIMEOUT_S)


def wsgi(environ, start_response):
    work_slowly()
    start_response("200 OK", [])
    return []


Queue(member, "slow", int).worker(concurrency=1)(lambda job: work_slowly())


@Queue(member, os.environ.get("SHOP_QUEUE", "mail"), int).worker(concurrency=2)
def send(job):
    member.calls.note("jobs", job.value, timeout=TIMEOUT_S)


if "SHOP_TICKS" in os.environ:

    @member.every(seconds=1, missed="all")
    def sweep(tick):
        member.calls.note("ticks", int(tick.at.timestamp()), timeout=TIMEOUT_S)


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    with member:
        member.wait_until_ready(600)
        while True:
            time.sleep(1)
member.start()
