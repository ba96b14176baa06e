"""Members as Windows processes, which are killed and started again."""

from pathlib import Path

import pytest

from tests.member.members import free_peers
from tests.support.waiting import until

pytestmark = pytest.mark.contract("W2")


@pytest.fixture
def start(wine):
    """Starts `replica.py` on a machine, with these variables."""
    program = wine.folder / "replica.py"
    program.write_bytes(Path(__file__).with_name(program.name).read_bytes())
    started = []

    def start(machine, **variables):
        started.append(machine.start("python", program, **variables))
        return started[-1]

    yield start
    assert [process.errors for process in started if "Traceback" in process.errors] == []


def cluster(size):
    """Return the variables of each member."""
    peers = free_peers(size)
    listed = ",".join(f"{name}={address}" for name, address in peers.items())
    return [{"QUORATE_NAME": name, "QUORATE_PEERS": listed, "QUORATE_DATA_DIR": rf"données\{name}"} for name in peers]


def test_three_members_outlive_their_leader_which_then_catches_up(wine, start):
    places = zip([wine, wine.neighbour("second"), wine.neighbour("third")], cluster(3), strict=True)
    members = {start(machine, **variables): (machine, variables) for machine, variables in places}
    assert [member.ask("add before") for member in members] == ["1", "2", "3"]
    leader = until(lambda: next((member for member in members if member.ask("leads?") == "True"), None))

    leader.kill()

    assert [member.ask("add after") for member in members if member is not leader] == ["4", "5"]
    machine, variables = members[leader]
    machine.reboot()
    assert start(machine, **variables).ask("all") == "before before before after after"


def test_member_keeps_its_data_through_a_stop_and_a_kill(wine, start):
    (variables,) = cluster(1)
    stopped = start(wine, **variables)
    assert stopped.ask("add stopped") == "1"
    assert stopped.wait() == 0

    killed = start(wine, **variables)
    assert killed.ask("add killed") == "2"
    killed.kill()
    wine.reboot()

    assert start(wine, **variables).ask("all") == "stopped killed"


def test_two_processes_share_a_directory_and_the_second_takes_it_over(wine, start):
    first = start(wine, QUORATE_DEV="1")
    assert first.ask("add first") == "1"
    second = start(wine, QUORATE_DEV="1")
    assert second.ask("add second") == "2"
    assert first.ask("all") == "first second"

    first.kill()

    assert second.ask("add alone") == "3"
    assert second.wait() == 0
