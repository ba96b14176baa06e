"""The commands and the snapshot of a mesh's map, as of feature level 5.

`python -m tests.golden.test_board_map` wrote the files for 0.2.0. They must never change.
"""

from pathlib import Path

import pytest

from quorate.micro.map import Map, delete, limit, put
from quorate.raft.entries import COMMAND, Entry

FOLDER = Path(__file__).parent / "board_map_5"
VALUES = {
    "bytes": b"\x00\xff",
    "dict": {"on": True, "days": (1, 2), "note": None},
    "float": 21.1,
    "int": -(1 << 70),
    "list": [1e20, "ä", []],
    "text": "ä",
}
COMMANDS = [limit(500), put("gone", "soon"), *[put(key, value) for key, value in VALUES.items()], delete("gone")]


def written():
    """Return what the map writes today, by file name."""
    machine = Map()
    for command in COMMANDS:
        assert machine.apply(Entry(1, 1, COMMAND, command)) == ""
    return {"commands": COMMANDS, "snapshot": [b"".join(machine.snapshot())]}


def golden(name):
    return [bytes.fromhex(line) for line in (FOLDER / name).read_text(encoding="ascii").splitlines()]


@pytest.mark.parametrize("name", ["commands", "snapshot"])
def test_map_bytes_match_the_golden_files(name):
    assert written()[name] == golden(name)


def test_golden_map_snapshot_is_read():
    machine = Map()

    machine.restore(golden("snapshot"))

    assert {key: machine.read(key) for key in machine.read(None)} == VALUES
    assert machine.limit_bytes == 500


if __name__ == "__main__":
    FOLDER.mkdir(exist_ok=True)
    for name, lines in written().items():
        (FOLDER / name).write_text("".join(line.hex() + "\n" for line in lines), encoding="ascii")
