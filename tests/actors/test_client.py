"""The client against scripted members; tests/cluster uses real ones."""

import time

import gevent
import pytest

from quorate.actors.client.deadline import Deadline
from quorate.actors.client.requester import Requester
from quorate.actors.errors import NodeStopped, Unavailable
from quorate.actors.runtime.gevent_actor import GeventFuture
from quorate.actors.runtime.loop import run
from quorate.actors.supervision.leadership import Leadership
from quorate.raft.driver.backlog import TOO_SLOW
from quorate.raft.errors import (
    ChangeInProgress,
    EntryTooLarge,
    InvalidChange,
    InvalidCommand,
    InvalidConfig,
    LastVoter,
    MemberRemoved,
    NoSpace,
    NotLeader,
    OutcomeUnknown,
    Overloaded,
    ReadFailed,
    TermNotCommitted,
    TooManyReads,
    TransferInProgress,
    TransferRefused,
)
from quorate.raft.events.observer import RoleChanged
from quorate.raft.members.releases import SWITCH_PENDING
from quorate.raft.membership import Configuration

MEMBERS = ("n1", "n2", "n3")
SILENCE = object()


class Members:
    """Answers each member's commands by its script; the last answer is repeated. Notes who was asked."""

    def __init__(self, **answers):
        self.answers = {member: list(script) for member, script in answers.items()}
        self.asked = []

    def submit(self, member, command):
        self.asked.append(member)
        script = self.answers[member]
        answer = script.pop(0) if len(script) > 1 else script[0]
        future = GeventFuture()
        if isinstance(answer, Exception):
            future.set_exception((type(answer), answer, None))
        elif answer is not SILENCE:
            future.set(answer)
        return future


@pytest.fixture
def leadership():
    return Leadership()


def test_client_returns_the_leaders_reply(leadership):
    members = Members(n1=["done"])

    assert Requester(lambda: MEMBERS, members.submit, leadership).call(b"", 10) == "done"
    assert members.asked == ["n1"]


@pytest.mark.contract("D2")
def test_error_for_a_leader_with_a_full_disk_does_not_blame_the_network(leadership):
    members = Members(n1=[NoSpace(400, 30)])

    with pytest.raises(Unavailable) as caught:
        Requester(lambda: MEMBERS, members.submit, leadership).call(b"", 0.2)
    assert "n1: the leader's disk is full" in str(caught.value)
    assert str(caught.value).endswith("; the leader accepts it as soon as its disk has space")


@pytest.mark.contract("R7")
def test_error_for_an_overloaded_leader_does_not_blame_the_network(leadership):
    members = Members(n1=[Overloaded(10, 5)])

    with pytest.raises(Unavailable, match="; the cluster is overloaded, and the request had no effect$"):
        Requester(lambda: MEMBERS, members.submit, leadership).call(b"", 0.2)


@pytest.mark.parametrize(
    ("other", "is_lost"),
    [(NotLeader("n1"), True), (MemberRemoved(), True), (NodeStopped("n3"), True), (NotLeader(None), False)],
)
def test_error_blames_the_route_to_a_leader_that_all_followers_name(leadership, other, is_lost):
    leadership.why_unreachable = "no route to {}".format
    members = Members(n2=[NotLeader("n1")], n3=[other])

    with pytest.raises(Unavailable) as caught:
        Requester(lambda: ("n2", "n3"), members.submit, leadership).call(b"", 0.05)
    assert str(caught.value).endswith("; no route to n1") == is_lost


def test_error_lists_a_member_once_despite_address_and_id_aliases(leadership):
    leadership.why_unreachable = "no route to {}".format
    names = iter([("db2:7201",)] * 3)  # known by address at first
    members = Members(**{"db2:7201": [TermNotCommitted(3)], "n2": [NotLeader("n1")]})

    with pytest.raises(Unavailable) as caught:
        Requester(lambda: next(names, ("n2",)), members.submit, leadership).call(b"", 0.05)
    assert members.asked[0] == "db2:7201"
    assert list(caught.value.attempts) == ["n2"]
    assert "no route to n1" in str(caught.value)


def test_client_follows_a_leader_hint_and_caches_the_leader(leadership):
    members = Members(n1=[NotLeader("n3")], n3=["done"])
    client = Requester(lambda: MEMBERS, members.submit, leadership)

    assert [client.call(b"", 10), client.call(b"", 10)] == ["done", "done"]
    assert members.asked == ["n1", "n3", "n3"]


@pytest.mark.parametrize("refusal", [NotLeader(None), NotLeader("elsewhere"), NodeStopped("n1")])
def test_client_tries_every_member_without_a_leader_hint(leadership, refusal):
    members = Members(n1=[refusal], n2=[NotLeader(None)], n3=["done"])

    assert Requester(lambda: MEMBERS, members.submit, leadership).call(b"", 10) == "done"
    assert members.asked == ["n1", "n2", "n3"]


def test_client_in_a_redirect_loop_tries_each_member_once_then_waits_for_a_role_change(leadership):
    members = Members(n1=[NotLeader("n2"), "done"], n2=[NotLeader("n1")], n3=[NotLeader("n1")])
    call = gevent.spawn(Requester(lambda: MEMBERS, members.submit, leadership).call, b"", 30)

    gevent.sleep(0.05)
    assert members.asked == ["n1", "n2", "n3"]
    leadership.forget("n2")

    assert call.get(timeout=10) == "done"
    assert members.asked == ["n1", "n2", "n3", "n1"]


def test_role_change_during_a_retry_round_is_not_missed(leadership):
    members = Members(n1=[NotLeader(None), "done"], n2=[NotLeader(None)], n3=[NotLeader(None)])

    def submit(member, command):
        if member == "n2" and members.asked == ["n1"]:
            leadership.forget("n3")
        return members.submit(member, command)

    assert Requester(lambda: MEMBERS, submit, leadership).call(b"", 30) == "done"
    assert members.asked == ["n1", "n2", "n3", "n1"]


def test_client_backs_off_from_an_overloaded_leader(leadership):
    members = Members(n1=[Overloaded(10, 5), Overloaded(10, 5), "done"])
    started = time.monotonic()

    assert Requester(lambda: MEMBERS, members.submit, leadership).call(b"", 30) == "done"
    assert members.asked == ["n1"] * 3
    assert time.monotonic() - started >= 0.03


@pytest.mark.parametrize("refusal", [EntryTooLarge(9, 8), InvalidCommand("text")])
def test_permanently_rejected_command_is_not_retried(leadership, refusal):
    members = Members(n1=[refusal])

    with pytest.raises(type(refusal)):
        Requester(lambda: MEMBERS, members.submit, leadership).call(b"", 10)
    assert members.asked == ["n1"]


@pytest.mark.parametrize("timeout", [0, 0.05])
def test_timeout_error_lists_the_members_tried(leadership, timeout):
    members = Members(n1=[NodeStopped("n1")], n2=[NotLeader("n1")], n3=[NotLeader(None)])

    with pytest.raises(Unavailable) as caught:
        Requester(lambda: MEMBERS, members.submit, leadership).call(b"", timeout)

    assert caught.value.timeout_s == timeout
    assert sorted(caught.value.attempts) == ["n1", "n2", "n3"]
    assert str(caught.value).startswith(
        f"no leader accepted the request within {timeout:g} s (n1: down; n2: this node is not"
    )


def test_error_gives_the_cause_when_no_node_is_running(leadership):
    members = Members(n1=[NodeStopped("n1", "ValueError: boom")], n2=[NodeStopped("n2")], n3=[NodeStopped("n3")])

    with pytest.raises(Unavailable) as caught:
        Requester(lambda: MEMBERS, members.submit, leadership).call(b"", 0.05)

    assert str(caught.value) == (
        "no leader accepted the request within 0.05 s (n1: down: ValueError: boom; n2: down; n3: down); "
        "fix the cause, then restart a majority of them"
    )


def test_an_unknown_outcome_is_raised_and_not_retried(leadership):
    members = Members(n1=[OutcomeUnknown("leadership was lost")])

    with pytest.raises(OutcomeUnknown, match="leadership was lost"):
        Requester(lambda: MEMBERS, members.submit, leadership).call(b"", 10)
    assert members.asked == ["n1"]


def test_missing_reply_means_outcome_unknown(leadership):
    members = Members(n1=[SILENCE])

    with pytest.raises(OutcomeUnknown, match="n1 was sent the request and did not answer in time"):
        Requester(lambda: MEMBERS, members.submit, leadership).call(b"", 0.05)


def test_a_read_may_be_repeated_after_an_unknown_outcome(leadership):
    members = Members(n1=[OutcomeUnknown("leadership was lost"), NotLeader("n2")], n2=["value"])

    assert Requester(lambda: MEMBERS, members.submit, leadership).call(b"", 10, read_only=True) == "value"
    assert members.asked == ["n1", "n1", "n2"]


def test_read_that_runs_out_of_time_reports_the_members_refusal(leadership):
    members = Members(n1=[TooManyReads(5, 4), SILENCE])

    with pytest.raises(Unavailable) as caught:
        run(Requester(lambda: MEMBERS, members.submit, leadership).read(b"", Deadline(0.09), "n1"))

    assert caught.value.attempts == {"n1": str(TooManyReads(5, 4))}


@pytest.mark.contract("R7")
@pytest.mark.parametrize(
    ("refusals", "left_s", "is_retried"),
    [
        ([Overloaded(1, 1, TOO_SLOW)], 2, False),
        ([Overloaded(1, 1, TOO_SLOW)], 3, True),
        ([Overloaded(1, 1)], 2, True),
        ([OutcomeUnknown("leadership was lost"), Overloaded(1, 1, TOO_SLOW)], 2, True),
    ],
    ids=["late", "in time", "other cause", "in doubt"],
)
def test_command_is_not_retried_only_to_time_out_in_the_backlog(leadership, refusals, left_s, is_retried):
    members = Members(n1=[*refusals, "done"])
    deadline = Deadline(10, 0, lambda: 10 - left_s)
    call = Requester(lambda: MEMBERS, members.submit, leadership).ask(b"", deadline, once=True)

    if is_retried:
        assert run(call) == "done"
    else:
        with pytest.raises(Unavailable, match=TOO_SLOW):
            run(call)


def test_unanswered_read_raises_unavailable_not_outcome_unknown(leadership):
    members = Members(n1=[SILENCE])

    with pytest.raises(Unavailable, match="n1: no answer"):
        Requester(lambda: MEMBERS, members.submit, leadership).call(b"", 0.05, read_only=True)


def test_exactly_once_command_is_retried_after_an_unknown_outcome(leadership):
    members = Members(n1=[OutcomeUnknown("leadership was lost"), NotLeader("n2")], n2=["value"])

    assert run(Requester(lambda: MEMBERS, members.submit, leadership).ask(b"", Deadline(10), once=True)) == "value"
    assert members.asked == ["n1", "n1", "n2"]


def test_timeout_of_an_in_doubt_exactly_once_command_raises_outcome_unknown(leadership):
    members = Members(n1=[OutcomeUnknown("leadership was lost"), NotLeader(None)], n2=[NotLeader(None)])
    members.answers["n3"] = [NotLeader(None)]

    with pytest.raises(OutcomeUnknown, match="leadership was lost"):
        run(Requester(lambda: MEMBERS, members.submit, leadership).ask(b"", Deadline(0.05), once=True))
    assert members.asked[:4] == ["n1", "n1", "n2", "n3"]


@pytest.mark.contract("C2")
def test_later_rejection_leaves_an_earlier_attempt_in_doubt(leadership):
    members = Members(n1=[OutcomeUnknown("it has lost the connection"), LastVoter()])

    with pytest.raises(OutcomeUnknown, match="it has lost the connection"):
        run(Requester(lambda: MEMBERS, members.submit, leadership).ask(b"", Deadline(10), once=True))
    with pytest.raises(LastVoter):
        run(Requester(lambda: MEMBERS, members.submit, leadership).ask(b"", Deadline(10), once=True))


@pytest.mark.parametrize("timeout", [-1, float("nan"), float("inf"), True, "5", None])
def test_timeout_must_be_a_number_of_seconds(leadership, timeout):
    with pytest.raises(InvalidConfig, match="timeout is .* a number of seconds, 0 or more"):
        Requester(lambda: MEMBERS, Members().submit, leadership).call(b"", timeout)


SWITCHING = TransferInProgress.received(f"{SWITCH_PENDING}: it waits for n3", {"target": "n1"})


@pytest.mark.contract("T5")
@pytest.mark.parametrize("how", [{}, {"once": True}, {"read_only": True}], ids=str)
@pytest.mark.parametrize("last", [SWITCHING, SILENCE], ids=["refused", "held"])
def test_error_names_a_pending_switch(leadership, last, how):
    requester = Requester(lambda: MEMBERS, Members(n1=[SWITCHING, last]).submit, leadership)

    with pytest.raises(OutcomeUnknown if last is SILENCE and "read_only" not in how else Unavailable) as caught:
        run(requester.ask(b"", Deadline(0.2), **how))
    assert str(caught.value).count("it waits for n3") == 1
    assert "majority" not in str(caught.value)


@pytest.mark.contract("T5")
def test_error_does_not_name_the_switch_of_a_leader_that_has_stepped_down(leadership):
    members = Members(n1=[SWITCHING, NotLeader(None)], n2=[NotLeader(None)], n3=[NotLeader(None)])

    with pytest.raises(Unavailable, match="is a majority of the members up"):
        Requester(lambda: MEMBERS, members.submit, leadership).call(b"", 0.2)


def test_transferring_leader_is_retried_after_a_short_delay(leadership):
    members = Members(n1=[TransferInProgress("n2"), ChangeInProgress(7), TermNotCommitted(3), "done"])

    assert Requester(lambda: MEMBERS, members.submit, leadership).call(b"", 30) == "done"
    assert members.asked == ["n1"] * 4


@pytest.mark.parametrize("refusal", [LastVoter(), InvalidChange("n4", "no"), TransferRefused("n2", "no")])
def test_non_retryable_error_is_raised(leadership, refusal):
    members = Members(n1=[refusal])

    with pytest.raises(type(refusal)):
        Requester(lambda: MEMBERS, members.submit, leadership).call(b"", 30)
    assert members.asked == ["n1"]


def test_client_follows_membership_changes(leadership):
    present = ["n1"]
    members = Members(n1=[NotLeader("n3")], n2=[NotLeader("n3")], n3=["done"])
    client = Requester(lambda: tuple(present), members.submit, leadership)

    present[:] = ["n2", "n3"]

    assert client.call(b"", 30) == "done"
    assert members.asked == ["n2", "n3"]


# Reads


@pytest.mark.parametrize("failure", [ReadFailed("no leader"), NodeStopped("n1"), TooManyReads(9, 9)])
def test_failed_read_is_retried_across_members_and_rounds(leadership, failure):
    members = Members(n1=[failure, "value"], n2=[failure], n3=[failure])

    assert run(Requester(lambda: MEMBERS, members.submit, leadership).read(b"", Deadline(30))) == "value"
    assert members.asked == ["n1", "n2", "n3", "n1"]


def test_a_read_goes_to_the_leader_first(leadership):
    for member in MEMBERS:
        leadership.begin(member, Configuration(MEMBERS))
        leadership.observe(RoleChanged(member, 1, "leader" if member == "n2" else "follower", "n2"))
    members = Members(n2=["value"])

    assert run(Requester(lambda: MEMBERS, members.submit, leadership).read(b"", Deadline(30))) == "value"
    assert members.asked == ["n2"]


def test_unresponsive_member_gets_half_of_the_timeout(leadership):
    members = Members(n1=[SILENCE], n2=["value"])

    assert run(Requester(lambda: MEMBERS, members.submit, leadership).read(b"", Deadline(0.5))) == "value"
    assert members.asked == ["n1", "n2"]


def test_unserved_read_raises_unavailable_and_lists_the_members_tried(leadership):
    members = Members(n1=[ReadFailed("no leader")])

    with pytest.raises(Unavailable, match=r"no node served the read within 0.05 s \(n1: the read failed: no leader"):
        run(Requester(lambda: MEMBERS, members.submit, leadership).read(b"", Deadline(0.05), "n1"))
    assert set(members.asked) == {"n1"}


def test_state_machine_error_reaches_the_reader(leadership):
    members = Members(n1=[ValueError("no such query")])

    with pytest.raises(ValueError, match="no such query"):
        run(Requester(lambda: MEMBERS, members.submit, leadership).read(b"", Deadline(30)))
    assert members.asked == ["n1"]
