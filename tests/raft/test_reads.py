"""Linearizable reads: when they may be served, and how they fail when no quorum confirms them."""

import pytest

from quorate.raft.entries import CONFIGURATION, Entry
from quorate.raft.errors import ReadFailed, TooManyReads
from quorate.raft.membership import Configuration
from quorate.raft.messages import Append, AppendAccepted, Heartbeat, HeartbeatEcho, HigherTerm, ReadReply, ReadRequest
from quorate.raft.node import Node
from quorate.raft.ready import Restored
from tests.raft.cluster import Cluster
from tests.raft.member import ELECTION_TIMEOUT_MS, Member, leading, only

TIMEOUT_MS = 4 * ELECTION_TIMEOUT_MS
BEAT_MS = 100


def follower(seed=1, **arguments):
    """A follower of b in term 2, which holds entries 1 to 3 and has applied 2 of them."""
    member = Member("a", term=2, log=(1, 1, 2), seed=seed, **arguments)
    member.hear(Heartbeat("b", 2, 1), Append("b", 2, 3, 2, 2, ()))
    return member


def requests(sent):
    return [message for message in sent if isinstance(message, ReadRequest)]


def last_request(member):
    return only(ReadRequest, member.sent)[-1]


# At the leader


@pytest.mark.contract("L1")
def test_read_waits_for_a_subsequent_heartbeat_round():
    member = leading()
    assert member.node.role.round == 1

    ticket = member.read()

    assert (member.node.role.round, len(only(Heartbeat, member.sent))) == (2, 4), "a round is sent for it at once"
    member.echo("bc", round=1)
    assert member.answered(ticket) == [], "that round was sent before the read arrived"
    member.echo("b", round=2)
    assert member.answered(ticket) == [2]


@pytest.mark.contract("L1")
@pytest.mark.parametrize("echoing", ["b", "bl", "lm", "z"])
def test_a_read_waits_for_a_quorum_of_voters(echoing):
    member = leading("abcde", learners="lm")

    ticket = member.read()
    member.echo(echoing)
    assert member.answered(ticket) == []

    member.echo("bc")
    assert member.answered(ticket) == [2]


@pytest.mark.contract("L1", "M3")
@pytest.mark.parametrize(("echoing", "served"), [("bc", False), ("de", False), ("bd", True), ("ce", True)])
def test_read_waits_for_a_quorum_of_both_voter_sets(echoing, served):
    joint = Entry(2, 1, CONFIGURATION, Configuration(("a", "d", "e"), ("a", "b", "c")).encode())
    member = Member("a", term=1, log=(1,))
    member.hear(Append("b", 1, 1, 1, 0, (joint,)))
    member.lead()
    member.node.role.reconfiguration.advance = lambda now: True  # it stays in the joint configuration
    member.acknowledge("bd")
    assert member.node.log.commit_index == 3

    ticket = member.read()
    member.echo(echoing)

    assert (member.answered(ticket) != []) == served


@pytest.mark.contract("L1")
def test_no_read_is_served_before_a_current_term_entry_commits():
    # What its predecessors have committed it knows only then.
    member = Member("a", term=1, log=(1, 1, 1))
    member.lead()

    ticket = member.read()
    for _ in range(3):
        member.echo("bc")
        member.wait(BEAT_MS)
    assert member.answered(ticket) == []

    member.acknowledge("b")
    assert member.answered(ticket) == [], "the rounds so far stood for nothing"
    member.echo("b")
    assert member.answered(ticket) == [4]


@pytest.mark.contract("L1")
def test_a_read_is_served_only_when_its_index_is_applied():
    # The leader commits by the others while its own disk is slow, and applies only what is on its own disk.
    member = leading()
    member.stalled = True
    member.propose(b"x")
    member.acknowledge("bc")
    assert member.node.log.commit_index == 3

    ticket = member.read()
    member.echo("bc")
    assert member.answered(ticket) == []

    member.complete()
    assert member.answered(ticket) == [3]


@pytest.mark.contract("L1")
def test_reads_arriving_during_a_round_share_the_next_round():
    member = leading()

    first = member.read()
    others = [member.read() for _ in range(5)]
    assert member.node.role.round == 2, "one round at a time for the sake of reads"

    member.echo("b")
    assert (member.answered(first), [member.answered(other) for other in others]) == ([2], [[]] * 5)
    assert member.node.role.round == 3
    member.echo("b")
    assert [member.answered(other) for other in others] == [[2]] * 5
    assert member.node.role.round == 3


@pytest.mark.contract("L1")
def test_reads_in_one_batch_share_one_heartbeat_round():
    member = leading()

    tickets = [member.node.read(member.now) for _ in range(100)]
    member.effects()
    member.echo("b")

    assert member.node.role.round == 2
    assert [member.answered(ticket) for ticket in tickets] == [[2]] * 100


@pytest.mark.contract("L1")
def test_lost_heartbeat_round_does_not_block_reads():
    member = leading()

    first = member.read()
    second = member.read()
    member.wait(BEAT_MS)  # the usual round goes out, and stands for the second read
    member.echo("b", round=3)

    assert (member.answered(first), member.answered(second)) == ([2], [2])


@pytest.mark.contract("L1")
def test_single_voter_confirms_its_own_reads():
    member = leading("a", learners="l")

    assert member.answered(member.read()) == [2]


@pytest.mark.contract("L1")
def test_unconfirmed_read_is_forwarded_to_the_new_leader_after_step_down():
    member = leading()
    ticket = member.read()
    member.hear(HigherTerm("c", 3))
    member.echo("bc", round=2) if member.role == "leader" else None
    assert (member.role, member.answered(ticket)) == ("follower", [])

    member.hear(Heartbeat("c", 3, 1))

    request = last_request(member)
    assert (request.sender, request.term) == ("a", 3)
    member.hear(Append("c", 3, 2, 2, 2, ()), ReadReply("c", 3, request.nonce, request.number, 2))
    assert member.answered(ticket) == [2]


# At a follower


@pytest.mark.contract("L1")
def test_follower_serves_a_read_after_applying_the_leaders_read_index():
    member = follower()

    ticket = member.read()
    request = last_request(member)
    assert [to for to, message in member.sent if isinstance(message, ReadRequest)] == ["b"]
    assert (request.sender, request.term, request.number) == ("a", 2, 1)
    member.hear(ReadReply("b", 2, request.nonce, 1, 3))
    assert member.answered(ticket) == [], "entry 3 is not applied yet"
    member.hear(Append("b", 2, 3, 2, 3, ()))

    assert member.answered(ticket) == [3]


@pytest.mark.contract("L1")
def test_leader_answers_a_read_index_request_only_after_a_later_heartbeat_round():
    member = leading()

    member.hear(ReadRequest("b", 2, 77, 5))
    member.echo("bc", round=1)
    assert only(ReadReply, member.sent) == []
    member.echo("c", round=2)

    assert [(to, message) for to, message in member.sent if isinstance(message, ReadReply)] == [
        ("b", ReadReply("a", 2, 77, 5, 2))
    ]


@pytest.mark.contract("L1")
def test_leader_answers_no_read_index_request_before_committing_in_its_term():
    member = Member("a", term=1, log=(1,))
    member.lead()

    member.hear(ReadRequest("b", 2, 77, 5))
    member.echo("bc")
    assert only(ReadReply, member.sent) == []

    member.acknowledge("b")
    member.echo("b")
    assert only(ReadReply, member.sent) == [ReadReply("a", 2, 77, 5, 2)]


@pytest.mark.contract("L1")
def test_follower_has_one_read_index_request_in_flight_at_a_time():
    member = follower()

    first = member.read()
    others = [member.read(), member.read()]
    assert [request.number for request in only(ReadRequest, member.sent)] == [1]
    nonce = last_request(member).nonce
    member.hear(ReadReply("b", 2, nonce, 1, 2))
    assert member.answered(first) == [2]
    assert [request.number for request in only(ReadRequest, member.sent)] == [1, 2]
    member.hear(ReadReply("b", 2, nonce, 1, 2))
    assert [member.answered(other) for other in others] == [[], []], "that was the answer to the batch before"
    member.hear(ReadReply("b", 2, nonce, 2, 2))

    assert [member.answered(other) for other in others] == [[2], [2]]


@pytest.mark.contract("L1")
def test_reply_from_before_a_restart_never_confirms_a_later_read():
    before = follower(seed=1)
    before.read()
    late = ReadReply("b", 2, last_request(before).nonce, 1, 2)

    after = follower(seed=2)
    ticket = after.read()
    assert last_request(after).number == 1, "but for the nonce the requests are the same"
    after.hear(late)

    assert after.answered(ticket) == []


@pytest.mark.contract("L1")
def test_nonces_rarely_repeat():
    nonces = set()
    for seed in range(200):
        member = follower(seed=seed)
        member.read()
        nonces.add(last_request(member).nonce)

    assert len(nonces) == 200


@pytest.mark.contract("L1")
@pytest.mark.parametrize(
    ("sender", "term", "ahead"),
    [
        pytest.param("c", 2, 0, id="who does not lead"),
        pytest.param("z", 2, 0, id="a stranger"),
        pytest.param("b", 1, 0, id="an older term"),
        pytest.param("b", 2, 1, id="a batch never asked for"),
    ],
)
def test_read_reply_with_the_wrong_sender_or_request_is_ignored(sender, term, ahead):
    member = follower()
    ticket = member.read()
    request = last_request(member)

    member.hear(ReadReply(sender, term, request.nonce, request.number + ahead, 2))

    assert member.answered(ticket) == []


@pytest.mark.contract("L1")
def test_unanswered_read_index_request_is_resent():
    member = follower()
    ticket = member.read()

    for round in (2, 3, 4):
        member.wait(BEAT_MS)
        member.hear(Heartbeat("b", 2, round))

    assert len(only(ReadRequest, member.sent)) == 2, "after two intervals, and not before"
    request = last_request(member)
    assert request.number == 1
    member.hear(ReadReply("b", 2, request.nonce, 1, 2))
    assert member.answered(ticket) == [2]


@pytest.mark.contract("L1")
def test_read_is_resent_to_a_new_leader_and_the_old_reply_is_ignored():
    member = follower()
    ticket = member.read()
    old = last_request(member)

    member.hear(Heartbeat("c", 3, 1))
    new = last_request(member)
    assert (new.term, new.number) == (3, 2)
    member.hear(ReadReply("b", 2, old.nonce, old.number, 2), ReadReply("c", 3, old.nonce, old.number, 2))
    assert member.answered(ticket) == []
    member.hear(ReadReply("c", 3, new.nonce, new.number, 2))

    assert member.answered(ticket) == [2]


def test_reads_wait_until_a_leader_is_known():
    member = Member("a", term=2, log=(1, 1, 2))
    ticket = member.read()
    assert only(ReadRequest, member.sent) == []

    member.hear(Heartbeat("b", 2, 1))

    assert len(only(ReadRequest, member.sent)) == 1
    assert member.answered(ticket) == []


@pytest.mark.contract("E1", "L1")
def test_read_request_waits_until_its_term_is_durable():
    member = follower()
    member.stalled = True
    member.read()
    member.hear(Heartbeat("c", 3, 1))
    assert [request.term for request in only(ReadRequest, member.sent)] == [2]

    member.complete()

    assert [request.term for request in only(ReadRequest, member.sent)] == [2, 3]


# Bounds


@pytest.mark.contract("L1")
@pytest.mark.parametrize("begin", [leading, follower], ids=["leader", "follower"])
def test_pending_reads_are_bounded(begin):
    member = begin(max_pending_reads=3)
    tickets = [member.read() for _ in range(3)]

    with pytest.raises(TooManyReads) as refusal:
        member.read()

    assert (refusal.value.pending, refusal.value.limit) == (3, 3)
    assert isinstance(refusal.value, ReadFailed)
    if begin is leading:
        member.echo("b")
        member.echo("b")
    else:
        nonce = last_request(member).nonce
        member.hear(ReadReply("b", 2, nonce, 1, 2))
        member.hear(ReadReply("b", 2, nonce, 2, 2))
    assert [member.answered(ticket) for ticket in tickets] == [[2]] * 3
    member.read()


@pytest.mark.contract("L1")
def test_unconfirmed_read_fails_instead_of_being_dropped():
    member = follower()
    ticket = member.read()

    member.wait(TIMEOUT_MS - 1)
    assert member.answered(ticket) == []
    member.wait(1)

    assert member.answered(ticket) == [ReadFailed]
    member.wait(TIMEOUT_MS)
    assert member.answered(ticket) == [ReadFailed], "once"


@pytest.mark.contract("L1")
def test_read_timeout_on_a_lagging_member_reports_apply_lag():
    member = follower()
    ticket = member.read()
    member.hear(ReadReply("b", 2, last_request(member).nonce, 1, 9))

    member.wait(TIMEOUT_MS)

    (error,) = [answer.error for answer in member.answers if answer.ticket == ticket]
    assert "did not apply the entries" in str(error)


@pytest.mark.contract("L1")
def test_node_deadline_includes_the_oldest_pending_read():
    member = Member("l", learners="l", term=2, log=(1,))
    assert member.node.deadline is None

    member.now = 50
    member.read()
    member.now = 70
    member.read()

    assert member.node.deadline == 50 + TIMEOUT_MS
    member.wait(member.node.deadline - member.now)
    assert member.node.deadline == 70 + TIMEOUT_MS


@pytest.mark.contract("L1")
def test_newer_lease_read_does_not_extend_an_older_reads_deadline():
    # Arrange: an older read waits for a round, a newer one for its index, by a lease.
    member = leading(lease_promise_ms=ELECTION_TIMEOUT_MS)
    member.wait(BEAT_MS)
    member.echo("bc", promise_ms=ELECTION_TIMEOUT_MS)
    member.stalled = True
    member.propose(b"x")
    older = member.read()
    asked_ms = member.now
    member.hear(AppendAccepted("b", 2, 3), AppendAccepted("c", 2, 3))
    member.now += 500
    newer = member.read(by_lease=True)

    # Act: leadership is lost, and nobody leads any more.
    member.hear(HigherTerm("c", 3))
    member.wait(asked_ms + TIMEOUT_MS - member.now)

    # Assert
    assert (member.answered(older), member.answered(newer)) == ([ReadFailed], [])
    member.wait(500)
    assert member.answered(newer) == [ReadFailed]


def test_a_witness_serves_no_read():
    configuration = Configuration(("a", "b", "w"), witnesses=("w",))
    member = Member("w", configuration=configuration)

    with pytest.raises(ReadFailed, match="a witness has no state machine"):
        member.read()


def test_a_witness_serves_no_read_while_it_joins():
    node = Node("w", None, restored=Restored(is_witness=True))

    with pytest.raises(ReadFailed, match="a witness has no state machine"):
        node.read(0)
    assert node.status().witness


# Whole clusters


@pytest.mark.contract("L1")
@pytest.mark.parametrize("id", "abcl")
def test_read_on_any_member_sees_all_acknowledged_writes(id):
    cluster = Cluster("abc", learners="l")
    cluster.elect("a")
    cluster.propose("a", b"x")
    cluster.run(50, until=lambda: cluster.nodes["a"].log.commit_index == 2)

    ticket = cluster.read(id)
    cluster.run(500)

    [index] = cluster.answered(id, ticket)
    assert index >= 2
    assert cluster.commands(id) == [b"x"]


@pytest.mark.contract("L1")
def test_leader_unaware_of_being_deposed_serves_no_stale_read():
    cluster = Cluster("abc")
    cluster.elect("a")
    cluster.run(500)
    cluster.partition("a", "bc")
    cluster.elect("b")
    cluster.commit("b", b"new")
    assert cluster.role("a") == "leader"

    ticket = cluster.read("a")
    cluster.run(TIMEOUT_MS - 10)
    assert (cluster.role("a") == "leader", cluster.answered("a", ticket)) == (False, [])
    cluster.heal()
    cluster.run(500)

    assert cluster.answered("a", ticket) in ([ReadFailed], [4]), "never what it had before"


@pytest.mark.contract("L1")
def test_read_after_a_leader_change_is_served_by_the_new_leader():
    cluster = Cluster("abc")
    cluster.elect("a")
    cluster.run(500)
    cluster.crash("a")

    ticket = cluster.read("b")
    cluster.run(TIMEOUT_MS)

    assert cluster.answered("b", ticket) == [cluster.nodes["b"].log.commit_index]


@pytest.mark.contract("R5", "R8")
def test_slow_follower_responses_count_despite_rapid_read_rounds():
    # Arrange: b answers within a millisecond, c within 50, and clients read all the time.
    member = leading()
    lost = member.propose(b"lost on its way to c")
    assert lost != []
    member.acknowledge("b")
    behind = []

    # Act
    for _ in range(3 * ELECTION_TIMEOUT_MS):
        member.read()
        behind.append(member.node.role.round)
        member.hear(HeartbeatEcho("b", 2, member.node.role.round, 3))
        if len(behind) > 50:
            member.hear(HeartbeatEcho("c", 2, behind[-50], 2))
        member.wait(1)

    # Assert
    assert member.node.role.hears("c", member.now), "its echoes count for nothing"
    again = [message for to, message in member.sent if to == "c" and isinstance(message, Append) and message.entries]
    assert len(again) > 2, "what was lost is not sent again"
