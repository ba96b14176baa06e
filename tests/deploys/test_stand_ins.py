"""Commands that run a member before its server serve the store, deploy nothing, and keep no server from starting."""

import pytest

from tests.deploys.stand_ins import StandIns
from tests.workloads import check_reached, seen_in

pytestmark = pytest.mark.contract("J1", "T5")


def test_first_case():
    assert seen_in([5], StandIns)["full stops that commands have ended"]


@pytest.mark.extended
@pytest.mark.parametrize("seed", [*range(20), 69])  # in the last, every replay contradicts the records
def test_more_cases(seed):
    seen_in([seed], StandIns)


@pytest.mark.extended
def test_cases_reach_every_role_of_a_stand_in():
    wanted = [
        *[
            f"{calls} of a stand-in that leads {code} the code"
            for calls in ("adds", "reads")
            for code in ("with", "without")
        ],
        "servers that claim the member",
        "servers that lead beside stand-ins",
    ]
    check_reached(wanted, 10, StandIns)
