"""asyncio loops without `add_reader`: the default one on Windows, and an imitation of it elsewhere."""

import asyncio
import gc
import socket
import sys
import threading

import pytest

from quorate import AsyncClient, AsyncLock, LocalCluster
from quorate.client.dispatch import readers
from quorate.client.dispatch.asyncio_loop import AsyncioLoop
from tests.support.waiting import T, async_until, until

pytestmark = pytest.mark.contract("W2")


class LoopWithoutReaders(asyncio.SelectorEventLoop):
    add_reader = asyncio.AbstractEventLoop.add_reader


def run(coroutine):
    with asyncio.Runner(loop_factory=None if sys.platform == "win32" else LoopWithoutReaders) as runner:
        return runner.run(coroutine)


@pytest.fixture(autouse=True)
def every_thread_exits(monkeypatch):
    threads = []

    def start_thread(function):
        threads.append(threading.Thread(target=function, daemon=True))
        threads[-1].start()

    monkeypatch.setattr(readers, "start_thread", start_thread)
    yield
    assert threads
    until(lambda: not any(thread.is_alive() for thread in threads), "do the threads exit")


@pytest.fixture
def cluster():
    with LocalCluster(1, listen=True) as cluster:
        yield cluster


def test_clients_work_in_one_loop_after_another(cluster):
    async def use(value):
        async with AsyncClient(cluster.endpoints) as client, AsyncLock(client, "lock", ttl=60):
            await asyncio.gather(*[client.put(f"key{number}", value, timeout=T) for number in range(20)])
            assert await client.get("key19", T) == value

    for value in (b"1", b"2", b"3"):
        run(use(value))


def test_task_can_use_its_client_while_the_loop_shuts_down(cluster):
    async def work(has_started):
        async with AsyncClient(cluster.endpoints) as client:
            try:
                await client.put("state", "running", timeout=T)
                has_started.set()
                await asyncio.sleep(T)
            finally:
                await client.put("state", "stopped", timeout=T)

    async def main():
        has_started = asyncio.Event()
        task = asyncio.create_task(work(has_started))
        await has_started.wait()
        return task

    assert run(main()).cancelled()
    assert cluster.get("state", T) == b"stopped"


@pytest.mark.filterwarnings("ignore::ResourceWarning")
def test_client_that_is_never_closed_leaves_no_thread(cluster):
    async def forget():
        await AsyncClient(cluster.endpoints).put("key", "value", timeout=T)

    run(forget())
    gc.collect()


def test_socket_is_watched_while_readable_even_if_its_callback_fails(closing):
    reader, writer = map(closing, socket.socketpair())
    failures = []

    def fail():
        raise ValueError(reader.recv(1))

    async def main():
        asyncio.get_running_loop().set_exception_handler(lambda _, context: failures.extend(context["exception"].args))
        loop = AsyncioLoop()
        for _ in range(2):  # the second watch needs a new thread
            stop = loop.watch(reader.fileno(), fail)
            writer.send(b"ab")
            await async_until(lambda: failures == [b"a", b"b"])
            stop()
            failures.clear()

    run(main())


def test_idle_socket_does_not_wake_the_loop(closing, monkeypatch):
    reader, _ = map(closing, socket.socketpair())
    reports = []
    forward = readers._call_if_alive
    monkeypatch.setattr(readers, "_call_if_alive", lambda *arguments: reports.append(forward(*arguments)))

    async def main():
        stop = AsyncioLoop().watch(reader.fileno(), pytest.fail)
        await asyncio.sleep(0.3)
        assert len(reports) <= 1  # adding the socket has interrupted the thread
        stop()

    run(main())
