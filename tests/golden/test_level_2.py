"""What members write at feature level 2 and above; the formats below that level are in `version_1`.

A failure here means that members on different versions would diverge, so the change needs a new feature level.
To write the files of a new level: python -m tests.golden.test_level_2
"""

from pathlib import Path

import pytest

from quorate.actors.machine import with_sessions
from quorate.raft.entries import COMMAND, Entry
from quorate.raft.machines.kv import KeyValue
from quorate.raft.machines.kv_commands import put
from quorate.raft.machines.session_commands import FIRST_CHOSEN, close, in_session, open_as, register, set_limits
from quorate.raft.machines.session_table import SessionLimits

FOLDER = Path(__file__).parent / "level_2"
LIMITS = SessionLimits(timeout_ms=9_000, sessions=2, window=3, session_reply_bytes=500, reply_bytes=190, idle_ms=5)
COMMANDS = (
    register(),
    set_limits(LIMITS.encode()),
    in_session(1, 1, 1, put(b"a", b"1")),
    in_session(1, 3, 1, put(b"b", b"2")),
    register(),
    close(5),
    register(),
    in_session(7, 2, 2, put(b"c", b"3")),
    close(7),
    open_as(FIRST_CHOSEN + 8),
    in_session(FIRST_CHOSEN + 8, 2, 1, put(b"d", b"4")),
)


def machine_after_all():
    machine = with_sessions(KeyValue(), SessionLimits())
    for index, data in enumerate(COMMANDS, start=1):
        machine.apply(Entry(index, 1, COMMAND, data, 10 * index))
    return machine


def written():
    """What is written today, by the name of its file."""
    sessions = b"".join(machine_after_all()._table.snapshot())
    return {"commands": [data.hex() for data in COMMANDS], "sessions": [sessions.hex()]}


@pytest.mark.contract("C5", "M10")
@pytest.mark.parametrize("name", ["commands", "sessions"])
def test_level_2_bytes_match_the_golden_files(name):
    assert written()[name] == (FOLDER / name).read_text(encoding="ascii").splitlines()


@pytest.mark.contract("C5", "N4")
def test_golden_sessions_are_read():
    machine = with_sessions(KeyValue(), SessionLimits())
    stored = bytes.fromhex((FOLDER / "sessions").read_text(encoding="ascii"))

    machine.restore([stored, b"".join(KeyValue().snapshot())])

    assert machine.limits.encode() == LIMITS.encode()
    assert b"".join(machine._table.snapshot()) == stored
    assert machine._table._sessions[1].dropped == 0b101


if __name__ == "__main__":
    FOLDER.mkdir(exist_ok=True)
    for name, lines in written().items():
        (FOLDER / name).write_text("\n".join(lines) + "\n", encoding="ascii")
