import pytest

from quorate.raft.config import Config
from quorate.raft.members.checksum_comparison import ChecksumReport
from quorate.raft.members.machine_versions import MachineNote
from quorate.raft.members.read_leases import LeaseGrant, LeaseRelease, LeaseRequest
from quorate.raft.members.releases import ReleaseNote
from quorate.raft.members.schema_changes import SchemaNote
from quorate.raft.members.state_comparison import DigestReport
from quorate.raft.members.state_transfer import StateChunk, StateRequest
from quorate.raft.members.timekeeper import ClockNote
from quorate.raft.messages import MESSAGES
from quorate.transport_zmq.wire.codec import KINDS, MessageUnpacker
from quorate.transport_zmq.wire.frame import split
from quorate.transport_zmq.wire.limits import Limits
from quorate.transport_zmq.wire.versions import readable
from tests.golden.wire import samples
from tests.golden.wire.write import FOLDER, SAMPLES, file_of, golden_frame, messages_of


def test_every_message_class_has_a_number_and_a_golden_frame_in_each_version():
    # Boards need not know these.
    of_servers = (
        MachineNote,
        DigestReport,
        SchemaNote,
        ChecksumReport,
        ReleaseNote,
        StateRequest,
        StateChunk,
        ClockNote,
        LeaseRequest,
        LeaseGrant,
        LeaseRelease,
    )
    classes = {kind.__name__ for kind in (*MESSAGES, *of_servers)}

    assert {kind.__name__ for kind in KINDS.values()} == classes
    assert {type(message).__name__ for message in samples.MESSAGES} == classes
    for version in readable():
        files = {file.stem for file in (FOLDER / f"v{version}").iterdir()}
        assert files == {type(message).__name__ for message in messages_of(version)}


@pytest.mark.parametrize(
    ("version", "message"), SAMPLES, ids=[f"{version}-{type(message).__name__}" for version, message in SAMPLES]
)
def test_message_encoding_is_stable(version, message):
    assert message.problem() is None
    golden = bytes.fromhex(file_of(type(message), version).read_text(encoding="ascii"))

    assert golden_frame(message, version) == golden

    header, body = split(golden)
    unpacked = MessageUnpacker(Limits.of(Config())).unpack(body, header)
    assert unpacked == [message]
