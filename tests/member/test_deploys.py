"""An edited class either keeps what was acknowledged, or is refused and leaves the previous release able to start."""

import time
from datetime import UTC, datetime, timedelta

import pytest

from quorate import QuorateError
from tests.member.releases import Host

pytestmark = pytest.mark.contract("T4", "T5", "T6")

BANK = """
from dataclasses import dataclass
from datetime import datetime
from typing import Annotated
from uuid import UUID
from quorate import Machine, Was, command, query

@dataclass
class Payment:
    size: int

class Bank(Machine):
    total: int
    payments: list[Payment]

    @command
    def deposit(self, amount: int) -> int:
        self.total += amount
        self.payments.append(Payment(amount))
        return self.total

    @command
    def stamp(self) -> tuple[datetime, UUID, float]:
        return self.now(), self.uuid(), self.random()

    @query
    def balance(self) -> tuple[int, int]:
        return self.total, sum(each.size for each in self.payments)
"""
WITHDRAW = "\n    @command\n    def withdraw(self, amount: int) -> None:\n        self.total -= amount\n"
ADDITIONS = {
    "command": BANK + WITHDRAW,
    "field": BANK.replace("    total: int", "    total: int\n    owner: str = 'nobody'"),
    "argument": BANK.replace("amount: int)", "amount: int, note: str = '')"),
}
HARMLESS = {
    **ADDITIONS,
    "record field": BANK.replace("    size: int", "    size: int\n    fee: int = 0"),
    "renamed class": BANK.replace("Payment", "Transfer"),
    "declared argument": BANK.replace("amount", "cents").replace("cents: int", "cents: Annotated[int, Was('amount')]"),
    "declared field": BANK.replace("total", "held").replace("held: int", "held: Annotated[int, Was('total')]"),
    "declared record field": BANK.replace("size", "n").replace(" n: int", " n: Annotated[int, Was('size')]"),
    "refactoring": BANK.replace("self.total += amount", "self.total = amount + self.total"),
}
HARMFUL = {
    "the command deposit": BANK.replace("def deposit", "def pay_in"),
    "the argument amount": BANK.replace("amount", "cents"),
    "the field total": BANK.replace("total", "held"),
    "Payment.size": BANK.replace("size: int", "size: str"),
}
DOUBLED = BANK.replace("+= amount", "+= 2 * amount")


@pytest.fixture(params=[False, True], ids=["closed", "crashed"])
def crashes(request):
    return request.param


@pytest.fixture
def host(tmp_path, crashes):
    host = Host(tmp_path)
    host.run(BANK, lambda calls: [calls.deposit(100) for _ in range(3)], crashes)
    return host


def balance(calls):
    return calls.balance()


@pytest.mark.parametrize("edit", HARMLESS)
def test_harmless_edit_keeps_the_state(host, edit):
    assert host.run(HARMLESS[edit], lambda calls: (calls.deposit(1), calls.balance())) == (301, (301, 301))


@pytest.mark.parametrize("part", HARMFUL)
def test_harmful_edit_is_refused_by_name(host, part):
    with pytest.raises(QuorateError, match=part):
        host.run(HARMFUL[part])
    assert host.run(BANK, balance) == (300, 300)


@pytest.mark.parametrize("edit", ADDITIONS)
def test_unused_addition_can_be_rolled_back(host, edit, crashes):
    host.run(ADDITIONS[edit], lambda calls: calls.deposit(1), crashes)
    assert host.run(BANK, lambda calls: calls.deposit(1)) == 302


def test_used_addition_cannot_be_rolled_back(host, crashes):
    host.run(ADDITIONS["command"], lambda calls: calls.withdraw(1), crashes)
    with pytest.raises(QuorateError, match="withdraw"):
        host.run(BANK)
    assert host.run(ADDITIONS["command"], balance) == (299, 300)


def test_edited_body_never_rewrites_history_in_silence(host, crashes):
    if crashes:
        with pytest.raises(QuorateError, match="the result of deposit"):
            host.run(DOUBLED)
    assert host.run(DOUBLED, balance, accept_changes="results") == ((600, 300) if crashes else (300, 300))


def test_cluster_of_one_can_accept_any_change(host):
    assert host.run(HARMFUL["the field total"], lambda calls: calls.deposit(1), accept_changes="schema") in (1, 301)
    assert host.run(HARMFUL["the field total"], balance)[1] == 301


def test_clock_counts_downtime_and_random_values_do_not_repeat(host, crashes):
    first = host.run(BANK, lambda calls: calls.stamp(), crashes)
    time.sleep(0.5)
    second = host.run(BANK.replace("def balance", "def other"), lambda calls: calls.stamp())
    assert timedelta(seconds=0.4) < second[0] - first[0]
    assert abs(second[0] - datetime.now(UTC)) < timedelta(seconds=60)
    assert first[1] != second[1]
    assert first[2] != second[2]
