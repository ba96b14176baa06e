"""Every planted bug applies to the current source: one that cannot be applied proves nothing."""

import pytest

from tests.mutations.mutation import Mutation
from tests.mutations.mutations import MUTATIONS
from tests.mutations.run import ROOT, salted


@pytest.mark.parametrize("mutation", [*MUTATIONS, Mutation("salt", salted(1))], ids=lambda mutation: mutation.name)
def test_mutation_matches_the_source_exactly_once(mutation):
    for file, before, after in mutation.edits:
        source = (ROOT / file).read_text()
        assert source.count(before) == 1, file
        assert after != before
        compile(source.replace(before, after), file, "exec")


def test_mutation_names_are_unique():
    names = [mutation.name for mutation in MUTATIONS]
    assert len(set(names)) == len(names)
