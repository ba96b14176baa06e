"""Members disagree about their machine, through deploys, upgrades and mistakes (contract C12, M15)."""

import pytest

from quorate import MachineDiffers
from quorate.raft.machines.first_machine import FirstMachine
from quorate.raft.machines.kv import KeyValue
from quorate.raft.machines.machine_version import MachineVersion
from quorate.raft.machines.session_commands import STORE_LEVEL
from quorate.raft.members.poll import Poll
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.programs import LATEST
from tests.support.drills import SEEDS
from tests.support.seeds import first_seed
from tests.transport_sim.drills.unwrapped.machines import LaterVisits, Misnamed, Subclass, Unnamed, tally
from tests.transport_sim.drills.unwrapped.operator import Operator
from tests.transport_sim.drills.unwrapped.stories import EARLIER_LEVEL, Stories

pytestmark = pytest.mark.contract("C12", "M15")


@pytest.mark.parametrize("seed", SEEDS)
def test_store_adds_a_machine_only_once_all_replicas_have_it(seed):
    with Stories.of(seed) as story:
        story.roll_out()


@pytest.mark.parametrize("obstacle", [Misnamed, LaterVisits])
@pytest.mark.parametrize("seed", SEEDS)
def test_replica_with_another_machine_holds_the_addition_up(seed, obstacle):
    with Stories.of(seed, 2) as story:
        story.roll_out(obstacle=obstacle)


@pytest.mark.parametrize("seed", SEEDS)
def test_store_keeps_serving_while_a_rollout_is_incomplete(seed):
    with Stories.of(seed) as story:
        story.roll_out(is_completed=False)


@pytest.mark.parametrize("seed", SEEDS)
def test_sole_store_adds_a_machine_at_its_restart(seed):
    with Stories.of(seed, 1) as story:
        story.add_at_once()


@pytest.mark.parametrize("seed", SEEDS)
def test_subclass_of_the_store_adds_a_machine_at_a_later_version(seed):
    with Stories.of(seed) as story:
        story.add_at_once(store=Subclass, release=LaterVisits)


@pytest.mark.parametrize(("replicas", "level"), [(3, 3), (1, EARLIER_LEVEL)])
@pytest.mark.parametrize("seed", SEEDS)
def test_addition_waits_for_its_feature_level(seed, replicas, level):
    with Stories.of(seed, replicas) as story:
        story.add_below_level(level)


@pytest.mark.parametrize("seed", SEEDS)
def test_machine_refuses_the_log_of_a_subclass_with_commands_of_its_own(seed):
    with Stories.of(seed, 1) as story:
        story.refuse_subclass()


@pytest.mark.parametrize("has_schema", [False, True])
@pytest.mark.parametrize("seed", SEEDS)
def test_machine_refuses_the_log_of_another_with_the_stores_name(seed, has_schema):
    with Stories.of(seed, 1) as story:
        story.refuse_namesake(has_schema)


@pytest.mark.parametrize(("odd", "level"), [(KeyValue, STORE_LEVEL), (Misnamed, LATEST)])
@pytest.mark.parametrize("seed", SEEDS)
def test_member_with_the_wrong_class_cannot_divert_a_new_typed_cluster(seed, odd, level):
    with Stories.of(seed) as story:
        story.begin_with_machine(odd, level)


@pytest.mark.parametrize("seed", SEEDS)
def test_member_with_the_wrong_name_cannot_divert_a_new_untyped_cluster(seed):
    with Stories.of(seed) as story:
        story.raise_versions(tally(1, 1), odd=tally(1, 2, "Other"))


@pytest.mark.parametrize(
    ("replicas", "release"), [(3, Unnamed), (3, tally(1, 2)), (2, tally(2, 2))], ids=["unnamed", "1-2", "2-2"]
)
@pytest.mark.parametrize("seed", SEEDS)
def test_version_rises_only_once_all_replicas_have_it(seed, replicas, release):
    with Stories.of(seed, replicas) as story:
        story.raise_versions(release)


@pytest.mark.parametrize("newest", [1, 2])
@pytest.mark.parametrize("seed", SEEDS)
def test_first_version_stays_until_members_can_agree_on_another(seed, newest):
    with Stories.of(seed, 1) as story:
        story.raise_versions(tally(1, newest), level=3)


@pytest.mark.parametrize("seed", SEEDS)
def test_version_waits_until_data_that_breaks_migrate_is_corrected(seed):
    with Stories.of(seed) as story:
        story.migrate_late()


BUGS = {
    "the leader asks nobody": (Poll, "silent", lambda poll: []),
    "the store's clients reach the machine": (FirstMachine, "_apply_added", lambda *_: None),
    "any machine fits": (MachineVersion, "_check", lambda *_: None),
}


@pytest.mark.parametrize("bug", BUGS)
def test_planted_bug_is_caught(bug, monkeypatch):
    monkeypatch.setattr(*BUGS[bug])

    with pytest.raises(InvariantError):
        for seed in range(10):
            test_store_adds_a_machine_only_once_all_replicas_have_it(seed)


@pytest.mark.long
@pytest.mark.recorded_seed
def test_member_with_a_snapshot_of_the_wrong_machine_returns_by_its_remedy(monkeypatch):
    replaced = []

    def replace_disk(operator, host, original=Operator.replace_disk):
        replaced.append(isinstance(host.error, MachineDiffers))
        original(operator, host)

    def follows_the_remedy(seed):
        test_member_with_the_wrong_name_cannot_divert_a_new_untyped_cluster(seed)
        return any(replaced)

    monkeypatch.setattr(Operator, "replace_disk", replace_disk)

    first_seed(follows_the_remedy, range(2500), record="snapshot of the wrong machine")
