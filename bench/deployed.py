"""A process of `bench.deploys`: one release of a service, which writes and reads for as long as it is in rotation.

Each line of its input names a method of `Service`, with its arguments. It answers with a line of JSON.
"""

import json
import os
import sys
import threading
import time
import zlib
from dataclasses import dataclass, make_dataclass
from typing import TYPE_CHECKING

from quorate import Machine, Member, QuorateError, command, query

# Each release raises one of these three.
LIMIT = 1000 + int(os.environ.get("SHOP_LIMIT", "0"))  # no payment reaches it
FEE = int(os.environ.get("SHOP_FEE", "0"))
NOTES = int(os.environ.get("SHOP_FIELD", "0"))  # the number of further fields in an account

RECORDS_PER_COMMAND = 1000
THINK_S = 0.005
READY_S = 120


if TYPE_CHECKING:

    @dataclass
    class Account:
        owner: str
        cents: int

else:
    notes = [(f"note_{number}", str, "") for number in range(NOTES)]
    Account = make_dataclass("Account", [("owner", str), ("cents", int), *notes], namespace={"__module__": __name__})


class Shop(Machine):
    accounts: dict[int, Account]
    payments: int
    fees: int

    @command
    def open(self, first: int, count: int) -> None:
        for number in range(first, first + count):
            self.accounts[number] = Account(f"customer {number}", 0)

    @command
    def pay(self, cents: int) -> int:
        self.accounts[self.payments % len(self.accounts)].cents += min(cents, LIMIT) - FEE
        self.payments += 1
        self.fees += FEE
        return FEE

    @query
    def revenue(self) -> int:
        return self.fees

    @query
    def summary(self) -> tuple[int, int, int]:
        return self.payments, self.fees, zlib.crc32(repr(self.accounts).encode())


class Service:
    """A member and its caller. Calls have the default timeout, and are not repeated."""

    def __init__(self, member: Member[Shop]) -> None:
        self._member = member
        self._payments: list[tuple[float, int]] = []
        self._failures: list[str] = []
        self._slowest_s = 0.0
        self._is_draining = threading.Event()
        self._caller = threading.Thread(target=self._call, daemon=True)

    def fill(self, records: int) -> None:
        self._member.wait_until_ready(READY_S)
        for first in range(0, records, RECORDS_PER_COMMAND):
            self._member.calls.open(first, min(RECORDS_PER_COMMAND, records - first))

    def serve(self) -> int:
        """Wait until the member is ready, and start the caller. Return the fee that is charged now."""
        self._member.wait_until_ready(READY_S)
        self._caller.start()
        return self._pay()

    def drain(self) -> object:
        """Stop the caller. Return the time and fee of each payment, the errors, and the longest latency."""
        self._is_draining.set()
        self._caller.join()
        return self._payments, self._failures, self._slowest_s

    def switches(self) -> object:
        node = self._member.status()[0].node
        return node and node["release"]["switches"]

    def summary(self) -> object:
        self._member.calls.open(0, 0)  # after a write, a local read is up to date
        return self._member.local.summary()

    def _pay(self) -> int:
        fee = self._member.calls.pay(100)
        self._payments.append((time.monotonic(), fee))
        return fee

    def _call(self) -> None:
        while not self._is_draining.wait(THINK_S):
            for request in (self._pay, self._member.calls.revenue):
                began_s = time.monotonic()
                try:
                    request()
                except QuorateError as error:
                    self._failures.append(f"{type(error).__name__}: {error}")
                self._slowest_s = max(self._slowest_s, time.monotonic() - began_s)


def main(name: str, peers: str, data_dir: str) -> None:
    with Member(Shop, name=name, peers=peers, data_dir=data_dir, wait_ready=False) as member:
        service = Service(member)
        for line in sys.stdin:
            method, *arguments = line.split()
            print(json.dumps(getattr(service, method)(*map(int, arguments))), flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
