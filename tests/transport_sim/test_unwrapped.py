"""The stories of clusters whose members disagree about their machine hold, and notice a bug in each mechanism."""

import pytest

from quorate.raft.machines.first_machine import FirstMachine
from quorate.raft.machines.machine_version import MachineVersion
from quorate.raft.members import machine_addition
from quorate.transport_sim.drills.unwrapped.disputes import DISPUTES
from quorate.transport_sim.drills.unwrapped.duties import DUTIES
from quorate.transport_sim.drills.unwrapped.stories import PERIOD, ROTATION, play_story
from quorate.transport_sim.world.checker_state import InvariantError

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
