"""The log and snapshot formats at feature level 4 and above; see `test_level_2.py` for earlier levels.

To write the files of a new level: python -m tests.golden.test_level_4
"""

from pathlib import Path

import pytest

from quorate.actors.machine import with_sessions
from quorate.raft.entries import COMMAND, Entry
from quorate.raft.machines.session_commands import compare, expect_state
from quorate.raft.machines.session_table import SessionLimits
from tests.golden.jobs import Jobs

FOLDER = Path(__file__).parent / "level_4"


def machine_after_all():
    machine = with_sessions(Jobs(), SessionLimits())
    for index, data in enumerate(commands(machine.version), start=8):
        machine.apply(Entry(index, 1, COMMAND, data, 0))
    return machine


def commands(version):
    return version.command(2), version.command(3), compare(), expect_state(10, 0xD1D2D3D4D5D6D7D8)


def written():
    """What is written today, by the name of its file."""
    machine = machine_after_all()
    snapshot = b"".join(machine.snapshot())
    return {"commands": [data.hex() for data in commands(machine.version)], "snapshot": [snapshot.hex()]}


@pytest.mark.contract("M10", "M15")
@pytest.mark.parametrize("name", ["commands", "snapshot"])
def test_level_4_bytes_match_the_golden_files(name):
    assert written()[name] == (FOLDER / name).read_text(encoding="ascii").splitlines()


@pytest.mark.contract("M15", "N4")
def test_a_golden_snapshot_is_read():
    jobs = Jobs()
    machine = with_sessions(jobs, SessionLimits())

    machine.restore([bytes.fromhex((FOLDER / "snapshot").read_text(encoding="ascii"))])

    assert machine.version.in_force == jobs.told[-1] == 3
    assert machine.version.raised_index == 9


if __name__ == "__main__":
    FOLDER.mkdir(exist_ok=True)
    for name, lines in written().items():
        (FOLDER / name).write_text("\n".join(lines) + "\n", encoding="ascii")
