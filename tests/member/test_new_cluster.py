"""A new cluster of embedded members follows the current rules from its first call, also without its last member."""

import pytest

from quorate import CommandFailed, Machine, command
from tests.member.members import T, create, running
from tests.support.daemons import free_ports
from tests.support.waiting import until

pytestmark = pytest.mark.contract("M10")


class Tally(Machine):
    count: int

    @command
    def add(self) -> int:
        self.count += 1
        return self.count

    @command
    def fail(self) -> None:
        raise KeyError("missing")


def tally_with(**attributes):
    """Return another release of `Tally`."""
    return type("Tally", (Tally,), attributes)


@pytest.fixture
def peers():
    return {f"n{number}": f"127.0.0.1:{port}" for number, port in enumerate(free_ports(3), 1)}


@pytest.mark.contract("T2")
def test_call_from_before_the_first_election_fails_alone(tmp_path):
    n1, n2, _ = create(tmp_path, 3, Tally, join=False)

    with n1, n2:
        with pytest.raises(CommandFailed):
            n1.calls.fail(timeout=T)

        assert n2.calls.add(timeout=T) == 1


@pytest.mark.contract("T4", "M15")
def test_late_member_with_another_class_stops_and_joins_with_the_right_one(tmp_path, peers):
    @command
    def reset(self) -> None:
        self.count = 0

    machine = tally_with(reset=reset)
    members = create(tmp_path, 3, machine, peers=peers, join=False)
    with running(members[:2]):
        members[0].calls.reset(timeout=T)

        with create(tmp_path, 3, Tally, peers=peers)[2] as late:
            failure = until(lambda: late.failure, "has the late member stopped")
        assert "reset" in str(failure)

        with running(members[2:]):
            assert members[2].calls.add(timeout=T) == 1
