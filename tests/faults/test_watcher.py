"""Which terms the watcher requires a member to keep."""

from types import SimpleNamespace

import pytest

from tests.faults.conditions import Conditions
from tests.faults.watcher import Watcher

VOTERS = ["n1", "n2", "n3"]


def status(id, term, role="follower", commit_index=0, incarnation="a"):
    return {
        "id": id,
        "term": term,
        "role": role,
        "incarnation": incarnation,
        "first_index": 1,
        "last_index": 10,
        "commit_index": commit_index,
        "applied_index": commit_index,
        "restoring": None,
        "configuration": {"voters": VOTERS, "outgoing": []},
    }


@pytest.fixture
def watcher():
    """A watcher that polls nobody, and has seen n1 lead term 12 with ten entries."""
    watcher = Watcher(SimpleNamespace(conditions=Conditions(VOTERS)))
    watcher.close()
    watcher.take(status("n1", 12, "leader"), pid=1)
    return watcher


@pytest.mark.parametrize(
    "before", [status("n1", 12, "leader"), status("n2", 12, commit_index=11)], ids=["leader", "follower"]
)
def test_synced_term_must_survive_a_restart(watcher, before):
    watcher.take(before, pid=1)
    watcher.take(status(before["id"], 11), pid=2)

    assert watcher.wrong == [f"S6: the term of {before['id']} went back to 11, although it had synced 12"]


def test_power_loss_may_take_a_term_that_is_being_synced(watcher):
    watcher.take(status("n2", 12, commit_index=10), pid=1)
    watcher.take(status("n2", 11), pid=2)

    assert watcher.wrong == []


def test_no_term_may_go_back_within_a_run(watcher):
    watcher.take(status("n2", 12), pid=1)
    watcher.take(status("n2", 11), pid=1)

    assert watcher.wrong == ["S6: the term of n2 went back from 12 to 11"]


def test_new_disk_may_have_any_term(watcher):
    watcher.take(status("n1", 0, incarnation="b"), pid=2)

    assert watcher.wrong == []
