"""Edited code keeps what was acknowledged, however it is deployed, and the workload notices a bug in each safeguard."""

import pytest

from quorate.actors.errors import ReplayDiffers
from quorate.raft.driver.certain_reads import CertainReads
from quorate.raft.driver.server import TypedActor
from quorate.typed.guards import Guards
from quorate.typed.releases import names
from quorate.typed.releases.healing import Healing
from quorate.typed.releases.in_force import ReleaseInForce
from quorate.typed.releases.switching import Switching
from quorate.typed.safety.state_shape import StateFit
from quorate.typed.transactions.effects import Effects
from tests.deploys.rollouts import STOPS, Releases
from tests.deploys.shop import EDITS
from tests.deploys.troubles import MOMENTS
from tests.support.seeds import first_find
from tests.workers.workers import Workers
from tests.workloads import check_reached, seen_in

pytestmark = pytest.mark.contract("T5", "M16")

WAYS = (
    "rolling",
    "all at once",
    "all but one",
    "canary",
    "rolled back",
    "skipped release",
    "three releases",
    "on new disks",
)


def test_first_case():
    assert seen_in([0], Releases)["switches"]


@pytest.mark.extended
def test_more_cases():
    assert seen_in(range(1, 12), Releases)["switches"]


@pytest.mark.extended
def test_cases_with_workers_that_fail():
    assert seen_in(range(30), Releases, Workers)["switches"]


@pytest.mark.extended
def test_cases_reach_every_rollout_and_crash_at_every_step():
    wanted = [
        *[f"{way}, {stop}" for way in WAYS for stop in STOPS],
        *[f"edit: {edit}" for edit in EDITS],
        *[f"crash when a member {moment}" for moment in MOMENTS],
        *[f"{count} replicas" for count in range(1, 6)],
        "a witness",
        "a learner",
        "effects that a window has changed",
        "refused replays of one replica",
        "refused replays of several replicas",
        "replicas that heal",
        "holders whose replay differs",
        "a rollout at birth",
    ]
    check_reached(wanted, 150, Releases)


def _any_other_code(self):
    return next((each.code for each in self._candidates().values() if each.code != self._release.code), b"")


def _refuse(release, index, what):
    raise ReplayDiffers("Shop", index, what)


BUGS = {
    "all classes have one name": (names, "_merged", lambda _: {}),
    "a label makes no other release": (names, "_label_code", lambda _: b""),
    "other code leaves the state certain": (ReleaseInForce, "ran", lambda *_: None),
    "a seal confirms any state": (ReleaseInForce, "_seal", lambda self, *_: self._trust()),
    "a provisional state answers queries": (CertainReads, "_can_serve", lambda self: True),
    "a provisional state is saved": (Guards, "allows_snapshot", lambda self, _: self.is_verified()),
    "commands pass a fence": (Switching, "is_fenced", lambda self: False),
    "a new field keeps what other code wrote to it": (StateFit, "initials", lambda *_: {}),
    "a canary is put in force": (Switching, "_majority", _any_other_code),
    "a replay may contradict the checksums": (Switching, "_best_replay", lambda self, states: min(states)),
    "a replay does not wait for a holder": (Switching, "_awaited", lambda *_: []),
    "a holder that stops leaves no state": (TypedActor, "take_last_snapshot", lambda self: False),
    "a holder that stops waits in vain": (TypedActor, "hand_over_code", lambda self: True),
    "a changed query goes to the code in force": (ReleaseInForce, "is_own_query", lambda *_: False),
    "a replay's effects go unchecked": (Effects, "checksum", lambda *_: 0),
    "commands run before the first switch": (Guards, "awaits_first_switch", False),
    "a holder whose replay differs stops": (ReleaseInForce, "veto", _refuse),
    "a replica that differs stops": (Healing, "begin", lambda *_: False),
    "a replica that differs keeps its state": (ReleaseInForce, "diverge", lambda *_: None),
}


@pytest.mark.recorded_seed
@pytest.mark.parametrize("bug", BUGS)
@pytest.mark.extended
def test_planted_bug_is_caught(bug):
    def run(seed):
        seen_in([seed], Releases)

    failure = first_find(lambda monkeypatch: monkeypatch.setattr(*BUGS[bug]), run, range(300), record=bug)

    assert failure.result.violation.place is None, failure  # a check has failed, and not the planted code
