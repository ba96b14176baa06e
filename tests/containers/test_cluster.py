"""A cluster of containers loses no data under container faults."""

from contextlib import closing

from tests.containers.cluster import INITIAL_MEMBERS, Cluster
from tests.containers.image import image

LATER = ("n4", "n5")


def test_container_cluster_loses_no_write_under_faults(tmp_path):
    with closing(Cluster(image(), tmp_path)) as cluster:
        cluster.start()
        cluster.load(seed=1)
        leader = cluster.goes_on()
        initial_members = [cluster.members[id] for id in INITIAL_MEMBERS]

        leader.kill()
        cluster.goes_on(without=leader)
        leader.start()
        cluster.becomes_whole()

        leader = cluster.goes_on()
        with leader.cut_off():
            cluster.goes_on(without=leader)
        cluster.becomes_whole()

        for member in initial_members:
            assert member.stop() == 0
            cluster.goes_on(without=member)
            member.start()
            cluster.becomes_whole()

        for id in LATER:
            cluster.add(id)
        cluster.goes_on()
        for id in LATER:
            cluster.remove(id)

        addresses = {member.address for member in initial_members}
        for member in initial_members:
            member.remove()
        for member in initial_members:
            member.create()
        assert not addresses & {member.address for member in initial_members}
        cluster.becomes_whole()

        for member in initial_members:
            member.kill()
        for member in initial_members:
            member.start()
        cluster.becomes_whole()
        cluster.goes_on()

        assert cluster.verdict()["problems"] == []
