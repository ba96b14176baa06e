"""Mechanical mutants change one thing each, and the hunt tells survivors from the others."""

import pytest

from tests.mutations.mutants import by_seeds, by_tests, draw, mutant, sites
from tests.mutations.mutation import in_core

HEAD = 'LIMIT = 1\ndef check(size):\n    """Compare."""\n    assert size > 0\n    '


def test_mutants_flip_a_comparison_or_drop_a_statement_or_a_condition():
    source = HEAD + 'return "µs" and size < LIMIT\n'

    mutated = [mutant("a.py", source, *site).edits[0][2] for site in sites(source)]

    lines = "pass", "return (size < LIMIT)", "return ('µs')", 'return "µs" and (size >= LIMIT)'
    assert mutated == [f"{HEAD}{line}\n" for line in lines]


@pytest.mark.long
def test_draw_is_repeatable_and_compiles():
    drawn = draw(1, 100)

    assert drawn == draw(1, 100) != draw(2, 100)
    for ((file, _, after),) in (each.edits for each in drawn):
        compile(after, file, "exec")


@pytest.mark.long
@pytest.mark.parametrize(("after", "is_caught"), [("self.base_index]", True), ("1 - self.base_index]", False)])
def test_only_a_mutant_that_changes_behaviour_is_caught(after, is_caught):
    head = "return self._entries[index - "
    mutation = in_core("index", "log", head + "self.base_index - 1]", head + after)

    assert bool(by_seeds([0], mutation)) == is_caught
    assert bool(by_tests(["tests/raft/test_log.py"], mutation)) == is_caught
