"""The store and its recipes beside a typed machine, under all faults."""

import pytest

from quorate import AsyncLock, InvalidConfig, Machine, Simulation, command, query


class Reports(Machine):
    tokens: list[int]

    @command
    def publish(self, token: int) -> bool:
        is_newest = token >= max(self.tokens, default=0)
        if is_newest:
            self.tokens.append(token)
        return is_newest

    @query
    def count(self) -> int:
        return len(self.tokens)


def publisher(client):
    reports = Reports.on(client)
    lock = AsyncLock(client.store, "report", ttl=1)
    while True:
        yield lock.acquire()
        token = lock.token
        if (yield reports.publish(token)):
            yield client.store.put(f"published/{token}", client.name)
            assert (yield client.store.get(f"published/{token}")) == client.name.encode()
        yield lock.release()
        yield client.sleep(0.1)


def counter(client):
    reports = Reports.on(client)
    while True:
        yield reports.publish(0)
        assert (yield reports.count()) > 0
        yield client.sleep(0.2)


def run(seed, **settings):
    simulation = Simulation(seed, nodes=3, seconds=6, second_process=False, **settings)
    simulation.run().check()
    return simulation


@pytest.mark.contract("C6", "C7", "C10", "C12")
@pytest.mark.parametrize("seed", range(12))
def test_store_workload_passes_its_checks_beside_a_typed_machine(seed):
    run(seed, machine=Reports, clients=[counter], store_workload=True)


@pytest.mark.contract("C12")
@pytest.mark.long
def test_store_workload_reaches_locks_and_snapshots():
    """Runs seeds until they have covered enough; the planted bugs of the side store must fail before that."""
    acquired = installs = 0
    for seed in range(40):
        simulation = run(seed, machine=Reports, clients=[counter], store_workload=True)
        acquired += simulation.lock_users.acquired
        installs += simulation.checker.installs if simulation.lock_users.acquired else 0
        if acquired >= 15 and installs >= 5:
            return
    pytest.fail(f"40 seeds acquired only {acquired} locks and installed {installs} snapshots with a store")


@pytest.mark.contract("C12")
@pytest.mark.parametrize("seed", range(6))
def test_users_processes_can_use_the_store_and_locks(seed):
    run(seed, machine=Reports, clients=[publisher, publisher])


@pytest.mark.parametrize("machine", [Reports, None])
def test_a_failed_assertion_about_the_store_fails_the_run(machine):
    def forgetful(client):
        yield client.store.put("k", "v")
        assert (yield client.store.get("k")) is None, "the key exists"

    result = Simulation(1, 3, "none", 5, machine=machine, clients=[forgetful], second_process=False).run()

    assert "the key exists" in result.violation.message


def test_runs_with_the_store_are_reproducible():
    settings = {"machine": Reports, "clients": [publisher], "store_workload": True, "second_process": False}
    first, second = (Simulation(2, 3, seconds=3, **settings).run() for _ in range(2))

    assert first.digest == second.digest
    assert "store_workload=True" in first.replay


def test_store_workload_needs_another_machine():
    with pytest.raises(InvalidConfig, match="store_workload"):
        Simulation(1, store_workload=True)
