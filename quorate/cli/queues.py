"""What `quorate queue` and Django's `manage.py quorate_queue` do, once they have a client or a member."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import suppress
from operator import attrgetter
from typing import Any, NamedTuple

from quorate.actors.runtime.loop import run
from quorate.actors.text import one_line
from quorate.client.store.calls import KeyValueCalls
from quorate.queues import operations
from quorate.queues.stored import ROOT, Record, StoredJobs
from quorate.raft.errors import InvalidConfig
from quorate.typed.packing import unpack

MAX_PREVIEW = 200  # characters of a value
TASK_QUEUES = "tasks."  # how the names of Django's queues begin
COUNTS = ("ready", "delayed", "running", "dead")


class Answer(NamedTuple):
    """The result of a command.

    Attributes:
        is_found: False if the queue to show, or the dead letter that was named, does not exist.
    """

    fields: dict[str, Any]
    lines: list[str]
    is_found: bool = True

    def format(self, as_json: bool) -> str:
        """Return one JSON object, or the lines with their unprintable characters escaped."""
        return json.dumps({"ok": True, **self.fields}) if as_json else "\n".join(map(one_line, self.lines))


class Queues:
    """The work queues of a cluster. Each request gets `timeout` seconds."""

    def __init__(self, calls: KeyValueCalls, timeout: float) -> None:
        self._calls = calls
        self._timeout = timeout

    def count(self) -> Answer:
        """Count the jobs of every queue."""
        queues: list[dict[str, Any]] = []
        for jobs in sorted(self._all(), key=attrgetter("name")):
            counts = run(operations._counts(jobs, self._timeout))
            queues.append({"name": jobs.name, **dict(zip(COUNTS, counts, strict=False))})
        if not queues:
            return Answer({"queues": []}, ["there are no queues"])
        width = max(len("queue"), *(len(queue["name"]) for queue in queues))
        rows = [("queue", *COUNTS), *(queue.values() for queue in queues)]
        lines = [name.ljust(width) + "".join(f"  {each:>7}" for each in counts) for name, *counts in rows]
        return Answer({"queues": queues}, lines)

    def show(self, name: str, limit: int) -> Answer:
        """Describe a queue, its oldest job, and up to `limit` dead letters."""
        jobs = StoredJobs(self._calls._async, name)
        if not self._exists(jobs):
            return Answer({"queue": name, "found": False}, [f"there is no queue {name}"], is_found=False)
        records = run(jobs.records(self._timeout))
        dead = run(jobs.dead(self._timeout))
        counts = {state: len(found) for state, found in records.items()}
        length = sum(counts.values())
        first = min((record for found in records.values() for record in found), key=attrgetter("id"), default=None)
        oldest = None if first is None else self._describe(jobs, first)
        letters = [self._describe(jobs, record) for record in dead[:limit]]
        lines = [
            f"length: {length} ({', '.join(f'{count} {state}' for state, count in counts.items())})",
            f"oldest: {_summary(oldest) if oldest else 'none'}",
            f"dead letters: {len(dead)}",
        ]
        for letter in letters:
            lines += [f"  {_summary(letter)}", f"    {letter['error']}"]
        if len(dead) > limit:
            lines.append(f"  and {len(dead) - limit} newer; to see them, add --limit {len(dead)}")
        totals = {"queue": name, "found": True, "length": length, **counts, "dead": len(dead)}
        return Answer({**totals, "oldest": oldest, "dead_letters": letters}, lines)

    def requeue(self, name: str, id: str | None) -> Answer:
        """Give one dead letter fresh attempts, or all of them."""
        jobs = StoredJobs(self._calls._async, name)
        return self._cleared(jobs, id, "requeued", run(operations.requeue(jobs, id, self._timeout)))

    def discard(self, name: str, id: str | None) -> Answer:
        """Delete one dead letter, or all of them."""
        jobs = StoredJobs(self._calls._async, name)
        return self._cleared(jobs, id, "discarded", run(jobs.discard_dead(id, self._timeout)))

    def _cleared(self, jobs: StoredJobs, id: str | None, verb: str, count: int) -> Answer:
        fields = {"queue": jobs.name, verb: count}
        if not count and not self._exists(jobs):  # with --all, a script has what it wants
            return Answer(fields, [f"{verb} 0: there is no queue {jobs.name}"], is_found=id is None)
        if count or id is None:
            return Answer(fields, [f"{verb} {count}"])
        text = f"there is no dead letter {id}"
        if run(jobs.find_dead(id, self._timeout)):
            text = f"another job has the key of dead letter {id}; discard it, or requeue it later"
        return Answer(fields, [text], is_found=False)

    def _exists(self, jobs: StoredJobs) -> bool:
        return bool(self._calls.prefix(jobs.key(""), limit=1, timeout=self._timeout).items)

    def _all(self) -> Iterator[StoredJobs]:
        """Yield each queue, reading only its first key. In a key, "0" sorts directly after "/"."""
        start = ROOT
        while items := self._calls.range(start, ROOT[:-1] + b"0", limit=1, timeout=self._timeout).items:
            name, slash, _ = items[0].key.removeprefix(ROOT).partition(b"/")
            start = ROOT + name + (b"0" if slash else b"\0")
            if slash:
                with suppress(InvalidConfig, UnicodeDecodeError):  # any client can write such a key
                    yield StoredJobs(self._calls._async, name.decode())

    def _describe(self, jobs: StoredJobs, record: Record) -> dict[str, Any]:
        value = run(jobs.value(record.id, self._timeout))
        with suppress(ValueError, TypeError):
            value = unpack(value)
        call = _as_call(value) if jobs.name.startswith(TASK_QUEUES) else None
        return {
            "id": record.id,
            "put_at": record.put_at.isoformat(timespec="seconds"),
            "attempts": record.attempts,
            "preview": (call or repr(value))[:MAX_PREVIEW],
            "error": record.error or None,
        }


def _as_call(value: Any) -> str | None:
    """Return a Django task as `shop.tasks.send(7, to='ann')`; None if the value is no `django.tasks.record.Record`."""
    try:
        task = json.loads(value)
        arguments = [*map(repr, task["args"]), *(f"{name}={each!r}" for name, each in task["kwargs"].items())]
        return f"{task['path']}({', '.join(arguments)})"
    except ValueError, TypeError, KeyError, AttributeError, RecursionError:
        return None


def _summary(job: dict[str, Any]) -> str:
    return "{id}, put at {put_at}, attempts: {attempts}, value: {preview}".format_map(job)
