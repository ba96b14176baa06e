"""Typed machines for tests on clusters."""

import os
from dataclasses import dataclass

from quorate import Machine, Refused, command, query


@dataclass
class Reservation:
    count: int
    customer: str


class SoldOut(Refused):
    pass


class Stock(Machine):
    """Goods that are reserved for a while."""

    left: int = 10
    reserved: dict[str, Reservation]

    @command
    def reserve(self, customer: str, count: int = 1, for_ms: int = 60_000) -> Reservation:
        if count > self.left:
            raise SoldOut(f"only {self.left} left")
        self.left -= count
        self.reserved[customer] = Reservation(count, customer)
        self.alarm(for_ms, self.give_back, customer)
        return self.reserved[customer]

    def give_back(self, customer: str) -> None:
        self.left += self.reserved.pop(customer).count

    @query
    def free(self) -> int:
        return self.left

    @query
    def reservation(self, customer: str) -> Reservation | None:
        return self.reserved.get(customer)


class Process(Machine):
    """Not deterministic: each member has another state."""

    id: int

    @command
    def note(self) -> None:
        self.id = os.getpid()

    @command
    def fail(self) -> None:
        raise RuntimeError("so that the members compare at once")


class Archive(Machine):
    """Grows by any number of bytes."""

    files: list[bytes]

    @command
    def add(self, size: int) -> None:
        if size:
            self.files.append(bytes(size))

    @command(frees=True)
    def clear(self) -> None:
        self.files.clear()

    @query
    def count(self) -> int:
        return len(self.files)
