"""A process of `bench.workers`. It imports only what a service would, since its memory is measured.

Each line of its input names a function below, with its arguments. It answers with a number.
"""

import sys
import time
import timeit

from quorate import Machine, Member, command, query

ITEM_BYTES = 100
ITEMS_PER_COMMAND = 1000


class Shop(Machine):
    items: dict[str, str]

    @command
    def put(self, items: dict[str, str]) -> None:
        self.items.update(items)

    @query
    def get(self, name: str) -> str | None:
        return self.items.get(name)


def leads(member: Member[Shop]) -> float:
    member.wait_until_ready(60)
    return float(any(found.node and found.node["role"] == "leader" for found in member.status()))


def read(member: Member[Shop], count: int) -> float:
    """Return the mean time of a local read."""
    return timeit.timeit(lambda: member.local.get("tea"), number=count) / count


def write(member: Member[Shop], count: int) -> float:
    """Return the median time of a lone write."""
    return sorted(timeit.repeat(lambda: member.calls.put({"tea": "green"}), repeat=count, number=1))[count // 2]


def resume(member: Member[Shop]) -> float:
    """Return the time, by the host's clock, at which a write and then a local read have succeeded."""
    member.calls.options(timeout=60).put({"tea": "black"})
    member.local.get("tea")
    return time.monotonic()


def fill(member: Member[Shop], size_bytes: int) -> float:
    for first in range(0, size_bytes // ITEM_BYTES, ITEMS_PER_COMMAND):
        member.calls.put({f"{first + n:010}": "x" * (ITEM_BYTES - 10) for n in range(ITEMS_PER_COMMAND)})
    return size_bytes


def main(name: str, peers: str, data_dir: str) -> None:
    with Member(Shop, name=name, peers=peers, data_dir=data_dir, wait_ready=False) as member:
        for line in sys.stdin:
            function, *arguments = line.split()
            print(globals()[function](member, *map(int, arguments)), flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
