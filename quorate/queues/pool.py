"""The threads or tasks that run a function declared with `Queue.worker`."""

from __future__ import annotations

import threading
from collections.abc import Callable
from contextvars import copy_context
from functools import partial
from typing import Any

from gevent import get_hub

from quorate.actors.arguments import check_has_run
from quorate.actors.log import logger
from quorate.actors.runtime import background
from quorate.actors.runtime.default_loop import GEVENT
from quorate.actors.runtime.loop import Loop, run
from quorate.actors.runtime.tasks import CoroutineTasks
from quorate.actors.tracing.client import leave_trace
from quorate.raft.errors import QuorateError
from quorate.recipes.callers import this_task, this_thread
from quorate.typed.kinds import Kind

from . import failures, hooks
from .claims import Policy
from .consumer import Consumer
from .errors import JobLost
from .relay import Relay
from .tracing import QueueTracing
from .worker import Job, Worker, is_stop_request


def is_asyncio(loop: Loop) -> bool:
    """Whether a loop is neither gevent's nor the simulator's."""
    return loop is not GEVENT and not isinstance(loop, CoroutineTasks)


def holders_on(loop: Loop) -> tuple[object, ...]:
    """Return what identifies the caller as the holder of a job: its thread and, on asyncio, its task.

    The last item is the one that blocks if the caller waits for a stop, and so cannot finish a job meanwhile.
    """
    if loop is GEVENT:
        return (this_thread(),)
    return (this_thread(), this_task()) if is_asyncio(loop) else (object(),)


class Pool:
    """A function, and how many jobs it may run at once. Each job gets its own copy of the context variables."""

    def __init__(
        self,
        function: Callable[[Job[Any]], Any],
        concurrency: int,
        policy: Policy,
        kind: Kind,
        loop: Loop,
        tracing: QueueTracing,
    ) -> None:
        self.policy = policy
        self._function = function
        self._concurrency = concurrency
        self._kind = kind
        self._loop = loop
        self._tracing = tracing
        self._is_asyncio = is_asyncio(loop)

    def start(self, consumer: Consumer) -> None:
        """Start the workers, which end when their member or client closes."""
        has_threads = self._loop is GEVENT and consumer.home.is_background
        work = partial(self._work, consumer, Relay() if has_threads else None)
        for _ in range(self._concurrency):
            if has_threads:
                name = f"quorate worker {self.policy.name}"
                threading.Thread(target=lambda: run(work()), name=name, daemon=True).start()
            else:
                self._loop.from_threads()(partial(self._loop.spawn, work))

    async def _work(self, consumer: Consumer, relay: Relay | None) -> None:
        leave_trace()  # a request may have started the member
        worker = Worker(consumer, self._kind, holders_on(self._loop), relay)
        while not consumer.home.is_inherited:
            try:
                job = await worker.take(None)
            except QuorateError:
                return
            began_s = consumer.home.now_s()
            try:
                error = await self._run(job)
            except BaseException as interruption:  # the program is ending
                worker.give_back(job)
                if self._loop is not GEVENT:
                    raise
                get_hub().handle_system_error(type(interruption), interruption)  # raises it in the main greenlet
                continue
            job._keepalive.took_s = consumer.home.now_s() - began_s
            # A member logs its own failure. A traceback from each job whose call it has failed would bury the cause.
            was_cut_off = consumer.home.has_failed or (consumer.group.is_stopping and job._keepalive.is_lost)
            self._submit(worker, job, error, was_cut_off=was_cut_off)
            del job, error  # the next job may be long in coming

    def _submit(self, worker: Worker, job: Job[Any], error: BaseException | None, *, was_cut_off: bool) -> None:
        if error is not None and not was_cut_off:
            attempt = f"attempt {job.attempt} of {self.policy.attempts}"
            what = f"job {job.id} of the queue {self.policy.name!r}"
            failures.report(f"{what} raised {failures.one_line(error)} in {attempt}", error)
        try:
            worker.submit(job, error)
        except JobLost as lost:
            if not was_cut_off:
                logger.warning("{}", lost)

    async def _run(self, job: Job[Any]) -> BaseException | None:
        """Run a job in a context of its own, and return what it has raised."""
        if self._loop is GEVENT:
            return copy_context().run(run, self._attempt(job))
        errors: list[BaseException | None] = []
        has_ended = self._loop.event()

        async def attempt() -> None:
            claim = job._keepalive
            claim.holders = holders_on(self._loop)
            if self._is_asyncio:
                claim.on_cutoff = partial(self._loop.from_threads(), cancel)
            errors.append(None if claim.lose_if_overdue() else await self._attempt(job))
            has_ended.set()

        cancel = self._loop.spawn(attempt)
        await self._loop.wait(has_ended, None)
        return errors.pop()

    async def _attempt(self, job: Job[Any]) -> BaseException | None:
        try:
            with self._tracing.attempt(job):
                try:
                    await hooks.before(job, is_async=self._is_asyncio)
                    result = self._function(job)
                    if self._loop is not GEVENT:
                        await result
                    else:
                        check_has_run(result, "AsyncQueue")
                finally:
                    await hooks.after(job, is_async=self._is_asyncio)
        except BaseException as error:  # including SystemExit and gevent.Timeout
            if self._is_for_program(error):
                raise
            return error
        return None

    def _is_for_program(self, error: BaseException) -> bool:
        """Whether an error, such as Ctrl-C, is meant for the whole program, and only happened to interrupt this job."""
        if self._loop is GEVENT:
            return is_stop_request(error) and background.waits_by_gevent()
        return is_stop_request(error) or isinstance(error, GeneratorExit)
