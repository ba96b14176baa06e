"""Members as Windows processes, which are killed and started again."""

from pathlib import Path

import pytest

from tests.member.members import free_peers
from tests.support.waiting import until

pytestmark = pytest.mark.contract("W2")


@pytest.fixture
def start(wine):
    """Starts `replica.py` with these variables."""
    program = wine.folder / "replica.py"
    program.write_bytes(Path(__file__).with_name(program.name).read_bytes())
    started = []

    def start(**variables):
        started.append(wine.start("python", program, **variables))
        return started[-1]

    yield start
    assert [process.errors for process in started if "Traceback" in process.errors] == []


def cluster(size):
    """Return the variables of each member."""
    peers = free_peers(size)
    listed = ",".join(f"{name}={address}" for name, address in peers.items())
    return [{"QUORATE_NAME": name, "QUORATE_PEERS": listed, "QUORATE_DATA_DIR": rf"données\{name}"} for name in peers]


def test_three_members_outlive_their_leader_which_then_catches_up(start):
    members = {start(**variables): variables for variables in cluster(3)}
    assert [member.ask("add before") for member in members] == ["1", "2", "3"]
    leader = until(lambda: next((member for member in members if member.ask("leads?") == "True"), None))

    leader.kill()

    assert [member.ask("add after") for member in members if member is not leader] == ["4", "5"]
    assert start(**members[leader]).ask("all") == "before before before after after"


def test_member_keeps_its_data_through_a_stop_and_a_kill(start):
    (variables,) = cluster(1)
    stopped = start(**variables)
    assert stopped.ask("add stopped") == "1"
    assert stopped.wait() == 0

    killed = start(**variables)
    assert killed.ask("add killed") == "2"
    killed.kill()

    assert start(**variables).ask("all") == "stopped killed"


def test_two_processes_share_a_directory_and_the_second_takes_it_over(start):
    first = start(QUORATE_DEV="1")
    assert first.ask("add first") == "1"
    second = start(QUORATE_DEV="1")
    assert second.ask("add second") == "2"
    assert first.ask("all") == "first second"

    first.kill()

    assert second.ask("add alone") == "3"
    assert second.wait() == 0
