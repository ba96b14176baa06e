"""Where the tasks of one queue are in the store.

Until a task has succeeded, its status is derived from its job: the task is running while the job has a lease, and has
failed if the job is a dead letter. So enqueuing is a single write, and nothing has to be repaired after a crash.

Workers write their progress and the result to a separate key. The store may evict that key, so results take no space
from the queue.

A task that waits for a commit gets its id before it has a job. Its nonce becomes the job's `key`, by which the queue
finds the job while it waits or runs. After that, a link beside the result leads from the nonce to the job's id.
"""

from __future__ import annotations

import time
from contextlib import suppress

from quorate.actors.client.deadline import Deadline
from quorate.actors.errors import Unavailable
from quorate.actors.log import logger
from quorate.actors.runtime.loop import run
from quorate.client.store.transactions import Transaction
from quorate.django.process import call_timeout_s, get_member
from quorate.member.fail_fast import FailFastCalls
from quorate.queues import operations, stored
from quorate.queues.errors import JobLost
from quorate.queues.queue import WORKER_ATTEMPTS, Queue
from quorate.queues.worker import Job
from quorate.raft.errors import OutcomeUnknown, Overloaded, QuorateError
from quorate.raft.machines.kv_commands import EVICTABLE_ROOT
from quorate.typed.packing import unpack

from . import failed
from .framework import TaskResultStatus
from .ids import NO_JOB, ResultId, label_of
from .options import DAY_S, MAX_SECONDS, Options
from .record import Record

RESULTS = EVICTABLE_ROOT + b"tasks/"
TIMEOUT_S = 5.0
RETRY_S = 0.2
PUT_TIMEOUT_S = 5.0
UNSERVED_S = 60  # how long tasks may wait in an idle queue before a warning, and the time between warnings


class StoredTasks:
    """One queue of one back end. Creating it sends nothing, and threads may share it."""

    def __init__(self, alias: str, label: str, options: Options) -> None:
        self.label = label
        self.name = f"tasks.{label_of(alias)}.{label}"
        self._member = get_member()
        attempts = WORKER_ATTEMPTS + 1  # the last one only records the failure
        self.queue = Queue(self._member, self.name, bytes, attempts=attempts, grace=options.grace, limit=options.limit)
        self._jobs = stored.StoredJobs(self._member._async, self.name)
        self._result_ttl = options.result_ttl
        self._limit = options.limit
        self._next_check_s = 0.0

    def id_of(self, job_id: str, record: Record) -> str:
        """Return the id of a task's result."""
        return str(ResultId(NO_JOB if record.is_found_by_nonce else job_id, record.nonce, self.label))

    def put(self, record: Record, delay_s: float) -> str:
        """Add a task, and return the id of its job."""
        key = record.nonce if record.is_found_by_nonce else None
        timeout_s = run(FailFastCalls(self._member._async).until_leader(call_timeout_s(PUT_TIMEOUT_S)))
        job_id = self.queue.put(record.encode(), delay=delay_s, key=key, priority=record.priority, timeout=timeout_s)
        if key is not None:
            # Workers write the link too. But the job may end before one has started it, or with one of release 0.4.
            ttl = min(delay_s + DAY_S + self._result_ttl, MAX_SECONDS)
            with suppress(QuorateError):  # the task has been enqueued
                self._member.put(self._link_key(key), job_id, ttl=ttl, timeout=1.0)
        return job_id

    def job_of(self, id: ResultId) -> str | None:
        """Return the id of a result's job; None if a task that `is_found_by_nonce` is unknown."""
        if id.job != NO_JOB:
            return id.job
        link = self._link_key(id.nonce)
        # The link again at the end, because a worker may have written it, and finished the job, in between.
        job_id = self._member.get(link) or self._job_with_key(id.nonce) or self._member.get(link)
        return None if job_id is None else job_id.decode()

    def saved(self, job_id: str) -> Record | None:
        """Return what a worker has last saved about a task."""
        data = self._member.get(self._result_key(job_id))
        return None if data is None else Record.decode(data)

    def save(self, job: Job[bytes], record: Record) -> None:
        """Store a task's progress, or raise `JobLost` if another worker has taken its job."""
        record.ticket = f"{job._keepalive.ticket:016x}"
        while True:
            try:
                if self._save_under_lease(job.id, record) or self._save_after_lease(job.id, record):
                    return
                raise JobLost(self.name, job.id)
            except Unavailable, OutcomeUnknown, Overloaded:
                # Retry only a final result, since giving that up would run the task again. The record of a start is not
                # retried, because a late duplicate could overwrite the result.
                if job._keepalive.is_lost or not record.finished_at:
                    raise
            time.sleep(RETRY_S)

    def keep_as_failed(self, job: Job[bytes], verdict: str) -> None:
        """Have the job of a failed task become a dead letter as it returns."""
        if self._limit == 1:
            return  # it would block the queue
        job._keepalive.verdict = verdict
        with suppress(QuorateError):  # the next failure makes up for it
            failed.make_room(self._member, self.name, self._limit, len(job.value))

    def current(self, job_id: str) -> Record | None:
        """Return the state of a task; None if it never existed, or its result is gone."""
        saved = self.saved(job_id)
        if saved is not None and saved.status == TaskResultStatus.SUCCESSFUL:
            return saved
        ticket = self._member.get(self._lease_key(job_id))
        dead = run(self._jobs.find_dead(job_id, TIMEOUT_S))
        value = run(self._jobs.value(job_id, TIMEOUT_S))
        saved = self.saved(job_id)  # last, because a worker saves the result before it deletes the job
        if saved is not None and saved.finished_at:
            is_requeued = value and not dead and (ticket is None or ticket.decode() != saved.ticket)
            if saved.status == TaskResultStatus.SUCCESSFUL or not is_requeued:
                return saved
            saved = None
        if not value:
            return None
        record = saved or Record.decode(unpack(value))
        if ticket is None:
            record.status = TaskResultStatus.READY
        for _, letter in dead:
            problem = f"the task is a dead letter of the queue {self.name!r}: {letter.error}"
            record.fail(RuntimeError, f"RuntimeError: {problem}\n", record.last_attempted_at or record.enqueued_at)
        return record

    def warn_if_unserved(self) -> None:
        """Warn if tasks are waiting and none is running.

        It is easy to deploy without workers, because dev mode starts one by itself.
        """
        if time.monotonic() < self._next_check_s:
            return
        self._next_check_s = time.monotonic() + UNSERVED_S
        with suppress(QuorateError):  # the caller's task has been enqueued
            if run(operations.unserved_s(self._jobs, timeout=1.0)) > UNSERVED_S:
                logger.warning(
                    "no worker is taking the tasks of the queue {!r}; run `manage.py quorate_worker`, or set WORKERS "
                    "in the OPTIONS of TASKS",
                    self.name,
                )

    def _save_under_lease(self, job_id: str, record: Record) -> bool:
        return self._commit(self._member.txn().if_value(self._lease_key(job_id), record.ticket), job_id, record)

    def _save_after_lease(self, job_id: str, record: Record) -> bool:
        """Save unless the job has been claimed again, as this worker may only have stalled."""
        for item in self._member.scan(self._jobs.held_key(job_id)):
            if not item.key.endswith(stored.LEASE) and stored.Record.of(item).worker == record.ticket:
                return self._commit(self._member.txn().if_revision(item.key, item.revision), job_id, record)
        return False

    def _commit(self, change: Transaction, job_id: str, record: Record) -> bool:
        ttl = self._result_ttl if record.finished_at else DAY_S
        change.put(self._result_key(job_id), record.encode(), ttl=ttl)
        if record.is_found_by_nonce:
            change.put(self._link_key(record.nonce), job_id, ttl=ttl)
        return change.commit().succeeded

    def _job_with_key(self, key: str) -> bytes | None:
        """Look a key up with a put that a limit of 0 keeps from adding anything."""
        probe = operations.NewJob(delay_ms=0, key=key.encode(), value=b"")
        (found,) = run(operations.add(self._jobs, [probe], limit=0, deadline=Deadline(TIMEOUT_S)))
        return found if isinstance(found, bytes) else None

    def _link_key(self, nonce: str) -> bytes:
        return RESULTS + f"{self.name}/links/{nonce}".encode()

    def _lease_key(self, job_id: str) -> bytes:
        return self._jobs.held_key(job_id) + stored.LEASE

    def _result_key(self, job_id: str) -> bytes:
        return RESULTS + f"{self.name}/{job_id}".encode()
