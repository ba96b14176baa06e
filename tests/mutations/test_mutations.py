"""Every planted bug is found, by the simulator or by the test that it names, which shows that the checks can fail."""

import pytest

from tests.mutations.mutations import MUTATIONS
from tests.mutations.run import recorded_test, remembered, search
from tests.recent import has_changed

RECORDS = remembered()


def case(mutation):
    test, _ = recorded_test(mutation)
    if mutation.test or test:
        inputs = [(test or mutation.test).partition("::")[0], *(file for file, _, _ in mutation.edits)]
        is_due = not test or has_changed(inputs)
        return pytest.param(mutation, id=mutation.name, marks=[] if is_due else [pytest.mark.extended])
    # A worker runs each seed once without a bug, so the bugs that share a seed share a worker.
    group = pytest.mark.xdist_group(f"seed {RECORDS.get(mutation.name)}")
    return pytest.param(mutation, id=mutation.name, marks=[pytest.mark.background, group])


@pytest.mark.parametrize("mutation", [case(mutation) for mutation in MUTATIONS])
def test_planted_bug_is_found(mutation):
    catch = search(mutation)

    assert catch.seed is not None, f"No recorded or fresh seed finds it; see tests/mutations/README.md. {catch.message}"
