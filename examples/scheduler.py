"""A replicated job scheduler: priorities, leases and retries. First under simulated faults, then on a real cluster."""

from dataclasses import dataclass
from enum import Enum

from quorate import LocalCluster, Machine, Refused, Simulation, command, query

State = Enum("State", "WAITING RUNNING DONE FAILED")


@dataclass
class Job:
    id: str
    priority: int
    state: State = State.WAITING
    tries: int = 3  # attempts left
    token: int = 0  # fencing token of the latest claim
    result: str | None = None


class Scheduler(Machine):
    jobs: dict[str, Job]
    claims: int

    @command
    def submit(self, id: str, priority: int = 0) -> None:
        if id in self.jobs:
            raise Refused(f"there is a job {id} already")
        self.jobs[id] = Job(id, priority)

    @command
    def claim(self, lease_ms: int = 5000) -> Job | None:
        """Claim the oldest job of the highest priority; nobody else gets it until the lease expires."""
        waiting = [job for job in self.jobs.values() if job.state is State.WAITING]
        if not waiting:
            return None
        job = max(waiting, key=lambda job: job.priority)
        self.claims += 1
        job.state, job.token, job.tries = State.RUNNING, self.claims, job.tries - 1
        self.alarm(lease_ms, self.lease_over, job.id)
        return job

    @command
    def renew(self, id: str, token: int, lease_ms: int = 5000) -> None:
        self.held(id, token)
        self.alarm(lease_ms, self.lease_over, id)  # setting the same alarm again reschedules it

    @command
    def finish(self, id: str, token: int, result: str) -> None:
        job = self.held(id, token)
        job.state, job.result = State.DONE, result
        self.cancel_alarm(self.lease_over, id)

    @query
    def result(self, id: str) -> str | None:
        return self.jobs[id].result if id in self.jobs else None

    def held(self, id: str, token: int) -> Job:
        job = self.jobs.get(id)
        if job is None or job.state is not State.RUNNING or job.token != token:
            raise Refused(f"the lease of {id} is over")
        return job

    def lease_over(self, id: str) -> None:
        job = self.jobs[id]
        job.state = State.WAITING if job.tries else State.FAILED


def submit(client):
    jobs = Scheduler.on(client)
    while True:
        yield jobs.submit(f"{client.name}-{client.now}", priority=client.rng.between(0, 3))
        yield client.sleep(client.rng.unit() / 5)


def work(client):
    jobs = Scheduler.on(client)
    while True:
        job = yield jobs.claim(lease_ms=500)
        if job is None:
            yield client.sleep(0.1)
            continue
        yield client.sleep(client.rng.unit())  # sometimes longer than the lease
        try:
            yield jobs.finish(job.id, job.token, client.name)
        except Refused:
            continue
        assert (yield jobs.result(job.id)) == client.name, "somebody else has finished it, too"


def no_job_is_lost(scheduler):
    tries = sum(3 - job.tries for job in scheduler.jobs.values())
    assert tries == scheduler.claims, f"{scheduler.claims} claims, and {tries} tries"


def main():
    for seed in range(10):
        Simulation(
            seed, 3, seconds=5, machine=Scheduler, clients=[submit, work, work], invariant=no_job_is_lost
        ).run().check()
    print("10 runs under faults, and no job is lost or done twice")

    with LocalCluster(3, machine=Scheduler) as cluster:
        jobs = Scheduler.on(cluster)
        jobs.submit("sweep")
        jobs.submit("extinguish", priority=9)
        job = jobs.claim()
        cluster.kill(cluster.wait_for_leader())
        jobs.finish(job.id, job.token, "done")
        print(f"{job.id}: {jobs.result(job.id)}")


if __name__ == "__main__":
    main()
