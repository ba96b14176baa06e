"""Every planted bug is found, by the simulator or by the test that it names, which shows that the checks can fail."""

import pytest

from tests.mutations.mutations import MUTATIONS
from tests.mutations.run import recorded_test, remembered, search

RECORDS = remembered()


def case(mutation):
    test, _ = recorded_test(mutation)
    marks = []
    if mutation.test or test:
        is_recorded = bool(test)
    else:
        is_recorded = mutation.name in RECORDS
        # A worker runs each seed once without a bug, so the bugs that share a seed share a worker.
        marks += [pytest.mark.xdist_group(f"seed {RECORDS.get(mutation.name)}")]
    if is_recorded:
        marks.append(pytest.mark.extended)
    return pytest.param(mutation, id=mutation.name, marks=marks)


@pytest.mark.parametrize("mutation", [case(mutation) for mutation in MUTATIONS])
def test_planted_bug_is_found(mutation):
    catch = search(mutation)

    assert catch.seed is not None, f"No recorded or fresh seed finds it; see tests/mutations/README.md. {catch.message}"
