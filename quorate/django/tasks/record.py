"""A task and its progress as JSON, which is a stored format: both a job's value and a result are a `Record`."""

from __future__ import annotations

import json
from dataclasses import dataclass, field, fields
from datetime import datetime
from typing import Any

from .framework import Task, TaskError, TaskResult, TaskResultStatus, normalize_json

# With these limits, a record always fits one value of the store.
MAX_JSON_BYTES = 400 * 1024  # of the arguments, and of the return value
MAX_TRACEBACK = 16_000  # characters
MAX_WORKER_IDS = 100


@dataclass
class Record:
    """The fields of a `TaskResult`, with times in ISO 8601. Readers ignore fields that they do not know.

    Attributes:
        nonce: the random part of the result's id. Ids often appear in URLs, and that of a job can be guessed.
        is_found_by_nonce: whether the result's id lacks that of the job, because the task waited for a commit.
        ticket: that of the claim whose worker has saved the record.
        errors: the path of each exception's class, and its traceback.
    """

    path: str
    args: list[Any]
    kwargs: dict[str, Any]
    queue_name: str
    priority: int
    run_after: str | None
    nonce: str
    enqueued_at: str
    is_found_by_nonce: bool = False
    status: str = TaskResultStatus.READY
    started_at: str | None = None
    last_attempted_at: str | None = None
    finished_at: str | None = None
    worker_ids: list[str] = field(default_factory=list)
    errors: list[tuple[str, str]] = field(default_factory=list)
    return_value: Any = None
    ticket: str = ""

    @classmethod
    def decode(cls, data: bytes) -> Record:
        known = {each.name for each in fields(cls)}
        return cls(**{name: value for name, value in json.loads(data).items() if name in known})

    def encode(self) -> bytes:
        return _encode(vars(self))

    def start(self, worker_id: str, now: str) -> None:
        self.status = TaskResultStatus.RUNNING
        self.started_at = self.started_at or now
        self.last_attempted_at = now
        self.worker_ids = [*self.worker_ids, worker_id][-MAX_WORKER_IDS:]

    def succeed(self, return_value: object, now: str) -> None:
        self.return_value = as_json("the return value", return_value)
        self.status = TaskResultStatus.SUCCESSFUL
        self.finished_at = now

    def fail(self, kind: type[BaseException], traceback: str, now: str) -> None:
        if len(traceback) > MAX_TRACEBACK:
            half = MAX_TRACEBACK // 2
            traceback = f"{traceback[:half]}\n[truncated]\n{traceback[-half:]}"
        self.errors.append((f"{kind.__module__}.{kind.__qualname__}", traceback))
        self.status = TaskResultStatus.FAILED
        self.finished_at = now

    def to_result(self, id: str, task: Task[..., Any], alias: str) -> TaskResult[Any]:
        """Return the result, whose task is a copy of `task` with the settings that it was enqueued with."""
        task = task.using()
        # `using` would validate these, but the project's settings may have changed since.
        object.__setattr__(task, "backend", alias)
        object.__setattr__(task, "queue_name", self.queue_name)
        object.__setattr__(task, "priority", self.priority)
        object.__setattr__(task, "run_after", _time(self.run_after))
        result: TaskResult[Any] = TaskResult(
            task=task,
            id=id,
            status=TaskResultStatus(self.status),
            enqueued_at=_time(self.enqueued_at),
            started_at=_time(self.started_at),
            last_attempted_at=_time(self.last_attempted_at),
            finished_at=_time(self.finished_at),
            args=self.args,
            kwargs=self.kwargs,
            backend=alias,
            errors=[TaskError(exception_class_path=path, traceback=text) for path, text in self.errors],
            worker_ids=list(self.worker_ids),
        )
        object.__setattr__(result, "_return_value", self.return_value)  # the framework has no other way
        return result


def as_json(what: str, value: object) -> Any:
    """Return a value as it will be read back. Raise `TypeError` or `ValueError` if it cannot be stored."""
    data = _encode(normalize_json(value))
    if len(data) > MAX_JSON_BYTES:
        raise ValueError(
            f"{what} would take {len(data):,} bytes as JSON, and a task allows {MAX_JSON_BYTES:,}; "
            "store the data elsewhere, and pass its key"
        )
    return json.loads(data)


def _encode(value: object) -> bytes:
    return json.dumps(value, ensure_ascii=False, separators=(",", ":")).encode(errors="surrogatepass")


def _time(text: str | None) -> datetime | None:
    return None if text is None else datetime.fromisoformat(text)
