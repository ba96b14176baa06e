"""Producers and workers of the shipped `AsyncQueue`, which are also cancelled at any wait (Q1 to Q3, Q5)."""

import json
import types
from asyncio import CancelledError
from collections import Counter, defaultdict
from contextlib import suppress
from functools import partial
from itertools import count, pairwise
from random import Random
from unittest.mock import patch

from quorate import AsyncQueue, JobLost, NoEffect, QuorateError
from quorate.queues import stored
from quorate.queues.claims import FREE_CRASHES
from quorate.queues.workforce import FLUSH_S
from quorate.raft.machines.kv_queues import ABANDONED, _Queue
from quorate.transport_sim.workloads.member_ports import JobFailed
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.exemptions import Exemption
from quorate.typed.packing import unpack
from tests.service.workload import Step, Workload

PREFIX = b"quorate/queues/q/"
PRIORITIES = (0, 0, -100, 0, 1, 0, 100)
JOBS_S = (0, 0.02, 0.3, 1.5)
SHORT_JOBS_S = (0, 0.001) * 8 + JOBS_S  # with bursts of puts, these make pools prefetch
BURST = 8
SEGMENT_BYTES = 32_768  # a sixth is guaranteed to one entry, and a put may include the queue's reserve of 4 KiB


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


def is_lost(job):
    """Return what `job.lost` would, but without the job having seen it."""
    return job._keepalive.is_lost or job._keepalive.is_overdue


def seed_queues(service):
    service.enter_context(patch.object(stored, "random", Random(service.rng.fork("ids").unit())))


def items_under(host, path):
    prefix = PREFIX + path.encode()
    items = host.machine.store.items()
    return {key.removeprefix(prefix).decode(): value for key, value in items if key.startswith(prefix)}


def keys_under(host, path):
    return set(items_under(host, path))


def changes_after(store, job):
    """Return the revision, key and value of each change to a job's keys since this claim."""
    if store.history.first > job.token:
        raise InvariantError("C7", f"a short run has compacted the changes since the claim of {job}")
    changes = store.history.matching(PREFIX, True, job.token + 1)
    return [(revision, key, value) for revision, key, value, *_ in changes if job.id.encode() in key]


class Queues(Workload):
    """Each job's value is a number of its own, by which the attributes know it."""

    @classmethod
    def prepare(cls, plan, rng):
        plan.min_segment_bytes = SEGMENT_BYTES

    def __init__(self, service):
        super().__init__(service)
        self._rng = rng = service.rng.fork("queues")
        self._attempts = rng.pick((1, 2, 4))
        self._limit = rng.pick((3, 12, 1000))
        self._ttl = rng.pick((0.5, 1, 3))
        self._grace = rng.pick((0, 0.1, 0.6))
        self._has_bursts = rng.happens(0.3)
        self._freezes_batch = False  # whether the next process that begins a prefetched job is frozen
        self._numbers = count()
        self._queues = {}
        self._putting = []
        self._ids = {}
        self._due_s = {}
        self._refused = set()
        self._keys = {}
        self._priorities = {}
        self._answers = {}  # the ids that puts with a key have returned, which may be those of other jobs
        self._cancels = {}  # by id: whether a cancellation has succeeded, or None if that is unknown
        self._taken = defaultdict(list)
        self._claims = defaultdict(set)  # the tokens of each id
        self._running = {}
        self._succeeded, self._done = set(), set()  # the tokens of attempts that may have been, or were, marked done
        self._late = set()  # the tokens of attempts that have ended after their lease
        self._stopped = []  # a job that ran as a stop began, the revision at its end, and whether the job outlasted it
        self._revision = 0  # the highest that any member has reached
        seed_queues(service)
        self._observe_claims()

    def begin(self, worker):
        if not worker.is_open:
            return
        settings = {"attempts": self._attempts, "limit": self._limit, "ttl": self._ttl, "grace": self._grace}
        queue = AsyncQueue(worker.calls, "q", int, backoff=0.1, **settings)
        self._queues[worker] = queue
        self._observe_stop(worker, worker.calls._dispatcher.workforce)
        worker.loop.spawn(partial(self._produce, worker, queue))
        concurrency = self._rng.pick((1, 1, 3))
        if self._rng.happens(0.9 if self._has_bursts else 0.5):
            queue.worker(concurrency)(partial(self._work, worker))
        else:
            for _ in range(concurrency):
                worker.loop.spawn(partial(self._consume, worker, queue))

    def steps(self):
        return [Step("rolling-restart", self._recycle)] if self.service.plan.max_workers > 1 else []

    def _recycle(self):
        """Close a process that runs a job, if its host has another like it."""
        for worker, _ in self._running.values():
            alike = [each for each in worker.site.workers if each.is_open and each.edition == worker.edition]
            if worker.is_open and len(alike) > 1:
                worker.close()
                return

    def before_step(self):
        for worker, queue in self._queues.items():
            if worker.is_open:
                worker.loop.spawn(partial(self._produce_one, worker, queue))
        for worker, _ in self._running.values():
            if worker.is_open and not self.service.plan.is_gentle and self._freezes():
                worker.freeze()
        self._freezes_batch = self._has_bursts and not self.service.plan.is_gentle and self._freezes()

    def _freezes(self):
        return "pause" in self.service.plan.kinds and self.service.step_rng.strikes("freeze", 0.5)

    # Checks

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
        numbers = {id: number for number, id in self._ids.items()}
        for number, id in self._answers.items():
            if self._keys[numbers.setdefault(id, number)] != self._keys[number] or self._ids.get(number, id) != id:
                raise InvariantError("Q1", f"the put of job {number} has returned a wrong id")
            self.service.seen["puts that found their key"] += numbers[id] != number
        for id, number in numbers.items():
            self._check_job(number, id, id in dead)
        for job, revision, was_cut_off in self._stopped:
            self._check_stop(job, changes_after(leader.machine.store, job), revision, was_cut_off)

    def _check_job(self, number, id, is_dead):
        runs = sorted(self._taken[number], key=lambda run: run[1].token)
        tokens = [job.token for _, job in runs]
        if number in self._refused:
            raise InvariantError("Q1", f"job {number} ran although its put was refused")
        is_cancelled = self._cancels.get(id, False)
        if self._done.intersection(tokens if is_dead or is_cancelled else tokens[:-1]):
            raise InvariantError("Q2", f"job {number} lived on after it was marked done")
        if is_dead and is_cancelled:
            raise InvariantError("Q1", f"job {number} lived on after it was cancelled")
        if not is_dead and is_cancelled is False and not self._succeeded.intersection(tokens[-1:]):
            raise InvariantError("Q3", f"job {number} is neither done nor dead")
        self.service.seen["results that count after the lease"] += bool(self._late & self._done & set(tokens))
        attempts = [job.attempt for _, job in runs]
        repeats = sum(
            job.attempt == again.attempt and not worker.is_closing for (worker, job), (_, again) in pairwise(runs)
        )
        if (
            attempts != sorted(attempts)
            or not set(attempts) <= set(range(1, self._attempts + 1))
            or repeats > FREE_CRASHES
        ):
            raise InvariantError("Q3", f"job {number} had the attempts {attempts}")
        self.service.seen["crashes that used no attempt"] += repeats
        for _, job in runs:
            claim = job._keepalive
            if claim.is_prefetched and claim.tally.failures + claim.tally.crashes:
                raise InvariantError("Q3", f"{job} was prefetched, although it has {claim.tally}")
            self.service.seen["prefetched jobs that began"] += claim.is_prefetched
        self.service.seen["claims that did not begin"] += len(self._claims[id] - {job.token for _, job in runs})

    def _check_stop(self, job, changes, end_revision, was_cut_off):
        """By the end of a stop, a job is gone or has its attempt back, unless another claim has come first."""
        changes = [(key, value) for revision, key, value in changes if revision <= end_revision]
        if was_cut_off and not any(key.endswith(b"/lease") for key, _ in changes):
            raise InvariantError("Q5", f"{job} is still held after the stop of its process")
        records = [json.loads(value) for key, value in changes if value and not key.endswith(b"/lease")]
        own = f"{job._keepalive.ticket:016x}"
        records = [each for each in records if each[4] != own or each[3] < job._keepalive.starts]  # not as it began
        if not records and not any(b"/values/" in key for key, _ in changes):
            raise InvariantError("Q5", f"the stop of its process has left {job} to its lease")
        for _, _, _, attempts, worker, error, *_ in records:
            if (worker and attempts >= job._keepalive.starts) or error == ABANDONED.decode():
                break
            if attempts != job._keepalive.starts - 1:
                raise InvariantError("Q5", f"the stop of its process has used an attempt of {job}")
            self.service.seen["attempts refunded"] += 1

    def _check_store(self, host):
        if len(keys_under(host, "values/")) > self._limit:
            raise InvariantError("Q1", "the queue exceeds its limit")
        dead = keys_under(host, "dead/")
        slots = [value.decode().split("/") for value in items_under(host, "slots/").values() if value]
        live = [key for head, key in slots if key and head.split(",")[0] not in dead]
        if len(live) != len(set(live)):
            raise InvariantError("Q1", f"the waiting and running jobs have the keys {live}")
        jobs = items_under(host, "jobs/")
        states = Counter(
            "ready" if f"{key}/lease" not in jobs else "running" if json.loads(value)[4] else "delayed"
            for key, value in jobs.items()
            if not key.endswith("/lease")
        )
        for _, *counts, _ in host.machine.store.queue_counts():
            if counts != [states["ready"], states["delayed"], states["running"], len(dead)]:
                raise InvariantError("Q4", f"the store counts {counts}, but has {states} and {len(dead)} dead")

    def _observe_claims(self):
        claim = _Queue._claim

        def observed_claim(queue, key, record, worker, ttl_ms):
            if key.startswith(PREFIX):
                self._check_priority(dict(queue._store.items()), key)
            claimed = claim(queue, key, record, worker, ttl_ms)
            self._claims[record.id.decode()].add(queue._store.revision)
            return claimed

        self.service.enter_context(patch.object(_Queue, "_claim", observed_claim))

    def _check_priority(self, items, claimed):
        """Compare the priorities that the producers gave to the ready jobs, whatever a replica has stored."""
        ready = {
            key: self._priorities[unpack(items[PREFIX + b"values/" + key.rpartition(b"/")[2]])]
            for key in items
            if key.startswith(PREFIX + b"jobs/") and not key.endswith(b"/lease") and key + b"/lease" not in items
        }
        if claimed not in ready or ready[claimed] < max(ready.values()):
            self._violate("Q1", f"{claimed} is claimed, but the ready jobs have the priorities {ready}")
        self.service.seen["claims among several priorities"] += len(set(ready.values())) > 1

    def _observe_stop(self, worker, workforce):
        """Note the jobs of a stop that the cluster has answered in time."""
        stop, join, begun = workforce.stop, workforce.join, []

        def observed_stop():
            begun.append((self.service.now_s(), [job for each, job in self._running.values() if each is worker]))
            stop()

        async def observed_join():
            await join()
            began_s, jobs = begun[0]
            if any(job.token in self._running and not is_lost(job) for job in jobs):
                self._violate("Q5", f"{worker} has stopped, but a job is not lost")
            if self.service.now_s() - began_s < FLUSH_S and not worker.process.failure:
                self._stopped += [(job, self._revision, job.token in self._running) for job in jobs]

        workforce.stop, workforce.join = observed_stop, observed_join

    def after_batch(self, site):
        if not site.host.is_witness:
            self._revision = max(self._revision, site.host.machine.store.revision)

    def _violate(self, promise, message):
        """Raise from the scheduler, since a worker would take the error for its job's."""

        def fail():
            raise InvariantError(promise, message)

        self.service.scheduler.next(fail)

    # Programs

    async def _produce(self, worker, queue):
        while worker.is_open and not self.service.is_ending:
            for _ in range(BURST if self._has_bursts and self._rng.happens(0.3) else 0):
                worker.loop.spawn(partial(self._produce_one, worker, queue))
            await self._produce_one(worker, queue)
            await worker.loop.sleep(0.4 * worker.rng.unit() * len(self.service.workers))

    async def _produce_one(self, worker, queue):
        if not worker.rng.acts("command"):
            return
        self._putting.append(worker)
        await self._call("put", self._put(queue, next(self._numbers)))
        self._putting.remove(worker)
        if (leader := self.service.cluster.leader()) and not leader.is_witness:
            self._check_store(leader)

    async def _consume(self, worker, queue):
        while worker.is_alive and not (worker.is_closing or worker.process.is_over):  # its owner's failure may pass
            await self._call("take", self._take(worker, queue))
            await worker.loop.sleep(self._rng.pick((0.001, 0.1)))

    async def _call(self, name, coroutine):
        step = self._rng.between(1, 5) if self._rng.happens(0.15) else None
        try:
            with suppress(JobFailed):
                await cancelled_at(step, coroutine, self._rng.happens(0.5))
        except (QuorateError, CancelledError) as error:
            self.service.seen[f"{name} raises {type(error).__name__}"] += 1

    async def _put(self, queue, number):
        delay = self._rng.pick((0, 0, 0, 0.2, 1))
        key = self._keys[number] = self._rng.pick((None, None, None, "a", "a", "b"))
        self._due_s[number] = self._latest_log_time_s() + 0.95 * delay  # the hosts' clocks drift
        priority = self._priorities[number] = PRIORITIES[number % len(PRIORITIES)]
        timeout = self._rng.pick((0.1, 1 if key else 5))
        try:
            id = await queue.put(number, delay=delay, key=key, priority=priority, timeout=timeout)
        except NoEffect:
            self._refused.add(number)
            raise
        if key:
            self._answers[number] = id
            return
        self._identify(number, id)
        if self._rng.happens(0.15):
            self._cancels[id] = None
            self._cancels[id] = await queue.cancel(id, timeout=1)
            self.service.seen[f"cancel returns {self._cancels[id]}"] += 1
            if self._cancels[id] and self._is_held(id):
                self._violate("Q2", f"job {number} was cancelled while it ran")

    async def _take(self, worker, queue):
        try:
            async with queue.take(self._rng.pick((None, None, 0, 0.3))) as job:
                await self._work(worker, job)
        except JobLost:
            self._succeeded.discard(job.token)
            raise
        self._done.add(job.token)

    async def _work(self, worker, job):
        self._identify(job.value, job.id)
        if self._latest_log_time_s() < self._due_s[job.value]:
            self._violate("Q1", f"{job} is early")
        if self._cancels.get(job.id):
            self._violate("Q1", f"{job} runs although it was cancelled")
        if self._is_held(job.id):
            self._violate("Q2", f"{worker} gets {job}, which another worker holds")
        if any(
            each is worker and other.id == job.id and not other._keepalive.is_stopping
            for each, other in self._running.values()
        ):
            self._violate("Q2", f"{worker} begins {job} beside itself")
        self._taken[job.value].append((worker, job))
        self._running[job.token] = worker, job
        try:
            worker.reach("job")
            if job._keepalive.is_prefetched and self._freezes_batch and not self.service.is_ending:
                self._freezes_batch = False
                worker.freeze(2 * self._ttl)  # others then get the rest of its batch
            jobs_s = SHORT_JOBS_S if self._has_bursts else JOBS_S
            await worker.loop.sleep(0 if self.service.is_ending else self._rng.pick(jobs_s))
        finally:
            del self._running[job.token]
        if self._rng.happens(0.05 if self._has_bursts else 0.2):
            raise JobFailed
        if job.value % 2 and job.lost:
            return  # it has stopped early; the other jobs never ask
        self._succeeded.add(job.token)
        self.service.seen["jobs done"] += 1
        if job._keepalive.is_overdue:
            self._late.add(job.token)

    def _jumps_s(self, since_s=0):
        """Return how far leaders' clocks have jumped forward, which shortens delays and leases in true time."""
        jumps = [jump for site in self.service.sites.values() for jump in site.host.forward_jumps]
        return sum(by_us for at_us, by_us, has_led in jumps if has_led and at_us >= since_s * 1e6) / 1e6

    def _latest_log_time_s(self):
        return self.service.now_s() + self._jumps_s()

    def _is_held(self, id):
        if Exemption.WILD_CLOCK.covers(self._jumps_s(since_s=self.service.now_s() - 2 * self._ttl)):
            return False
        return any(job.id == id and not is_lost(job) for _, job in self._running.values())

    def _identify(self, number, id):
        if self._ids.setdefault(number, id) != id:
            self._violate("Q1", f"job {number} was added twice")
