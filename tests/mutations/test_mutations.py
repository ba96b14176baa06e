"""Every planted bug is found, by the simulator or by the test that it names, which shows that the checks can fail."""

from dataclasses import replace

import pytest

from tests.mutations.mutations import MUTATIONS
from tests.mutations.run import hunt, remembered

KNOWN = remembered()


def case(mutation):
    known = KNOWN.get(mutation.name)
    if isinstance(known, str) and not mutation.test:  # no seed is known
        mutation = replace(mutation, test=known)
    return pytest.param(mutation, id=mutation.name, marks=() if mutation.test else pytest.mark.background)


@pytest.mark.parametrize("mutation", [case(mutation) for mutation in MUTATIONS])
def test_planted_bug_is_found(mutation):
    known = KNOWN.get(mutation.name)

    catch = hunt(mutation, [known] if isinstance(known, int) else [])

    assert catch.seed is not None, f"{known!r} does not find the bug; `make record` looks for a seed. {catch.message}"
