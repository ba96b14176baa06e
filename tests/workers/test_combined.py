"""Several workloads in one run, as a service meets them."""

from dataclasses import replace

import pytest

from quorate.runtime import assembly
from quorate.runtime.options import AUTO
from tests.deploys.deploys import Deploys
from tests.deploys.rollouts import Releases
from tests.lives.lives import Lives
from tests.service.run import ServiceRun
from tests.support.seeds import first_seed
from tests.workers.programs import Calls, Jobs
from tests.workers.queues import Queues
from tests.workers.schedules import Schedules
from tests.workers.workers import Workers
from tests.workloads import WORKLOADS, seen_in


@pytest.mark.extended
@pytest.mark.contract("T4", "H10", "H11", "M18", "Q1", "Q2", "Q3")
def test_one_seed_runs_a_typed_machine_with_workers_auto_join_a_queue_and_a_deploy():
    def has_everything(run):
        if run.service.plan.join != AUTO:
            return False
        result = run.run().check()
        is_deployed = any(what.endswith("rolling: accepted") for what in result.situations)
        is_shared = result.situations["connections to an owner"]
        # Only the checker counts commits.
        return is_deployed and is_shared and result.situations["jobs done"] and result.commits > 100

    runs = (ServiceRun(seed, 3, seconds=2, workloads=[Workers, Queues, Deploys]) for seed in range(40))

    assert any(map(has_everything, runs))


@pytest.mark.extended
@pytest.mark.parametrize("seed", range(2))
def test_all_workloads_together(seed):
    # Each of these needs the machine or the hosts to itself.
    apart = "visitors", "replicas", "apps", "untyped", "floods", "bucket"
    workloads = [each for name, each in WORKLOADS.items() if name not in apart and not issubclass(each, Releases)]
    ServiceRun(seed, 3, seconds=3, workloads=workloads).run().check()


@pytest.mark.extended
def test_members_come_and_go_under_busy_workers():
    seen = seen_in(range(8), Workers, Calls, Jobs, Lives)

    assert {"leaves", "voter-promoted", "a worker is killed", "local reads of a copy"} <= set(seen)


@pytest.mark.extended
@pytest.mark.recorded_seed
def test_bug_in_the_assembly_is_found_and_its_seed_shrinks():
    load_node = assembly._load_node

    def accept_any_replay(settings, *arguments):
        return load_node(replace(settings, accept_changes=("results",)), *arguments)

    def deploying(seed):
        return ServiceRun(seed, 1, seconds=3, workloads=[Deploys])

    def fails_after_an_edited_body(seed):
        run = deploying(seed)
        if run.run().violation is None:
            return False
        deploys = [line for line in run.service.story if "is_rolling" in line]
        return "(behaviour): killed" in deploys[-1]

    with pytest.MonkeyPatch.context() as monkeypatch:
        monkeypatch.setattr(assembly, "_load_node", accept_any_replay)
        seed = first_seed(fails_after_an_edited_body, range(300), record="any replay is accepted")
        small = deploying(seed).shrink(seconds=600, jobs=1)

        assert small.shrunk.decisions_after <= 3
        assert any("): killed" in line or "): power loss" in line for line in small.story)  # either causes a replay
        assert eval(small.replay).violation.invariant == small.shrunk.promise

    eval(small.replay).check()


def test_shrinking_starts_from_the_same_run_on_the_real_storage():
    run = ServiceRun(1, 1, seconds=1, storage="real", workloads=[Workers])

    assert run.recipe.simulation().run() == run.run()


def test_run_leaves_out_the_steps_of_other_kinds():
    result = ServiceRun(1, 1, "crash", 8, workloads=[Workers]).run().check()

    assert {name for name, times in result.faults.items() if times} - {"lost-write"} == {"kill"}


@pytest.mark.parametrize("workloads", [[Workers, Queues, Schedules], [Lives]], ids=["workers", "lives"])
def test_run_without_faults_has_none(workloads):
    result = ServiceRun(3, 1, "none", 2, workloads=workloads).run().check()

    assert not any(result.faults.values())
