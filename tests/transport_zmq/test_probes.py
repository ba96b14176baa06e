"""The frames by which members prove their addresses."""

from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate.actors.address_book import MAX_PEERS
from quorate.transport_zmq.refusal import Refusal
from quorate.transport_zmq.wire import contexts, probes
from quorate.transport_zmq.wire.frame import PEER, Header, split

pytestmark = pytest.mark.contract("M11")

HEADER = Header(probes.ANSWER, 0xC1, 2, "n2", "n1", "h:2")
PROBE = "51554f52 01 01 00000000000000c1 0000000000000029 0002 0002 0000 6e31 6e32 c0"
ANSWER = (
    "51554f52 01 05 00000000000000c1 0000000000000002 0002 0002 0003 6e32 6e31 683a32"
    "51554f52 01 01 00000000000000c1 0000000000000029 0002 0002 0000 6e31 6e32"
    "51554f52 01 01 0000000000000000 0000000000000003 0002 0002 0003 6e33 6e31 683a33"
)


def test_probe_format_is_stable():
    assert probes.probe("n1", "n2", 0xC1, 41) == bytes.fromhex(PROBE)
    assert probes.answer(HEADER, split(bytes.fromhex(PROBE))[0], {"n3": (3, "h:3")}) == bytes.fromhex(ANSWER)

    header, body = split(bytes.fromhex(ANSWER))
    assert (header, probes.read_answer(body)) == (HEADER, (41, {"n3": (3, "h:3")}))


def test_probe_is_distinct_from_a_greeting_and_a_context_query():
    probe, _ = split(bytes.fromhex(PROBE))

    assert probes.is_probe(probe)
    assert not contexts.is_question(probe)
    assert not probes.is_probe(probe._replace(address="h:1"))
    assert not probes.is_probe(split(contexts.question("n1", "n2"))[0])


ROW = Header(PEER, 0, 3, "n3", "n1", "h:3").encode()


@pytest.mark.parametrize("body", [b"", ROW + ROW[:-1], ROW * (MAX_PEERS + 2)], ids=["empty", "truncated", "too many"])
def test_malformed_probe_reply_is_rejected(body):
    with pytest.raises(Refusal):
        probes.read_answer(memoryview(body))


@given(st.binary(max_size=60))
def test_arbitrary_body_is_decoded_or_rejected(body):
    with suppress(Refusal):
        probes.read_answer(memoryview(ROW + ROW[:6] + body))
