"""A typed machine for generated clients. Its calls use many kinds of types, and accept every value of those types."""

from dataclasses import dataclass, field
from datetime import date, datetime, timedelta
from decimal import Decimal
from enum import Enum
from typing import Any, Literal
from uuid import UUID

from quorate import Machine, Refused, command, query

Program = Enum("Program", "WOOL COTTON")


@dataclass
class Item:  # the gateway has a schema with the same name
    name: str
    grams: float = 0.0
    contents: list["Item"] = field(default_factory=list)


@dataclass
class Job:
    id: str
    program: Program
    items: list[Item]


@dataclass
class Receipt:
    number: UUID
    paid: datetime
    due: date
    storage: timedelta
    price: Decimal
    signature: bytes
    shelves: dict[int, tuple[str, bool]]
    labels: set[Literal["fragile", "urgent"]]
    subject: Job | Item | None
    note: Any


class Laundry(Machine):
    jobs: dict[str, Job]
    submitted: int

    @command
    def submit(self, id: str, program: Program = Program.COTTON) -> int:
        """Create or replace a job, and return the number of submissions so far."""
        self.jobs[id] = Job(id, program, [])
        self.submitted += 1
        return self.submitted

    @command
    def add(self, id: str, item: Item) -> None:
        if id not in self.jobs:
            raise Refused(f"there is no job {id}")
        self.jobs[id].items.append(item)

    @command
    def stamp(self, receipt: Receipt) -> Receipt:
        return receipt

    @query
    def job(self, id: str) -> Job | None:
        return self.jobs.get(id)

    @query
    def count(self) -> int:
        return len(self.jobs)
