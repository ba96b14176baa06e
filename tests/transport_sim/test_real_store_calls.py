"""The product's key-value calls in a simulated cluster."""

import pytest

from quorate.transport_sim.simulation import Simulation
from quorate.transport_sim.workloads.real_client import RealClient


def run(program):
    simulation = Simulation(1, 3, "none", 4)
    client = RealClient("real", simulation.cluster, simulation.workload._oracle)
    simulation.real_clients.append(client)
    client.loop.spawn(lambda: program(client.calls))
    return simulation.run()


@pytest.mark.long
def test_calls_and_watches_run_in_virtual_time():
    seen = []

    async def program(calls):
        async with await calls.watch(prefix="real/") as watch:
            await calls.put("real/a", "1")
            assert await calls.cas("real/a", "1", "2")
            await calls.put("real/a", "3", lease=await calls.grant(0.1))
            seen.extend([(await watch.next()).value for _ in range(4)])
            begun_s = calls.loop.now_s()
            seen.extend([await watch.next(0.5), calls.loop.now_s() - begun_s])
            await watch.next()  # cancelled at the end of the run

    run(program).check()
    assert seen == [b"1", b"2", b"3", None, None, pytest.approx(0.5, abs=0.001)]


def test_exception_in_a_task_fails_the_run():
    async def program(calls):
        raise ZeroDivisionError

    assert "ZeroDivisionError" in run(program).violation.message
