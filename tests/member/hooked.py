"""Stories about hooks and Django. Both belong to the whole process, so `test_hooks.py` runs this file in another."""

import asyncio
import sqlite3
import sys
import threading
import time
from contextlib import suppress
from pathlib import Path
from queue import SimpleQueue

from quorate import AsyncMember, AsyncQueue, Job, Member, Queue, after_job, before_job
from tests.support.waiting import T, until


def drain(queue):
    until(lambda: not queue.length(T), sleep=time.sleep)


async def async_drain(queue):
    while await queue.length(T):
        await asyncio.sleep(0.01)


def hooks():
    calls = []

    def note(name, subject):
        value = subject.value if isinstance(subject, Job) else "tick"
        calls.append((value, name, threading.get_ident()))
        if value == f"fail in {name}":
            raise ValueError(value)

    def order(value):
        own = [call for call in calls if call[0] == value]
        return " ".join(name for _, name, thread in own if thread == own[0][2])

    before_job(lambda subject: note("before", subject))
    after_job(lambda subject: note("last", subject))
    after_job(lambda subject: note("after", subject))

    @before_job
    async def awaited(subject):
        await asyncio.sleep(0)
        note("awaited", subject)

    with Member(dev=True, data_dir="threads") as member:
        queue = Queue(member, "mail", str, attempts=1)
        for value in ("take", "worker", "fail in before", "fail in run", "fail in after"):
            queue.put(value, timeout=T)
        with queue.take(T) as job:
            note("run", job)
        assert "django" not in sys.modules
        import django.db  # noqa: F401  (it has no settings, which must do no harm)

        queue.worker()(lambda job: note("run", job))
        member.every(0.1, name="report")(lambda tick: note("run", tick))
        drain(queue)
        until(lambda: "last" in order("tick"), sleep=time.sleep)
        assert [letter.value for letter in queue.dead_letters(T)] == ["fail in before", "fail in run"]
    for value in ("take", "worker", "fail in run", "fail in after"):
        assert order(value) == "before run after last", calls
    assert order("fail in before") == "before after last", calls
    assert order("tick").startswith("before run after last"), calls
    calls.clear()

    async def run(subject):
        note("run", subject)

    async def in_tasks():
        async with AsyncMember(dev=True, data_dir="tasks") as member:
            queue = AsyncQueue(member, "mail", str)
            await queue.put("take", timeout=T)
            await queue.put("worker", timeout=T)
            async with queue.take(T) as job:
                await run(job)
            queue.worker()(run)
            member.every(0.1)(run)
            await async_drain(queue)
            while "last" not in order("tick"):
                await asyncio.sleep(0.01)

    asyncio.run(in_tasks())
    for value in ("take", "worker", "tick"):
        assert order(value).startswith("before awaited run after last"), calls


def is_open(raw):
    with suppress(sqlite3.ProgrammingError):
        return bool(raw.execute("select 1"))
    return False


def query(hang_up=False):
    """Return the driver's connection that has served a query, or None if that failed."""
    from django.db import Error, connection

    try:
        connection.cursor().execute("select 1")
    except Error:
        return None
    if hang_up:
        connection.connection.close()
    return connection.connection


def with_django():
    import django
    from django.conf import settings
    from django.db.backends.sqlite3.base import DatabaseWrapper

    database = {"ENGINE": "django.db.backends.sqlite3", "NAME": Path("db").resolve()}
    settings.configure(DATABASES={"default": database})
    django.setup()
    DatabaseWrapper.is_usable = lambda self: is_open(self.connection)  # as in the backends that have a server
    with Member(dev=True, data_dir="threads") as member:
        take_drops_only_broken_connections(Queue(member, "take"))
        worker_follows_the_settings(Queue(member, "worker"), database)
        ticks = SimpleQueue()
        member.every(0.1, name="report")(lambda tick: ticks.put(query(hang_up=True)))
        assert all(ticks.get() for _ in range(2))
    asyncio.run(tasks_have_their_own_connections())


def take_drops_only_broken_connections(queue):
    from django.db import Error, connection, transaction

    def job():
        queue.put(None, timeout=T)
        with queue.take(T):
            return query()

    own = query()
    assert job() is own
    own.close()
    assert job() is None
    assert job() not in (None, own)
    with suppress(Error), transaction.atomic():
        query(hang_up=True)
        assert [job(), job()] == [None, None]
        assert not connection.closed_in_transaction


def worker_follows_the_settings(queue, database):
    used = []

    def jobs(*hang_ups):
        used.clear()
        for hang_up in hang_ups:
            queue.put(hang_up, timeout=T)
        drain(queue)
        return used

    queue.worker(concurrency=1)(lambda job: used.append(query(job.value)))
    _, second = jobs(True, False)
    assert second and not is_open(second)
    database.update(CONN_MAX_AGE=None, CONN_HEALTH_CHECKS=True)
    first, second, third = jobs(False, True, False)
    assert first is second
    assert third and is_open(third)


async def tasks_have_their_own_connections():
    from asgiref.sync import sync_to_async

    async_query = sync_to_async(query)
    both = asyncio.Barrier(2)
    used = []

    async def work(job):
        used.append(await async_query())
        await both.wait()

    async with AsyncMember(dev=True, data_dir="tasks") as member:
        queue = AsyncQueue(member, "mail")
        for _ in range(3):
            await queue.put(None, timeout=T)
        await async_query(hang_up=True)
        assert await async_query() is None
        async with queue.take(T):
            own = await async_query()
        queue.worker(concurrency=2)(work)
        await async_drain(queue)

        @member.every(0.1)
        async def report(tick):
            used.append(await async_query())

        while len(used) < 4:
            await asyncio.sleep(0.01)
        assert len({own, *used[:3]}) == 4
        assert is_open(own)
        assert not any(map(is_open, used[:3]))


if __name__ == "__main__":
    globals()[sys.argv[1]]()
