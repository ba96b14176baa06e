"""Every planted bug is found, by a random seed or by the test that it names, which shows that the checks can fail."""

import pytest

from tests.mutations.mutations import MUTATIONS
from tests.mutations.run import search


@pytest.mark.parametrize("mutation", MUTATIONS, ids=lambda mutation: mutation.name)
def test_planted_bug_is_found(mutation):
    catch = search(mutation)

    assert catch.seed is not None, f"No recorded or fresh seed finds it; see tests/mutations/README.md. {catch.message}"
