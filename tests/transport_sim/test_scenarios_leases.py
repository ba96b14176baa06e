"""Reads see all acknowledged writes despite clock drift, pauses and partitions (L1, L2, E10).

The scenario checks every read for staleness. To show that this check works, each safeguard is also disabled once, and
the same script must then produce a stale read.
"""

import pytest

from quorate.raft.driver.requests import LEASE, LINEARIZABLE, Read
from quorate.raft.errors import ReadFailed
from quorate.raft.leader import Leader
from quorate.raft.members.eligibility import Eligibility
from quorate.raft.messages import HeartbeatEcho, TimeoutNow, VoteReply
from quorate.transport_sim.checks.contacts import Contact
from quorate.transport_sim.checks.statements import Statements
from quorate.transport_sim.checks.step import Step
from quorate.transport_sim.checks.tenures import TenureChecker
from quorate.transport_sim.world.checker_state import InvariantError
from tests.support.drills import SEEDS
from tests.support.scenario import Scenario
from tests.transport_sim.drills.drill import HEARTBEAT_MS, PROMPT_MS, START_MS, TIMEOUT_MS, Call, Drill

E = 1000
DRIFT_PPM = 200_000
STALE = "(a lease read at n1 sees|n1 serves a read, .* the lease has expired)"


@pytest.fixture
def only_reads_are_checked(monkeypatch):
    """Turn off the checks that would notice a missing safeguard before any read is stale."""
    monkeypatch.setattr(Step, "require", lambda *_: None)
    monkeypatch.setattr(Contact, "check", lambda *_: None)
    monkeypatch.setattr(Statements, "sent", lambda *_: None)
    monkeypatch.setattr(TenureChecker, "turn_ended", lambda *_: None)


def read_by_lease_until_another_leads(cluster, old):
    """An old leader that is cut off goes on reading, while the others elect a leader and write; return its reads."""
    reads = []
    another_since_ms = None
    while another_since_ms is None or cluster.now_ms < another_since_ms + E // 2:
        reads.append(cluster.read(old, LEASE))
        cluster.run(5)
        leader = cluster.leader()
        if leader not in (None, old):
            another_since_ms = another_since_ms or cluster.now_ms
            cluster.propose(leader)
        assert len(reads) < 2 * E  # ten seconds
    return reads


# L1


@pytest.mark.contract("L1")
def test_read_on_any_member_sees_all_acknowledged_writes():
    with Scenario() as cluster:
        cluster.elect("n1")
        for _ in range(20):
            cluster.expect_success(cluster.propose())
            cluster.expect_success(*[cluster.read(id) for id in ("n1", "n2", "n3")])


@pytest.mark.contract("L1")
def test_partitioned_leader_serves_no_reads():
    """It does not know that it is deposed; what it knows is that nobody echoes a round sent after the read."""
    with Scenario() as cluster:
        cluster.elect("n1")
        cluster.isolate("n1")
        reads = []
        while cluster.leader() in (None, "n1"):
            reads.append(cluster.read("n1"))
            cluster.run(10)
        cluster.expect_success(cluster.propose())

        reads.append(cluster.read("n1"))
        cluster.run(5 * E)

        assert len(reads) > 10
        assert all(isinstance(read.error, ReadFailed) for read in reads)


@pytest.mark.contract("L1")
def test_heartbeat_response_of_an_earlier_round_confirms_no_later_read():
    with Scenario() as cluster:
        cluster.elect("n1")
        cluster.run(500)
        held = cluster.hold(HeartbeatEcho)
        cluster.run(150)
        cluster.isolate("n1")
        assert held.taken

        read = cluster.read("n1")  # after the rounds whose echoes are on their way
        cluster.heal()
        cluster.cut(("n1", "n2"), ("n1", "n3"))
        cluster.release(held)
        cluster.run(300)

        assert not read.settled


@pytest.mark.contract("L1")
def test_new_leader_serves_reads_only_after_committing_in_its_term():
    with Scenario() as cluster:
        cluster.elect("n1")
        cluster.expect_success(cluster.propose())
        cluster.crash("n1")
        cluster.run_until(lambda: cluster.leader() in ("n2", "n3"))
        leader = cluster.leader()
        assert not cluster.node(leader).leading.has_committed

        read = cluster.read(leader)

        cluster.expect_success(read)
        assert cluster.node(leader).leading.has_committed


@pytest.mark.contract("L1")
def test_follower_read_succeeds_after_the_leader_crashes():
    with Scenario() as cluster:
        cluster.elect("n1")
        cluster.expect_success(cluster.propose())
        cluster.crash("n1")

        cluster.expect_success(cluster.read("n2"))  # the next leader answers it


# L2: drift


def lease_under_drift(seed, allowed_ppm):
    """The leader's clock is as slow, and the others' as fast, as they may be; then the leader is cut off."""
    with Scenario(
        seed=seed,
        lease_promise_ms=E,
        max_clock_drift_ppm=allowed_ppm,
        drifts_ppm={"n1": -DRIFT_PPM, "n2": DRIFT_PPM, "n3": DRIFT_PPM},
    ) as cluster:
        cluster.elect("n1")
        cluster.expect_success(cluster.propose())
        cluster.run(2 * E)
        cluster.isolate("n1")
        reads = read_by_lease_until_another_leads(cluster, "n1")
        cluster.recover()
    return [read for read in reads if read.succeeded]


@pytest.mark.contract("L2")
@pytest.mark.parametrize("seed", range(10))
def test_no_stale_read_under_clock_drift(seed):
    assert len(lease_under_drift(seed, DRIFT_PPM)) > 50


@pytest.mark.contract("L2")
def test_reads_would_be_stale_without_the_clock_drift_allowance(only_reads_are_checked):
    with pytest.raises(InvariantError, match=f"L2: {STALE}"):
        for seed in range(10):
            lease_under_drift(seed, 0)


# L2: pauses


def lease_over_a_pause(seed):
    """The leader stands still for longer than its lease, while reads wait in its mailbox."""
    with Scenario(seed=seed, lease_promise_ms=E) as cluster:
        cluster.elect("n1")
        cluster.expect_success(cluster.propose())
        cluster.run(2 * E)
        cluster.pause("n1", 6 * E)
        cluster.isolate("n1")  # so that nobody tells it when it wakes
        cluster.run_until(lambda: cluster.node("n2").role.leader in ("n2", "n3"))
        others = [id for id in ("n2", "n3") if cluster.node(id).role.name == "leader"]
        cluster.expect_success(*[cluster.propose(id) for id in others])

        read = cluster.read("n1", LEASE)
        cluster.expect_settled(read)
        return read


@pytest.mark.contract("L2")
@pytest.mark.parametrize("seed", range(10))
def test_leader_paused_beyond_its_lease_serves_no_stale_read(seed):
    lease_over_a_pause(seed)


@pytest.mark.contract("L2")
def test_reads_would_be_stale_without_the_lease_expiry_check(monkeypatch, only_reads_are_checked):
    monkeypatch.setattr(Leader, "lease_holds", lambda self, now: True)
    monkeypatch.setattr(Leader, "quorum_heard_ms", lambda self, now: now)
    with pytest.raises(InvariantError, match=f"L2: {STALE}"):
        lease_over_a_pause(1)


# L2, E10: restarts


def lease_while_voters_restart(seed):
    """n3 has promised nothing. n2 has, and forgets it in a restart; n1 still leads by that promise."""
    with Scenario(seed=seed, lease_promise_ms=E) as cluster:
        cluster.elect("n1")
        cluster.expect_success(cluster.propose())
        cluster.isolate("n3")
        cluster.run(3 * E)  # n3 would campaign at any moment
        cluster.restart("n2")
        cluster.heal()
        cluster.isolate("n1")
        reads = read_by_lease_until_another_leads(cluster, "n1")
        cluster.recover()
    return [read for read in reads if read.succeeded]


@pytest.mark.contract("L2", "E10")
@pytest.mark.parametrize("seed", range(10))
def test_restarted_voter_keeps_its_lease_promise(seed):
    assert len(lease_while_voters_restart(seed)) > 10


@pytest.mark.contract("L2", "E10")
def test_reads_would_be_stale_if_a_voter_forgot_its_lease_promise(monkeypatch, only_reads_are_checked):
    make = Eligibility.__init__
    monkeypatch.setattr(Eligibility, "__init__", lambda self, node, now, has_past: make(self, node, now, False))
    with pytest.raises(InvariantError, match=f"L2: {STALE}"):
        for seed in range(10):
            lease_while_voters_restart(seed)


@pytest.mark.contract("E10")
def test_restarted_voter_neither_votes_nor_campaigns_for_one_promise_period():
    for seed in range(10):
        with Scenario(seed=seed, lease_promise_ms=E) as cluster:
            cluster.elect("n1")
            cluster.restart("n1", "n2", "n3")  # with nobody left who leads, only the promises hold them back
            restarted = cluster.now_ms
            cluster.run(E - 5)
            assert cluster.elections == (1 if cluster.node("n1").term == 1 else 2)
            assert all(cluster.node(id).role.name == "follower" for id in ("n1", "n2", "n3"))
            cluster.run_until(lambda: cluster.leader() is not None)
            assert cluster.now_ms - restarted >= E


# L2: partitions and late messages


@pytest.mark.contract("L2")
@pytest.mark.parametrize("links", ["n1 is not heard", "n1 hears nobody", "n1 hears n2 only", "n2 hears n1 only"])
@pytest.mark.long
def test_no_stale_read_in_a_partition_with_late_messages(links):
    cut = {
        "n1 is not heard": [("n1", "n2"), ("n1", "n3")],
        "n1 hears nobody": [("n2", "n1"), ("n3", "n1")],
        "n1 hears n2 only": [("n3", "n1"), ("n1", "n3"), ("n1", "n2")],
        "n2 hears n1 only": [("n1", "n3"), ("n3", "n1"), ("n2", "n1")],
    }[links]
    served = 0
    for seed in range(5):
        with Scenario(seed=seed, lease_promise_ms=E) as cluster:
            cluster.elect("n1")
            cluster.expect_success(cluster.propose())
            cluster.run(E)
            late = cluster.hold(HeartbeatEcho, receiver="n1")
            cluster.run(E // 3)
            cluster.cut(*cut)
            cluster.run(E // 2)
            cluster.release(late)
            reads = read_by_lease_until_another_leads(cluster, "n1")
            cluster.recover()
        served += sum(read.succeeded for read in reads)
    assert served > 10


@pytest.mark.contract("L2")
def test_lease_starts_when_the_heartbeat_was_sent():
    """The echoes arrive when the promises in them are long over."""
    with Scenario(lease_promise_ms=E) as cluster:
        cluster.elect("n1")
        cluster.run(E)
        late = cluster.hold(HeartbeatEcho, receiver="n1")
        cluster.run(990)
        cluster.release(late)
        cluster.isolate("n1")

        leader = cluster.node("n1").leading
        cluster.run(20)
        assert leader is cluster.node("n1").leading
        assert not leader.lease_holds(cluster.node("n1").now + 20)


# L2 and L3: a leader that hands over


def lease_in_a_transfer(told):
    """The order to campaign is late: the target obeys when the leader has given the transfer up, and been cut off."""
    with Scenario(lease_promise_ms=E) as cluster:
        cluster.elect("n1")
        cluster.expect_success(cluster.propose())
        cluster.run(E)
        orders = cluster.hold(TimeoutNow)
        transfer = cluster.transfer("n2")
        cluster.expect_settled(transfer)
        assert transfer.error is not None
        cluster.run(300)
        assert cluster.leader() == "n1"
        role = cluster.node("n1").leading
        role.transfers.sent_timeout_now = role.transfers.sent_timeout_now and told
        assert orders.taken
        votes = cluster.drop(VoteReply, receiver="n1")
        cluster.release(orders)
        cluster.cut(("n2", "n1"), ("n3", "n1"))
        cluster.run_until(lambda: cluster.leader() == "n2")
        cluster.expect_success(cluster.propose("n2"))

        read = cluster.read("n1", LEASE)
        cluster.run(5 * E)
        cluster.release(votes)
        return read


@pytest.mark.contract("L2", "L3")
def test_leader_serves_no_lease_reads_after_sending_timeout_now():
    assert isinstance(lease_in_a_transfer(told=True).error, ReadFailed)


@pytest.mark.contract("L2", "L3")
def test_leader_that_kept_its_lease_after_timeout_now_would_serve_stale_reads(only_reads_are_checked):
    with pytest.raises(InvariantError, match=f"L2: {STALE}"):
        lease_in_a_transfer(told=False)


def test_idle_cluster_serves_lease_and_linearizable_reads():
    with Scenario(lease_promise_ms=E) as cluster:
        cluster.elect("n1")
        cluster.run(E)
        asked = cluster.traffic.sent["Heartbeat"]

        cluster.expect_success(cluster.read("n1", LEASE))
        assert cluster.traffic.sent["Heartbeat"] == asked
        cluster.expect_success(cluster.read("n1", LINEARIZABLE))
        assert cluster.traffic.sent["Heartbeat"] > asked


@pytest.mark.contract("L5")
@pytest.mark.parametrize("suspended", ["n1", "n3"], ids=["leader", "follower"])
def test_heartbeats_that_waited_for_a_suspended_member_do_not_make_it_current(suspended):
    with Scenario(election_timeout_ms=E) as cluster:
        cluster.elect("n1")
        cluster.run(E)
        cluster.pause(suspended, 20 * E)
        cluster.run(E)
        cluster.run_until(lambda: cluster.leader() not in (None, suspended))
        cluster.run(E)
        cluster.isolate(suspended)  # as when its socket buffers are full
        cluster.expect_success(cluster.propose(cluster.leader()))
        written_ms = cluster.now_ms
        cluster.run_until(lambda: not cluster.host(suspended).is_paused, 20 * E)
        cluster.run(10)

        read = cluster.read(suspended, "stale")
        cluster.expect_success(read)
        assert read.result[1] >= cluster.now_ms - written_ms

        cluster.heal()
        cluster.run(2 * E)
        read = cluster.read(suspended, "stale")
        cluster.expect_success(read)
        assert read.result[1] < E


@pytest.mark.contract("L1", "L2")
@pytest.mark.parametrize("seed", SEEDS)
def test_lease_read_that_waits_for_the_leaders_disk_does_not_outlast_the_lease(seed):
    """A lease read waits for the leader's own disk. If the lease ends meanwhile, the read needs a quorum after all."""
    with Drill(seed, nodes=3, lease_promise_ms=TIMEOUT_MS // 3) as drill:
        drill.start()
        leader = drill.leader

        def delayed_read(delay_ms: int) -> Call:
            drill.succeeded([drill.ask(leader, Read, None, LINEARIZABLE)], "L1", "a read")  # which renews the lease
            leader.host.disk.freeze(1000 * (PROMPT_MS + delay_ms))
            drill.propose()
            drill.run(PROMPT_MS)
            return drill.ask(leader, Read, None, LEASE)

        drill.succeeded([delayed_read(PROMPT_MS)], "O3", "a lease read behind a write", 2 * PROMPT_MS)
        read = delayed_read(drill.config.lease_promise_ms)
        drill.isolate(leader)
        drill.run(drill.config.lease_promise_ms + PROMPT_MS)
        drill.require(not read.is_answered, "L2", "a read is served after its lease has ended")
        drill.cluster.network.heal()
        drill.succeeded([read], "L1", "a read that has outlasted its lease", HEARTBEAT_MS + PROMPT_MS)

        follower = drill.rng.pick(drill.followers)
        drill.isolate(follower)
        read = drill.ask(follower, Read, None, LINEARIZABLE)
        drill.refused([read], ReadFailed, "L1", "a read at an isolated member", START_MS)
        drill.require("no leader" in str(read.error), "L1", f"an isolated member does not name the cause: {read.error}")
