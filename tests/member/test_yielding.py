"""Two real clusters meet: the one that arose by accident yields, and no other does."""

import shutil

import pytest

from quorate import QuorateError, Unavailable, recover, restore
from quorate.actors.runtime import background
from quorate.runtime.membership import yielding
from quorate.transport_zmq.security.secret import generate
from tests.member.members import T, bound, free_peers, leader_of, line_with, origin_has, ready, runtime_of, says
from tests.support.waiting import until

# A member that votes again before it learns the id of its cluster does not know that it took part in the bootstrap.
pytestmark = [pytest.mark.contract("M19"), pytest.mark.usefixtures("steady_leader")]

YIELDS = "this cluster was bootstrapped by accident, and has stopped serving"
BOTH_SERVE = "Both keep serving"


def scaled_up(launch, **settings):
    """Run n1 alone and stop it; then n2 and n3, which list it, bootstrap without it. Return the peers, n2 and n3."""
    peers = free_peers(3)
    alone = ready(launch("n1", {"n1": peers["n1"]}, **settings))
    alone.put("k", "real", timeout=T)
    origin_has("cluster", runtime_of(alone).settings.data_dir)
    alone.close()
    new = [launch(name, peers, join=False, **settings) for name in ("n2", "n3")]
    ready(*new).put("k", "accident", timeout=T)
    return peers, *new


def grown(launch, tmp_path):
    """Grow a cluster from n1 to three, stop it, and delete the directory of n1. Return the stopped members."""
    peers = free_peers(3)
    members = [ready(launch("n1", {"n1": peers["n1"]}))]
    members += [ready(launch(name, peers, join=True)) for name in ("n2", "n3")]
    members[0].put("k", "real", timeout=T)
    for member in members:
        bound(member, *peers)
    origin_has("cluster", *(tmp_path / name for name in peers))
    for member in reversed(members):
        member.close()
    shutil.rmtree(tmp_path / "n1")
    return peers, *members


def assert_refuses_everything(member):
    calls = [
        lambda: member.put("k", "refused", timeout=T),
        lambda: member.get("k", timeout=T),
        lambda: member.local_store.get("k"),
    ]
    for call in calls:
        with pytest.raises(QuorateError, match=f"{YIELDS}.*move their data directories aside") as caught:
            call()
        assert not isinstance(caught.value, Unavailable), "it waited for its timeout"
    assert not member.ready


def test_young_cluster_yields_to_its_initial_member_until_that_is_removed(launch, tmp_path, logged, monkeypatch):
    monkeypatch.setattr(yielding, "RELOG_S", 1)  # after a stall, n1 logs the meeting before it knows the outcome
    peers, *new = scaled_up(launch, secret=(secret := generate()))
    leads = []
    for member in new:
        member.while_leader(lambda lead: (leads.append(lead), lead.lost.wait()))
    until(lambda: leads)

    real = launch("n1", peers, secret=secret)

    for member in new:
        assert "To keep this one instead, remove n1 from it" in says(member, "n1 holds the data of an older cluster")
    for member in new:
        assert_refuses_everything(member)
    until(lambda: all(lead.lost for lead in leads))
    assert line_with(logged, YIELDS).startswith("ERROR")
    assert line_with(logged, "That one has stopped serving").startswith("ERROR")
    assert ready(real).cas("k", "real", "still real", timeout=T)
    new[0].cluster.backup(tmp_path / "backup", timeout=T)

    origin_has("reason", tmp_path / "n2", tmp_path / "n3")
    for member in (real, *new):
        member.close()
    for member in new:
        member.start()
        assert YIELDS in member.why_not_ready
    leads.clear()

    new[0].cluster.remove_member("n1", timeout=T)

    assert ready(*new).get("k", timeout=T) == b"accident"
    until(lambda: leads)


def test_members_that_yield_join_the_real_cluster_by_the_printed_remedy(launch, tmp_path, monkeypatch):
    peers, *new = scaled_up(launch)
    real = launch("n1", peers)
    remedy = "stop all members of this one, move their data directories aside, and start them with QUORATE_JOIN=auto"
    says(new[0], remedy)

    for member in new:
        member.close()
        (tmp_path / member.name).rename(tmp_path / f"{member.name}.aside")
    monkeypatch.setenv("QUORATE_JOIN", "auto")
    new = [launch(member.name, peers) for member in new]

    assert ready(*new).get("k", timeout=T) == b"real"
    bound(real, *peers)


def test_displaced_minority_yields_while_the_real_cluster_runs(launch, tmp_path, monkeypatch):
    _, accident, *real = grown(launch, tmp_path)
    with monkeypatch.context() as patch:
        patch.setattr(yielding, "HOLD_TIMEOUTS", 10_000)  # a stall of the test machine must not end the yielding
        accident.start()
        ready(accident).put("k", "accident", timeout=T)
        for member in real:
            member.start()

        assert "instead, stop the other cluster" in says(accident, "has other data directories for n1")
        assert_refuses_everything(accident)
        assert ready(*real).cas("k", "real", "still real", timeout=T)

        origin_has("reason", tmp_path / "n1")
        for member in (*real, accident):
            member.close()
        accident.start()
        assert_refuses_everything(accident)
        accident.close()
    monkeypatch.setattr(yielding, "HOLD_TIMEOUTS", 1)
    accident.start()

    assert ready(accident).get("k", timeout=T) == b"accident"


@pytest.mark.parametrize("made_by", ["restore", "recover"])
def test_restored_or_recovered_cluster_never_yields(launch, tmp_path, logged, made_by):
    peers = free_peers(3)
    first, *others = [launch(name, peers) for name in peers]
    ready(first, *others).put("k", "v", timeout=T)
    for member in (first, *others):
        bound(member, *peers)
    first.cluster.backup(tmp_path / "backup", timeout=T)
    assert first.get("k", timeout=T) == b"v"
    first.close()
    own = {"n1": peers["n1"]}
    if made_by == "restore":
        restore(tmp_path / "backup", tmp_path / "new", own)
    else:
        recover(tmp_path / "n1", tmp_path / "new", own)

    new = launch("n1", own, data_dir=tmp_path / "new" / "n1")  # a displaced minority, had it bootstrapped

    until(lambda: len({"ERROR n1 at" in line for line in logged if BOTH_SERVE in line}) == 2, "do both log an error")
    assert ready(new).cas("k", "v", "new", timeout=T)
    assert ready(*others).cas("k", "v", "old", timeout=T)
    assert not any(YIELDS in line for line in logged)


def test_cluster_does_not_yield_to_a_member_without_its_secret(launch, logged):
    peers, *new = scaled_up(launch, secret=generate())

    launch("n1", peers, secret=generate())

    leader = runtime_of(leader_of(new))
    until(lambda: "probably has another secret" in background.call(lambda: leader.state._addresses.problem("n1")))
    assert ready(*new).cas("k", "accident", "still served", timeout=T)
    assert not any(YIELDS in line or "another cluster" in line for line in logged)
