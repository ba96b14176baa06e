"""Three members with a typed machine: a rolling deploy, and replicas that diverge."""

from contextlib import ExitStack, suppress
from io import StringIO

import pytest

from quorate import CommandFailed, Machine, Member, NeedsVersion, UnknownCommand, command, query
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

        def start(number, machine, **settings):
            own = {"name": f"n{number}", "data_dir": tmp_path / str(number)}
            return stack.enter_context(Member(machine, peers=peers, wait_ready=False, **own, **QUICK, **settings))

        yield start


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
    tariff = StringIO(str(fee))  # like a file on the host, it is no part of the release

    class Charging(Till):
        @command
        def add(self, amount: int) -> int:
            charged = int(tariff.getvalue())
            self.total += charged
            return amount - charged

    return Charging


def has_logged(logged, level, text):
    return any(line.startswith(level) and text in line for line in logged)


@pytest.mark.contract("M16")
@pytest.mark.usefixtures("frequent_comparisons")
def test_minority_that_differs_heals(deploy, logged):
    majority = ready(*[deploy(number, charging(1), join=False) for number in range(2)])
    [other] = ready(deploy(2, charging(5)))
    majority[0].calls.add(10, timeout=T)

    until(lambda: has_logged(logged, "ERROR", "in the field total, and takes the majority's state"))

    until(lambda: other.ready and other.local.balance() == 1, "has it healed")


class Robbed(Machine):
    coins: list[int]

    @command
    def add(self, amount: int) -> int:
        self.coins.append(amount)
        return self.balance()

    @query
    def balance(self) -> int:
        return sum(self.coins)

    @command
    def fail(self) -> None:
        raise ValueError

    @query
    def rob(self) -> None:
        list.__setitem__(self.coins, 0, 0)  # past the query's transaction


@pytest.mark.contract("M16")
def test_majority_that_was_changed_outside_the_log_heals_although_it_has_saved_the_change(deploy, logged, tmp_path):
    members = ready(*[deploy(number, Robbed) for number in range(3)])
    members[0].calls.add(100, timeout=T)
    for member in members:
        member.close()
    intact = list(tmp_path.rglob("*.snap"))
    members = ready(*[deploy(number, Robbed, snapshot_entries=5, snapshot_tail_entries=0) for number in range(3)])
    until(lambda: all(member.local.balance() == 100 for member in members))
    leader = leader_of(members)

    for member in (leader, members[members.index(leader) - 1]):
        member.local.rob()
    while any(file.exists() for file in intact):
        leader.calls.add(0, timeout=T)
    with pytest.raises(CommandFailed):
        leader.calls.fail(timeout=T)  # which calls for a comparison

    until(lambda: all(member.ready and member.local.balance() == 100 for member in members), "have they healed")
    assert has_logged(logged, "ERROR", "differs from a replay of its own log in the field coins")


@pytest.mark.contract("M16")
@pytest.mark.usefixtures("frequent_comparisons")
def test_without_a_majority_no_state_is_overwritten(deploy, logged):
    members = ready(*[deploy(number, charging(number)) for number in range(3)])
    leader = leader_of(members)
    members[0].calls.add(10, timeout=T)

    until(lambda: has_logged(logged, "ERROR", "the field total"))

    until(lambda: [member for member in members if member.ready] == [leader], "is only the leader ready")
    assert [member.local.balance() for member in members] == [0, 1, 2]
    assert leader.calls.add(10, timeout=T) == 10 - members.index(leader), "a quorum still votes"
