"""Three daemons with a fixed list of peers, and no seats, use a bucket."""

from contextlib import closing

import pytest

from quorate import Client
from tests.support.daemon_cluster import IDS, Daemons
from tests.support.waiting import T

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
