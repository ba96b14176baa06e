"""The metrics of queues and schedules, from each process of a host."""

import json
import threading
import time
from contextlib import suppress

import pytest
from prometheus_client import CollectorRegistry, generate_latest
from prometheus_client.parser import text_string_to_metric_families

from quorate import Queue
from quorate.runtime.queue_status import MAX_QUEUES, OTHERS
from tests.member.host_program import run_host
from tests.member.members import T
from tests.support.troubled_jobs import store_troubled_jobs
from tests.support.waiting import until


@pytest.fixture
def registry():
    return CollectorRegistry()


def scrape(registry, label):
    """Return the metrics of each "queue" or "schedule", as Prometheus would read them."""
    found = {}
    for family in text_string_to_metric_families(generate_latest(registry).decode()):
        for name, labels, value, *_ in family.samples:
            if label in labels:
                found.setdefault(labels[label], {})[name.removeprefix(f"quorate_{label}_")] = value
    return found


def test_metrics_count_the_jobs_of_a_queue(start, registry):
    (member,) = start(1, registry=registry)
    name = 'mäil",node="x"} \\'
    mail = Queue(member, name, int, attempts=1)
    began_s = time.time()
    for delay in 6 * [0] + 4 * [3600]:
        mail.put(0, delay=delay)
    for _ in range(2):
        with suppress(ConnectionError), mail.take(timeout=T):
            raise ConnectionError

    with mail.take(timeout=T):
        found = scrape(registry, "queue")[name]

    assert 0 < found.pop("oldest_job_age_seconds") < time.time() - began_s
    assert found == {"waiting_jobs": 3, "delayed_jobs": 4, "running_jobs": 1, "dead_jobs": 2}
    for _ in range(3):
        with mail.take(timeout=T):
            pass
    assert scrape(registry, "queue")[name]["oldest_job_age_seconds"] == 0


def test_schedule_that_fails_and_then_hangs_is_late_and_keeps_its_last_success(start, registry):
    (member,) = start(1, registry=registry)
    over = threading.Event()
    starts_s = []
    member.cron("0 0 29 2 *", name="rare")(lambda tick: None)

    @member.every(0.1)
    def prices(tick):
        starts_s.append(time.time())
        if 2 <= len(starts_s) <= 4:
            raise ConnectionError
        if len(starts_s) == 5:
            over.wait(T)

    until(lambda: len(starts_s) == 5 and scrape(registry, "schedule")["prices"]["lateness_seconds"] > 0.3)
    found = scrape(registry, "schedule")
    over.set()

    assert found["rare"] == {"last_success_timestamp_seconds": 0, "lateness_seconds": 0, "failing": 0}
    assert found["prices"]["failing"] == 1
    assert starts_s[0] - 0.001 <= found["prices"]["last_success_timestamp_seconds"] <= starts_s[1]
    until(lambda: scrape(registry, "schedule")["prices"]["failing"] == 0)


def test_queues_beyond_the_limit_and_foreign_keys_are_added_up(start, registry):
    (member,) = start(1, registry=registry)
    names = [b"%0200d" % number for number in range(MAX_QUEUES + 5)] + [b"\xff", b"a\nb"]
    for first in range(0, len(names), 50):
        change = member.txn()
        for name in names[first : first + 50]:
            change.put(b"quorate/queues/%s/jobs/ready/1" % name, json.dumps(["1", 0, 10**400, 0, "", ""]))
        change.commit(T)
    store_troubled_jobs(member, "zebra")

    found = {queue["name"]: queue for queue in member.status(T)[0].node["queues"]}

    assert len(found) == MAX_QUEUES + 1
    assert found["zebra"]["dead"] == 1
    assert found[OTHERS]["ready"] == 8
    assert registry.get_sample_value("quorate_queue_waiting_jobs", {"node": "n1", "queue": OTHERS}) == 8


def test_member_that_is_cut_off_reports_no_jobs(start, registry, monkeypatch):
    first, second = start(2, registry=registry)
    store_troubled_jobs(first, "mail")
    assert scrape(registry, "schedule")["mail"]["lateness_seconds"] >= 3600
    monkeypatch.setattr("quorate.actors.metrics.replicated.MAX_STALENESS_MS", 300)

    second.close()

    until(lambda: scrape(registry, "schedule") == scrape(registry, "queue") == {})
    assert registry.get_sample_value("quorate_raft_term", {"node": "n1"})


@pytest.mark.parametrize("is_preloaded", [True, False], ids=["forked after the start", "started on its own"])
def test_worker_reports_jobs_and_losses_whether_or_not_it_runs_the_member(tmp_path, is_preloaded):
    program = f"""
import os, signal, time, warnings
from prometheus_client import CollectorRegistry
from tests.support.evictions import lose_results
from tests.support.troubled_jobs import store_troubled_jobs

warnings.simplefilter("ignore", DeprecationWarning)  # about forking with threads
registry = CollectorRegistry()
member = Member(Visits, registry=registry, **SETTINGS)

def values(name):
    return [int(each.value) for family in registry.collect() for each in family.samples if each.name.endswith(name)]

def report():
    print(*map(values, ("dead_jobs", "schedule_failing", "losses_total", "server_is_leader")), flush=True)

owner = os.getpid()
stored, has_stored = os.pipe()
scraped, has_scraped = os.pipe()
if {is_preloaded}:
    member.start()
if os.fork():
    os.close(has_scraped)
    if not {is_preloaded}:
        member.start()
    store_troubled_jobs(member, "mail")
    lose_results(member, 3)
    os.write(has_stored, b".")
    os.read(scraped, 1)
else:
    os.read(stored, 1)
    if not {is_preloaded}:
        member.start()
    report()
    if {is_preloaded}:
        os.kill(owner, signal.SIGSTOP)
        try:
            while values("dead_jobs"):  # a scrape does not hang with the owner
                pass
        finally:
            os.kill(owner, signal.SIGCONT)
    os.close(has_scraped)
    while not (values("server_is_leader") == [1] and values("dead_jobs")):
        time.sleep(0.05)
    report()
member.close()
assert list(registry.collect()) == []
"""
    assert run_host(tmp_path, program) == "[1] [1] [3] []\n[1] [1] [3] [1]\n"
