"""Three daemons with a fixed list of peers, and no seats, use a bucket."""

import signal
from contextlib import closing

import pytest

from quorate import Client
from tests.support.daemon_cluster import IDS, Daemons
from tests.support.waiting import T, until

pytestmark = [pytest.mark.posix, pytest.mark.extended, pytest.mark.contract("M26", "M27", "M28")]


@pytest.mark.parametrize(
    "lost", [(), IDS[:1], IDS[1:], IDS], ids=["no disk lost", "first disk lost", "last disks lost", "all disks lost"]
)
def test_daemons_add_a_bucket_stop_one_by_one_and_come_back(tmp_path, bucket, lost):
    with closing(Daemons(tmp_path)) as daemons, Client(daemons.endpoints) as client:

        def start(*ids):
            for id in ids:
                daemons.members[id].start(environment=bucket.environment())
            daemons.ready(*ids)

        daemons.start()
        daemons.ready()
        assert client.incr("orders", timeout=T) == 1
        for id in IDS:
            daemons.stop(id)
            start(id)

        for orders in (2, 3):  # the second time, it is the continued cluster that stops
            daemons.stop("n1")
            assert client.incr("orders", timeout=T) == orders
            daemons.stop("n2")
            daemons.stop("n3")
            for id in lost:
                daemons.lose_disk(id)
            start(*IDS)

        assert client.incr("orders", timeout=T) == 4


def test_daemon_whose_last_backup_fails_exits_with_an_error_and_its_disk_loses_nothing(tmp_path, bucket):
    with closing(Daemons(tmp_path)) as daemons, Client(daemons.endpoints) as client:
        daemons.start()
        daemons.ready()
        for id in IDS:
            daemons.stop(id)
            daemons.members[id].start(environment=bucket.environment())
            daemons.ready(id)
        until(lambda: any(bucket.url in each.logged for each in daemons.members.values()), "is the prefix claimed")
        assert client.incr("orders", timeout=T) == 1
        bucket.cut_off()

        for member in daemons.members.values():
            member.signal(signal.SIGTERM)
        for member in daemons.members.values():
            member.process.wait(2 * T)

        failed = [each for each in daemons.members.values() if each.process.returncode]
        assert {each.process.returncode for each in failed} == {1}
        assert all("so keep the members' disks" in each.logged for each in failed)
        bucket.fault = None
        for member in daemons.members.values():
            member.start(environment=bucket.environment())
        assert client.incr("orders", timeout=T) == 2
