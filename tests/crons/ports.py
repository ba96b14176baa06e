"""What a scheduler depends on, with faults at chosen moments: the store, and the program's threads or tasks."""

from asyncio import CancelledError
from contextvars import copy_context
from functools import partial

from quorate.actors.errors import StoreFull
from quorate.client.store.calls import AsyncKeyValueCalls
from quorate.member.ticks.board import OFFERS, TOKEN
from quorate.raft.errors import NoEffect, OutcomeUnknown
from quorate.runtime.schedules import PREFIX
from quorate.transport_sim.workloads.member_ports import SimJobs

_SUBJECTS = {PREFIX: "progress", OFFERS: "offer", TOKEN: "token"}


class TappedCalls(AsyncKeyValueCalls):
    """Hands each request to `tap`, as its kind and a function that sends it."""

    def __init__(self, tap, dispatcher, loop):
        super().__init__(dispatcher, loop)
        self._tap = partial(tap, self)

    async def _command(self, command, timeout):
        kind = next((kind for key, kind in _SUBJECTS.items() if key in command), "lease")
        return await self._tap(kind, partial(super()._command, command, timeout))

    async def get(self, key, timeout):
        return await self._tap("get", partial(super().get, key, timeout))

    async def scan(self, prefix):
        return await self._tap("scan", partial(super().scan, prefix))

    async def watch(self, **what):
        return await self._tap("watch", partial(super().watch, **what))


# What may become of a request


async def served(loop, send):
    return await send()


async def refused(loop, send):
    raise NoEffect("refused")


async def overflowing(loop, send):
    raise StoreFull("full")


async def unanswered(loop, send):
    await send()
    raise OutcomeUnknown("unanswered")


def delayed(seconds, fate=served):
    async def delay(loop, send):
        await loop.sleep(seconds)
        return await fate(loop, send)

    return delay


class HostJobs(SimJobs):
    """Runs ticks as threads do, or, after `use_asyncio`, as tasks that can be cancelled.

    Attributes:
        start_s: how long a new one takes to start.
    """

    can_start_tasks = True
    start_s = 0

    def __init__(self, settings, loop):
        super().__init__(settings, loop)
        self.tasks = []

    def use_asyncio(self):
        self.cancellation = (CancelledError,)

    def start_task(self, name, task):
        self._loop.call_later(self.start_s, lambda: _Task(task(), self.tasks).step())

    def canceller(self):
        (current,) = (each for each in self.tasks if each.coroutine.cr_running)
        return partial(self._loop.call_soon, current.cancel) if self.cancellation else None

    async def attempt(self, job, argument):
        try:
            await job(argument)
        except (RuntimeError, ValueError) as error:
            return error
        return None


class _Task:
    def __init__(self, coroutine, tasks):
        self.coroutine = coroutine
        self._context = copy_context()
        self._wait = None
        self._tasks = tasks
        tasks.append(self)

    def step(self, error=None):
        try:
            self._wait = self._context.run(self.coroutine.throw if error else self.coroutine.send, error)
        except StopIteration, CancelledError:
            self._tasks.remove(self)
        else:
            self._wait.resume = self.step

    def cancel(self):
        if self in self._tasks:
            self._wait.resume = lambda: None
            self.step(CancelledError())
