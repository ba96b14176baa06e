"""A user's `while_leader` jobs in the simulator."""

import pytest

from quorate import InvalidConfig, Machine, Simulation, command, shrink
from tests.support.seeds import first_seed


class Reports(Machine):
    tokens: list[int]

    @command
    def publish(self, token: int) -> None:
        self.tokens.append(token)


class FencedReports(Reports):
    @command
    def publish(self, token: int) -> None:
        if not self.tokens or token >= self.tokens[-1]:
            self.tokens.append(token)


def report(client, lead):
    while not lead.lost:
        yield client.sleep(0.2)
        yield Reports.on(client).publish(lead.token)


def in_order(reports):
    assert reports.tokens == sorted(reports.tokens)


def reporting(seed, machine, **more):
    return Simulation(seed, 3, seconds=5, machine=machine, while_leader=[report], invariant=in_order, **more)


def calm(*jobs, **more):
    return Simulation(1, 3, "none", 8, while_leader=jobs, **more).run()


@pytest.mark.contract("H6")
def test_job_runs_once_on_the_leader_and_shares_with_the_clients():
    read = []

    def job(client, lead):
        client.shared["runs"] = client.shared.get("runs", 0) + 1
        yield client.store.put("token", str(lead.token))

    def reader(client):
        yield client.sleep(7)
        read.append((client.shared["runs"], int((yield client.store.get("token"))) > 0))

    calm(job, clients=[reader]).check()

    assert read == [(1, True)]


def test_job_that_fails_by_a_fault_is_restarted_with_backoff():
    starts_s = []

    def job(client, lead):
        starts_s.append(client.now)
        yield client.store.get("key", timeout=1e-6)

    calm(job).check()

    assert 3 < len(starts_s) < 9
    assert starts_s[-1] - starts_s[-2] > 4 * (starts_s[1] - starts_s[0])


def test_any_other_exception_fails_the_run():
    def job(client, lead):
        yield client.sleep(0.1)
        raise KeyError("report")

    result = calm(job)

    assert result.violation.invariant == "client"
    assert "KeyError" in result.violation.message
    assert "while_leader=[job]" in result.replay


def test_job_that_blocks_until_its_tenure_ends_fails_the_run():
    def job(client, lead):
        while not lead.lost.wait(1):
            yield client.store.put("key", "value")

    assert "yield client.sleep(), then test lead.lost" in calm(job).violation.message


@pytest.mark.long
@pytest.mark.contract("H7", "H8")
@pytest.mark.recorded_seed
def test_stale_job_is_found_and_a_fence_keeps_it_out():
    def fails(seed):
        return reporting(seed, Reports, second_process=False).run().violation

    seed = first_seed(fails, range(100), record="a stale job publishes")

    small = shrink(reporting(seed, Reports, second_process=False), seconds=1, jobs=1)

    assert small.shrunk.promise == "invariant"
    assert "while_leader=[report]" in small.replay
    reporting(seed, FencedReports).run().check()


@pytest.mark.parametrize("seed", range(6))
def test_run_with_jobs_passes_and_repeats(seed):
    first, second = (reporting(seed, FencedReports, second_process=False).run().check() for _ in range(2))

    assert first == second


@pytest.mark.parametrize("jobs", [report, [in_order], [lambda client, lead: None], ["report"]])
def test_invalid_jobs_are_rejected(jobs):
    with pytest.raises(InvalidConfig, match="generator functions that each take a client and a lead"):
        Simulation(1, while_leader=jobs)


def test_jobs_need_disks_that_keep_data():
    with pytest.raises(InvalidConfig, match="'always' or an interval"):
        Simulation(1, while_leader=[report], sync="never")
