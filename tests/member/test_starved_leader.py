"""A leader whose jobs really keep the GIL busy. `tests/workers/test_relief.py` has the rules."""

import threading

import pytest

from quorate import Queue
from tests.member.members import T, create, leader_of, running
from tests.support.waiting import until


@pytest.mark.contract("Q6")
@pytest.mark.extended
def test_leader_hands_over_while_its_jobs_compute(tmp_path):
    is_over = threading.Event()

    def compute(job):
        while not is_over.is_set():
            sum(range(1000))

    with running(create(tmp_path, election_timeout_ms=10_000, heartbeat_interval_ms=500)) as members:
        first = leader_of(members)
        queue = Queue(first, "q")
        queue.worker()(compute)
        try:
            queue.put(None, timeout=T)
            until(lambda: any(each.is_leader for each in members if each is not first), "does another member lead")
        finally:
            is_over.set()
