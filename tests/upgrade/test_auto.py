"""A member with `join="auto"` meets a cluster of the latest release, which sends no reports."""

import pytest

from quorate import Client, Member
from tests.member.members import QUICK, bound, ready
from tests.support.daemon_cluster import IDS, Daemons
from tests.support.daemons import free_ports
from tests.support.waiting import T
from tests.upgrade import programs

pytestmark = pytest.mark.contract("M18", "M10")


@pytest.fixture
def old(tmp_path, closing):
    daemons = closing(Daemons(tmp_path, programs=dict.fromkeys(IDS, programs.released(programs.THIRD))))
    daemons.start()
    daemons.ready()
    with Client(daemons.endpoints) as client:
        client.put("k", "v", timeout=T)
    return daemons


def test_new_member_joins(old, tmp_path):
    peers = f"{old.peers},n4=127.0.0.1:{free_ports(1)[0]}"

    with Member(name="n4", peers=peers, data_dir=tmp_path / "n4", join="auto", wait_ready=False, **QUICK) as member:
        assert ready(member).get("k", timeout=T) == b"v"
        bound(member, *IDS, "n4")


def test_upgraded_member_replaces_its_lost_disk(old, tmp_path):
    old.lose_disk("n3")

    with Member(name="n3", peers=old.peers, data_dir=tmp_path / "n3", join="auto", wait_ready=False, **QUICK) as member:
        bound(ready(member), *IDS)
        old.kill("n1")
        assert member.cas("k", "v", "its vote counts", timeout=T)
