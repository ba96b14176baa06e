"""One message of every class, with no field at its default. Their encoding in each wire version is fixed."""

import sys

from raft.entries import COMMAND, CONFIGURATION, NOOP, Entry
from raft.membership import Configuration
from raft.messages import (
    Append,
    AppendAccepted,
    AppendRejected,
    Heartbeat,
    HeartbeatEcho,
    HigherTerm,
    NoRoom,
    NotMember,
    PreVoteReply,
    PreVoteRequest,
    ReadReply,
    ReadRequest,
    SnapshotChunk,
    SnapshotReceived,
    TimeoutNow,
    VoteReply,
    VoteRequest,
    WrongIncarnation,
)
from raft.snapshot import Snapshot

CLUSTER = 0xC1C2C3C4C5C6C7C8
INCARNATION = 0xA1A2A3A4A5A6A7A8

CONFIGURATION_OF_ALL = Configuration(
    ("n1", "n2", "n3"),
    learners=("n4",),
    witnesses=("n3",),
    addresses={"n1": "n1.example:7000", "n4": "[2001:db8::4]:7000"},
    incarnations={"n1": INCARNATION},
    priorities={"n2": 7},
    cluster=CLUSTER,
)
ENTRIES = (
    Entry(41, 5, NOOP, b"", 1000),
    Entry(42, 6, COMMAND, b"\x00a command\xff", 2000),
    Entry(43, 7, CONFIGURATION, CONFIGURATION_OF_ALL.encode(), (1 << 62) - 1),
)

MESSAGES = (
    PreVoteRequest("n1", 8, 123_456_789, 43, 7),
    PreVoteReply("n1", 0, 123_456_789, True),
    VoteRequest("n1", 8, 43, 7, True),
    VoteReply("n1", 8, True),
    Append("n1", 8, 40, 5, 39, ENTRIES),
    AppendAccepted("n1", 8, 43, 98),
    AppendRejected("n1", 8, 40, 37, 4, 98),
    Heartbeat("n1", 8, 99, 39, 500),
    HeartbeatEcho("n1", 8, 99, 38, 750, 2),
    SnapshotChunk("n1", 8, Snapshot(40, 5, 900, CONFIGURATION_OF_ALL), 0xF1F2F3F4F5F6F7F8, 65_536, b"a piece", True),
    SnapshotReceived("n1", 8, 40, 65_536, 65_543),
    HigherTerm("n1", 8),
    ReadRequest("n1", 8, 987_654_321, 12),
    ReadReply("n1", 8, 987_654_321, 12, 43),
    TimeoutNow("n1", 8, 43),
    WrongIncarnation("n1", 8, INCARNATION),
    NoRoom("n1", 8, 43),
    NotMember("n1", 8, 7, 43, INCARNATION),
)

# Only servers know the others, and a board could not even load their modules.
if sys.implementation.name != "micropython":
    from raft.members.checksum_comparison import ChecksumReport
    from raft.members.machine_versions import MachineNote
    from raft.members.read_leases import LeaseGrant, LeaseRelease, LeaseRequest
    from raft.members.releases import ReleaseNote
    from raft.members.schema_changes import SchemaNote
    from raft.members.state_comparison import DigestReport
    from raft.members.state_transfer import StateChunk, StateRequest
    from raft.members.timekeeper import ClockNote

    MESSAGES += (
        MachineNote("n1", 8, "Jobs ü".encode(), 2, 3, True),
        DigestReport("n1", 8, 43, 0xD1D2D3D4D5D6D7D8),
        SchemaNote("n1", 8, b"\x00a wish\xff"),
        ChecksumReport("n1", 8, 1, 43, b"\x00a table\xff"),
        ReleaseNote("n1", 8, 1, b"\x00a plan\xff"),
        StateRequest("n1", 8, 43, 1024),
        StateChunk("n1", 8, 43, 0xFEDCBA9876543210, 1024, b"\x00a chunk\xff", True),
        ClockNote("n1", 8, 900, 1_800_000_000_000),
        LeaseRequest("n1", 8, 0x1234567, 5000),
        LeaseGrant("n1", 8, 0x1234567, 5000, 250, 43, 900),
        LeaseRelease("n1", 8, 0x1234567),
    )
    # The classes that the older versions do not know.
    NEW_IN = {
        2: (NotMember,),
        4: (MachineNote, DigestReport),
        5: (SchemaNote, ChecksumReport),
        6: (ReleaseNote, StateRequest, StateChunk, ClockNote, LeaseRequest, LeaseGrant, LeaseRelease),
    }

for _message in MESSAGES:
    _message.incarnation = INCARNATION
    _message.cluster = CLUSTER
