"""Events: which there are at each level, what they contain, and that observing changes nothing."""

from collections import deque

import pytest

from quorate.raft.changes import REMOVED, VOTER, Change
from quorate.raft.config import Config
from quorate.raft.driver.actor import Persisted, RaftActor, SpaceLeft, StorageBroke, Tick
from quorate.raft.driver.requests import Propose
from quorate.raft.driver.snapshot_schedule import SnapshotScheduler
from quorate.raft.errors import InvalidConfig, StorageFailed
from quorate.raft.events.null_tracer import NullTracer
from quorate.raft.events.observer import (
    DEBUG,
    ESSENTIAL,
    EVENTS,
    INFO,
    TRACE,
    Applied,
    CampaignBegun,
    CampaignLost,
    CampaignWon,
    CaughtUp,
    ChangeBegun,
    ChangeEnded,
    Committed,
    ConfigurationChanged,
    DownloadBegun,
    DownloadRefused,
    FollowerHealth,
    LeadershipLost,
    MessageDropped,
    MessageReceived,
    MessageSent,
    ReadServed,
    Refused,
    RestoreProgress,
    RoleChanged,
    SnapshotFailed,
    SnapshotInstalled,
    SnapshotOffered,
    SnapshotTaken,
    StorageFault,
    TransferBegun,
    TransferEnded,
    Truncated,
    VoteAnswered,
    WriteBegun,
    WriteCompleted,
)
from quorate.raft.events.tracer import Tracer
from quorate.raft.features import BASE_LEVEL
from quorate.raft.membership import Configuration
from quorate.raft.messages import (
    Append,
    AppendAccepted,
    AppendRejected,
    Heartbeat,
    HeartbeatEcho,
    HigherTerm,
    NotMember,
    PreVoteReply,
    PreVoteRequest,
    SnapshotChunk,
    VoteReply,
    VoteRequest,
    WrongIncarnation,
)
from quorate.raft.node import Node
from quorate.raft.snapshot import Snapshot
from quorate.raft.status import Restoring
from tests.raft.keeper import Keeper
from tests.raft.member import ELECTION_TIMEOUT_MS, Member, entries, signed

LEVELS = (None, ESSENTIAL, INFO, DEBUG, TRACE)


class Alone:
    """The only voter of a cluster, as an actor that is all of its ports itself."""

    def __init__(self, level):
        self.level = level
        self.now = 0
        self.events = []
        self.mailbox = deque()
        self.effects = []
        config = Config(feature_level=BASE_LEVEL)  # a leader has nothing to raise
        self.actor = RaftActor(Node("a", Configuration(("a",)), config, seed=1), self, self, self, self, self, self)
        self.actor.on_start()

    def now_ms(self):
        return self.now

    def set(self, deadline_ms):
        self.alarm = deadline_ms

    def send(self, messages):
        self.effects.append(messages)

    def write(self, write):
        self.effects.append(write)
        self.mailbox.append(Persisted(write.number))

    def apply(self, entry):
        self.effects.append(entry)

    def observe(self, event):
        self.events.append(event)

    def run(self, *messages):
        self.mailbox.extend(messages)
        while self.mailbox:
            self.actor.on_receive(self.mailbox.popleft())
            self.actor.on_drained()


def watched(level, kind=Member, **arguments):
    member = kind(**arguments)
    member.node.tracer.listen(level)
    return member


def follow_and_vote(level):
    """A follower takes entries, drops some of them for another leader's, refuses what it must, and votes."""
    member = watched(level, term=1)
    member.hear(Append("b", 1, 0, 0, 1, entries(1, 1, 1)))
    member.hear(PreVoteRequest("c", 2, 7, 9, 9), VoteRequest("c", 2, 9, 9))
    member.wait(2 * ELECTION_TIMEOUT_MS + 1)
    member.hear(VoteRequest("c", 2, 3, 1), VoteRequest("b", 2, 3, 1))
    member.hear(Append("c", 2, 1, 1, 2, entries(2, first=2)))
    member.hear(WrongIncarnation("b", 2, 0xAB), HeartbeatEcho("z", 2, 1, 0))
    return [member]


def lose_the_disk(level):
    """A node starts with an empty disk; its cluster refuses it, and takes it as it is when it is gone, too."""
    member = watched(level, incarnation=1, greeted=False)
    asked = member.wait(0)
    member.hear(*[signed(WrongIncarnation("b", 2, 0xAB), cluster=77, incarnation=2) for _ in range(2)])
    member.hear(PreVoteReply("b", 0, asked[0][1].campaign, False))
    return [member]


def be_removed(level):
    configuration = Configuration(tuple("abc"), cluster=77, incarnations={"a": 1})
    member = watched(level, configuration=configuration, incarnation=1)
    member.hear(*[signed(NotMember("b", 2, 2, 9, 0), cluster=77) for _ in range(2)])
    return [member]


def campaign_in_vain(level):
    """A node loses a campaign in each of its steps."""
    member = watched(level)
    member.time_out()
    member.time_out()
    member.campaign()
    member.hear(VoteReply("b", 1, False), VoteReply("c", 1, False))
    return [member]


def lead(level):
    """A leader commits, serves reads, changes the members, hands over in vain, misses a follower, and is deposed."""
    member = watched(level, term=1, log=(1,), lease_promise_ms=0)
    member.lead()
    member.acknowledge("bc")
    member.propose(b"x")
    member.acknowledge("bc")
    member.read()
    member.echo("bc")
    member.change(Change("d", VOTER))
    for _ in range(3):
        member.acknowledge("bcd")
    member.change(Change("d", REMOVED))
    member.acknowledge("bcd")
    member.echo("bc")
    member.transfer("b")
    for _ in range(2 * ELECTION_TIMEOUT_MS // 100):
        member.wait(100)
        member.echo("bc")
    member.propose(b"y")
    for _ in range(2 * ELECTION_TIMEOUT_MS // 100):
        member.wait(100)
        member.acknowledge("b")
        member.echo("bc")
    member.hear(HigherTerm("c", 9))
    return [member]


def send_a_snapshot(level):
    member = watched(level, Keeper, by_hand=True, term=1, log=(1, 1, 1), snapshot_tail_entries=0)
    member.lead()
    member.hear(AppendAccepted("b", 2, 4))
    member.save()
    member.hear(AppendRejected("c", 2, 3, 0, 0))
    return [member]


def fail_to_take_a_snapshot(level):
    class Broken:
        def snapshot(self):
            raise ValueError("none today")

    member = watched(level, term=1, log=(1, 1, 1), snapshot_entries=1)
    member.lead()
    member.acknowledge("bc")
    SnapshotScheduler(member.node, Broken(), None, Alone(None)).begin(member.now)
    member.wait(1)
    return [member]


def install_a_snapshot(level):
    member = watched(level, Keeper, term=2)
    snapshot = Snapshot(9, 2, 0, Configuration(tuple("abc")))
    member.hear(SnapshotChunk("b", 2, snapshot, 5, 0, b"1\n2", True))
    return [member]


def restore_for_long(level):
    member = watched(level, term=2)
    restoring = Restoring(Snapshot(9, 2, 0, Configuration(tuple("abc"))), 100)
    member.node.snapshots.begin_restoring(restoring)
    restoring.taken_bytes = 100
    member.node.snapshots.restored(restoring.snapshot)
    member.wait(1)
    return [member]


def refuse_a_snapshot(level):
    member = watched(level, Keeper, term=2)
    member.fits = False
    member.hear(SnapshotChunk("b", 2, Snapshot(9, 2, 0, Configuration(tuple("abc"))), 5, 0, b"1\n2", True))
    return [member]


def raise_the_feature_level(level):
    member = watched(level, voters="a", program=2)
    member.campaign()
    return [member]


def notice_a_loss(level):
    member = watched(level, term=1, log=(1,))
    member.lead()
    member.acknowledge("bc")
    member.wait(100)
    member.hear(AppendRejected("b", 2, 2, 1, 1, 2))
    return [member]


def break_the_disk(level):
    alone = Alone(level)
    alone.now = alone.alarm
    alone.run(Tick(), SpaceLeft(0, True), Propose(b"x", lambda error, result: None))
    with pytest.raises(StorageFailed):
        alone.run(StorageBroke("no space left"))
    return [alone]


SCRIPTS = (
    follow_and_vote,
    lose_the_disk,
    be_removed,
    campaign_in_vain,
    lead,
    send_a_snapshot,
    fail_to_take_a_snapshot,
    install_a_snapshot,
    restore_for_long,
    refuse_a_snapshot,
    raise_the_feature_level,
    notice_a_loss,
    break_the_disk,
)


def events(level, *scripts):
    return [event for script in scripts or SCRIPTS for watched in script(level) for event in watched.events]


def shown(told, *kinds):
    return [repr(event) for event in told if isinstance(event, kinds)]


# The levels


def test_every_event_type_is_emitted_and_has_one_level():
    assert {type(event) for event in events(TRACE)} == set(EVENTS)
    assert {kind.level for kind in EVENTS} == {ESSENTIAL, INFO, DEBUG, TRACE}


@pytest.mark.parametrize("level", LEVELS)
@pytest.mark.parametrize("script", SCRIPTS, ids=lambda script: script.__name__)
def test_each_observer_level_filters_events_and_preserves_order(script, level):
    told = [repr(event) for event in events(level, script)]

    assert told == [repr(event) for event in events(TRACE, script) if event.level <= (level or 0)]


def test_no_events_are_created_without_an_observer(monkeypatch):
    def refuse(event, *_):
        raise AssertionError(f"{type(event).__name__} was made although nobody listens")

    for kind in EVENTS:
        monkeypatch.setattr(kind, "__init__", refuse)

    assert events(None) == []
    member = Member()
    assert Node("a", member.node.configuration).tracer.level == 0


@pytest.mark.parametrize("level", LEVELS)
@pytest.mark.parametrize("script", SCRIPTS[:-1], ids=lambda script: script.__name__)
def test_observing_does_not_change_behaviour(script, level):
    for watched, unwatched in zip(script(level), script(None), strict=True):
        assert watched.sent == unwatched.sent
        assert repr(watched.node.status()) == repr(unwatched.node.status())
        assert watched.node.prng.draw() == unwatched.node.prng.draw()
        assert watched.node.deadline == unwatched.node.deadline


@pytest.mark.parametrize("level", [0, 5, True, "debug", 1.0])
def test_invalid_event_level_is_rejected(level):
    with pytest.raises(InvalidConfig, match="level is"):
        Member().node.tracer.listen(level)


def test_actor_reads_its_observers_level_once():
    alone = Alone(None)
    alone.level = TRACE
    alone.now = alone.alarm
    alone.run(Tick())

    assert (alone.actor.node.role.name, alone.events) == ("leader", [])


def test_actor_emits_events_within_the_originating_batch():
    alone = Alone(DEBUG)
    alone.now = alone.alarm
    alone.run(Tick())

    assert shown(alone.events[-1:], Applied) == ["Applied('a', 1, 1)"]
    assert alone.actor.node.tracer.events == []


def test_storage_fault_event_is_emitted_in_order_before_the_stop():
    told = events(ESSENTIAL, break_the_disk)

    assert [type(event) for event in told[-2:]] == [RoleChanged, StorageFault]
    assert repr(told[-1]) == "StorageFault('a', 'no space left')"


# What they say


def test_follower_emits_the_expected_events():
    told = events(DEBUG, follow_and_vote)

    assert shown(told, MessageDropped) == [
        "MessageDropped('a', 'leader is heard', 'c')",
        "MessageDropped('a', 'stranger', 'z')",
    ]
    assert shown(told, VoteAnswered) == [
        "VoteAnswered('a', 'c', 2, True, False, 'leader is heard')",
        "VoteAnswered('a', 'c', 2, False, True, '')",
        "VoteAnswered('a', 'b', 2, False, False, 'voted for another')",
    ]
    assert shown(told, Committed, Applied) == [
        "Committed('a', 1)",
        "Applied('a', 1, 1)",
        "Committed('a', 2)",
        "Applied('a', 2, 2)",
    ]
    assert shown(told, Truncated) == ["Truncated('a', 2, 'c')"]
    assert shown(told, Refused) == ["Refused('a', 'b', ab)"]
    assert shown(told, WriteBegun, WriteCompleted)[:2] == ["WriteBegun('a', 1, 3, False)", "WriteCompleted('a', 1)"]
    assert shown(told, WriteBegun)[-2:] == ["WriteBegun('a', 2, 0, True)", "WriteBegun('a', 3, 1, False)"]


@pytest.mark.parametrize(
    ("arguments", "messages", "answer"),
    [
        ({"term": 5}, [PreVoteRequest("c", 5, 7, 9, 9)], "'c', 5, True, False, 'the term is not higher'"),
        ({"term": 5, "lease_promise_ms": 500}, [PreVoteRequest("c", 6, 7, 9, 9)], "'promised to elect nobody'"),
        ({"term": 1, "log": (1,)}, [PreVoteRequest("c", 2, 7, 0, 0)], "'c', 2, True, False, 'its log is behind'"),
        ({"term": 1, "log": (1,)}, [VoteRequest("c", 2, 0, 0)], "'c', 2, False, False, 'its log is behind'"),
        ({"term": 1}, [Heartbeat("b", 2, 1), VoteRequest("c", 2, 9, 9)], "False, 'the term has a leader'"),
        ({"term": 1}, [PreVoteRequest("c", 2, 7, 9, 9)], "'c', 2, True, True, ''"),
    ],
)
def test_vote_rejection_event_gives_the_reason(arguments, messages, answer):
    member = Member(**arguments)
    member.hear(*messages)

    (told,) = shown(member.events, VoteAnswered)
    assert told.endswith(answer + ")")


def test_campaign_emits_the_expected_events():
    assert shown(events(INFO, campaign_in_vain), CampaignBegun, CampaignWon, CampaignLost) == [
        "CampaignBegun('a', 1, 'pre-vote')",
        "CampaignLost('a', 1, 'no majority answered in time')",
        "CampaignBegun('a', 1, 'pre-vote')",
        "CampaignLost('a', 1, 'no majority answered in time')",
        "CampaignBegun('a', 1, 'pre-vote')",
        "CampaignBegun('a', 1, 'vote')",
        "CampaignLost('a', 1, 'a majority is out of reach')",
    ]


@pytest.mark.parametrize(
    ("message", "reason"),
    [
        (Heartbeat("b", 1, 1), "another leads"),
        (VoteRequest("b", 2, 0, 0), "a higher term"),
        (PreVoteReply("b", 4, 0, False), None),
    ],
)
def test_candidate_that_yields_reports_the_reason(message, reason):
    member = Member()
    member.campaign()
    member.hear(message)

    lost = [] if reason is None else [f"CampaignLost('a', 1, {reason!r})"]
    assert shown(member.events, CampaignLost) == lost


def test_pre_candidate_reports_granting_a_vote():
    member = Member(term=1)
    member.time_out()
    member.hear(VoteRequest("b", 1, 0, 0))

    assert shown(member.events, CampaignLost) == ["CampaignLost('a', 2, 'voted for another')"]


def test_transfer_campaign_is_reported_as_a_transfer():
    member = Member(term=1)
    member.hear(Heartbeat("b", 1, 1))
    member.node.become_candidate(member.now, transfer=True)

    assert shown(member.events + member.node.tracer.events, CampaignBegun) == ["CampaignBegun('a', 2, 'transfer')"]


def test_leader_emits_the_expected_events():
    told = events(DEBUG, lead)

    assert shown(told, CampaignWon, LeadershipLost) == [
        "CampaignWon('a', 2, ('a', 'b'))",
        "LeadershipLost('a', 2, 'a higher term')",
    ]
    assert shown(told, ReadServed) == ["ReadServed('a', 1, 3, False)"]
    assert shown(told, TransferBegun, TransferEnded) == [
        "TransferBegun('a', 2, 'b')",
        "TransferEnded('a', 'b', 'a', False)",
    ]
    assert shown(told, CaughtUp, ChangeEnded) == [
        "CaughtUp('a', 'd', 4)",
        "ChangeEnded('a', 5, '')",
        "ChangeEnded('a', 6, '')",
    ]
    assert [event.target.voters for event in told if isinstance(event, ChangeBegun)] == [tuple("abcd"), tuple("abc")]
    assert [event.index for event in told if isinstance(event, ConfigurationChanged)] == [4, 5, 6]
    assert shown(told, FollowerHealth) == ["FollowerHealth('a', 'c', True)"]


def test_failed_membership_change_reports_the_reason():
    member = Member(term=1, log=(1,))
    member.lead()
    member.acknowledge("bc")
    member.change(Change("d", VOTER))
    member.hear(HigherTerm("c", 9))

    (told,) = shown(member.events, ChangeEnded)
    assert told.startswith("ChangeEnded('a', 0, 'the outcome is unknown: leadership was lost")


@pytest.mark.parametrize(("stalled", "reason"), [(False, "no quorum is heard"), (True, "the own disk stands still")])
def test_leader_that_steps_down_voluntarily_reports_the_reason(stalled, reason):
    member = Member(term=1, log=(1,))
    member.lead()
    member.acknowledge("bc")
    member.stalled = stalled
    member.propose(b"x")
    if stalled:
        member.acknowledge("b")
    for _ in range(3 * ELECTION_TIMEOUT_MS // 100):
        member.wait(100)
        if stalled and member.role == "leader":
            member.echo("bc")

    assert shown(member.events, LeadershipLost) == [f"LeadershipLost('a', 2, {reason!r})"]


def test_removed_leader_reports_losing_voter_status():
    member = Member(term=1, log=(1,))
    member.lead()
    member.acknowledge("bc")
    member.change(Change("a", REMOVED))
    for _ in range(2 * ELECTION_TIMEOUT_MS // 100):
        if member.role == "leader":
            member.acknowledge("bc")
        if member.role == "leader":
            member.echo("bc")
        member.wait(100)

    assert shown(member.events, LeadershipLost) == ["LeadershipLost('a', 2, 'it is no voter any more')"]


def test_lease_read_is_reported_as_a_lease_read():
    member = Member(term=1, log=(1,), lease_promise_ms=900)
    member.wait(900)
    member.lead()
    member.acknowledge("bc")
    member.echo("bc", promise_ms=900)
    member.read(by_lease=True)

    assert shown(member.events, ReadServed) == ["ReadServed('a', 1, 2, True)"]


def test_snapshots_emit_the_expected_events():
    assert shown(events(INFO, send_a_snapshot), SnapshotTaken, SnapshotOffered) == [
        "SnapshotTaken('a', 4, 2)",
        "SnapshotOffered('a', 'c', 4)",
    ]
    (failed,) = shown(events(ESSENTIAL, fail_to_take_a_snapshot), SnapshotFailed)
    assert failed == f"SnapshotFailed('a', 'ValueError: none today', {2 * ELECTION_TIMEOUT_MS})"
    assert shown(events(INFO, install_a_snapshot), DownloadBegun, SnapshotInstalled) == [
        "DownloadBegun('a', 'b', 9, 0)",
        "SnapshotInstalled('a', 9, 2)",
    ]
    assert shown(events(INFO, restore_for_long), RestoreProgress) == [
        "RestoreProgress('a', 9, 0, 100)",
        "RestoreProgress('a', 9, 100, 100)",
    ]
    assert shown(events(INFO, refuse_a_snapshot), DownloadRefused) == ["DownloadRefused('a', 9)"]


def test_trace_includes_every_message():
    member = watched(TRACE)
    received = [Heartbeat("b", 1, 1), Append("b", 1, 0, 0, 0, entries(1)), HeartbeatEcho("z", 1, 1, 0)]
    member.hear(*received, "no message")

    assert [event.message for event in member.events if isinstance(event, MessageReceived)] == [*received, "no message"]
    assert [(event.receiver, event.message) for event in member.events if isinstance(event, MessageSent)] == member.sent
    assert len(member.sent) == 2


def test_null_tracer_has_every_method_of_tracer():
    def methods(kind):
        return {name for name in vars(kind) if not name.startswith("_")}

    assert methods(NullTracer) == methods(Tracer)


def test_each_event_annotates_its_fields_in_order():
    for kind in EVENTS:
        assert ("node", *kind.__annotations__) == kind.FIELDS


@pytest.mark.parametrize("values", [("a",), ("a", 1, 2)])
def test_event_rejects_a_wrong_number_of_fields(values):
    with pytest.raises(TypeError, match="Committed takes 2 arguments: node, index"):
        Committed(*values)
