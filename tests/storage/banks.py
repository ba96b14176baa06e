"""Releases of a typed machine, and data directories that they have written."""

import sys
import types
from contextlib import contextmanager
from unittest.mock import patch

from click.testing import CliRunner

from quorate import LocalCluster
from quorate.cli.main import cli
from quorate.raft.driver.idle_snapshots import IdleSnapshots
from tests.support.waiting import until

BANK = """
from dataclasses import dataclass
from datetime import date
from typing import Annotated, Literal
from quorate import Machine, Was, command, query

@dataclass
class Payment:
    size: int
    due: date = date(2030, 1, 2)
    kind: Literal["cash", "{}"] = "cash"

class Bank(Machine):
    total: int
    payments: list[Payment]

    @command
    def deposit(self, amount: int, memo: bytes = b"\\xff") -> int:
        self.total += amount
        self.payments.append(Payment(amount))
        return self.total

    @command
    def remind(self) -> str:
        self.alarm(3_600_000, self.collect, Payment(7))
        return f"{self.now()} {self.uuid()}"

    def collect(self, payment: Payment) -> None:
        self.total += payment.size

    @query
    def balance(self) -> int:
        return self.total
"""
DOUBLED = BANK.replace("+= amount", "+= 2 * amount")


def release(monkeypatch, source):
    """Make `app:Bank` name the class in a source, and return it."""
    module = types.ModuleType("app")
    monkeypatch.setitem(sys.modules, "app", module)
    exec(source, vars(module))
    return module.Bank


@contextmanager
def running(machine, directory, nodes=1, **settings):
    """Yield a cluster whose schema is in force, and its calls."""
    with LocalCluster(nodes, machine=machine, directory=directory, **settings) as cluster:
        members = cluster._nodes
        until(lambda: all(members[id].machine._inside.schema.is_settled for id in members.ids), "the schema")
        yield cluster, machine.on(cluster)


def _is_past_first_switch(cluster, id):
    """Whether a member has applied it, and saved the snapshot that it may require, which would cover later calls."""
    member = cluster._nodes[id].supervisor.node
    if not cluster.machine(id).__quorate__.release.code:
        return False
    cluster.status()  # the batch that has applied the switch ends first
    snapshots = member._node.snapshots
    return snapshots.goal <= (snapshots.newest.index if snapshots.newest else 0)


def crashed(machine, directory, nodes=1):
    """Leave a balance of 300 and an alarm in the logs, as after `kill -9`; return the leader's directory."""
    with patch.object(IdleSnapshots, "is_enabled", False), running(machine, directory, nodes) as (cluster, bank):
        until(lambda: all(_is_past_first_switch(cluster, id) for id in cluster.members), "the first switch")
        bank.remind()
        for _ in range(3):
            bank.deposit(100)
        leader = cluster.wait_for_leader()
        for number in range(nodes):
            cluster.kill(number)
    return directory / leader


def quorate(*arguments):
    return CliRunner().invoke(cli, list(map(str, arguments)), catch_exceptions=False)


def contents(directory):
    return {file: file.read_bytes() for file in directory.rglob("*") if file.is_file()}
