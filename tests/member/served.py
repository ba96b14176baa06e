"""An application whose responses never end, for any server. It takes its settings from the environment.

Each line of a response is the result of a call. The files in the working directory steer it, and show what it does.
"""

import asyncio
import time
from pathlib import Path

from served_shop import Shop

from quorate import Member, Queue
from quorate.raft.driver import idle_snapshots

PAUSE_S = 0.05

idle_snapshots.IDLE_MS = 10**9  # only a stop may save the state


member = Member(Shop, wait_ready=False)
mail = Queue(member, "mail")


@mail.worker(concurrency=1)
def send(job):
    Path("began").touch()
    while not member._jobs.is_retired:
        time.sleep(PAUSE_S)
    time.sleep(0.5)  # long enough for a server that does not wait to cut it off
    member.calls.pay(100, timeout=30)
    Path("finished").touch()


def line(path):
    if path == "/fee":
        return member.calls.fee(timeout=30)
    if path == "/mail":
        return mail.put("order", timeout=30)
    if not Path("quiet").exists():
        return member.calls.pay(100, timeout=30)
    node = member._lifecycle.process.node
    if getattr(node, "needs_last_snapshot", True):
        return "unsaved"
    Path("saved").touch()
    return "saved"


def wsgi(environ, start_response):
    start_response("200 OK", [])
    while True:
        yield f"{line(environ['PATH_INFO'])}\n".encode()
        if environ["PATH_INFO"] != "/":
            return
        time.sleep(PAUSE_S)


async def asgi(scope, receive, send):
    if scope["type"] != "http":
        return
    await send({"type": "http.response.start", "status": 200, "headers": []})
    while True:
        text = await asyncio.to_thread(line, scope["path"])
        is_endless = scope["path"] == "/"
        await send({"type": "http.response.body", "body": f"{text}\n".encode(), "more_body": is_endless})
        if not is_endless:
            return
        await asyncio.sleep(PAUSE_S)


member.start()
