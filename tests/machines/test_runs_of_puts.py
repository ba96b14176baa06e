"""Applying a run of puts at once gives the replies and the snapshot that applying them one by one does."""

import random

import pytest

from quorate.raft.entries import COMMAND, NOOP, Entry
from quorate.raft.machines import kv_commands, kv_leases, kv_quota
from quorate.raft.machines.kv import KeyValue
from quorate.raft.machines.session_commands import FIRST_CHOSEN, in_session, open_as, plain, set_limits
from quorate.raft.machines.session_table import SessionLimits
from quorate.raft.machines.sessions import SnapshotSessionMachine

SESSIONS = (FIRST_CHOSEN, FIRST_CHOSEN + 1)
HISTORIES = 60


def batches(rng, limits):
    """Yield batches of entries: mostly runs of puts, with retries, gaps, expiry, leases and quotas in between."""
    index = stamp_ms = 0
    sequences = dict.fromkeys(SESSIONS, 1)
    others = [
        *map(open_as, SESSIONS),
        set_limits(limits.encode()),
        plain(kv_leases.grant(kv_leases.MIN_TTL_MS)),
        *(plain(kv_quota.set_quota(quota)) for quota in (None, 500)),
    ]
    commands = others[: rng.choice((2, 3))]
    for _ in range(25):
        for _ in range(rng.randint(1, 3)):
            session = rng.choice(SESSIONS)
            first = max(1, sequences[session] + rng.choice((0, 0, 0, 0, -3, -12, 2)))
            lowest = max(1, first - rng.choice((0, 0, 4, 30)))
            sequences[session] = first + rng.randint(1, 9)
            for sequence in range(first, sequences[session]):
                key = b"%d" % rng.randrange(12)
                put = kv_commands.put(key, rng.randbytes(rng.randrange(20)))
                payload = rng.choice([kv_commands.delete(key), put[:-1], *[put] * 40])
                commands.append(in_session(session, sequence, lowest, payload))
            commands += rng.sample(others, rng.random() < 0.1)
        batch = []
        stamp_ms += rng.choice([limits.timeout_ms, *[0, 1, 200] * 10])
        for command in commands:
            index += 1
            stamp_ms += rng.random() < 0.03
            batch.append(Entry(index, 1, NOOP if rng.random() < 0.01 else COMMAND, command, stamp_ms))
        yield batch
        commands = []


def one_by_one(machine, entries):
    return [machine.apply(entry) if entry.kind == COMMAND else None for entry in entries]


@pytest.mark.parametrize("seed", range(20))
def test_replies_and_snapshots_are_identical(seed):
    rng, in_runs = random.Random(seed), 0
    for _ in range(HISTORIES):
        limit = rng.choice(("window", "session_reply_bytes", "reply_bytes"))
        limits = SessionLimits(**{limit: rng.randint(4, 20) if limit == "window" else rng.randint(100, 2000)})
        slow, fast = [SnapshotSessionMachine(KeyValue(), limits) for _ in range(2)]
        slow.skipped = fast.skipped = {rng.randrange(100): 1} if rng.random() < 0.1 else {}
        for batch in batches(rng, limits):
            replies = fast.apply_puts(batch)
            in_runs += len(replies)
            assert replies + one_by_one(fast, batch[len(replies) :]) == one_by_one(slow, batch)
            assert b"".join(fast.snapshot()) == b"".join(slow.snapshot())
    assert in_runs > 10 * HISTORIES


def test_subclass_of_the_store_sees_every_put():
    class Audited(KeyValue):
        pass

    commands = [open_as(FIRST_CHOSEN), *(in_session(FIRST_CHOSEN, n, 1, kv_commands.put(b"k", b"v")) for n in (1, 2))]
    opening, *puts = [Entry(index, 1, COMMAND, command) for index, command in enumerate(commands, 1)]
    for store, at_once in ((KeyValue(), 2), (Audited(), 0)):
        machine = SnapshotSessionMachine(store, SessionLimits())
        machine.apply(opening)
        assert len(machine.apply_puts(puts)) == at_once


def test_run_of_puts_evicts_from_the_entry_that_raises_the_level():
    puts = [kv_commands.put(kv_commands.EVICTABLE_ROOT + b"%d" % n, bytes(200_000)) for n in range(7)]
    commands = [open_as(FIRST_CHOSEN), plain(kv_quota.set_quota(5_000_000))]
    commands += [in_session(FIRST_CHOSEN, n, 1, put) for n, put in enumerate(puts, 1)]
    entries = [Entry(index, 1, COMMAND, command) for index, command in enumerate(commands, 1)]
    store = KeyValue()
    machine = SnapshotSessionMachine(store, SessionLimits())
    machine.follow_levels(lambda index: 6 if index <= 2 else 7)
    one_by_one(machine, entries[:2])

    assert len(machine.apply_puts(entries[2:])) == 7
    assert len(store) == 4
