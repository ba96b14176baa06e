"""Every state that can be in progress on a member, and every fault that can meet one. `tracker.py` follows them.

A *signal* begins or ends a state. It is the type of an event, of a message that the member sends, or of a rollout's
report. Where the product has none of these, it is a word from the simulated host, disk, network or worker process.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum
from typing import Any

from quorate.raft import messages
from quorate.raft.entries import COMMAND
from quorate.raft.events import observer as events
from quorate.raft.follower import Follower
from quorate.raft.machines.session_commands import release_command
from quorate.raft.members.releases import ReleaseNote
from quorate.raft.members.state_transfer import StateChunk, StateRequest
from quorate.transport_sim.world.host import Host
from quorate.typed.releases import entries
from quorate.typed.releases.reports import Plan, Report

Signal = type | str


class Work(Enum):
    """What a state can wait for, apart from messages. The value is the kind of fault that delays it."""

    DISK = "slow-disk"
    MACHINE = "busy"


@dataclass(frozen=True, slots=True)
class State:
    """A step of some mechanism, or a fault.

    Attributes:
        begins, ends: its signals.
        when: whether a signal in `begins` counts.
        holds: whether it is in progress on a host, for a state whose signals do not tell. Each of `begins` then
            starts it again.
        counterpart: the field of the signal that names the other member in it. The default is the receiver of a
            message, or else the leader.
        awaits: the work or the messages whose delay prolongs it.
        needs_node: whether it ends with the node.
    """

    name: str
    description: str
    begins: tuple[Signal, ...]
    ends: tuple[Signal, ...] = ()
    when: Callable[[Any], object] | None = None
    holds: Callable[[Host], object] | None = None
    counterpart: str = ""
    awaits: Work | tuple[type[messages.Message], ...] = ()
    needs_node: bool = True


def _as_leader(holds: Callable[[Any], object]) -> Callable[[Host], object]:
    return lambda host: (leader := host.node.leading) is not None and holds(leader)


def _is_leaderless(host: Host) -> bool:
    return host.node.role.leader is None


def _is_writing(host: Host) -> bool:
    return host.node.log.last_index > host.node.log.durable_index


def _is_changing(host: Host) -> bool:
    return host.node.log.configurations.newest_index > host.node.log.commit_index


def _is_raising_level(host: Host) -> bool:
    return host.node.configuration.feature_level > host.node.features.level


def _is_taking_snapshot(host: Host) -> bool:
    scheduler = None if host.actor is None else host.actor.behaviour.snapshots
    return scheduler is not None and scheduler.is_busy


def _is_capturing(host: Host) -> bool:
    return host.slicer.is_resting and _is_taking_snapshot(host) and host.disk.saving_index <= host.snapshot_index


def _is_lease_ending(leader: Any) -> bool:
    node = leader.node
    soon_ms = node.now + node.config.heartbeat_interval_ms
    return bool(node.config.lease_promise_ms and leader.lease_holds(node.now) and not leader.lease_holds(soon_ms))


def _release_entry(name: str, kind: type) -> State:
    prefix = release_command(b"")

    def is_pending(host: Host) -> bool:
        log = host.node.log
        if host.replay is None or log.last_index <= log.applied_index:
            return False
        last = log.entry(log.last_index)
        return last.kind == COMMAND and last.data.startswith(prefix) and type(entries.decode(last.data[1:])) is kind

    description = f"the log ends with a rollout's {name}, which is not applied yet"
    return State(name, description, (events.WriteBegun,), holds=is_pending, awaits=Work.DISK)


def _reported(name: str, description: str, note: type, when: Callable[[Any], object]) -> State:
    return State(name, description, (note,), (note, events.RoleChanged), when, awaits=(ReleaseNote,))


def _of_processes(name: str, description: str, begins: str, *ends: str) -> State:
    return State(name, description, (begins,), ends, needs_node=False)


def _fault(kind: str, description: str, holds: Callable[[Host], object] = lambda host: False) -> State:
    return State(kind, description, (kind,), holds=holds, needs_node=False)


def _cut(kind: str, description: str) -> State:
    return _of_processes(kind, description, kind, "heal")


def _by_name(*states: State) -> dict[str, State]:
    return {state.name: state for state in states}


_FROM_LEADER = (messages.Append, messages.Heartbeat, messages.SnapshotChunk)
_CAMPAIGN_ENDS = (events.CampaignBegun, events.CampaignWon, events.CampaignLost)

STATES = _by_name(
    # Starting and stopping
    State("start", "a node has started, and applied nothing yet", ("start",), (events.Applied,), awaits=_FROM_LEADER),
    State(
        "bootstrap",
        "a first member knows of no cluster yet",
        ("start",),
        holds=lambda host: host.node.eligibility.bootstrapper,
        awaits=(messages.PreVoteReply,),
    ),
    State(
        "refusal",
        "a peer rejects the member's disk",
        (events.Refused,),
        (events.RefusalEnded, events.ConfigurationChanged),
        counterpart="by",
    ),
    State("stop", "a member is stopping cleanly", ("shut down",), awaits=Work.DISK),
    # Elections
    State("no leader", "a node knows no leader", ("start", events.RoleChanged), holds=_is_leaderless),
    State(
        "pre-vote",
        "a node asks whether it could win",
        (events.CampaignBegun,),
        _CAMPAIGN_ENDS,
        when=lambda event: event.kind == "pre-vote",
        awaits=(messages.PreVoteReply,),
    ),
    State(
        "campaign",
        "a candidate collects votes",
        (events.CampaignBegun,),
        _CAMPAIGN_ENDS,
        when=lambda event: event.kind != "pre-vote",
        awaits=(messages.VoteReply,),
    ),
    State(
        "unsynced vote",
        "a vote is on its way to the disk",
        (events.VoteAnswered,),
        when=lambda event: event.granted and not event.is_pre_vote,
        holds=lambda host: not host.node.outbox.hard_state_is_durable,
        counterpart="candidate",
        awaits=Work.DISK,
    ),
    State(
        "vote",
        "a voter waits for the winner",
        (messages.VoteReply,),
        (events.CampaignBegun,),
        when=lambda reply: reply.granted,
        holds=_is_leaderless,
        awaits=_FROM_LEADER,
    ),
    State(
        "rivalry",
        "a voter has turned down a second candidate",
        (events.VoteAnswered,),
        (events.RoleChanged,),
        when=lambda event: event.reason == "voted for another",
        holds=_is_leaderless,
        counterpart="candidate",
        awaits=_FROM_LEADER,
    ),
    State(
        "new leader",
        "a leader has committed nothing in its term",
        (events.CampaignWon,),
        (events.Committed, events.LeadershipLost),
        awaits=(messages.AppendAccepted,),
    ),
    State(
        "transfer",
        "a leader hands over its leadership",
        (events.TransferBegun,),
        (events.TransferEnded,),
        counterpart="target",
        awaits=(messages.AppendAccepted, messages.PreVoteRequest, messages.VoteRequest),
    ),
    State(
        "succession",
        "the target of a transfer checks that it reaches a majority",
        (messages.PreVoteRequest,),
        (events.RoleChanged, events.WriteBegun),
        holds=lambda host: isinstance(host.node.role, Follower) and host.node.role.pre_vote,
        awaits=(messages.PreVoteReply,),
    ),
    # Writes
    State("write", "entries are on their way to the disk", (events.WriteBegun,), holds=_is_writing, awaits=Work.DISK),
    State(
        "overtaken write",
        "a write has finished ahead of an earlier one",
        ("overtake",),
        holds=lambda host: host.disk.is_overtaken,
        awaits=Work.DISK,
    ),
    State(
        "cached write",
        "a power loss would drop acknowledged entries",
        (events.WriteCompleted,),
        holds=lambda host: host.disk.has_unsynced,
    ),
    State(
        "replication",
        "an established leader has uncommitted entries",
        (events.WriteBegun,),
        holds=_as_leader(
            lambda leader: leader.first_index <= leader.node.log.commit_index < leader.node.log.last_index
        ),
        awaits=(messages.AppendAccepted,),
    ),
    State(
        "backlog",
        "the state machine is behind the committed entries",
        (events.Applied,),
        holds=lambda host: host.node.log.applied_index < host.node.log.appliable_index,
    ),
    State(
        "probe",
        "a follower has rejected entries, and waits for earlier ones",
        (messages.AppendRejected,),
        (events.WriteBegun, events.RoleChanged),
        awaits=(messages.Append,),
    ),
    State(
        "truncation",
        "a truncation is not durable yet",
        (events.Truncated,),
        (messages.AppendAccepted,),
        holds=_is_writing,
        awaits=Work.DISK,
    ),
    State(
        "stuck follower",
        "a leader reports a follower that makes no progress",
        (events.FollowerHealth,),
        (events.FollowerHealth, events.LeadershipLost),
        when=lambda event: event.stuck,
        counterpart="follower",
    ),
    State(
        "refill",
        "a leader resends entries that a follower has lost",
        (events.AcknowledgedLost,),
        holds=_as_leader(lambda leader: any(each.has_lost for each in leader.progress.values())),
        counterpart="follower",
        awaits=(messages.AppendAccepted,),
    ),
    # Reads, and a leader without work
    State(
        "read",
        "a read waits for its confirmation",
        (messages.Heartbeat, messages.ReadRequest),
        (events.ReadServed,),
        holds=lambda host: host.node.reads.pending,
        awaits=(messages.HeartbeatEcho, messages.ReadReply),
    ),
    State(
        "lease",
        "a leader holds a lease",
        (messages.Heartbeat,),
        holds=_as_leader(lambda leader: leader.node.config.lease_promise_ms and leader.lease_holds(leader.node.now)),
    ),
    State(
        "lease end", "a lease ends before the next heartbeat", (messages.Heartbeat,), holds=_as_leader(_is_lease_ending)
    ),
    State(
        "idle leader",
        "a leader has applied its whole log",
        (messages.Heartbeat,),
        (events.WriteBegun, events.LeadershipLost),
        holds=lambda host: host.node.log.applied_index == host.node.log.last_index,
    ),
    State(
        "quiescence",
        "a leader has announced a pause",
        (messages.Heartbeat,),
        (messages.Heartbeat, events.LeadershipLost),
        when=lambda heartbeat: heartbeat.pause_ms,
    ),
    # Snapshots
    State(
        "slices",
        "work on the state rests between two slices",
        ("rest",),
        holds=lambda host: host.slicer.is_resting,
        awaits=Work.MACHINE,
    ),
    State(
        "capture",
        "a snapshot is being captured in slices",
        ("rest",),
        ("save",),
        holds=_is_capturing,
        awaits=Work.MACHINE,
    ),
    State(
        "save",
        "a snapshot is on its way to the disk",
        ("save",),
        (events.SnapshotTaken,),
        holds=_is_taking_snapshot,
        awaits=Work.DISK,
    ),
    State("snapshot retry", "a node waits to retry a failed snapshot", (events.SnapshotFailed,), ("save",)),
    State(
        "upload",
        "a leader sends its snapshot",
        (events.SnapshotOffered,),
        holds=_as_leader(lambda leader: any(each.snapshot for each in leader.progress.values())),
        counterpart="follower",
        awaits=Work.DISK,
    ),
    State(
        "download",
        "a follower has a part of a snapshot",
        (events.DownloadBegun, messages.SnapshotReceived),
        (events.DownloadRefused, messages.AppendAccepted),
        holds=lambda host: host.node.snapshots.download,
        awaits=(messages.SnapshotChunk,),
    ),
    State(
        "install",
        "a snapshot is replacing the log on the disk",
        (events.WriteBegun,),
        (events.SnapshotInstalled,),
        holds=lambda host: host.node.snapshots.installing,
        awaits=Work.DISK,
    ),
    State(
        "restore",
        "the state machine is being restored in the background",
        (events.RestoreProgress,),
        holds=lambda host: host.node.snapshots.restoring,
        awaits=Work.MACHINE,
    ),
    # Membership
    State(
        "change",
        "a leader works on a request to change the members",
        (events.ChangeBegun,),
        (events.ChangeEnded,),
        awaits=(messages.AppendAccepted,),
    ),
    State(
        "promotion",
        "a new voter has caught up, and is not in the configuration yet",
        (events.CaughtUp,),
        (events.ConfigurationChanged, events.ChangeEnded),
        counterpart="member",
        awaits=(messages.HeartbeatEcho,),
    ),
    State(
        "roll call",
        "a leader checks that the future voters answer",
        (messages.Heartbeat,),
        holds=_as_leader(lambda leader: leader.reconfiguration.roll_call),
        awaits=(messages.HeartbeatEcho,),
    ),
    State(
        "configuration",
        "a configuration is in force, but not committed",
        (events.ConfigurationChanged, events.CampaignWon),
        holds=_is_changing,
        awaits=Work.DISK,
    ),
    State(
        "joint",
        "a joint configuration is in force",
        (events.ConfigurationChanged, events.CampaignWon),
        holds=lambda host: host.node.configuration.joint,
        awaits=(messages.Append, messages.AppendAccepted),
    ),
    State(
        "removal",
        "a member knows that it was removed",
        (events.Removed,),
        (events.ConfigurationChanged,),
        counterpart="by",
    ),
    State(
        "level raise",
        "a higher feature level is not committed yet",
        (events.ConfigurationChanged,),
        (events.FeatureLevelRaised,),
        holds=_is_raising_level,
        awaits=Work.DISK,
    ),
    # Switches of code
    _reported("mixed code", "a leader knows replicas whose code is not in force", Plan, lambda plan: plan.others),
    _reported("fence", "a leader holds commands back for a switch", Plan, lambda plan: plan.fence_index),
    _reported("provisional", "a replica waits for a certain state", Report, lambda report: report.wants_mark),
    _reported("last holder", "a replica waits for leave to stop", Report, lambda report: report.is_leaving),
    _reported("adoption", "a replica offers to put its code in force", Report, lambda report: report.takes_over),
    _release_entry("mark", entries.Mark),
    _release_entry("seal", entries.Seal),
    _release_entry("switch", entries.Switch),
    State(
        "state transfer",
        "a replica fetches the state of another",
        (StateRequest,),
        holds=lambda host: host.node.log.is_held,
        awaits=(StateChunk,),
    ),
    # The processes that share a member
    _of_processes("vacancy", "no process runs the member", "unlock", "lock"),
    _of_processes("takeover", "a process has the lock, and does not listen yet", "lock", "listen", "unlock"),
    _of_processes("attachment", "a process has connected, and not said hello yet", "connect", "hello", "unlock"),
    _of_processes("handover", "a process has claimed the member from its owner", "claim", "unlock"),
    _of_processes("copy", "a process receives a copy of the state", "follow", "last_chunk", "entries", "unlock"),
    _of_processes("copy restore", "a process restores that copy", "restore", "restored", "unlock"),
    _of_processes("relay", "a process waits for the owner's answer to a call", "calls", "results", "unlock"),
)
"""Every state by name, in the order in which reports list them."""

FAULTS = _by_name(
    _fault("latency", "messages to or from the member are held back"),
    _fault("drop", "one is lost"),
    _fault("duplicate", "one arrives twice"),
    _fault("reorder", "one is overtaken"),
    _cut("partition", "the members are split into groups"),
    _cut("one-way", "a link of the member is cut in one direction"),
    _cut("bridge", "the member reaches some others only through a third"),
    _cut("ring", "every member lacks some links, but there are no groups"),
    _fault("crash", "the host loses power, or a process is killed"),
    _fault("rolling-restart", "the node or a process stops cleanly"),
    _fault("busy", "the node or its state machine is slowed down for a while", lambda host: host.is_overloaded),
    _fault("pause", "the node or a process is suspended", lambda host: host.is_paused),
    _fault("clock-jump", "the clock jumps"),
    _fault("slow-disk", "the disk stalls", lambda host: host.disk.is_frozen),
    State("disk-error", "a sync fails", (events.StorageFault,)),
    State("disk-full", "the disk is full", (events.SpaceChanged,), (events.SpaceChanged,), lambda event: event.full),
    _fault("bit-rot", "the host crashes, and its disk is lost"),
)
"""The kinds of faults that strike at some moment; see `kinds.py`."""

UNPAIRED = {
    "drift": "lasts for the whole run",
    "torn-write": "is an outcome of a crash during a write",
    "membership": "is the state `change`",
    "transfer": "is a state",
    "worst-moment": "consists of other faults",
    "lasting": "consists of other faults",
    "usurper": "consists of other faults",
}
"""The other kinds, each with the reason."""

IRRELEVANT = {
    events.MessageDropped: "the node does not act on the message",
    events.MessageReceived: "what the node does about a message has its own events",
    events.MessageSent: "the message itself is the signal",
}
"""The events that neither begin nor end anything, each with the reason."""
