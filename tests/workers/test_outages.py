"""Scripted outages, as the calls of the cache and of rate limits meet them."""

import pytest

from quorate.actors.errors import Unavailable
from quorate.member.fail_fast import FailFastCalls
from quorate.transport_zmq.errors import ClientClosed
from tests.workers.scripts import result, scripted, until_ready

pytestmark = pytest.mark.contract("J3")

TIMEOUT_S = 10


@pytest.fixture
def service():
    with scripted(3) as service:
        for site in service.sites.values():
            site.start()
        service.sites["n1"].start()
        until_ready(service)
        yield service


async def timed_put(worker):
    """Return the error of a write, or None, and how long the write took."""
    began_s = worker.loop.now_s()
    error = None
    try:
        await FailFastCalls(worker.calls).put("key", "value", timeout=TIMEOUT_S)
    except (Unavailable, ClientClosed) as caught:
        error = type(caught)
    return error, worker.loop.now_s() - began_s


def put(worker):
    return result(worker, timed_put(worker), seconds=2 * TIMEOUT_S)


def lose_majority(service):
    for id in ("n2", "n3"):
        service.sites[id].lose_power()
    service.expect("J3", lambda: [each for each in service.workers if each.process.core.links.leader()])


def restore_majority(service):
    service.sites["n2"].start()


def test_calls_wait_only_until_the_outage_is_as_long_as_their_timeout(service):
    site = service.sites["n1"]
    owner, sibling = site.workers
    lose_majority(service)
    service.run(6)

    assert put(sibling) == (Unavailable, pytest.approx(TIMEOUT_S - 6, abs=1))
    assert put(owner) == put(sibling) == (Unavailable, 0)

    restore_majority(service)
    until_ready(service)
    assert [put(worker)[0] for worker in (owner, sibling)] == [None, None]


def test_calls_wait_for_an_election_also_after_an_earlier_outage(service):
    lose_majority(service)
    service.run(2 * TIMEOUT_S)
    restore_majority(service)
    until_ready(service)

    for worker in service.sites["n1"].workers:
        service.sites["n2"].lose_power()
        service.expect("J3", worker.process.core.links.leader)
        restore_majority(service)
        error, waited_s = put(worker)
        assert error is None
        assert waited_s > 0


def test_workers_that_are_recycled_in_an_outage_know_of_it(service):
    site = service.sites["n1"]
    lose_majority(service)
    service.run(TIMEOUT_S)

    for old in site.workers:
        old.kill()
        service.run(1)
        new = site.start()
        service.run(1)
        assert put(new) == (Unavailable, 0)
        assert new.process.core.links.was_ready


def test_close_ends_the_wait_for_a_leader(service):
    _, sibling = service.sites["n1"].workers
    lose_majority(service)

    async def close_soon():
        await sibling.loop.sleep(1)
        sibling.process.core.close()

    sibling.loop.spawn(close_soon)

    assert put(sibling) == (ClientClosed, pytest.approx(1, abs=0.01))
