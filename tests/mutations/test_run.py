"""What counts as the find of a deliberate bug."""

import pytest

from tests.mutations.mutation import Mutation, in_core
from tests.mutations.mutations import MUTATIONS
from tests.mutations.run import ROOT, apply, hunt

PLACE = "        if node.snapshots.installing is not None:\n            return  # the log is about to be"


@pytest.mark.system
def test_a_bug_that_dies_of_an_error_of_its_own_is_not_found():
    catch = hunt(in_core("misspelt", "follower", PLACE, "        node.misspelt()\n" + PLACE), [0])

    assert catch.seed is None
    assert "no attribute 'misspelt'" in catch.message


@pytest.mark.system
def test_nor_is_one_of_which_a_test_dies():
    edits = (("raft/follower.py", PLACE, "        node.misspelt()\n" + PLACE),)
    catch = hunt(Mutation("misspelt", edits, "tests/raft/test_follower.py"), [])

    assert catch.seed is None
    assert "no attribute 'misspelt'" in catch.message


@pytest.mark.system
def test_a_broken_promise_is_a_find():
    catch = hunt(
        in_core(
            "acknowledges at once",
            "follower",
            "node.outbox.send_when_durable(leader, AppendAccepted(",
            "node.outbox.send(leader, AppendAccepted(",
        ),
        [0],
    )

    assert catch.seed == 0
    assert catch.invariant in ("E1", "R2")


def test_a_copy_with_a_bug_may_be_changed(tmp_path):
    apply(MUTATIONS[0], tmp_path)

    with (tmp_path / "raft" / "errors.py").open("a", encoding="utf-8") as file:
        file.write("# more\n")

    assert "# more" not in (ROOT / "raft" / "errors.py").read_text(encoding="utf-8")
