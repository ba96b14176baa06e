"""Producers and workers of the shipped `AsyncQueue`, which are also cancelled at any wait (Q1 to Q3)."""

import types
from asyncio import CancelledError
from collections import defaultdict
from contextlib import suppress
from functools import partial
from itertools import count
from random import Random
from unittest.mock import patch

from quorate import AsyncQueue, JobLost, NoEffect, QuorateError
from quorate.queues import stored
from quorate.transport_sim.service.workload import Workload
from quorate.transport_sim.workloads.member_ports import JobFailed
from quorate.transport_sim.world.checker_state import InvariantError


@types.coroutine
def cancelled_at(step, coroutine, is_late):
    """Await a coroutine, and cancel it as asyncio would: when its wait number `step` begins or, if late, ends."""
    try:
        for waits in count():
            wait = coroutine.throw(CancelledError()) if waits == step else coroutine.send(None)
            if is_late or waits + 1 != step:
                yield wait
    except StopIteration as end:
        return end.value
    finally:
        coroutine.close()


def seed_queues(service):
    service.enter_context(patch.object(stored, "random", Random(service.rng.fork("ids").unit())))


def keys_under(host, path):
    prefix = f"quorate/queues/q/{path}".encode()
    return {key.removeprefix(prefix).decode() for key, _ in host.machine.store.items() if key.startswith(prefix)}


class Queues(Workload):
    """Each job's value is a number of its own, by which the attributes know it."""

    def __init__(self, service):
        super().__init__(service)
        self._rng = rng = service.rng.fork("queues")
        self._attempts = rng.pick((1, 2, 4))
        self._limit = rng.pick((3, 12, 1000))
        self._ttl = rng.pick((0.5, 1, 3))
        self._numbers = count()
        self._queues = {}
        self._putting = []
        self._ids = {}
        self._due_s = {}
        self._refused = set()
        self._taken = defaultdict(list)
        self._running = {}
        self._succeeded, self._done = set(), set()  # the tokens of attempts that may have been, or were, marked done
        seed_queues(service)
        service.enter_context(patch.object(stored, "HELD_PAGE", rng.pick((3, stored.HELD_PAGE))))

    def begin(self, worker):
        settings = {"attempts": self._attempts, "limit": self._limit, "ttl": self._ttl, "backoff": 0.1}
        queue = AsyncQueue(worker.calls, "q", int, **settings)
        self._queues[worker] = queue
        worker.loop.spawn(partial(self._produce, worker, queue))
        for _ in range(self._rng.pick((1, 1, 2))):
            worker.loop.spawn(partial(self._consume, worker, queue))

    def before_step(self):
        for worker, queue in self._queues.items():
            if worker.is_open:
                worker.loop.spawn(partial(self._produce_one, worker, queue))
        for worker, _ in self._running.values():
            if worker.is_open and not self.service.plan.is_gentle and self._freezes():
                worker.freeze()

    def _freezes(self):
        return "pause" in self.service.plan.kinds and self.service.step_rng.strikes("freeze", 0.5)

    def why_not_done(self):
        if (leader := self.service.cluster.leader()) is None or any(each.is_alive for each in self._putting):
            return "there is no leader, or a put has not returned"
        return [f"the queue still has {key}" for key in sorted(keys_under(leader, "jobs/"))]

    def check(self):
        leader = self.service.cluster.leader()
        dead = keys_under(leader, "dead/")
        self.service.seen["dead letters"] += len(dead)
        if keys_under(leader, "values/") != dead or len(keys_under(leader, "slots/")) != len(dead):
            raise InvariantError("Q1", "the values or the slots are not those of the dead letters")
        for number, id in self._ids.items():
            jobs = sorted(self._taken[number], key=lambda job: job.token)
            tokens = [job.token for job in jobs]
            attempts = [job.attempt for job in jobs]
            if number in self._refused:
                raise InvariantError("Q1", f"job {number} ran although its put was refused")
            if self._done.intersection(tokens if id in dead else tokens[:-1]):
                raise InvariantError("Q2", f"job {number} lived on after it was marked done")
            if id not in dead and not self._succeeded.intersection(tokens[-1:]):
                raise InvariantError("Q3", f"job {number} is neither done nor dead")
            if attempts != sorted(set(attempts)) or max(attempts, default=0) > self._attempts:
                raise InvariantError("Q3", f"job {number} had the attempts {attempts}")

    async def _produce(self, worker, queue):
        while worker.is_open and not self.service.is_ending:
            await self._produce_one(worker, queue)
            await worker.loop.sleep(0.4 * worker.rng.unit() * len(self.service.workers))

    async def _produce_one(self, worker, queue):
        if not worker.rng.acts("command"):
            return
        self._putting.append(worker)
        await self._call("put", self._put(queue, next(self._numbers)))
        self._putting.remove(worker)
        if (leader := self.service.cluster.leader()) and len(keys_under(leader, "values/")) > self._limit:
            raise InvariantError("Q1", "the queue exceeds its limit")

    async def _consume(self, worker, queue):
        while worker.is_open:
            await self._call("take", self._take(worker, queue))
            await worker.loop.sleep(self._rng.pick((0.001, 0.1)))

    async def _call(self, name, coroutine):
        step = self._rng.between(1, 20) if self._rng.happens(0.15) else None
        try:
            with suppress(JobFailed):
                await cancelled_at(step, coroutine, self._rng.happens(0.5))
        except (QuorateError, CancelledError) as error:
            self.service.seen[f"{name} raises {type(error).__name__}"] += 1

    async def _put(self, queue, number):
        delay = self._rng.pick((0, 0, 0, 0.2, 1))
        self._due_s[number] = self.service.now_s() + 0.95 * delay  # the hosts' clocks drift
        try:
            self._identify(number, await queue.put(number, delay=delay, timeout=self._rng.pick((0.1, 5))))
        except NoEffect:
            self._refused.add(number)
            raise

    async def _take(self, worker, queue):
        try:
            async with queue.take(self._rng.pick((None, None, 0, 0.3))) as job:
                await self._work(worker, job)
                if not job.lost:  # otherwise it has stopped early
                    self._succeeded.add(job.token)
        except JobLost:
            self._succeeded.discard(job.token)
            raise
        self._done.add(job.token)
        self.service.seen["jobs done"] += 1

    async def _work(self, worker, job):
        self._identify(job.value, job.id)
        if self.service.now_s() < self._due_s[job.value]:
            raise InvariantError("Q1", f"{job} is early")
        if any(other.id == job.id and not other.lost for _, other in self._running.values()):
            raise InvariantError("Q2", f"{worker} gets {job}, which another worker holds")
        self._taken[job.value].append(job)
        self._running[job.token] = worker, job
        try:
            worker.reach("job")
            await worker.loop.sleep(0 if self.service.is_ending else self._rng.pick((0, 0.02, 0.3, 1.5)))
        finally:
            del self._running[job.token]
        if self._rng.happens(0.2):
            raise JobFailed

    def _identify(self, number, id):
        if self._ids.setdefault(number, id) != id:
            raise InvariantError("Q1", f"job {number} was added twice")
