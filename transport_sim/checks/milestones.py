"""Checks the events that mark one occasion, such as a vote, against what peers and the disk saw (contract O1)."""

from collections.abc import Callable
from typing import Any

from quorate.raft import messages as wire
from quorate.raft.driver.actor import DownloadChecked, StorageBroke
from quorate.raft.events import observer as events
from quorate.raft.node import Node

from .step import Step

SENT = frozenset((wire.PreVoteReply, wire.VoteReply, wire.SnapshotChunk))
HANDLED = frozenset((wire.PreVoteRequest, wire.VoteRequest, wire.WrongIncarnation, DownloadChecked, StorageBroke))

_KEYS: dict[type, tuple[str, ...]] = {
    events.AcknowledgedLost: ("follower",),
    events.CampaignBegun: ("term",),
    events.CaughtUp: ("member",),
    events.DownloadBegun: ("index",),
    events.DownloadRefused: ("index",),
    events.Refused: ("bound",),
    events.Removed: (),
    events.SnapshotOffered: ("follower", "index"),
    events.StorageFault: ("reason",),
    events.VoteAnswered: ("candidate", "is_pre_vote", "granted"),
}
"""The fields by which an event is matched with its occasion."""

OBSERVED = frozenset(
    (
        *_KEYS,
        events.CampaignLost,
        events.ChangeBegun,
        events.ChangeEnded,
        events.ConfigurationChanged,
        events.RefusalEnded,
    )
)


class Milestones:
    """Follows one node, from its start until it stops, whose observer listens up to `level`."""

    def __init__(self, node: Node, level: int) -> None:
        self._node = node
        self._level = level
        self._require = Step(node).require
        self._reported: set[tuple[Any, ...]] = set()
        self._expected: list[tuple[Any, ...]] = []
        self._voters = node.configuration.voters  # as last reported
        self._new_voters: list[str] = []
        self._refused_for: int | None = None

    def expect(self, kind: type[events.Event], *key: object) -> None:
        """Require an event by the next `check`."""
        if kind.level <= self._level:
            self._expected.append((kind, *key))

    def check(self) -> None:
        for kind, *key in self._expected:
            self._require((kind, *key) in self._reported, "O1", "does not report {.__name__} for {}", kind, key)
        self._expected.clear()

    def observe(self, event: Any) -> None:
        """Take one of `OBSERVED`."""
        kind = type(event)
        if kind in _KEYS:
            self._reported.add((kind, *[getattr(event, name) for name in _KEYS[kind]]))
        match event:
            case events.CampaignLost():
                self.expect(events.CampaignBegun, event.term)
            case events.ChangeBegun():
                self._new_voters = [id for id in event.target.voters if id not in self._voters]
            case events.ChangeEnded():
                self._require(bool(event.index) != bool(event.reason), "O1", "contradicts itself in {}", event)
                for id in self._new_voters if event.index else ():
                    self.expect(events.CaughtUp, id)
            case events.ConfigurationChanged():
                self._voters = event.configuration.voters
                self._refused_for = None
            case events.RefusalEnded():
                self._refused_for = None
            case events.Refused():
                self._require(event.bound != self._refused_for, "O1", "repeats {}", event)
                self._refused_for = event.bound

    def sent(self, receiver: str, message: Any) -> None:
        """Take one of `SENT`."""
        if type(message) is wire.SnapshotChunk:
            self.expect(events.SnapshotOffered, receiver, message.snapshot.index)
        else:
            self.expect(events.VoteAnswered, receiver, type(message) is wire.PreVoteReply, message.granted)

    def handle(self, receive: Callable[[object], None], message: Any) -> None:
        """Pass one of `HANDLED` to the node."""
        node, download = self._node, self._node.snapshots.download
        if type(message) is StorageBroke:
            self.expect(events.StorageFault, message.reason)
        elif type(message) is DownloadChecked and message.snapshot == node.snapshots.installing:
            self.expect(events.DownloadBegun if message.fits else events.DownloadRefused, message.snapshot.index)
        elif (
            type(message) is DownloadChecked and not message.fits and download and download.snapshot == message.snapshot
        ):
            self.expect(events.DownloadRefused, message.snapshot.index)
        earlier = len(node.tracer.events)
        dropped = sum(node.dropped.values())
        receive(message)
        for event in node.tracer.events[earlier:]:
            if type(event) is events.VoteAnswered:
                self._require(self._is_explained(event, message), "O1", "gives a false reason in {}", event)
        if type(message) is wire.WrongIncarnation and sum(node.dropped.values()) == dropped:
            is_news = message.bound != node.identity.incarnation and node.eligibility.bootstrapper is None
            if is_news:  # a bootstrapping node reports only the best informed of its peers
                self.expect(events.Refused, message.bound)

    def _is_explained(self, answer: events.VoteAnswered, request: wire.PreVoteRequest | wire.VoteRequest) -> bool:
        node = self._node
        if answer.granted:
            return not answer.reason
        facts = {
            "its log is behind": (request.last_term, request.last_index) < (node.log.last_term, node.log.last_index)
        }
        if type(request) is wire.PreVoteRequest:
            facts["the term is not higher"] = request.term <= node.term
            facts["leader is heard"] = node.role.leader is not None
            facts["promised to elect nobody"] = node.now < node.eligibility.promised_until_ms
            facts["own disk may be new"] = node.eligibility.abstains(request)
        else:
            facts["voted for another"] = node.vote not in (None, request.sender)
            facts["the term has a leader"] = node.role.leader is not None
        return facts.get(answer.reason, False)
