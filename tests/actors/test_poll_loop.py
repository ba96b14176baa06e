"""The event loop of commands: it runs while its owner waits."""

import socket
import threading
import time

import pytest

from quorate.actors.runtime.loop import TimedOut, run
from quorate.actors.runtime.poll_loop import PollLoop

pytestmark = pytest.mark.real_time


@pytest.fixture
def loop():
    return PollLoop()


def test_loop_callback_wakes_the_waiter(loop):
    event, seen = loop.event(), []
    loop.call_later(0.02, lambda: (seen.append("later"), event.set()))
    loop.call_soon(lambda: seen.append("soon"))
    taken_back = loop.call_soon(lambda: seen.append("never"))
    taken_back()

    assert run(loop.wait(event, 30)) is True
    assert seen == ["soon", "later"]


def test_wait_times_out(loop):
    begun_s = time.monotonic()

    assert run(loop.wait(loop.event(), 0.05)) is False
    with pytest.raises(TimedOut):
        run(loop.outcome(loop.future(), 0.05))
    run(loop.sleep(0.05))

    assert time.monotonic() - begun_s >= 0.15


def test_failed_outcome_raises_its_error(loop):
    failed, done = loop.future(), loop.future()
    loop.call_soon(lambda: failed.answer(ValueError("no"), None))
    loop.call_soon(lambda: done.answer(None, 7))

    with pytest.raises(ValueError, match="no"):
        run(loop.outcome(failed, 30))
    assert run(loop.outcome(done, 30)) == 7


def test_tasks_and_the_owner_wait_concurrently(loop):
    lock, seen = loop.lock(), []

    async def work(name):
        assert await loop.acquire(lock, 30)
        seen.append(f"{name} begins")
        await loop.sleep(0.01)
        seen.append(f"{name} ends")
        lock.release()

    for name in "abc":
        loop.spawn(lambda name=name: work(name))
    stop = loop.spawn(lambda: work("never"))
    stop()
    run(loop.sleep(0))  # each has begun, and one has the lock
    assert run(loop.acquire(lock, 30))

    assert seen == [f"{name} {what}" for name in "abc" for what in ("begins", "ends")]


def test_blocking_call_runs_in_a_thread_while_other_tasks_continue(loop):
    go_on, seen = threading.Event(), []
    loop.call_later(0.01, lambda: (seen.append("meanwhile"), go_on.set()))

    def slow(answer):
        assert go_on.wait(30)
        seen.append(threading.current_thread() is not threading.main_thread())
        return answer

    assert run(loop.run_blocking(slow, 5)) == 5
    assert seen == ["meanwhile", True]
    with pytest.raises(ZeroDivisionError):
        run(loop.run_blocking(lambda: 1 // 0))


def test_descriptor_is_watched_until_unregistered(loop):
    reader, writer = socket.socketpair()
    read = []
    has_both = loop.event()

    def receive():
        read.append(reader.recv(1))
        if len(read) == 2:
            has_both.set()

    stop = loop.watch(reader.fileno(), receive)
    writer.send(b"ab")
    assert run(loop.wait(has_both, 30))
    stop()
    writer.send(b"c")
    run(loop.sleep(0.02))
    reader.close()
    writer.close()

    assert read == [b"a", b"b"]


def test_failing_callback_is_reported_and_the_loop_continues(loop, capsys):
    event = loop.event()
    loop.call_soon(lambda: 1 // 0)
    loop.call_soon(event.set)

    assert run(loop.wait(event, 30))
    assert "ZeroDivisionError" in capsys.readouterr().err
