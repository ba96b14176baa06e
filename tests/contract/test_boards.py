"""A cluster of boards only, with reads and writes on every board under heavy datagram loss."""

from functools import partial

import pytest

from quorate.actors.errors import Unavailable
from quorate.raft.errors import OutcomeUnknown
from tests.contract.boards import UsersOfBoards
from tests.contract.histories import History
from tests.contract.workload import work

LOSS = 40  # percent
LEAST = 6  # operations of each user: each takes some tries


@pytest.fixture
def boards(tmp_path):
    cluster = UsersOfBoards(tmp_path / "mesh")
    try:
        cluster.wait_for_leader()
        cluster.lose(LOSS)
        yield cluster
    except BaseException:
        cluster.discard()
        raise
    cluster.close()


def kill_and_restart(cluster):
    leader = cluster.wait_for_leader()
    cluster.kill(leader)
    cluster.wait_for_leader(other_than=leader)
    cluster.restart(leader)


@pytest.mark.contract("C3", "L1")
def test_history_is_linearizable_under_datagram_loss_and_leader_kill(boards):
    history = History(boards)
    work(boards, history, "key", partial(kill_and_restart, boards), LEAST)
    history.check()


@pytest.mark.contract("C2")
def test_each_command_applies_once_under_datagram_loss_and_leader_kill(boards):
    counted, unknown, killed = [], [], []

    def count_up(user):
        after = 0
        while after < LEAST // 2:
            try:
                counted.append(int(user.propose(b"+key").value))
            except OutcomeUnknown as error:
                unknown.append(error)
            except Unavailable:
                continue
            after += bool(killed)

    def trouble():
        boards.wait_until(lambda: len(counted) >= LEAST, "some have counted")
        kill_and_restart(boards)
        killed.append(True)

    boards.together(trouble, *[partial(count_up, boards.client()) for _ in boards.members])

    boards.heal()
    boards.wait_until_level()
    total = int(boards.client().get("key"))
    assert len(set(counted)) == len(counted), "two were told the same count"
    assert max(counted) <= total <= len(counted) + len(unknown)
