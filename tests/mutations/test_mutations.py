"""Every planted bug is found, by the simulator or by the test that it names, which shows that the checks can fail."""

import os
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

import pytest

from tests.mutations.mutations import MUTATIONS
from tests.mutations.run import SEEDS, hunt, likely_seeds, remembered


@pytest.fixture(scope="module")
def hunts(request):
    """The hunts for all chosen mutations, in flight on every core: each takes a process of its own."""
    chosen = [item.callspec.params["mutation"] for item in request.session.items if item.path == request.path]
    with ThreadPoolExecutor(os.cpu_count()) as pool:
        in_flight = {mutation.name: pool.submit(_hunt, mutation) for mutation in chosen}
        yield in_flight
        pool.shutdown(cancel_futures=True)


def _hunt(mutation):
    """Try the recorded seed or test; search on only if the record is stale."""
    known = remembered().get(mutation.name)
    if isinstance(known, str) and not mutation.test:  # until `make record` has found a seed for it
        mutation = replace(mutation, test=known)
    catch = hunt(mutation, [known] if isinstance(known, int) else [])
    if catch.seed is None and not mutation.test:
        return hunt(mutation, likely_seeds(known)[:SEEDS])
    return catch


@pytest.mark.parametrize("mutation", MUTATIONS, ids=lambda mutation: mutation.name)
def test_planted_bug_is_found(mutation, hunts):
    catch = hunts[mutation.name].result()

    assert catch.seed is not None, f"{mutation.name!r} was not found"
