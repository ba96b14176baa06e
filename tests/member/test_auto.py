"""`join="auto"`, the default, on real members. The simulator draws whole lives of a cluster (tests/lives)."""

import shutil

import pytest

from quorate import InvalidConfig
from quorate.transport_zmq.security.secret import generate
from tests.member.members import T, bound, configuration_of, free_peers, line_with, ready, says

pytestmark = pytest.mark.contract("M18")


def test_members_wait_for_all_peers_and_one_that_loses_its_disk_replaces_itself(launch, tmp_path, logged):
    peers, settings = free_peers(3), {"secret": generate()}
    first, second = launch("n1", peers, **settings), launch("n2", peers, **settings)

    warning = line_with(logged, "n1 cannot join the cluster yet")  # long after a majority would have bootstrapped
    assert warning.startswith("WARNING") and "all peers answer that they are empty" in warning
    assert "n2" not in says(first, "empty: n3 ") and "n1" not in says(second, "empty: n3 ")
    assert configuration_of(first).members == configuration_of(second).members == ()

    third = launch("n3", peers, **settings)
    ready(first, second, third).put("k", "v", timeout=T)
    before = bound(first, *peers)

    third.close()
    shutil.rmtree(tmp_path / "n3")
    third.start()

    after = bound(ready(third), *peers)
    assert [name for name in peers if after[name] != before[name]] == ["n3"]
    first.close()
    assert third.cas("k", "v", "its vote counts", timeout=T)


def test_mistyped_name_is_reported_and_correcting_it_is_enough(launch):
    peers = free_peers(3)
    mistyped = {name.replace("n3", "n33"): address for name, address in peers.items()}
    first, second, third = launch("n1", peers), launch("n2", mistyped), launch("n3", peers)
    says(first, "n2 lists other peers or witnesses")
    says(second, "is called n3, not n33, so correct QUORATE_PEERS")
    second.close()

    bound(ready(first, launch("n2", peers), third), *peers)


def test_cluster_records_the_address_that_each_member_gives_for_itself(launch):
    peers = free_peers(4)
    nowhere = peers.pop("n4")
    typos = {"n1": "n2", "n2": "n3", "n3": "n1"}  # whoever leads has one

    members = [launch(name, {**peers, wrong: nowhere}) for name, wrong in typos.items()]

    bound(ready(*members), *peers)
    assert configuration_of(members[0]).addresses == peers


def test_mistyped_address_is_reported_and_correcting_it_is_enough(launch):
    peers = free_peers(3)
    nowhere = peers.pop("n3")
    first = launch("n1", {**peers, "n2": nowhere})
    assert "empty: n2 " in says(first, nowhere)
    first.close()

    first = launch("n1", peers)

    bound(ready(first, launch("n2", peers)), *peers)
    assert configuration_of(first).addresses == peers


def test_member_with_another_secret_is_no_answer(launch):
    peers = free_peers(2)
    first = launch("n1", peers, secret=generate())
    launch("n2", peers, secret=generate())

    assert "empty: n2 " in says(first, "secret")


def test_member_outside_its_own_peers_only_joins(launch):
    peers = free_peers(2)
    own = peers.pop("n2")
    with pytest.raises(InvalidConfig, match="a list that includes this member.*advertise"):
        launch("n2", peers, join="auto")
    second = launch("n2", peers, advertise=own, join="auto")
    says(second, "it waits for a cluster to join at n1")

    first = launch("n1", peers)

    bound(ready(first, second), "n1", "n2")
    assert configuration_of(first).addresses == {**peers, "n2": own}


def test_name_that_is_missing_from_the_peers_is_a_mistake_by_default(launch):
    with pytest.raises(InvalidConfig, match="a list that includes this member, as nl=HOST:PORT$"):
        launch("nl", free_peers(2), advertise="127.0.0.1:1")


def test_members_that_lost_their_disks_wait_for_the_one_that_has_the_data(launch, tmp_path, logged):
    peers = free_peers(3)
    members = first, second, _ = [launch(name, peers) for name in peers]
    bound(ready(*members), *peers)
    for member in members:
        member.close()
    logged.clear()

    for member in (first, second):
        shutil.rmtree(tmp_path / member.name)
        member.start()

    assert "empty: n3 " in line_with(logged, "n1 cannot join the cluster yet")
    assert configuration_of(first).members == configuration_of(second).members == ()


def test_directories_that_were_created_without_auto_resume_their_bootstrap(launch):
    """Up to 0.4.0, the default created such directories."""
    peers = free_peers(3)
    for name in ("n1", "n2"):
        launch(name, peers, join=False).close()

    first = ready(launch("n1", peers), launch("n2", peers))

    first.put("k", "v", timeout=T)
    assert ready(launch("n3", peers)).get("k", timeout=T) == b"v"


def test_witness_bootstraps_and_is_a_witness_again_after_losing_its_disk(launch, tmp_path):
    peers = free_peers(3)
    members = first, second, witness = [launch(name, peers, witnesses=["n3"]) for name in peers]
    before = bound(ready(*members), *peers)

    witness.close()
    shutil.rmtree(tmp_path / "n3")
    witness.start()

    assert bound(ready(witness), *peers)["n3"] != before["n3"]
    assert configuration_of(witness).witnesses == ("n3",)
    first.put("k", "v", timeout=T)
    assert second.get("k", timeout=T) == b"v"
