"""Ctrl-C and exit, whichever way a program waits."""

import sys

import pytest

from tests.support.timeouts import run

pytestmark = [pytest.mark.system, pytest.mark.contract("W2")]

PROGRAM = """
import asyncio, signal, sys, threading
from quorate import AsyncClient, AsyncLock, Client, LocalCluster, Lock
from quorate.actors.runtime.loop import run
from quorate.actors.runtime.poll_loop import PollLoop

AGES_S = 1e8  # more than a lock or `poll` accepts on some systems

def press():
    if sys.platform == "win32":
        signal.raise_signal(signal.SIGINT)  # the console also calls the handler in another thread
    else:
        signal.pthread_kill(threading.main_thread().ident, signal.SIGINT)

def interrupt(name, wait):
    try:
        threading.Timer(0.3, press).start()
        wait()
    except KeyboardInterrupt:
        print(name, flush=True)

async def connect():
    client = AsyncClient(cluster.endpoints)
    await client.put("key", "value", timeout=30)
    return client

signal.signal(signal.SIGINT, signal.default_int_handler)
cluster = LocalCluster(1, listen=True)
assert Lock(cluster, "taken", ttl=600).acquire(timeout=30)
interrupt("background", lambda: Lock(cluster, "taken", ttl=600).acquire(timeout=AGES_S))
interrupt("command", lambda: run(PollLoop().sleep(AGES_S)))
with asyncio.Runner() as runner:
    async_client = runner.run(connect())
    interrupt("asyncio", lambda: runner.run(AsyncLock(async_client, "taken", ttl=600).acquire()))
client = Client(cluster.endpoints)
client.put("key", "value", timeout=30)
interrupt("client", Lock(client, "taken", ttl=600).acquire)
print(client.get("key", 30).decode())
"""


def test_ctrl_c_interrupts_every_wait_and_the_program_exits_with_everything_open():
    ended = run([sys.executable, "-c", PROGRAM], 60, None)

    assert (ended.stderr, ended.returncode) == ("", 0)
    assert ended.stdout.split() == ["background", "command", "asyncio", "client", "value"]
