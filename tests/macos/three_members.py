"""Runs three members in this process, and prints the most descriptors that they would need on macOS, for each life.

python -m tests.macos -m tests.macos.three_members DIRECTORY LIVES [with-client]
"""

import os
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path

from quorate import Client, Member
from quorate.runtime import system
from tests.member.members import free_peers
from tests.support.leaks import open_descriptors
from tests.support.tokens import OLD, token
from tests.support.waiting import T

SEGMENT_BYTES = 256 * 1024
VALUE = bytes(8 * 1024)
WRITES = 24  # by each caller in each life


def descriptors():
    """Count as macOS would. It has no eventfd, so ZeroMQ's mailboxes and libev's loops each take a pair there."""
    count = 0
    for number, *_ in open_descriptors():
        count += 1
        with suppress(OSError):
            if os.readlink(f"/dev/fd/{number}") == "anon_inode:[eventfd]":
                count += 1
    return count


def write(caller):
    """Return the highest count after any of a few writes."""
    peak = 0
    for _ in range(WRITES):
        caller.put("key", VALUE, timeout=T)
        peak = max(peak, descriptors())
    assert caller.get("key", timeout=T) == VALUE
    return peak


def main(folder, lives, with_client):
    system.SEGMENT_BYTES = SEGMENT_BYTES  # as large as `snapshot_bytes`, which is the default ratio
    peers = free_peers(3)
    endpoints = free_peers(3) if with_client else {}
    settings = {"peers": peers, "secret": OLD, "snapshot_bytes": SEGMENT_BYTES, "snapshot_tail_entries": 4}
    members = [
        Member(name=name, data_dir=folder / name, client_listen=endpoints.get(name), wait_ready=False, **settings)
        for name in peers
    ]
    with ExitStack() as stack, ThreadPoolExecutor(3) as threads:
        for member in members:
            stack.enter_context(member)
        clients = [stack.enter_context(Client(list(endpoints.values()), token=token()))] if with_client else []
        for life in range(lives):
            for member in members:
                member.wait_until_ready(T)
            counts = [*threads.map(write, members), *map(write, clients)]
            restarted = members[life % 3]
            restarted.close()
            counts += threads.map(write, [member for member in members if member is not restarted])
            restarted.start()  # it needs a snapshot by now
            print(max(counts), flush=True)


if __name__ == "__main__":
    main(Path(sys.argv[1]), int(sys.argv[2]), "with-client" in sys.argv)
