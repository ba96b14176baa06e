"""The time, hits and uses: `store_level_8.json` has log entries, their results, and a format 4 snapshot."""

import json
from pathlib import Path

from quorate.raft.entries import COMMAND, Entry
from quorate.raft.machines import kv_commands, kv_leases, kv_quota
from quorate.raft.machines.kv import KeyValue
from quorate.raft.machines.kv_commands import EVICTABLE_ROOT, LIMITS_ROOT
from quorate.raft.machines.kv_updates import Hit, Increment, SlidingHit, Use
from quorate.raft.machines.session_commands import plain, set_time
from quorate.raft.machines.session_table import SessionLimits
from quorate.raft.machines.sessions import SessionMachine

GOLDEN = Path(__file__).with_name("store_level_8.json")
WALL_MS = 1_800_000_000_000
SESSIONS = EVICTABLE_ROOT + b"sessions/"
WINDOW = LIMITS_ROOT + b"ann/window"
ENTRIES = (
    plain(Increment(b"early", 1, 9000).encode()),
    set_time(WALL_MS, WALL_MS + 2),
    plain(kv_quota.set_budget(2200)),
    plain(kv_leases.grant(9000)),
    plain(Increment(SESSIONS + b"ann", 1, 60_000).encode()),
    plain(Use(SESSIONS + b"ann").encode()),
    plain(Hit(WINDOW, 60_000, 2, 3).encode()),
    set_time(WALL_MS + 5000, WALL_MS + 5003),
    plain(Hit(WINDOW, 60_000, 1, 3).encode()),
    *(plain(Increment(SESSIONS + name, 1, 60_000).encode()) for name in (b"1", b"2", b"3")),
)


def run_entries():
    store = KeyValue()
    sessions = SessionMachine(store, SessionLimits())
    results = []
    for index, data in enumerate(ENTRIES, 1):
        result = sessions.apply(Entry(index, 1, COMMAND, data, 10 * index)).value
        results.append([data.hex(), result and store.encode_result(result).hex()])
    return {"results": results, "snapshot": b"".join(store.snapshot()).hex()}


def test_entries_have_their_golden_encodings_and_effects():
    assert run_entries() == json.loads(GOLDEN.read_text())


def test_sliding_window_has_its_golden_command_and_value():
    command = bytes.fromhex("05fe05 000177 00000000000003e8 0000000000000002 0000000000000003")
    store = KeyValue()
    store.__quorate_level__(8)
    store.__quorate_time__(1, WALL_MS, WALL_MS)
    results = []
    for now_ms in (0, 1000, 1250):
        store.pass_time(now_ms)
        results.append(store.apply(command).value)

    assert command == SlidingHit(b"w", 1000, 2, 3).encode()
    assert results == [(True, 0, 2, 1000), (False, 2, 0, 1000), (True, 2, 2, 750)]
    assert list(store.items()) == [(b"w", bytes.fromhex("000000000002 000000000002"))]


def test_golden_snapshot_keeps_deadlines_uses_and_hits():
    store = KeyValue()
    store.restore([bytes.fromhex(json.loads(GOLDEN.read_text())["snapshot"])])
    store.__quorate_level__(8)
    store.pass_time(200)

    store.__quorate_time__(2, WALL_MS + 10_000, WALL_MS + 10_000)
    store.apply(kv_commands.put(SESSIONS + b"4", b"1"))

    assert [key for key, _ in store.items()] == [WINDOW, SESSIONS + b"3", SESSIONS + b"4", SESSIONS + b"ann"]
    assert store.apply(Hit(WINDOW, 60_000, 1, 3).encode()).value[:2] == (False, 3)
    assert store.apply(kv_leases.keep_alive(2)).value == (2, 9000)
    assert [(row[0], row[3]) for row in store.group_usage()] == [(b"limits", 0), (b"sessions", 2)]
