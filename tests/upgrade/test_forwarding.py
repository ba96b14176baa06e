"""A client without a route to the leader, in a cluster that is being upgraded."""

import pytest

from quorate import Client, Unavailable
from tests.support.daemon_cluster import Daemons, hand_over
from tests.support.tokens import OLD, token
from tests.support.waiting import T
from tests.upgrade.releases import PREVIOUS, TODAYS, released


@pytest.mark.extended
@pytest.mark.contract("C9", "M10")
def test_only_an_upgraded_follower_forwards_and_any_leader_serves_that(tmp_path, closing):
    old, new = (each.with_environment({"QUORATE_SECRET": OLD}) for each in (released(PREVIOUS), TODAYS))
    cluster = closing(Daemons(tmp_path, ("--election-timeout-ms", "3000"), {"n1": old, "n2": old, "n3": old}))
    cluster.start()
    cluster.ready()
    cluster.stop("n3")
    cluster.programs["n3"] = new
    cluster.start("n3")
    cluster.ready()
    leader, old_follower, new_follower = cluster.members.values()
    with Client(cluster.endpoints, token=token("ann", "admin")) as admin:
        hand_over(admin, cluster.members.values(), leader)

    with Client(new_follower.client_address, token=token(), discover=False) as client:
        assert client.incr("sum", timeout=T) == 1
    with Client(old_follower.client_address, token=token(), discover=False) as client:
        assert client.get("sum", T) == b"1"
        with pytest.raises(Unavailable, match="cannot reach the leader, n1, .* upgrade them"):
            client.incr("sum", timeout=3)

    assert "refused data" not in cluster.log("n1") + cluster.log("n2")
