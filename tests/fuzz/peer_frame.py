"""A frame on the peer port; the core validates the content of its messages."""

from quorate.raft.config import Config
from quorate.raft.messages import Message
from quorate.transport_zmq.refusal import Refusal
from quorate.transport_zmq.wire.codec import MessageUnpacker
from quorate.transport_zmq.wire.frame import PEER, Header, split
from quorate.transport_zmq.wire.limits import Limits
from tests import board_code  # noqa: F401
from tests.golden.wire import samples as wire_samples
from tests.support import wire

HEADER = Header(PEER, 7, 9, "n1", "n2", "db1.example:7101")
LIMITS = Limits.of(Config())


def samples():
    messages = wire_samples.MESSAGES
    return [wire.frame_of(HEADER, messages), *(wire.frame_of(HEADER, [message]) for message in messages)]


def parse(data):
    try:
        header, body = split(data)
        header.check(PEER, "n2", 7)
        messages = MessageUnpacker(LIMITS).unpack(body, header)
    except Refusal:
        return False
    for message in messages:
        assert isinstance(message, Message)
        message.problem()
    return True
