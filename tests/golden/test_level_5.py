"""The key-value store's commands and snapshot format 2, as of feature level 5.

`python -m tests.golden.test_level_5` wrote the files for 0.2.0. They must never change.
"""

import pytest

from quorate.raft.machines import kv_commands, kv_leases, kv_quota, kv_ranges, kv_transactions
from quorate.raft.machines.kv import KeyValue
from quorate.raft.machines.kv_commands import PUT, PUT_WITH_TTL
from tests.golden.level_5_files import FOLDER, golden

COMMANDS = (
    kv_quota.set_quota(2000, is_default=True),
    kv_commands.put(b"gone", b"soon"),
    kv_leases.grant(60_000),
    kv_transactions.encode([], [(PUT, b"granted", b"1", 1), (PUT_WITH_TTL, b"ttl", b"2", 1000)], []),
    kv_ranges.delete_between(b"go", b"gp"),
    kv_commands.put(b"too large", bytes(500)),
)


def written():
    """Return what the store writes today, by file name."""
    store = KeyValue()
    store.__quorate_level__(5)
    store.pass_time(5000)
    results = [store.encode_result(store.apply(command)) for command in COMMANDS]
    return {"commands": COMMANDS, "results": results, "snapshot": [b"".join(store.snapshot())]}


@pytest.mark.contract("M10", "C6")
@pytest.mark.parametrize("name", ["commands", "results", "snapshot"])
def test_level_5_bytes_match_the_golden_files(name):
    assert list(written()[name]) == golden(name)


@pytest.mark.contract("C6", "N4")
def test_golden_snapshot_of_format_2_is_read():
    store = KeyValue()

    store.restore(golden("snapshot"))

    assert (store.items(), store.revision) == ([(b"granted", b"1"), (b"ttl", b"2")], 5)
    assert (store.used_bytes, store.quota_bytes, store.due_ms()) == (1356, 2000, 6001)
    for key in (b"granted", b"ttl"):
        store.apply(kv_commands.delete(key))
    assert store.due_ms() == 65_001, "only the granted lease outlives its key"


if __name__ == "__main__":
    FOLDER.mkdir(exist_ok=True)
    for name, items in written().items():
        (FOLDER / name).write_text("".join(f"{item.hex()}\n" for item in items), encoding="ascii")
