"""Each answer in the table "Can I roll back?" holds on a simulated cluster of three."""

from typing import NamedTuple

import pytest

from quorate import QuorateError
from tests.deploys.bank import ADDITIONS, BANK, DOUBLED, HARMLESS
from tests.deploys.scripted_bank import new_bank
from tests.support.daemons import CHECKOUT

pytestmark = pytest.mark.contract("T4", "T5")

MOST = ("n1", "n2")  # their code is in force, but the rollout has not finished
ALL = ("n1", "n2", "n3")
DEPOSIT = "self.total += amount"


def also_in_deposit(source, statement):
    return source.replace(DEPOSIT, f"{DEPOSIT}; {statement}")


def dropping_owner(source):
    return source.replace("(Machine)", "(Machine, drops=['owner'])")


def with_enum(members):
    enum = f"from enum import Enum\nLevel = Enum('Level', '{members}')\n\nclass Bank("
    return BANK.replace("class Bank(", enum).replace("    total: int", "    total: int\n    level: Level = Level.LOW")


OWNED = also_in_deposit(ADDITIONS["field"], "self.owner = 'ann'")
LOW = with_enum("LOW")
HIGH = with_enum("LOW HIGH")
WIDER = ADDITIONS["field"].replace("owner: str", "owner: str | None")
REMINDS = BANK + "\n    def remind(self) -> None:\n        pass\n"
MIGRATES = BANK + "\n    version = 2\n\n    def migrate(self, before):\n        self.total *= 100\n"
RENAMED = HARMLESS["declared field"].replace("@command\n    def stamp", "@command(was='stamp')\n    def mark")


class Case(NamedTuple):
    """An edit, and whether the previous release starts again after the new one has taken a deposit."""

    row: str
    old: str
    new: str
    during: bool = True
    after: bool = True


CASES = {
    "body": Case("another command body", BANK, DOUBLED),
    "default": Case("another command body", ADDITIONS["field"], ADDITIONS["field"].replace("nobody", "somebody")),
    "query": Case("a new or changed query", BANK, BANK.replace("return self.total, ", "return -self.total, ")),
    "command": Case("a new command or argument", BANK, ADDITIONS["command"]),
    "argument": Case("a new command or argument", BANK, ADDITIONS["argument"]),
    "rename": Case("a [rename]", BANK, RENAMED),
    "unused field": Case("a new field", BANK, ADDITIONS["field"]),
    "used field": Case("a new field", BANK, OWNED, after=False),
    "used field, dropped": Case("a new field", dropping_owner(BANK), OWNED),
    "unused member": Case("a new enum member", LOW, HIGH),
    "stored member": Case("a new enum member", LOW, also_in_deposit(HIGH, "self.level = Level.HIGH"), False, False),
    "unused type": Case("a new enum member", ADDITIONS["field"], WIDER),
    "stored type": Case(
        "a new enum member", ADDITIONS["field"], also_in_deposit(WIDER, "self.owner = None"), False, False
    ),
    "unused alarm": Case("a new alarm method", BANK, REMINDS),
    "pending alarm": Case(
        "a new alarm method", BANK, also_in_deposit(REMINDS, "self.alarm(10**9, self.remind)"), False, False
    ),
    "removal": Case("a [removal]", OWNED, dropping_owner(BANK)),
    "migration": Case("a [migration]", BANK, MIGRATES, after=False),
}


def deploy(bank, source, ids):
    for id in ids:
        bank.stop(only=id)
        bank.start(source, id)
    bank.service.run(3)  # the replicas agree on the schema and the version


@pytest.mark.parametrize("ids", [MOST, ALL], ids=["during", "after"])
@pytest.mark.parametrize("name", CASES)
@pytest.mark.extended
def test_rollback_is_possible_where_the_table_says_so(name, ids):
    case = CASES[name]
    with new_bank(3) as bank:
        bank.start(case.old, *ALL)
        bank.call("deposit", 1)
        deploy(bank, case.new, ids)
        total = bank.call("deposit", 1, at="n3")

        if case.after if ids == ALL else case.during:
            deploy(bank, case.old, ids)
        else:
            with pytest.raises(QuorateError, match="does not fit the data|version 2"):
                deploy(bank, case.old, ids)

        assert bank.call("deposit", 1, at="n3") == total + 1


@pytest.mark.parametrize(("ids", "owner"), [(MOST, "ann"), (ALL, "nobody")], ids=["during", "after"])
def test_removed_data_comes_back_only_during_the_rollout(ids, owner):
    with new_bank(3) as bank:
        bank.start(OWNED, *ALL)
        bank.call("deposit", 1)
        deploy(bank, dropping_owner(BANK), ids)

        deploy(bank, OWNED, ids)

        assert bank.service.cluster.host("n1").machine.inner.owner == owner


def test_table_has_the_rows_that_are_tested():
    page = (CHECKOUT / "docs" / "upgrade-machine.md").read_text(encoding="utf-8")

    assert [case.row for case in CASES.values() if f"\n| {case.row}" not in page] == []
