"""The source of a typed machine, and of its edits."""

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


def compiled(source):
    names = {"__name__": "bank"}
    exec(source, names)
    return names["Bank"]
