"""Records runs of each kind, for a comparison between systems.

python traces.py FOLDER 5   writes the traces of five seeds of each kind
"""

import sys
from pathlib import Path

from quorate import Machine, Simulation, command
from quorate.transport_sim.faults.fault_profile import CLIMATES
from quorate.transport_sim.traces.recording import trace_file
from tests.service.run import ServiceRun
from tests.workloads import WORKLOADS

SERVICES = ("workers calls queues", "deploys", "workers schedules jobs leases", "lives", "releases", "replicas guests")


class Café(Machine):
    prices: dict[str, float]
    guests: set[str]

    @command
    def order(self, guest: str, price: float) -> str:
        self.guests.add(guest)
        self.prices[guest] = price
        return f"""{guest} → {price} €
            of {len(self.guests)}"""


def order(client):
    while True:
        yield Café.on(client).order(client.rng.pick(["Zoë", "李", "a\\b"]), client.rng.unit())
        yield client.sleep(0.1)


def failing(seed, trace):
    """Return a run that ends with an exception, whose location is part of the trace."""
    simulation = Simulation(seed, 1, seconds=1, trace=trace)
    simulation.cluster.scheduler.after(100_000, simulation.cluster.rng.pick, [])
    return simulation


def core(seed, trace):
    climate = list(CLIMATES)[-1 - seed % len(CLIMATES)]
    return Simulation(seed, 3, seconds=2, climate=climate, storage=("real", "model")[seed % 2], trace=trace)


def typed(seed, trace):
    return Simulation(seed, 3, seconds=2, machine=Café, clients=[order], second_process=False, trace=trace)


def service(seed, trace):
    workloads = [WORKLOADS[name] for name in SERVICES[seed % len(SERVICES)].split()]
    return ServiceRun(seed, 3, seconds=1, workloads=workloads, trace=trace)


KINDS = (core, typed, service, failing)

if __name__ == "__main__":
    folder = Path(sys.argv[1])
    folder.mkdir()
    for seed in range(int(sys.argv[2])):
        for kind in KINDS:
            with trace_file(folder / f"{kind.__name__}-{seed}.ndjson") as write:
                result = kind(seed, write).run()
            assert (result.violation is not None) == (kind is failing), result.violation
