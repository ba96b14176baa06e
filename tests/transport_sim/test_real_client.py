"""A user's simulation runs the real `Requester` and `SessionClient`, so it finds bugs planted in them."""

import pytest

from quorate import Simulation
from quorate.actors.client.requester import Requester
from quorate.actors.client.session_client import SessionClient
from quorate.raft.machines.session_table import ANSWERED, Reply
from quorate.transport_sim.workloads.real_client import RealClient
from quorate.transport_sim.world.host import Host
from tests.support.seeds import first_find

pytestmark = pytest.mark.contract("C1", "C2")


class Counter:
    def __init__(self):
        self.count = 0

    def apply(self, command):
        self.count += 1
        return self.count


def increment(client):
    while True:
        yield client.call(b"+1", timeout=client.rng.pick((0.3, None)), session=client.rng.happens(0.5))
        yield client.sleep(0.02)


def simulate(seed, faults="all", **settings):
    return Simulation(seed, 3, faults, 3, machine=Counter, clients=[increment] * 2, second_process=False, **settings)


def resend_without_a_session(monkeypatch):
    ask = Requester.ask
    monkeypatch.setattr(Requester, "ask", lambda self, *args, **how: ask(self, *args, **{**how, "once": True}))


def forget_unknown_outcomes(monkeypatch):
    propose = SessionClient._propose
    monkeypatch.setattr(SessionClient, "_propose", lambda self, *args, **how: propose(self, *args, read_only=True))


@pytest.mark.parametrize(
    ("plant", "message"),
    [(resend_without_a_session, "was applied 2 times"), (forget_unknown_outcomes, "was reported as refused")],
)
def test_bug_in_the_client_is_found(plant, message):
    assert message in str(first_find(plant, lambda seed: simulate(seed).run().check(), range(200)))


def test_checker_detects_an_unacknowledged_reply_dropped_from_the_cache(monkeypatch):
    propose = Host.propose

    def forgetful(self, data, reply):
        def answer(error, result):
            reply(error, Reply(ANSWERED) if error is None and isinstance(result.value, bytes) else result)

        return propose(self, data, answer)

    monkeypatch.setattr(Host, "propose", forgetful)
    assert "while its client waits for the result" in simulate(1, "none").run().violation.message


def test_read_that_outlasts_its_deadline_is_found(monkeypatch):
    simulations = (Simulation(seed, 1, "none", 5) for seed in range(40))
    simulation = next(each for each in simulations if isinstance(each.session_clients[1], RealClient))
    client = simulation.session_clients[1]
    monkeypatch.setattr(client._requester, "read", lambda *_, **__: client.loop.sleep(1e6))
    assert "a read of s2 is still pending after its deadline" in simulation.run().violation.message


def link_faults(simulation):
    simulation.run().check()
    return {key.split()[0] for key in simulation.decisions} & {"lost-answer", "client-delay"}


def test_client_links_fail_only_when_network_faults_are_enabled():
    assert link_faults(simulate(1, "none")) == set()
    assert link_faults(simulate(1, "drop", climate="hostile")) == {"lost-answer"}
    assert link_faults(simulate(1, "reorder", climate="hostile")) == {"client-delay"}
