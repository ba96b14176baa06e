"""A frame on the peer port that wraps a frame of the client protocol."""

from quorate.transport_zmq.refusal import Refusal
from quorate.transport_zmq.wire import calls
from quorate.transport_zmq.wire.frame import Header, split
from tests.fuzz import client_frame


def samples():
    headers = [Header(kind, 7, 9, "n1", "n2") for kind in (calls.CALLS, calls.RESULTS)]
    wrapped = client_frame.samples()[:4]
    whole = [calls.frames_of(header, 5, 3, each, len(each))[0] for header in headers for each in wrapped]
    return whole + calls.frames_of(headers[1], 5, 3, 2 * wrapped[0], len(wrapped[0]), number=1)


def parse(data):
    try:
        header, body = split(data)
        part = calls.part_in(header.kind, body)
    except Refusal:
        return False
    assert 0 <= part.offset < part.offset + len(part.data) <= part.total <= calls.MAX_TOTAL_BYTES
    return client_frame.parse(part.data)
