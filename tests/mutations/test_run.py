"""What counts as finding a planted bug."""

import pytest

from tests.mutations.mutation import Mutation, in_core
from tests.mutations.mutations import MUTATIONS
from tests.mutations.run import ROOT, apply, hunt, summary

PLACE = "        if node.snapshots.installing is not None:\n            return  # a snapshot is about to"


@pytest.mark.system
def test_mutant_that_crashes_on_its_own_does_not_count_as_found():
    catch = hunt(in_core("misspelt", "follower", PLACE, "        node.misspelt()\n" + PLACE), [0])

    assert catch.seed is None
    assert "no attribute 'misspelt'" in catch.message


@pytest.mark.system
def test_mutation_that_crashes_a_test_does_not_count_as_found():
    edits = (("raft/follower.py", PLACE, "        node.misspelt()\n" + PLACE),)
    catch = hunt(Mutation("misspelt", edits, "tests/raft/test_follower.py"), [])

    assert catch.seed is None
    assert "no attribute 'misspelt'" in catch.message


@pytest.mark.system
def test_violated_guarantee_counts_as_found():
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


def test_editing_a_mutated_copy_leaves_the_source_unchanged(tmp_path):
    apply(MUTATIONS[0], tmp_path)

    with (tmp_path / "raft" / "errors.py").open("a", encoding="utf-8") as file:
        file.write("# more\n")

    assert "# more" not in (ROOT / "raft" / "errors.py").read_text(encoding="utf-8")


def test_summary_counts_random_seeds_and_scripted_tests_apart():
    bugs = [Mutation("a", ()), Mutation("b", (), "test_b.py"), Mutation("c", (), "test_c.py"), Mutation("d", ())]

    assert summary(bugs, ["d"]) == "not found: d\nFound 3 of 4: 1 by random seeds, 2 by scripted tests."
