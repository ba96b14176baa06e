"""Writes data on one system, and reads it on another. This file is copied there, with that system's line ends.

python moving.py write|read PORT...
"""

import os
import shutil
import subprocess
import sys
import time
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

from quorate import KeyValue, LocalCluster, Machine, Member, command, query, recover, restore
from quorate.raft.driver.idle_snapshots import IdleSnapshots

DATA = Path("données")
CASES = {
    "store-log": {},
    "store-snapshot": {"snapshot_entries": 8, "snapshot_tail_entries": 0},
    "typed-log": {"snapshot_entries": 1000},
    "typed-snapshot": {"snapshot_entries": 20, "snapshot_tail_entries": 0},
}
BYTES = b"\r\n" + bytes(range(256))
GUESTS = [f"Łucja {number}" for number in range(12)]
BORN = datetime(1960, 1, 2, tzinfo=UTC)  # Windows refuses timestamps before 1970
T = 60


@dataclass
class Guest:
    letter: str
    born: datetime
    photo: bytes


class Hotel(Machine):
    guests: dict[str, Guest]
    names: set[str]

    @command
    def book(self, name: str, born: datetime) -> str:
        letter = f"""Dear
{name}"""
        self.guests[name] = Guest(letter, born, BYTES)
        self.names.add(name)
        return f"{self.now()} {self.uuid()} {letter}"  # a replay must return the same

    @query
    def everything(self) -> tuple[dict[str, Guest], set[str]]:
        return self.guests, self.names


def machine_of(case):
    return Hotel if "typed" in case else None


def member_of(case, port):
    settings = {"name": "n1", "peers": f"n1=127.0.0.1:{port}", "data_dir": DATA / case, **CASES[case]}
    return Member(machine_of(case), **settings)


def quorate(*arguments, input=b""):
    words = [sys.executable, "-m", "quorate", *arguments]
    return subprocess.run(words, input=input, stdout=subprocess.PIPE, check=True).stdout


def write(ports):
    """Leave backups, and the directories of members that never shut down."""
    IdleSnapshots.is_enabled = False
    for case, port in zip(CASES, ports, strict=True):
        member = member_of(case, port)
        member.start()
        for name in GUESTS:
            while name == GUESTS[-1] and "snapshot" in case and not any((DATA / case).glob("*.snap")):
                time.sleep(0.01)  # so that there is a log to replay after the snapshot
            member.put(name, BYTES, timeout=T)
            if machine_of(case):
                Hotel.on(member).options(timeout=T).book(name, BORN)
        if "snapshot" in case:
            member.cluster.backup(DATA / f"{case}.backup", T)
    (DATA / "piped.backup").write_bytes(quorate("backup", DATA / "store-log", "-", "--machine", "quorate:KeyValue"))
    os._exit(0)


def check(client, case):
    assert [client.get(name, timeout=T) for name in GUESTS] == [BYTES] * len(GUESTS)
    if machine_of(case):
        hotel = Hotel.on(client).options(timeout=T)
        assert hotel.everything() == ({name: Guest(f"Dear\n{name}", BORN, BYTES) for name in GUESTS}, set(GUESTS))
        hotel.book("another", BORN)
    client.put("another", "value", timeout=T)


def read(ports):
    """Start a member on each directory, and a new cluster from a backup of it."""
    report = quorate("check", "moving:Hotel", DATA / "typed-snapshot")
    assert b"warning" not in report, f"other line ends are no edit: {report}"
    for snapshot in list((DATA / "typed-log").glob("*.snap")):
        snapshot.unlink()  # a typed machine may take one as soon as it starts, but its log is still whole
    new = Path("new")
    for case, port in zip(CASES, ports, strict=True):
        assert any((DATA / case).glob("*.snap")) == ("snapshot" in case)
        if "snapshot" in case:
            restore(DATA / f"{case}.backup", new, {"n1": ""})
        elif machine_of(case):
            recover(DATA / case, new, {"n1": ""}, machine=Hotel)
        else:
            quorate("restore", "-", new, "--members", "n1", input=(DATA / "piped.backup").read_bytes())
        with LocalCluster(machine=machine_of(case) or KeyValue, directory=new) as cluster:
            check(cluster, case)
        with member_of(case, port) as member:
            check(member, case)
        shutil.rmtree(new)
        shutil.rmtree(DATA / case)
        print(case)


if __name__ == "__main__":
    action, *ports = sys.argv[1:]
    {"write": write, "read": read}[action](ports)
