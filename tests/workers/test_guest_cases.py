"""Random runs of guests, beside workers that come and go."""

import math

import pytest

from quorate.member.guests import visit
from tests.support.seeds import first_find
from tests.workers.guests import Guests
from tests.workers.workers import Workers
from tests.workloads import check_reached, seen_in, simulation

pytestmark = pytest.mark.contract("H14")


def test_seed_repeats_its_run():
    assert simulation(3, Workers, Guests).run().check() == simulation(3, Workers, Guests).run()


@pytest.mark.long
def test_many_cases_pass_and_reach_every_kind_of_event():
    wanted = {
        "a guest has a connection that stalls",
        "a guest moves to another member",
        "local reads of a guest at its member",
        "local reads of a guest in its copy",
        "writes of a guest elsewhere",
        "writes of a guest on its host",
    }

    check_reached(wanted, 25, Workers, Guests)


def ignoring_the_index(end, cluster, index, why_unfit=visit.MemberEnd._why_unfit):
    return why_unfit(end, cluster, 0)


BUGS = {
    "a member that lags admits a guest": (
        (visit.MemberEnd, "_why_unfit", ignoring_the_index),
        "whose write has returned",
    ),
    "a guest stays with a silent member": ((visit, "MAX_SILENT_TICKS", math.inf), "is not ready"),
    "a guest takes the member's clock for its own": ((visit, "_TIMES", ("at_ms",)), "stale, and reports"),
}


@pytest.mark.long
@pytest.mark.recorded_seed
@pytest.mark.parametrize("bug", BUGS)
def test_cases_find_planted_bug(bug):
    edit, symptom = BUGS[bug]

    error = first_find(
        lambda patch: patch.setattr(*edit), lambda seed: seen_in([seed], Workers, Guests), range(1000), bug
    )

    assert symptom in str(error)
