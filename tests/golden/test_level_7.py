"""The entries, snapshots and messages that put a release in force, as of feature level 7.

`python -m tests.golden.test_level_7` wrote the files for 0.4.0. They must never change.
"""

import shutil
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from quorate import Machine, Member, command
from quorate.actors.machine import with_sessions
from quorate.raft.entries import COMMAND, Entry
from quorate.raft.machines.session_commands import plain, set_schema
from quorate.raft.machines.session_table import SessionLimits
from quorate.typed.releases import entries, reports
from quorate.typed.releases.in_force import Digest
from tests.support.waiting import T

pytestmark = pytest.mark.contract("M10")

FOLDER = Path(__file__).parent / "level_7"
OLD, NEW = b"old code", b"new code"  # real fingerprints depend on the version of Python


class Till(Machine):
    total: int

    @command
    def sell(self) -> int:
        self.total += 1
        return self.total


class Dearer(Machine):
    name = "Till"
    total: int
    sales: int

    @command
    def sell(self) -> int:
        self.total += 10
        self.sales += 1
        return self.total


class Tenfold(Till):
    name = "Till"

    @command
    def sell(self) -> int:
        self.total += 10
        return self.total


def sessions_of(machine, code):
    sessions = with_sessions(machine, SessionLimits())
    sessions.follow_levels(lambda index: 7)
    sessions.typed.release.own.code = code
    return sessions


def switch_to(sessions, label):
    typed = sessions.typed
    switch = entries.Switch(
        code=typed.release.own_code, label=label, python="cpython-311", queries={"size": b"query"}, schema=typed.offer()
    )
    return entries.encode(switch)


def notes():
    """Return the content of release notes. Each flag is set in a report of its own, so that their order shows."""
    at_fence = reports.AtFence(
        state=b"state",
        results=b"results",
        base_index=3,
        has_disagreed=True,
        contradiction=(4, "its result"),
        recorded=((4, 1, 5),),
        replayed=((4, 1, 6),),
        accepts_loss=True,
        min_base_index=2,
        contradicted_index=5,
    )
    report = reports.Report(code=NEW, label="v2", is_leaving=False, fence_index=7, at_fence=at_fence, switch=b"switch")
    flags = sorted(name for name, value in report._asdict().items() if value is False)
    plan = reports.Plan(
        others=(("n3", NEW, "v2"),),
        sources=("n1",),
        dismissed=("n2",),
        waits_for="a quorum",
        is_switching=True,
        refusal="a reason",
        target=NEW,
        fence_index=7,
        seal_index=8,
    )
    return [reports.encode(each) for each in (plan, *(report._replace(**{flag: True}) for flag in flags))]


def written():
    """Return what is written today, by file name."""
    old = sessions_of(Till(), OLD)
    new = sessions_of(Dearer(), NEW)
    sell = plain(Till._typed.calls["sell"].encode((), {}))
    commands = []

    def apply(sessions, data):
        commands.append(data)
        sessions.apply(Entry(len(commands), 1, COMMAND, data, 1000 * len(commands)))

    apply(old, set_schema(old.typed.schema.decide([], is_complete=True, may_wait=False)[0]))
    apply(old, switch_to(old, "v1"))
    apply(old, sell)
    apply(old, entries.encode(entries.Mark()))
    digest = Digest(old.typed, len(commands))
    seal = entries.Seal(mark_index=digest.mark_index, state=digest.finish(), results=digest.results, is_fence=True)
    apply(old, entries.encode(seal))
    at_fence = b"".join(old.snapshot())
    new.restore([at_fence])
    apply(new, switch_to(new, "v2"))
    apply(new, sell)
    snapshots = [at_fence, b"".join(new.snapshot())]
    return {"commands": commands, "snapshots": snapshots, "notes": notes(), "wish": [new.typed.schema.wish()]}


def golden(name):
    return [bytes.fromhex(line) for line in (FOLDER / name).read_text(encoding="ascii").splitlines()]


@pytest.mark.parametrize("name", ["commands", "snapshots", "notes", "wish"])
def test_level_7_bytes_match_the_golden_files(name):
    assert written()[name] == golden(name)


def test_golden_snapshot_has_the_release_in_force_and_its_new_field():
    till = Dearer()
    sessions = sessions_of(till, NEW)
    sessions.restore(golden("snapshots")[-1:])

    release = sessions.typed.release
    assert (release.code, release.label, release.switches) == (NEW, "v2", 1)
    assert (till.total, till.sales) == (11, 1)


@pytest.mark.parametrize(("machine", "is_certain"), [(Till, True), (Tenfold, False)])
def test_golden_seal_verifies_only_a_harmless_edit(machine, is_certain):
    sessions = sessions_of(machine(), NEW)
    for index, data in enumerate(golden("commands")[:5], 1):
        sessions.apply(Entry(index, 1, COMMAND, data, 1000 * index))

    assert sessions.typed.release.trust.is_certain == is_certain


def member_of(machine, folder):
    return Member(machine, name="n1", peers="n1=127.0.0.1:7101", listen="127.0.0.1:0", data_dir=folder)


@pytest.mark.system
@pytest.mark.contract("T5")
def test_golden_directory_keeps_what_the_store_and_two_releases_wrote(tmp_path):
    with member_of(Dearer, shutil.copytree(FOLDER / "member", tmp_path / "n1")) as member:
        assert member.calls.sell(timeout=T) == 21
        assert member.get("opened", timeout=T) == b"monday"


def write_member(folder):
    """Write the directory of a store that has added a machine, and then switched to another release."""
    with member_of(None, folder) as member:
        member.put("opened", "monday", timeout=T)
    with member_of(Till, folder) as member:
        member.calls.sell(timeout=T)
    with member_of(Dearer, folder) as member:
        member.calls.sell(timeout=T)
        # As after a crash, but without the space that the log has reserved.
        shutil.rmtree(FOLDER / "member", ignore_errors=True)
        reserved = shutil.ignore_patterns("spare", "ballast", "lock", "socket", "processes")
        for file in shutil.copytree(folder, FOLDER / "member", ignore=reserved).glob("*.wal"):
            file.write_bytes(file.read_bytes().rstrip(b"\0") + bytes(4096))


if __name__ == "__main__":
    FOLDER.mkdir(exist_ok=True)
    for name, items in written().items():
        (FOLDER / name).write_text("".join(f"{item.hex()}\n" for item in items), encoding="ascii")
    with TemporaryDirectory() as temporary:
        write_member(Path(temporary) / "n1")
