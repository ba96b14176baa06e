"""The stories of clusters whose members disagree about their machine hold, and notice a bug in each mechanism."""

import pytest

from quorate import MachineDiffers
from quorate.raft.machines.first_machine import FirstMachine
from quorate.raft.machines.machine_version import MachineVersion
from quorate.raft.members import machine_addition
from quorate.transport_sim.world.checker_state import InvariantError
from tests.support.seeds import first_seed
from tests.transport_sim.drills.unwrapped.disputes import DISPUTES
from tests.transport_sim.drills.unwrapped.duties import DUTIES
from tests.transport_sim.drills.unwrapped.operator import Operator
from tests.transport_sim.drills.unwrapped.stories import PERIOD, ROTATION, Stories, play_story

pytestmark = [pytest.mark.contract("C12", "M15"), pytest.mark.long]

SEEDS = range(0, PERIOD * len(ROTATION), PERIOD)
BUGS = {
    "the leader asks nobody": (machine_addition, "other_replicas", lambda node: []),
    "the store's clients reach the machine": (FirstMachine, "_apply_added", lambda *_: None),
    "any machine fits": (MachineVersion, "_check", lambda *_: None),
}


def test_every_story_holds():
    assert all(map(play_story, SEEDS))
    assert all(map(play_story, range(1, PERIOD * len(DUTIES + DISPUTES), PERIOD)))


@pytest.mark.parametrize("bug", BUGS)
def test_planted_bug_is_caught(bug, monkeypatch):
    monkeypatch.setattr(*BUGS[bug])

    with pytest.raises(InvariantError):
        all(map(play_story, SEEDS))


@pytest.mark.recorded_seed
def test_member_with_a_snapshot_of_the_wrong_machine_returns_by_its_remedy(monkeypatch):
    plays = [play for _, play in ROTATION]
    story = next(
        play for play in plays if getattr(play, "func", None) is Stories.raise_versions and "odd" in play.keywords
    )
    seeds = range(PERIOD * plays.index(story), 100_000, SEEDS.stop)
    replaced = []

    def replace_disk(operator, host, original=Operator.replace_disk):
        replaced.append(isinstance(host.error, MachineDiffers))
        original(operator, host)

    def follows_the_remedy(seed):
        play_story(seed)
        return any(replaced)

    monkeypatch.setattr(Operator, "replace_disk", replace_disk)

    first_seed(follows_the_remedy, seeds, record="snapshot of the wrong machine")
