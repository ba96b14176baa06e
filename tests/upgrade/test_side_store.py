"""Data directories that either release wrote with a user's machine gain the store when they are upgraded."""

import shutil
from pathlib import Path

import pytest

from quorate import Client, Lock, Unavailable
from tests.support.daemons import Daemon, free_ports
from tests.support.waiting import T, until
from tests.upgrade.programs import TODAYS
from tests.upgrade.tally import Tally

MODULE = Path(__file__).with_name("tally.py")


@pytest.mark.contract("C12", "M10")
@pytest.mark.parametrize("snapshot_entries", [10, 100_000], ids=["with snapshots", "without"])
@pytest.mark.parametrize("release", ["released", "previous"])
def test_upgraded_member_gains_the_store(release, snapshot_entries, request, tmp_path, closing):
    shutil.copy(MODULE, tmp_path)
    ports, options = free_ports(3), ("--machine", "tally:Tally", "--snapshot-entries", snapshot_entries)
    member = closing(Daemon("n1", tmp_path, ports, f"n1=127.0.0.1:{ports[0]}", options))

    def start(program):
        member.start(**{**program.launch, "folder": tmp_path})
        until(lambda: member.is_ready, "the member is ready")

    start(request.getfixturevalue(release))
    with Client(member.client_address, machine=Tally) as client:
        for _ in range(30):
            client.propose(b"old", T)
        with pytest.raises(Unavailable, match=r"runs version 0\.1.*version 0\.2"):
            client.put("early", "1", timeout=3)

        for count in (31, 32):
            assert member.stop() == 0
            start(TODAYS)
            with Lock(client, "lock", ttl=T):
                client.put(str(count), "1", timeout=T)
            assert client.propose(b"new", T) == count

        assert [item.key for item in client.scan(timeout=T)] == [b"31", b"32"]
