"""The entries, queries and snapshot section of the store beside a state machine, as of feature level 5.

`python -m tests.golden.test_side_store` wrote the files for 0.2.0. They must never change.
"""

import pytest

from quorate.actors.machine import with_sessions
from quorate.raft.entries import COMMAND, Entry
from quorate.raft.machines import kv_commands, kv_leases
from quorate.raft.machines.session_commands import StoreBytes, in_session, plain, register
from quorate.raft.machines.session_table import SessionLimits
from quorate.raft.machines.side_store import encode_query
from tests.golden.jobs import Jobs
from tests.golden.level_5_files import FOLDER, golden


def written():
    """Return what is written today, by file name."""
    machine = with_sessions(Jobs(), SessionLimits())
    entries = [
        register(),
        machine.version.command(3),
        plain(StoreBytes(kv_commands.put(b"key", b"value"))),
        in_session(1, 1, 1, StoreBytes(kv_leases.grant(60_000))),
    ]
    for index, data in enumerate(entries, start=1):
        machine.apply(Entry(index, 1, COMMAND, data, 5000))
    return {
        "side_store_entries": entries,
        "side_store_query": [encode_query(StoreBytes(kv_commands.get(b"key")))],
        "side_store_snapshot": [b"".join(machine.snapshot())],
    }


@pytest.mark.contract("M10", "C12")
@pytest.mark.parametrize("name", ["side_store_entries", "side_store_query", "side_store_snapshot"])
def test_side_store_bytes_match_the_golden_files(name):
    assert written()[name] == golden(name)


@pytest.mark.contract("C12", "N4")
def test_golden_snapshot_with_a_store_section_is_read():
    machine = with_sessions(Jobs(), SessionLimits())

    machine.restore(golden("side_store_snapshot"))

    store = machine.side.store
    assert (store.items(), store.revision, store.quota_bytes) == ([(b"key", b"value")], 2, 320 * 1024 * 1024)
    assert (machine.due()[0], machine.sessions, machine.version.in_force) == (65_001, 1, 3)


if __name__ == "__main__":
    for name, items in written().items():
        (FOLDER / name).write_text("".join(f"{item.hex()}\n" for item in items), encoding="ascii")
