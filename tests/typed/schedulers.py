"""Two versions of a typed machine."""

from dataclasses import dataclass
from typing import Annotated

from quorate import Machine, Refused, Since, command, query


@dataclass
class Job:
    id: str
    owner: str | None = None


class NoSuchJob(Refused):
    pass


class First(Machine):
    """The first version of a scheduler."""

    name = "Scheduler"
    jobs: dict[str, Job]
    rung: list[tuple[int, str]]
    limit: int = 3

    @command
    def add(self, id: str) -> Job:
        if len(self.jobs) == self.limit:
            raise Refused("there are enough")
        self.jobs[id] = Job(id)
        return self.jobs[id]

    @command
    def claim(self, id: str, owner: str, lease_ms: int = 100) -> None:
        if id not in self.jobs:
            raise NoSuchJob(f"there is no {id}")
        self.jobs[id].owner = owner
        self.alarm(lease_ms, self.free, id)

    def free(self, id: str) -> None:
        self.jobs[id].owner = None
        self.rung.append((self.now_ms, id))

    @query
    def owner(self, id: str) -> str | None:
        return self.jobs[id].owner


@dataclass
class Labeled(Job):
    label: Annotated[str, Since(2)] = ""


class Second(First):
    """The second: it has a new command, a new argument, a new field, and a new field of jobs."""

    version = 2
    jobs: dict[str, Labeled]
    canceled: Annotated[int, Since(2)] = 0

    @command
    def add(self, id: str, label: Annotated[str, Since(2)] = "") -> Labeled:
        self.jobs[id] = Labeled(id, None, label)
        return self.jobs[id]

    @command(since=2)
    def cancel(self, id: str) -> bool:
        self.canceled += 1
        self.cancel_alarm(self.free, id)
        return self.jobs.pop(id, None) is not None

    @command
    def put(self, job: Labeled) -> None:
        self.jobs[job.id] = job

    def migrate(self, before):
        self.limit += 100 * before
