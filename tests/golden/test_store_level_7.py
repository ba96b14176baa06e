"""Increments, TTL changes and eviction: `store_level_7.json` has commands, their results, and a format 3 snapshot."""

import json
from pathlib import Path

from quorate.raft.machines import kv_commands, kv_quota
from quorate.raft.machines.kv import KeyValue
from quorate.raft.machines.kv_commands import EVICTABLE_ROOT
from quorate.raft.machines.kv_updates import Increment, SetTtl

GOLDEN = Path(__file__).with_name("store_level_7.json")
COMMANDS = (
    kv_quota.set_budget(2100),
    Increment(b"n", -5, 1000).encode(),
    Increment(b"n", 9, 0, False, 3).encode(),
    *(Increment(EVICTABLE_ROOT + name, 1, 2000).encode() for name in (b"s/1", b"p/1", b"p/2", b"p/3")),
    SetTtl(EVICTABLE_ROOT + b"p/2", 0).encode(),
)


def run_commands():
    store = KeyValue()
    store.__quorate_level__(7)
    results = {command.hex(): store.encode_result(store.apply(command)).hex() for command in COMMANDS}
    return {"results": results, "snapshot": b"".join(store.snapshot()).hex()}


def test_commands_have_their_golden_encodings_and_effects():
    assert run_commands() == json.loads(GOLDEN.read_text())


def test_golden_snapshot_keeps_the_order_of_eviction():
    store = KeyValue()
    store.restore([bytes.fromhex(json.loads(GOLDEN.read_text())["snapshot"])])

    store.apply(kv_commands.put(EVICTABLE_ROOT + b"p/4", b"1"))

    assert [key.removeprefix(EVICTABLE_ROOT) for key, _ in store.items()] == [b"n", b"p/2", b"p/4", b"s/1"]
    assert store.read(kv_commands.FULL_USAGE).value == (675, 4, 2, None, 2082, 2100, 2)
