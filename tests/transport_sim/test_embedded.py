"""The shipped logic of embedded members, in scripted and in random runs."""

from contextlib import ExitStack

import pytest

from quorate import Simulation
from quorate.raft.messages import Append, Heartbeat, WrongIncarnation
from quorate.transport_sim import simulation
from quorate.transport_sim.faults.operator import Operator
from quorate.transport_sim.faults.replacement import Replacement
from quorate.transport_sim.workloads.embedded import EmbeddedMembers
from quorate.transport_zmq.wire import calls
from quorate.transport_zmq.wire.frame import Header, split
from tests.support.scenario import Scenario
from tests.support.seeds import first_seed

E = 1000


@pytest.fixture
def after_scenario():
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def cluster(after_scenario):
    with Scenario() as scenario:
        yield scenario


@pytest.fixture
def programs(cluster, after_scenario):
    """The programs on the hosts, which only read locally. n1 leads."""
    inner = cluster._cluster
    parts = inner, inner.rng.fork("operator")
    operator = Operator(*parts, ())
    replacement = Replacement(*parts, operator)
    members = EmbeddedMembers(inner, operator, replacement, lambda: members.acknowledged_position)
    after_scenario.callback(members.close)
    members.is_stopped = True
    for id in ("n1", "n2", "n3"):
        cluster.crash(id)
        cluster.restart(id)
    cluster.elect("n1")
    cluster.run(2 * E)
    assert members.are_ready()
    return members.programs


@pytest.mark.contract("H4")
def test_late_messages_do_not_open_local_reads_after_a_restart(cluster, programs):
    late = []
    cluster._cluster.overheard = lambda receiver, message: receiver == "n2" and late.append(message)
    cluster.expect_success(cluster.propose())
    cluster.run(E)
    cluster._cluster.overheard = None
    cluster.expect_success(cluster.propose())
    cluster.run(E)
    cluster.isolate("n2")
    cluster.crash("n2")
    cluster.restart("n2")

    for message in late:
        if isinstance(message, (Append, Heartbeat)):
            cluster.host("n2").receive(message)
    cluster.run(10)

    assert len(cluster.host("n2").machine.commands) == 1
    assert programs["n2"].runtime.actor.staleness_ms() is not None
    assert not programs["n2"].runtime.actor.has_replayed
    cluster.heal()
    cluster.run_until(lambda: not programs["n2"].runtime.state.why_not_ready())


def test_answer_of_a_failed_member_names_no_source_file(cluster, programs):
    """It enters the digest and the trace, which must not depend on where Quorate is installed."""
    cluster.host("n1").disk.fails = True

    write = cluster.propose(at="n1")
    cluster.expect_settled(write)

    assert "a sync failed" in str(write.error)
    assert ".py" not in str(write.error)


@pytest.mark.contract("H3")
def test_parts_of_two_answers_are_never_joined(programs, monkeypatch):
    leader, connection = programs["n1"].runtime.forwarding, programs["n2"].runtime.forwarding.connection("n1")
    frames, answers = [], []

    def send_call(kind, member, stream, commit_index, frame, number):
        header = Header(kind, 0, 0, "n1", member)
        frames.append(calls.frames_of(header, stream, commit_index, frame, len(frame) // 2, number))

    monkeypatch.setattr(leader.transport, "send_call", send_call)
    monkeypatch.setattr(connection, "_receive", answers.append)
    for answer in (b"aaaa", b"bbbb", b"cccc"):
        leader._answer("n2", connection._carrier.stream, None, answer)

    for frame in (frames[0][0], frames[1][1], *frames[2]):
        programs["n2"].runtime.forwarding.transport._receive(*split(frame))

    assert answers == [b"cccc"]


@pytest.mark.contract("M6")
@pytest.mark.parametrize("id", ["n1", "n2"], ids=["leader", "follower"])
def test_refusal_by_a_member_that_is_behind_does_not_keep_a_member_from_being_ready(cluster, programs, id):
    behind = cluster.node("n3")
    refusal = WrongIncarnation("n3", behind.term, 7)
    refusal.incarnation, refusal.cluster = behind.identity.incarnation, behind.identity.cluster

    cluster.host(id).receive(refusal)
    cluster.run(0)
    assert "refused by n3" in programs[id].runtime.state.why_not_ready()

    cluster.run(E)
    assert programs[id].runtime.state.why_not_ready() == ""


@pytest.mark.contract("L5")
def test_leader_that_never_draws_level_with_its_commit_index_stays_ready(cluster, programs):
    cluster.slow_disk("n1", 100)
    log = cluster.node("n1").log

    for step in range(150):
        cluster.propose()
        cluster.run(20)
        assert log.applied_index < log.commit_index or not step

    assert programs["n1"].runtime.state.why_not_ready() == ""


@pytest.mark.contract("H3")
@pytest.mark.parametrize("id", ["n1", "n2"], ids=["leader", "follower"])
def test_write_of_a_program_is_acknowledged(cluster, programs, id):
    programs[id]._call(timeout=1.0, is_read=False)
    cluster.run(E)

    assert len(programs[id]._members.acknowledged) == 1


def test_leader_that_closes_hands_over_before_it_stops(cluster, programs):
    leader = programs["n1"]

    leader.loop.spawn(leader.lifecycle.end)
    cluster.run(E // 4)  # too short for an election by timeout

    assert cluster.host("n1").actor is None
    assert cluster.leader() in ("n2", "n3")
    assert leader.runtime.failure is None


@pytest.mark.long
@pytest.mark.contract("H3", "H4", "H6", "H7")
@pytest.mark.recorded_seed
def test_run_in_which_a_member_replaces_itself_is_repeatable(monkeypatch):
    monkeypatch.setattr(simulation, "EMBEDDED_SHARE", 1)
    digests = {}

    def replaces_itself(seed):
        run = Simulation(seed, nodes=3, seconds=6)
        result = run.run().check()
        digests[seed] = result.digest
        return result.faults["self-replacement"] and run.embedded.acknowledged

    seed = first_seed(replaces_itself, record="a member replaces itself")

    assert Simulation(seed, nodes=3, seconds=6).run().digest == digests[seed]
