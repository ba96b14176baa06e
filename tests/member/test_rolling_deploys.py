"""Three members with a typed machine: a rolling deploy, and replicas that diverge."""

from contextlib import ExitStack, suppress

import pytest

from quorate import Machine, Member, NeedsVersion, QuorateError, UnknownCommand, command, query
from tests.member.members import QUICK, T, leader_of
from tests.support.daemons import free_ports
from tests.support.waiting import until


class Till(Machine):
    name = "Till"
    total: int

    @command
    def add(self, amount: int) -> int:
        self.total += amount
        return self.total

    @query
    def balance(self) -> int:
        return self.total


class Refunding(Till):
    @command
    def refund(self, amount: int) -> int:
        self.total -= amount
        return self.total


@pytest.fixture
def deploy(tmp_path):
    """A function that starts the member with a number, with a class."""
    peers = {f"n{number}": f"127.0.0.1:{port}" for number, port in enumerate(free_ports(3))}
    with ExitStack() as stack:
        yield lambda number, machine: stack.enter_context(
            Member(machine, name=f"n{number}", peers=peers, data_dir=tmp_path / str(number), wait_ready=False, **QUICK)
        )


def ready(*members):
    for member in members:
        member.wait_until_ready(T)
    return list(members)


@pytest.mark.contract("T4")
def test_new_command_has_no_effect_until_all_members_have_it(deploy):
    members = ready(*[deploy(number, Till) for number in range(3)])
    members[0].calls.add(100, timeout=T)
    with pytest.raises(UnknownCommand):
        Refunding._typed.calls["refund"].answer(members[0].propose(b"01 refund(amount)\x91\x01", timeout=T))

    for number in range(3):
        members[number].close()
        [members[number]] = ready(deploy(number, Refunding))
        if number < 2:
            with pytest.raises(NeedsVersion):
                members[number].calls.refund(1, timeout=T)

    def refund():
        with suppress(NeedsVersion):
            return members[0].calls.refund(10, timeout=T)

    assert until(refund) == 90
    members[0].close()
    [members[0]] = ready(deploy(0, Refunding))
    assert [member.calls.balance(timeout=T) for member in members] == [90] * 3


def charging(fee):
    class Charging(Till):
        @command
        def add(self, amount: int) -> int:
            return amount - fee

    return Charging


def is_ready(member):
    with suppress(QuorateError):
        return member.wait_until_ready(0.1) is None
    return False


@pytest.mark.contract("M16")
@pytest.mark.parametrize("fees", [(0, 0, 1), (0, 1, 2)], ids=["majority", "no majority"])
def test_different_results_are_reported_by_command(deploy, logged, fees):
    members = ready(*[deploy(number, charging(fee)) for number, fee in enumerate(fees)])
    leader = leader_of(members)
    members[0].calls.add(10, timeout=T)

    # Well before the comparison of states, which comes after a minute.
    until(lambda: any(line.startswith("ERROR") and "the results of add" in line for line in logged))
    agreeing = members[:2] if fees[1] == 0 else [leader]
    until(lambda: [member for member in members if is_ready(member)] == agreeing, "are only the others ready")
    assert agreeing[0].calls.add(10, timeout=T) == 10 - fees[members.index(agreeing[0])], "a quorum still votes"
