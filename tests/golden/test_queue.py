"""The keys of a work queue, format 1. `queue_1.json` lists each key, its value as Latin-1 and its TTL.

`queue_level_7.json` has the store's commands for queues, each with its result, and the keys that they leave.
`queue_level_8.json` has what that level changes.
"""

import json
import re
from contextlib import suppress
from dataclasses import dataclass
from datetime import date
from pathlib import Path

from quorate import LocalCluster, Queue
from quorate.queues import stored
from quorate.queues.claims import Tally
from quorate.raft.machines import kv_queue_commands as commands
from quorate.raft.machines.kv import KeyValue
from tests.support.local_fixtures import cluster, nothing_left_behind, time_lapse

__all__ = ["cluster", "nothing_left_behind", "time_lapse"]

GOLDEN = Path(__file__).with_name("queue_1.json")
DAY = date(2027, 1, 1)


@dataclass
class Email:
    to: str
    on: date


def in_outline(keys):
    """Mask the ids, slots and workers, which may be any, and drop the line, which only release 0.3 writes."""
    masked = re.sub(r'[0-9a-f]{28}(\\", \d+)?|[0-9a-f]{16}|(?<=slots/)\w{8}', "*", json.dumps(keys))
    return [each for each in json.loads(masked) if "/line/" not in each[0]]


def test_queue_writes_the_golden_keys(monkeypatch):
    monkeypatch.setattr(stored, "wall_ms", lambda: 1_700_000_000_000)
    with LocalCluster(1) as cluster:
        assert in_outline(write_every_state(cluster)) == in_outline(json.loads(GOLDEN.read_text()))


def write_every_state(cluster):
    queue = Queue(cluster, "mail", Email, attempts=1)
    queue.put(Email("dead", DAY))
    with suppress(OSError), queue.take():
        raise OSError("no route to Zürich")
    queue.put(Email("running", DAY))
    queue.put(Email("delayed", DAY), delay=12)

    with queue.take():
        queue.put(Email("ready", DAY))
        ttls = {lease.id: lease.ttl for lease in cluster.leases()}
        return [[item.key.decode(), item.value.decode("latin-1"), ttls.get(item.lease)] for item in cluster.scan("")]


def test_queue_reads_the_golden_keys(cluster):
    for key, value, ttl in json.loads(GOLDEN.read_text()):
        cluster.put(key, value.encode("latin-1"), ttl=ttl)
    queue = Queue(cluster, "mail", Email)

    for to, crashes in (("ready", 0), ("running", 1), ("delayed", 0)):
        with queue.take(20) as job:
            assert (job.value, job._keepalive.tally.crashes) == (Email(to, DAY), crashes)
    (letter,) = queue.dead_letters()
    assert (letter.value.to, letter.put_at.year, letter.error) == ("dead", 2023, "OSError: no route to Zürich")
    assert queue.discard() == 1
    assert [item.key for item in cluster.scan("")] == [b"quorate/queues/mail/reserve"]


def run_level_7_commands():
    store, log = KeyValue(), []
    store.__quorate_level__(7)

    def apply(command):
        result = store.apply(command)
        log.append([command.hex(), store.encode_result(result).hex()])
        return result.value

    def exchange(ticket, wanted, *reports, is_undo=False):
        apply(commands.exchange(b"q", commands.Exchange(2000, ticket, 500, 1, wanted, is_undo, list(reports))))

    ids = apply(commands.add(b"q", 1000, 7, [(0, b"key %d" % number, b"value", 0, b"") for number in range(8)]))
    exchange(1, 5)
    exchange(2, 1, *[commands.Report(ids[state], 1, state, 0, 2, 900, b'"why"') for state in range(1, 5)])
    exchange(2, 0, is_undo=True)
    apply(commands.cancel(b"q", ids[6]))
    apply(commands.add(b"q", 3000, 7, [(900, b"", b"later", -100, b"")]))
    apply(commands.requeue(b"q", ids[4]))
    store.pass_time(501)
    exchange(3, 2)
    apply(commands.add(b"q", 4000, 9, [(0, b"", b"plain", 0, b""), (0, b"key", b"urgent", 100, b"trace")]))
    exchange(4, 1)
    return {"log": log, "keys": [[key.decode(), value.decode().strip()] for key, value in store.items()]}


def test_commands_have_their_golden_encodings_and_effects():
    assert run_level_7_commands() == json.loads(GOLDEN.with_name("queue_level_7.json").read_text())


def run_late_reports():
    """Return the result of reports that arrive after their leases, and the keys that they leave."""
    store = KeyValue()
    store.__quorate_level__(8)
    store.__quorate_time__(1, 0, 0)
    ids = store.apply(commands.add(b"q", 1000, 7, [(0, b"", b"value", 0, b"")] * 3)).value
    store.apply(commands.exchange(b"q", commands.Exchange(2000, 1, 500, 3, 3, False, [])))
    store.pass_time(501)
    tally = Tally(failures=3, crashes=2, cutoffs=1).encode()
    states = (commands.RUNNING, commands.FINISHED, commands.RETRY)
    reports = [commands.Report(id, 1, state, 1, tally, 900) for id, state in zip(ids, states, strict=True)]
    result = store.apply(commands.exchange(b"q", commands.Exchange(3000, 2, 700, 3, 0, False, reports)))
    keys = [[key.decode(), value.decode().strip()] for key, value in store.items()]
    ttls_ms = [lease.ttl_ms for lease in store._leases.by_id.values()]
    return {"result": store.encode_result(result).hex(), "keys": keys, "ttls_ms": ttls_ms}


def test_prefetch_has_its_golden_encoding_and_effect_at_level_8():
    store = KeyValue()
    store.__quorate_level__(8)
    store.__quorate_time__(1, 0, 0)
    store.apply(commands.add(b"q", 1000, 7, [(0, b"", b"value", 0, b"")] * 4))
    command = commands.exchange(b"q", commands.Exchange(2000, 1, 500, 3, 1, False, [], prefetch=2))

    store.apply(command)

    assert command.hex() == "05ff0200017100000000000007d0000000000000000100000000000001f4800000020001000000"
    held = [json.loads(value) for key, value in store.items() if b"/held/" in key and not key.endswith(stored.LEASE)]
    assert [attempts for _, _, _, attempts, *_ in held] == [1, 1, 1]


def test_late_reports_have_their_golden_effects_at_level_8():
    assert run_late_reports() == json.loads(GOLDEN.with_name("queue_level_8.json").read_text())
