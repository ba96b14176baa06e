"""PySyncObj: three processes, each with one member."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from importlib.util import find_spec
from typing import Any

from quorate.cli.bench.run import Measured
from quorate.daemon.local_daemons import LOCALHOST, free_ports

from . import hosts
from .system import VALUE_BYTES, Load, home

MEMBERS = range(3)
INSTALL = "pip install pysyncobj"
AT_ONCE = {"appendEntriesUseBatch": False}  # fastest with few writes in flight
IN_BATCHES = {"appendEntriesPeriod": 0.01, "autoTickPeriod": 0.005}  # fastest with many


def is_installed() -> bool:
    return find_spec("pysyncobj") is not None


class PySyncObj:
    """A running cluster. It never syncs its journals. If it `blocks`, it makes one blocking call at a time."""

    def __init__(self, members: hosts.Hosts, blocks: bool) -> None:
        self._members = members
        self._blocks = blocks

    def measure(self, load: Load, seconds: float) -> Measured:
        return self._members.measure(load, seconds, [self._blocks, load.outstanding, seconds, VALUE_BYTES])


@contextmanager
def start(settings: dict[str, Any], blocks: bool = False) -> Iterator[PySyncObj]:
    """Run a cluster with the given `SyncObjConf` settings for the duration of the `with` block."""
    addresses = [f"{LOCALHOST}:{port}" for port in free_ports(len(MEMBERS))]
    with home() as folder:
        arguments = [
            [own, [other for other in addresses if other != own], {**settings, "journalFile": f"{folder}/journal-{i}"}]
            for i, own in enumerate(addresses)
        ]
        with hosts.start("PySyncObj", "bench.peers.pysyncobj_member", arguments, folder) as members:
            yield PySyncObj(members, blocks)
