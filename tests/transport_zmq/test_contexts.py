"""Trace contexts on the wire: the encoding never changes, and peers that do not support them receive none."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate.actors.tracing.context import TraceContext
from quorate.raft.config import Config
from quorate.transport_zmq.refusal import Refusal
from quorate.transport_zmq.wire import contexts
from quorate.transport_zmq.wire.codec import MessageUnpacker
from quorate.transport_zmq.wire.frame import PEER, split
from quorate.transport_zmq.wire.limits import Limits

CONTEXT = TraceContext(0x0AF7651916CD43DD8448EB211C80319C, 0xB7AD6B7169203331)
AS_W3C = "0af7651916cd43dd8448eb211c80319cb7ad6b716920333101"
QUESTION = "51554f520101" + "00" * 16 + "000200020000" + "6e316e32" + "c0"
FRAME = (
    "51554f520104" + "00000000000000c1" + "00" * 8 + "000200020000" + "6e316e32"
    + "0000000000000029" + "0000000000000007" + AS_W3C
)  # fmt: skip


def test_trace_context_frame_format_is_stable():
    assert contexts.question("n1", "n2").hex() == QUESTION
    assert contexts.frame_of("n1", "n2", 0xC1, [(41, 7, CONTEXT)]).hex() == FRAME

    header, body = split(bytes.fromhex(FRAME))
    header.check(contexts.CONTEXTS, "n2", 0xC1)
    assert contexts.contexts_in(body) == [(41, 7, CONTEXT)]


def test_older_releases_read_a_trace_context_query_as_an_empty_greeting():
    header, body = split(bytes.fromhex(QUESTION))

    header.check(PEER, "n2", 0xC1)
    assert MessageUnpacker(Limits.of(Config())).unpack(body, header) == []
    assert (header.incarnation, header.address, header.client_address) == (0, "", "")
    assert contexts.is_question(header)


@given(st.binary(max_size=200))
def test_arbitrary_bytes_are_decoded_or_rejected(body):
    try:
        rows = contexts.contexts_in(memoryview(body))
    except Refusal:
        assert len(body) % 41
    else:
        assert len(rows) <= len(body) // 41


def test_trace_contexts_per_frame_are_limited():
    body = split(contexts.frame_of("n1", "n2", 0, [(1, 1, CONTEXT)] * 2000))[1]
    assert len(contexts.contexts_in(body)) == contexts.MAX_ROWS
    with pytest.raises(Refusal, match="more than 1024"):
        contexts.contexts_in(memoryview(bytes(body) + bytes(41)))


def test_unsampled_or_empty_context_decodes_to_none():
    assert TraceContext.decode(CONTEXT._replace(flags=0).encode()) is None
    assert TraceContext.decode(bytes(25)) is None
    assert TraceContext.decode(b"") is None
