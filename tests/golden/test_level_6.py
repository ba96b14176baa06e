"""A typed machine's own entries, its snapshot and its `results` file, as of feature level 6.

`python -m tests.golden.test_level_6` wrote the files for 0.3.0. They must never change.
"""

import shutil
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from tempfile import TemporaryDirectory
from uuid import UUID

import pytest

from quorate import Machine, Member, QuorateError, command
from quorate.actors.machine import with_sessions
from quorate.raft.entries import COMMAND, Entry
from quorate.raft.machines.session_commands import CHECK, plain, set_clock, set_schema, verdict
from quorate.raft.machines.session_table import SessionLimits
from quorate.raft.members.checksum_comparison import RESULTS
from quorate.typed.packing import pack

FOLDER = Path(__file__).parent / "level_6"


@dataclass(frozen=True)
class Ticket:
    id: UUID
    opened: datetime
    luck: float


class Desk(Machine):
    tickets: list[Ticket]

    @command
    def open(self, wait_ms: int = 600_000) -> int:
        self.tickets.append(Ticket(self.uuid(), self.now(), self.random()))
        self.alarm(wait_ms, self.expire, self.tickets[-1])
        return len(self.tickets)

    def expire(self, ticket: Ticket) -> None:
        self.tickets.remove(ticket)


def sessions_of(desk):
    sessions = with_sessions(desk, SessionLimits())
    sessions.follow_levels(lambda index: 6)
    return sessions


def written():
    """Return what is written today, by file name."""
    sessions, commands = sessions_of(Desk()), []

    def apply(data):
        commands.append(data)
        sessions.apply(Entry(len(commands), 1, COMMAND, data, 1000 * len(commands)))

    wish = sessions.typed.schema.wish()
    apply(set_clock(1_800_000_000_000, bytes(range(16))))
    apply(set_schema(sessions.typed.schema.decide([], is_complete=True, may_wait=False)[0]))
    apply(plain(Desk._typed.calls["open"].encode((), {})))
    apply(bytes([CHECK]))
    apply(verdict(RESULTS, len(commands), False, sessions.typed.checksums.results_table()))
    return {"wish": [wish], "commands": commands, "snapshot": [b"".join(sessions.snapshot())]}


def golden(name):
    return [bytes.fromhex(line) for line in (FOLDER / name).read_text(encoding="ascii").splitlines()]


@pytest.mark.contract("M10")
@pytest.mark.parametrize("name", ["wish", "commands"])
def test_level_6_bytes_match_the_golden_files(name):
    assert written()[name] == golden(name)


@pytest.mark.contract("M10")
def test_level_6_snapshot_matches_the_golden_file_except_for_its_dispute_about_results():
    (snapshot,) = golden("snapshot")

    assert written()["snapshot"] == [snapshot.replace(pack([[RESULTS, ""]]), pack([]))]


@pytest.mark.contract("T6")
def test_golden_snapshot_has_the_schema_the_clock_and_a_typed_alarm():
    desk = Desk()
    sessions_of(desk).restore(golden("snapshot"))

    assert desk.__quorate__.schema.is_settled
    assert [each.opened.isoformat() for each in desk.tickets] == ["2027-01-15T08:00:02+00:00"]
    desk.pass_time(603_000)
    assert (desk.tickets, desk.now().isoformat()) == ([], "2027-01-15T08:10:02+00:00")


def member_of(machine, folder):
    return Member(machine, name="n1", peers="n1=127.0.0.1:7101", listen="127.0.0.1:0", data_dir=folder)


@pytest.mark.system
@pytest.mark.contract("T5")
def test_golden_results_file_refuses_an_edited_body(tmp_path):
    class Edited(Desk):
        name = "Desk"

        @command
        def open(self, wait_ms: int = 600_000) -> int:
            return -super().open(wait_ms)

    folder = shutil.copytree(FOLDER / "member", tmp_path / "n1")
    with pytest.raises(QuorateError, match="the result of open"), member_of(Edited, folder):
        pass
    with member_of(Desk, folder) as member:
        assert member.calls.open() == 2


if __name__ == "__main__":
    FOLDER.mkdir(exist_ok=True)
    for name, items in written().items():
        (FOLDER / name).write_text("".join(f"{item.hex()}\n" for item in items), encoding="ascii")
    with TemporaryDirectory() as folder, member_of(Desk, Path(folder) / "n1") as member:
        member.calls.open(1 << 40)
        # As after a crash, but without the space that the log has reserved.
        shutil.rmtree(FOLDER / "member", ignore_errors=True)
        reserved = shutil.ignore_patterns("spare", "ballast", "lock", "socket")
        for file in shutil.copytree(Path(folder) / "n1", FOLDER / "member", ignore=reserved).glob("*.wal"):
            file.write_bytes(file.read_bytes().rstrip(b"\0") + bytes(4096))
