"""Callers that number their own commands, and send each attempt through any of two stateless gateways.

For a longer search: QUORATE_SEEDS=5000 pytest tests/transport_sim/test_shared_sessions.py -k many_seeds
"""

import os
from collections import Counter, defaultdict
from contextlib import nullcontext, suppress
from functools import partial

import pytest

from quorate import Simulation
from quorate.actors.client import shared_session
from quorate.actors.client.deadline import Deadline
from quorate.actors.client.requester import Requester
from quorate.actors.client.shared_session import Numbers, SessionFull, apply_once, close_session, open_session
from quorate.actors.errors import ResultNotKept, SessionExpired, Unavailable
from quorate.raft.errors import NoEffect, OutcomeUnknown
from quorate.raft.machines import result_codec
from quorate.transport_sim.workloads.links import Links
from quorate.transport_sim.world.machine import addressed
from tests.support.seeds import first_find

pytestmark = pytest.mark.contract("C1", "C2", "G2")

SEEDS = int(os.environ.get("QUORATE_SEEDS", "20"))
SECONDS = 4


class Tally:
    def __init__(self):
        self.count = 0

    def apply(self, command):
        self.count += 1
        return self.count


def idle(client):
    yield client.sleep(0)


class Caller:
    """Has several requests in flight, repeats them at random, and at times closes its session under them.

    The simulation's final check reads `proposed`, `acknowledged` and `refused`, as it does for its own clients.
    """

    def __init__(self, name, cluster):
        self.proposed, self.acknowledged, self.refused = [], [], []
        self.acknowledged_position = self.retries = 0
        self.paused = False
        self.outcomes = Counter()
        self._name = name
        self._loop = cluster.loop
        self._rng = rng = cluster.rng.fork(name)
        self._window = cluster.setting.limits.window
        self._acknowledges = rng.happens(0.5)
        links = Links(cluster, rng.fork("links"), harsh=True)
        self._gateways = [Requester(lambda: links.members, links.submit, cluster.leadership) for _ in range(2)]
        self._highest = Counter()  # by session: the highest sequence number so far
        self._pending = defaultdict(set)  # by session: the sequence numbers that may still be repeated
        self._results = {}
        self._stops = [self._loop.spawn(self._run)]

    def stop(self):
        while self._stops:
            self._stops.pop()()

    def _deadline(self):
        return Deadline(self._rng.pick((0.02, 0.3, 2.0)), None, self._loop.now_s)

    async def _run(self):
        rng = self._rng
        while True:
            with suppress(Unavailable, OutcomeUnknown):
                session = await open_session(
                    rng.pick(self._gateways), self._deadline(), lambda n: rng.between(0, n - 1)
                )
                for _ in range(rng.pick((3, 40))):
                    if len(self._pending[session]) < 6:
                        self._highest[session] += 1
                        self._pending[session].add(self._highest[session])
                        self._stops.append(self._loop.spawn(partial(self._request, session, self._highest[session])))
                    await self._loop.sleep(rng.pick((0.001, 0.05, 0.05, 0.2)))
                await close_session(rng.pick(self._gateways), session, self._deadline())

    async def _request(self, session, sequence):
        command = addressed(f"{self._name}-{len(self.proposed) + 1}", b"+1")
        self.proposed.append(command)
        for _ in range(8):
            is_final = await self._attempt(session, sequence, command)
            if is_final and self._rng.happens(0.6):  # otherwise the response is lost on its way to the caller
                break
            await self._loop.sleep(self._rng.pick((0.001, 0.1, 0.7)))
        self._pending[session].remove(sequence)

    async def _attempt(self, session, sequence, command):
        """Send a request once, and return whether a repeat would be pointless."""
        numbers = Numbers(session, sequence, min(self._pending[session]) - 1 if self._acknowledges else None)
        try:
            encoded = await apply_once(self._rng.pick(self._gateways), numbers, self._window, command, self._deadline())
        except SessionExpired as error:
            is_released = "released" in str(error)
            if is_released:
                assert not self._acknowledges, f"C1: the reply to {command!r} was released, but not acknowledged"
                assert self._highest[session] >= sequence + self._window, f"C1: {command!r} was released too early"
            self.outcomes["released" if is_released else "ended"] += 1
            return True
        except (OutcomeUnknown, SessionFull, ResultNotKept) as error:
            self.outcomes[type(error).__name__] += 1
            return isinstance(error, ResultNotKept)
        except NoEffect:
            self.refused.append(command)
            return True
        self.outcomes["repeated" if command in self._results else "applied"] += 1
        assert self._results.setdefault(command, encoded) == encoded, f"C1: {command!r} got two different results"
        position, _ = result_codec.decode(encoded)
        self.acknowledged.append((command, position))
        self.acknowledged_position = max(self.acknowledged_position, position)
        return True


def simulate(seed):
    """Return the result of a run, and how often its callers saw each outcome."""
    simulation = Simulation(seed, 3, "all", SECONDS, machine=Tally, clients=[idle], second_process=False)
    callers = [Caller(name, simulation.cluster) for name in ("http1", "http2")]
    simulation.real_clients += callers
    return simulation.run(), sum((caller.outcomes for caller in callers), Counter())


def test_repeated_commands_take_effect_once():
    for seed in range(20):
        result, outcomes = simulate(seed)
        result.check()
        if outcomes["repeated"]:
            return
    pytest.fail("no command was repeated")


@pytest.mark.long
def test_repeated_commands_take_effect_once_in_many_seeds():
    seen = Counter()
    for seed in range(SEEDS):
        result, outcomes = simulate(seed)
        result.check()
        seen += outcomes

    assert set(seen) >= {"applied", "repeated", "released", "ended", "OutcomeUnknown", "SessionFull"}
    print(dict(seen))


def report_no_effect(monkeypatch):
    monkeypatch.setattr(shared_session, "possibly_repeated", nullcontext)


def release_every_earlier_reply(monkeypatch):
    monkeypatch.setattr(Numbers, "lowest", lambda self, window: self.sequence)


@pytest.mark.long
@pytest.mark.parametrize(
    ("plant", "message"), [(report_no_effect, "was reported as refused"), (release_every_earlier_reply, "was released")]
)
def test_planted_bug_is_found(plant, message):
    assert message in str(first_find(plant, lambda seed: simulate(seed)[0].check(), range(200)))
