"""Which process of a host runs a queue's jobs: the owner leaves them to its siblings, and none is stranded."""

from functools import partial
from unittest.mock import patch

import pytest

from quorate import AsyncQueue
from quorate.member import request_limits
from quorate.member.departure import Notice
from quorate.member.recycling import DRAIN_S, Recycling
from quorate.member.sharing.owner import MAX_SILENT_S
from quorate.queues import hooks
from quorate.queues.consumer import RECHECK_S
from tests.workers import queues
from tests.workers.releases import First, Second
from tests.workers.scripts import result, scripted, until_ready

PROMPT_S = RECHECK_S + 0.5


class Host:
    """The processes of one member. A job's value is how many seconds it takes."""

    def __init__(self, service):
        queues.seed_queues(service)
        self.service = service
        self.site = service.sites["n1"]
        self.runners = []
        self.ended = []
        self.owner = self.start()

    def start(self, release=First, queue="q", concurrency=1, **how):
        self.site.release = release
        worker = self.site.start(**how)
        until_ready(self.service)
        AsyncQueue(worker.calls, queue).worker(concurrency)(partial(self._run, worker))
        self.service.run(0.3)
        return worker

    async def _run(self, worker, job):
        self.runners.append(worker)
        await worker.loop.sleep(job.value)
        self.ended.append(job.value)

    def put(self, *jobs_s):
        for seconds in jobs_s:
            result(self.site.holder, AsyncQueue(self.site.holder.calls, "q").put(seconds))

    def runners_of_new_jobs(self, within_s=PROMPT_S):
        self.runners.clear()
        self.put(*[0.02] * 10)
        self.service.run(within_s)
        assert len(self.runners) == 10
        return set(self.runners)


@pytest.fixture
def host():
    with scripted(1, machine=First) as service, patch.dict(hooks._running, clear=True):
        yield Host(service)


@pytest.mark.contract("Q6")
class TestOwner:
    def test_it_runs_jobs_only_while_it_is_alone(self, host):
        assert host.runners_of_new_jobs() == {host.owner}
        siblings = {host.start(), host.start()}
        assert host.runners_of_new_jobs() <= siblings

    def test_it_leaves_a_backlog_to_a_busy_sibling(self, host):
        sibling = host.start()
        host.put(2 * MAX_SILENT_S)
        host.service.run(0.1)
        assert host.runners == [sibling]
        assert host.runners_of_new_jobs(2 * MAX_SILENT_S + 1) == {sibling}

    @pytest.mark.parametrize("end", ["kill", "close", "told to stop"])
    def test_it_takes_over_from_a_sibling_that_ends(self, host, end):
        sibling = host.start()
        assert host.runners_of_new_jobs() == {sibling}

        if end == "told to stop":
            sibling.loop.call_soon(partial(sibling.lifecycle.depart, Notice.TOLD))
        else:
            getattr(sibling, end)()

        assert host.runners_of_new_jobs() == {host.owner}

    def test_it_stands_in_for_a_paused_sibling(self, host):
        sibling = host.start()
        sibling.freeze(MAX_SILENT_S + 3)
        assert host.runners_of_new_jobs(MAX_SILENT_S + PROMPT_S) == {host.owner}
        host.service.run(3)
        assert host.runners_of_new_jobs() == {sibling}

    @pytest.mark.parametrize("how", [{"release": Second}, {"queue": "other"}, {"is_guest": True}])
    def test_it_does_not_count_on_another_release_another_queue_or_a_guest(self, host, how):
        host.start(**how)
        host.put(60, 60)
        host.service.run(PROMPT_S)
        assert host.owner in host.runners

    def test_it_does_not_count_on_a_sibling_with_other_settings(self, host):
        host.site.options = 1
        host.start()
        host.put(60, 60)
        host.service.run(PROMPT_S)
        assert host.owner in host.runners

    def test_it_does_not_count_on_its_master_which_leaves_the_jobs_to_it(self, host):
        master = host.start()
        master.is_master = True
        worker = host.start()
        master.freeze(2)  # so that the worker takes over
        host.owner.kill()
        host.service.run(3)

        assert host.site.holder is worker
        assert host.runners_of_new_jobs() == {worker}

    def test_it_takes_nothing_while_its_siblings_attach_after_a_takeover(self, host):
        first, second = host.start(), host.start()
        second.freeze(0.3)
        host.owner.kill()

        first.loop.spawn(partial(AsyncQueue(first.calls, "q").put, 0))
        host.service.run(3)

        assert (host.site.holder, host.runners) == (first, [second])

    def test_it_serves_its_own_take(self, host):
        host.start()
        host.put(60, 0)

        async def take():
            async with AsyncQueue(host.owner.calls, "q").take(1) as job:
                return job.value

        assert result(host.owner, take()) == 0


class Limit:
    """Stands in for a server's `RequestLimit`; `tests/django_app/test_recycling.py` has the real ones."""

    is_set = True
    is_reached = False
    is_lifted = False
    is_enforced = False

    def lift(self):
        self.is_lifted = True

    def restore(self):
        self.is_lifted = False

    def enforce(self):
        self.is_enforced = True


def limit_requests(worker):
    limit = Limit()
    with patch.object(request_limits, "find", lambda: limit):
        worker.lifecycle._recycling = Recycling(worker.process, worker.lifecycle.workforce)
        worker.service.run(0.2)
    assert limit.is_lifted
    return limit


@pytest.mark.contract("Q7")
class TestRecycling:
    @pytest.fixture
    def worker(self, host):
        """The host's only process, with four workers."""
        host.owner.close()
        host.service.run(3)
        return host.start(concurrency=4)

    def test_it_waits_for_a_long_job_which_holds_up_no_other(self, host, worker):
        limit = limit_requests(worker)
        host.put(100)
        host.service.run(1)

        limit.is_reached = True
        host.service.run(0.2)

        assert host.runners_of_new_jobs(DRAIN_S + PROMPT_S) == {worker}
        host.service.expect("Q7", lambda: not limit.is_enforced, 100)
        assert 100 in host.ended
        assert not limit.is_lifted

    @pytest.mark.parametrize("job_s", [0.3, 4 * DRAIN_S])
    def test_backlog_does_not_postpone_it_for_ever(self, host, worker, job_s):
        limit = limit_requests(worker)
        host.put(*[job_s * (1 + number % 7 / 7) for number in range(100)])
        host.service.run(1)

        limit.is_reached = True

        host.service.expect("Q7", lambda: not limit.is_enforced, 12 * job_s)
        host.service.run(PROMPT_S)
        assert len(host.ended) == len(host.runners) < 100

    def test_owner_takes_the_jobs_of_a_sibling_that_drains(self, host):
        limit = limit_requests(host.start())
        host.put(DRAIN_S - 1)
        host.service.run(0.2)

        limit.is_reached = True

        assert host.runners_of_new_jobs() == {host.owner}

    def test_closed_member_leaves_the_limit_as_it_was(self, host, worker):
        limit = limit_requests(worker)
        worker.on_over = lambda: None  # the program carries on

        worker.close()
        host.service.run(3)

        assert not (limit.is_lifted or limit.is_enforced)
