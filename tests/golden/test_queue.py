"""The keys of a work queue, format 1. `queue_1.json` lists each key, its value as Latin-1 and its TTL."""

import json
from contextlib import suppress
from dataclasses import dataclass
from datetime import date
from itertools import count
from pathlib import Path
from types import SimpleNamespace

import pytest

from quorate import Queue, QueueEmpty
from quorate.queues import stored, worker
from tests.support.local_fixtures import cluster, nothing_left_behind, time_lapse

__all__ = ["cluster", "nothing_left_behind", "time_lapse"]

GOLDEN = Path(__file__).with_name("queue_1.json")
DAY = date(2027, 1, 1)


@dataclass
class Email:
    to: str
    on: date


def test_queue_writes_the_golden_keys(cluster, monkeypatch):
    numbers = count()
    random = SimpleNamespace(getrandbits=lambda _: next(numbers), randrange=lambda _: 10, choice=min)
    monkeypatch.setattr(stored, "random", random)
    monkeypatch.setattr(stored, "wall_ms", lambda: 1_700_000_000_000)
    monkeypatch.setattr(worker, "LINGER_TTLS", 0.3)  # keeps a worker in line until the keys are read
    cluster.cluster.set_quota(None)  # waits for the feature level
    queue = Queue(cluster, "mail", Email, attempts=1)
    queue.put(Email("dead", DAY))
    with suppress(OSError), queue.take():
        raise OSError("no route to Zürich")
    queue.put(Email("running", DAY))
    queue.put(Email("delayed", DAY), delay=12)

    with queue.take():
        with pytest.raises(QueueEmpty), queue.take(0.1):
            pass
        queue.put(Email("ready", DAY))
        ttls = {lease.id: lease.ttl for lease in cluster.leases()}
        keys = [[item.key.decode(), item.value.decode("latin-1"), ttls.get(item.lease)] for item in cluster.scan("")]

    cluster.sleep(3)
    assert keys == json.loads(GOLDEN.read_text())


def test_queue_reads_the_golden_keys(cluster):
    for key, value, ttl in json.loads(GOLDEN.read_text()):
        cluster.put(key, value.encode("latin-1"), ttl=ttl)
    queue = Queue(cluster, "mail", Email)

    for to, attempt in (("ready", 1), ("running", 2), ("delayed", 1)):
        with queue.take(20) as job:
            assert (job.value, job.attempt) == (Email(to, DAY), attempt)
    (letter,) = queue.dead_letters()
    assert (letter.value.to, letter.put_at.year, letter.error) == ("dead", 2023, "OSError: no route to Zürich")
    assert queue.discard() == 1
    assert [item.key for item in cluster.scan("")] == [b"quorate/queues/mail/reserve"]
