"""An older directory whose replay skips a call, or whose state cannot be saved, is not served until the remedy."""

import pytest

from quorate.raft.features import FEATURE_LEVEL
from tests.support.daemons import Daemon, free_ports, ready
from tests.support.waiting import until
from tests.upgrade.releases import LEVELS, TODAYS, V0_1, V0_2, released

BANK = """
import sys
from dataclasses import dataclass
from quorate import Machine, command

@dataclass
class Payment:
    size: int

class Bank(Machine):
    payments: list[Payment]

    @command
    def deposit(self, amount: int) -> None:
        self.payments.append(Payment(amount))

if __name__ == "__main__":
    with Bank.client(sys.argv[1]) as bank:
        bank.deposit(1, timeout=60)
"""
UNSAVEABLE = BANK.replace("size: int", "size: int\n    def __post_init__(self): self.twice = 2 * self.size")
SKIPPED = ("a call of deposit that its class cannot run", ("--accept-changes", "skipped"))
CASES = {
    "command": (V0_2, BANK, BANK.replace("deposit", "pay_in"), *SKIPPED),
    "argument": (V0_2, BANK, BANK.replace("amount", "cents"), *SKIPPED),
    "attribute": (V0_1, UNSAVEABLE, UNSAVEABLE, "the state cannot be saved", ()),
}


@pytest.mark.extended
@pytest.mark.contract("T4", "M10")
@pytest.mark.parametrize("case", CASES)
def test_level_rises_only_after_the_remedy(case, tmp_path, closing):
    commit, before, after, error, remedy = CASES[case]
    release, ports = released(commit), free_ports(3)

    def start(program, module, source, *options):
        (tmp_path / f"{module}.py").write_text(source, encoding="utf-8")
        daemon = Daemon("n1", tmp_path, ports, f"n1=127.0.0.1:{ports[0]}", ("--machine", f"{module}:Bank", *options))
        return closing(daemon).start(**{**program.launch, "folder": tmp_path})

    member = ready(start(release, "before", before))
    release.run_file(tmp_path / "before.py", member.client_address)
    assert member.stop() == 0
    snapshots = sorted(tmp_path.rglob("*.snap"))

    member = start(TODAYS, "after", after)
    until(lambda: error in member.logged, "is it reported")
    until(lambda: member.status["feature_level"] == LEVELS[commit], "has it replayed its log")
    code, reason = member.ask("/readyz")
    assert code == 503
    assert "state machine keeps it from rising" in reason
    assert member.stop() == 0
    assert sorted(tmp_path.rglob("*.snap")) == snapshots

    member = ready(start(TODAYS, "remedied", after if remedy else BANK, *remedy))
    until(lambda: member.status["feature_level"] == FEATURE_LEVEL, "the level")
