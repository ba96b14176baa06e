"""Starts the queue workers of a member or a client, and drains them when it closes or the interpreter exits."""

from __future__ import annotations

import atexit
import zlib
from contextlib import suppress
from functools import partial
from weakref import WeakSet, WeakValueDictionary

from gevent import monkey

from quorate.actors.runtime.forks import this_process
from quorate.actors.runtime.guarded_loop import may_switch
from quorate.actors.runtime.loop import run
from quorate.client.dispatch.background import BackgroundDispatcher
from quorate.client.store.calls import AsyncKeyValueCalls
from quorate.recipes.callers import this_thread

from .claims import Policy
from .consumer import Consumer, Consumers
from .home import Home, Reply, ThreadReply
from .pool import Pool, holders_on
from .producer import Producer
from .watch import ReadyWatch

# Queues share this many watches. Members limit the number of watches, so there cannot be one for each queue. But a new
# job makes a watch repeat its query for all of its queues, so one is too few.
WATCHES = 16
POLL_S = 0.01
FLUSH_S = 5.0  # how long a stop waits for the cluster after the last job; it outlasts an election
HURRY_S = 1.0  # the same, once the stop has been interrupted


class Workforce:
    """The workers of all queues of one member or client. Any thread may use it."""

    def __init__(self, calls: AsyncKeyValueCalls) -> None:
        self._calls = calls
        self._batches_puts = isinstance(calls._dispatcher, BackgroundDispatcher) or calls.in_background() is None
        self._pools: list[Pool] = []
        self._shifts: dict[object, _Shift] = {}  # by process; a forked child must not collect its parent's

    @staticmethod
    def of(calls: AsyncKeyValueCalls) -> Workforce:
        workforce: Workforce = vars(calls._dispatcher).setdefault("workforce", Workforce(calls))  # atomic
        return workforce

    def consumer(self, policy: Policy) -> Consumer:
        """Return the consumer for a call of `take`, which counts as a use of the client."""
        self._calls._check_open()
        return self._shift().consumer(policy)

    def producer(self, name: str, limit: int, timeout: float) -> Producer | None:
        """Return what batches these puts; None if the client's requests do not pass through the home loop anyway."""
        if not self._batches_puts:
            return None
        self._calls._check_open()
        shift = self._shift()
        key = (name, limit, timeout)
        return shift.producers.get(key) or shift.producers.setdefault(key, Producer(shift.home, name, limit))

    def has_pool(self, name: str) -> bool:
        return any(pool.policy.name == name for pool in self._pools)

    def add(self, pool: Pool) -> None:
        self._pools.append(pool)
        if self._calls._dispatcher.may_run_workers():
            self._shift().start(pool)

    def start(self, name: str | None = None) -> None:
        """Start the pools that do not run yet, or that of one queue."""
        for pool in self._pools:
            if name in (None, pool.policy.name):
                self._shift().start(pool)

    def reopen(self) -> None:
        """Forget the last stop, because the member has started again."""
        shift = self._shifts.get(this_process())
        if shift is not None and shift.is_closed:
            del self._shifts[this_process()]
        if self._calls._dispatcher.may_run_workers():
            self.start()

    def stop(self) -> None:
        """Stop claiming jobs, and begin the grace period of those that run."""
        if (shift := self._shifts.get(this_process())) is not None:
            shift.stop(holders_on(self._calls.loop)[-1])

    async def join(self) -> None:
        """After `stop`, wait until the jobs are finished or returned."""
        if (shift := self._shifts.get(this_process())) is not None and shift.has_stop_begun:
            await shift.join(shift.home.new_reply())

    def resume(self) -> None:
        """Undo `stop`."""
        if (shift := self._shifts.get(this_process())) is not None:
            shift.resume()

    def pause(self) -> None:
        """Like `stop`, for a process that has been told to stop. Call this and the next five on the home loop."""
        if (shift := self._shifts.get(this_process())) is not None:
            shift.pause()

    def unpause(self) -> None:
        """Undo `pause`, unless `stop` has followed it."""
        if (shift := self._shifts.get(this_process())) is not None and not shift.has_stop_begun:
            shift.resume()

    @property
    def has_jobs(self) -> bool:
        return any(consumer.has_jobs for consumer in self._active())

    @property
    def has_pending_writes(self) -> bool:
        return any(consumer.has_pending_writes for consumer in self._active())

    @property
    def has_busy_pool(self) -> bool:
        """Whether a pool holds a job, or may be about to."""
        return any(each.policy.is_pool and (each.has_jobs or each.has_pending_writes) for each in self._active())

    @property
    def served_queues(self) -> list[str]:
        """The names of the queues whose pools are at work, and have not begun to stop."""
        return sorted(each.policy.name for each in self._active() if each.policy.is_pool and not each.group.is_stopping)

    def _active(self) -> list[Consumer]:
        shift = self._shifts.get(this_process())
        return [] if shift is None else shift.active

    def close(self) -> None:
        """After `join`, end the pools, and have `take` raise."""
        if (shift := self._shifts.get(this_process())) is not None:
            shift.close(self._calls._dispatcher.core.links.why_closed())

    def _shift(self) -> _Shift:
        process = this_process()
        return self._shifts.get(process) or self._shifts.setdefault(process, _Shift(self._calls))


class _Shift:
    """The workers in one process, from one start to the next."""

    def __init__(self, calls: AsyncKeyValueCalls) -> None:
        self.home = Home(calls)
        self.dispatcher = calls._dispatcher
        self.has_stop_begun = False
        self.is_closed = False
        self._group = Consumers(self.home, self.dispatcher.leaves_work_to_others)
        self._watches = [ReadyWatch(self.home) for _ in range(WATCHES)]
        self._consumers: WeakValueDictionary[Policy, Consumer] = WeakValueDictionary()
        self.producers: WeakValueDictionary[tuple[str, int, float], Producer] = WeakValueDictionary()
        self._started: dict[Pool, object] = {}
        if self.home.is_background:
            _open_shifts.add(self)

    def consumer(self, policy: Policy) -> Consumer:
        consumer = self._consumers.get(policy)
        if consumer is None:  # if two threads create one each, both work
            watch = self._watches[zlib.crc32(policy.name.encode()) % WATCHES]
            consumer = Consumer(self._group, watch, policy)
            self._consumers[policy] = consumer
        return consumer

    def start(self, pool: Pool) -> None:
        mark = object()
        if self._started.setdefault(pool, mark) is mark:  # atomic
            pool.start(self.consumer(pool.policy))

    def stop(self, caller: object) -> None:
        if not self.has_stop_begun:
            self.has_stop_begun = True
            self.home.call(partial(self._stop, caller))

    async def join(self, reply: Reply) -> None:
        if not (self._consumers or self._group.active):
            return  # this process only puts
        if not self.home.is_background and not (self._group.active and may_switch()):
            return  # there is nothing to wait for, or the caller is a signal handler that has interrupted the loop
        if monkey.is_module_patched("threading") and not may_switch():
            self.home.call(self._cut_off)  # no greenlet can finish its job while a signal handler waits
        self.home.call(partial(self.home.loop.spawn, partial(self._drain, reply)))
        grace_s = max((consumer.policy.grace for consumer in list(self._group.active)), default=0)
        try:
            await reply.wait(grace_s + FLUSH_S + HURRY_S)  # it times out only if the home loop is blocked
        except GeneratorExit:
            raise  # a coroutine that is being closed cannot wait
        except BaseException:  # such as a second Ctrl-C
            self.home.call(self._cut_off)
            await reply.wait(HURRY_S)
            raise

    def resume(self) -> None:
        self.has_stop_begun = False
        self.home.call(self._resume)

    def close(self, error: Exception) -> None:
        self.is_closed = True
        _open_shifts.discard(self)
        self.home.call(partial(self._close, error))

    # On the home loop

    @property
    def active(self) -> list[Consumer]:
        return list(self._group.active)

    def pause(self) -> None:
        if not self._group.is_stopping:
            self._stop(None)

    def _stop(self, caller: object) -> None:
        self._group.is_stopping = True
        for consumer in self._group.active:
            consumer.stop(caller)

    def _resume(self) -> None:
        self._group.is_stopping = False
        for consumer in self._group.active:
            consumer.wake()

    def _cut_off(self) -> None:
        for consumer in self._group.active:
            consumer.stop(None, grace_s=0)

    async def _drain(self, reply: Reply) -> None:
        while any(consumer.has_jobs for consumer in self._group.active):
            await self.home.loop.sleep(POLL_S)
        until_s = self.home.now_s() + FLUSH_S
        while any(consumer.has_pending_writes for consumer in self._group.active) and self.home.now_s() < until_s:
            await self.home.loop.sleep(POLL_S)
        reply.send()

    def _close(self, error: Exception) -> None:
        self._group.closing_error = error
        for consumer in self._group.active:
            consumer.wake()


_open_shifts: WeakSet[_Shift] = WeakSet()


@atexit.register
def drain_at_exit() -> None:
    """Drain before `logging` shuts down. Nothing is closed, so daemon threads wait in `take` instead of raising."""
    shifts = [shift for shift in list(_open_shifts) if not shift.home.is_inherited]
    for shift in shifts:
        shift.dispatcher.begin_exit()
        shift.stop(this_thread())  # an event loop in this thread will not run its jobs any more
    for shift in shifts:
        with suppress(KeyboardInterrupt, SystemExit):
            run(shift.join(ThreadReply()))
