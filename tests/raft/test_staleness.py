"""Staleness: what a local read may miss."""

import pytest

from quorate.raft.messages import Append, AppendAccepted, Heartbeat, HeartbeatEcho
from tests.raft.cluster import Cluster
from tests.raft.member import Member, entries, leading


def test_staleness_is_unknown_before_first_contact_with_a_leader():
    assert Member("a").node.staleness_ms(5) is None


def test_follower_staleness_is_measured_from_the_last_fully_applied_heartbeat():
    member = Member("a", term=2, log=(1, 2, 2))
    member.hear(Append("b", 2, 3, 2, 2, ()))
    member.now = 40
    member.hear(Heartbeat("b", 2, 1, commit=2))
    assert member.node.staleness_ms(100) == 60

    member.now = 140
    member.hear(Heartbeat("b", 2, 2, commit=3))
    assert member.node.staleness_ms(200) == 160, "entry 3 is committed, and not applied here"
    member.now = 240
    member.hear(Append("b", 2, 3, 2, 3, ()))
    member.hear(Heartbeat("b", 2, 3, commit=3))

    assert member.node.staleness_ms(300) == 60


def test_heartbeat_resets_staleness_once_its_commit_index_is_applied():
    member = Member("a", term=2, log=(1, 2, 2))
    member.now = 40
    member.hear(Heartbeat("b", 2, 1, commit=3))
    assert member.node.staleness_ms(50) is None
    member.now = 140
    member.hear(Heartbeat("b", 2, 2, commit=4))
    assert member.node.staleness_ms(150) is None

    member.hear(Append("b", 2, 3, 2, 3, ()))
    assert member.node.staleness_ms(150) == 110, "under load there is always more; what the first one told is here"

    member.now = 240
    member.hear(Heartbeat("b", 2, 3, commit=3))
    assert member.node.staleness_ms(250) == 10


def test_fully_applied_leader_is_not_stale():
    member = leading()

    assert member.node.staleness_ms(member.now) == 0


def test_new_leader_may_be_stale_until_its_first_commit():
    cluster = Cluster()
    cluster.elect("a")
    cluster.commit("a", b"x")
    cluster.run(300)
    cluster.propose("a", b"y")
    for receiver in "bc":  # all disks hold y, a has acknowledged it, and nobody hears of that
        cluster.deliver_all("a", receiver)
    for sender in "bc":
        cluster.deliver_all(sender, "a")
    assert cluster.commands("a") == [b"x", b"y"]
    cluster.crash("a")
    cluster.links.clear()
    cluster.now += 5000
    cluster.disks["b"].instant = False  # so that the first entry of the new term is not committed at once
    cluster.tick("b")
    for _ in range(3):
        cluster.complete("b")
        for sender, receiver in (("b", "c"), ("c", "b")):
            cluster.deliver_all(sender, receiver, but=Append)

    assert cluster.role("b") == "leader"
    assert cluster.commands("b") == cluster.commands("c") == [b"x"]
    assert cluster.nodes["b"].staleness_ms(cluster.now) >= 5000
    assert cluster.nodes["c"].staleness_ms(cluster.now) >= 5000


def test_new_leader_has_unknown_staleness():
    member = Member("a", term=1, log=(1, 1))
    member.lead()
    assert member.node.staleness_ms(member.now) is None, "it starts with nothing committed, whatever was before"


def test_deposed_leader_knows_its_staleness_without_prior_reads():
    cluster = Cluster()
    cluster.elect("a")
    cluster.commit("a", b"x")
    cluster.run(300)
    heard = cluster.now
    cluster.partition("a", "bc")
    cluster.run(5000)

    assert cluster.role("a") != "leader"
    assert 4000 <= cluster.nodes["a"].staleness_ms(cluster.now) <= cluster.now - heard + 300


def test_quiescent_staleness_is_measured_from_the_previous_heartbeat_round():
    member = Member("a", term=2, log=(1, 2, 2))
    member.hear(Append("b", 2, 3, 2, 3, ()))
    member.now = 100
    member.hear(Heartbeat("b", 2, 1, commit=3))
    member.now = 10_100
    member.hear(Heartbeat("b", 2, 2, commit=3, pause_ms=10_000))
    assert member.node.staleness_ms(10_150) == 10_050

    member.now = 20_100
    member.hear(Heartbeat("b", 2, 4, commit=3, pause_ms=10_000))
    assert member.node.staleness_ms(20_150) == 20_050, "it did not hear the round before"


def test_heartbeats_from_a_leader_without_a_quorum_do_not_reset_follower_staleness():
    cluster = Cluster()
    cluster.elect("a")
    cluster.commit("a", b"x")
    cluster.run(300)
    heard = cluster.now
    cluster.partition("ab", "c")
    cluster.cut_link("b", "a")
    cluster.run(5000)

    assert cluster.nodes["b"].staleness_ms(cluster.now) >= cluster.now - heard - 1000


def test_staleness_ignores_the_commit_index_of_a_deposed_leader():
    member = Member("a", term=2, log=(1, 2, 2))
    member.now = 40
    member.hear(Heartbeat("b", 2, 1, commit=4))
    member.now = 5000
    member.hear(Append("c", 3, 3, 2, 3, entries(3, first=4)))
    member.hear(Append("c", 3, 4, 3, 4, ()))

    assert member.node.log.applied_index == 4
    assert member.node.staleness_ms(5000) is None


def test_leader_that_always_has_entries_to_apply_reports_its_actual_lag():
    member = leading()
    node = member.node
    interval_ms = node.config.heartbeat_interval_ms
    for _ in range(50):
        member.now += interval_ms
        node.tick(member.now)
        index = node.propose(b"command", member.now)
        node.step(HeartbeatEcho("b", node.term, node.role.round, index - 1, 0), member.now)
        node.persisted(node.ready().write.number, member.now)
        node.step(AppendAccepted("b", node.term, index), member.now)
        node.applied(index - 1)

    assert node.log.applied_index == node.log.commit_index - 1
    assert node.staleness_ms(member.now) == interval_ms


@pytest.mark.contract("L5")
@pytest.mark.parametrize("has_campaigned", [False, True])
@pytest.mark.parametrize("late_round", [1, 2])
def test_late_heartbeat_does_not_make_a_follower_current(has_campaigned, late_round):
    member = Member("a", term=2, log=(1, 2, 2))
    member.hear(Append("b", 2, 3, 2, 2, ()))
    member.now = 40
    member.hear(Heartbeat("b", 2, 2, commit=2))
    if has_campaigned:
        member.time_out()
        assert member.role == "pre-candidate"
    member.now += 100

    member.hear(Heartbeat("b", 2, late_round, commit=2))

    assert member.node.staleness_ms(member.now) == member.now - 40
