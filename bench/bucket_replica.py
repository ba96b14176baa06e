"""A process of `bench.bucket`: the command line if it has arguments, and else a replica.

Each line of a replica's input names a method of its `Service`, with the arguments. It answers with a line of JSON.
"""

import json
import logging
import math
import os
import random
import signal
import socket
import sys
import time
from abc import ABC, abstractmethod
from concurrent.futures import ThreadPoolExecutor, wait
from dataclasses import dataclass
from itertools import pairwise
from typing import Any

from quorate import Machine, Member, command, query

RELEASE = int(os.environ.get("SHOP_RELEASE", "0"))  # a constant of a command, so another value is an edit
RECORDS_PER_STEP = 1000
VALUE_BYTES = 128
CALLERS = 16
SAMPLE_S = 1.0
TIMEOUT_S = 120


@dataclass
class Account:
    owner: str
    cents: int


class Shop(Machine):
    accounts: dict[int, Account]
    payments: int

    @command
    def open(self, numbers: list[int]) -> None:
        for number in numbers:
            self.accounts[number] = Account(f"customer {number}", 0)

    @command
    def pay(self, number: int) -> int:
        self.accounts[number].cents += 100 - RELEASE
        self.payments += 1
        return RELEASE

    @query
    def totals(self) -> tuple[int, int]:
        return len(self.accounts), self.payments


class Service(ABC):
    """A member, and the calls on its records."""

    def __init__(self, member: Member[Any]) -> None:
        self.member = member

    @abstractmethod
    def create(self, numbers: range) -> None: ...

    @abstractmethod
    def write(self, number: int) -> int:
        """Change a record. Return the release that has done so."""

    @abstractmethod
    def totals(self) -> tuple[int, int]:
        """Return the number of records, and a number that each write increments."""

    def ready(self) -> None:
        self.member.wait_until_ready(TIMEOUT_S)

    def fill(self, records: int) -> None:
        for first in range(0, records, RECORDS_PER_STEP):
            self.create(range(first, min(first + RECORDS_PER_STEP, records)))

    def first_write(self) -> tuple[float, int]:
        """Write as soon as the member is ready. Return the host's time afterwards, and the result."""
        self.ready()
        release = self.write(0)
        return time.monotonic(), release

    def load(self, records: int, seconds: int) -> tuple[int, int]:
        """Change random records from many threads. Return the number of writes, and of backups meanwhile."""
        until_s = time.monotonic() + seconds

        def call() -> int:
            writes = 0
            while time.monotonic() < until_s:
                self.write(random.randrange(records))
                writes += 1
            return writes

        ages_s = [self._backup_age_s()]
        with ThreadPoolExecutor(CALLERS) as threads:
            callers = [threads.submit(call) for _ in range(CALLERS)]
            while wait(callers, SAMPLE_S).not_done:
                ages_s.append(self._backup_age_s())
        return sum(each.result() for each in callers), sum(after < before for before, after in pairwise(ages_s))

    def _backup_age_s(self) -> float:
        node = self.member.status()[0].node
        age_s = node["bucket"]["backup_age_s"] if node and node["bucket"] else None
        return math.inf if age_s is None else float(age_s)


class TypedService(Service):
    def __init__(self) -> None:
        super().__init__(Member(Shop, wait_ready=False))

    def create(self, numbers: range) -> None:
        self.member.calls.open(list(numbers), timeout=TIMEOUT_S)

    def write(self, number: int) -> int:
        return int(self.member.calls.pay(number, timeout=TIMEOUT_S))

    def totals(self) -> tuple[int, int]:
        records, writes = self.member.calls.totals(timeout=TIMEOUT_S)
        return records, writes


class StoreService(Service):
    def __init__(self) -> None:
        super().__init__(Member(wait_ready=False))

    def create(self, numbers: range) -> None:
        with self.member.pipeline() as pipeline:
            for each in numbers:
                pipeline.put(f"accounts/{each}", os.urandom(VALUE_BYTES), timeout=TIMEOUT_S)

    def write(self, number: int) -> int:
        self.member.put(f"accounts/{number}", os.urandom(VALUE_BYTES), timeout=TIMEOUT_S)
        return RELEASE

    def totals(self) -> tuple[int, int]:
        revisions = [item.revision for item in self.member.scan("accounts/")]
        return len(revisions), max(revisions)


def resolve_service_name() -> None:
    """Stand in for the platform's DNS: let the name in QUORATE_DISCOVER resolve to the addresses in SHOP_HOSTS."""
    name, real = os.environ["QUORATE_DISCOVER"].partition(":")[0], socket.getaddrinfo

    def getaddrinfo(host: Any, *rest: Any, **options: Any) -> Any:
        hosts = os.environ["SHOP_HOSTS"].split() if host == name else [host]
        return [found for each in hosts for found in real(each, *rest, **options)]

    setattr(socket, "getaddrinfo", getaddrinfo)  # noqa: B010 (mypy refuses the assignment)


def run_replica() -> None:
    line_format = f"%(asctime)s.%(msecs)03d {os.environ['QUORATE_NAME']} %(message)s"
    logging.basicConfig(format=line_format, datefmt="%H:%M:%S")
    logging.getLogger("quorate").setLevel(logging.INFO)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    service = TypedService() if os.environ["SHOP_STATE"] == "typed" else StoreService()
    with service.member:
        for line in sys.stdin:
            method, *arguments = line.split()
            print(json.dumps(getattr(service, method)(*map(int, arguments))), flush=True)


if __name__ == "__main__":
    resolve_service_name()
    if sys.argv[1:]:
        from quorate.__main__ import main

        main()
    else:
        run_replica()
