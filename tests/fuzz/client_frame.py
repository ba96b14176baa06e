"""A request frame on the client port, including its queries and changes, and a response frame."""

from contextlib import suppress

from quorate.raft.changes import VOTER, Change
from quorate.raft.config import Config
from quorate.raft.errors import NotLeader, RaftError
from quorate.raft.machines import result_codec
from quorate.raft.machines.kv_commands import get, put
from quorate.raft.machines.session_commands import plain
from quorate.transport_zmq.refusal import Refusal
from quorate.transport_zmq.server.translation import farewell, message_of
from quorate.transport_zmq.wire.client_answers import encode_changes, error_in, of_error
from quorate.transport_zmq.wire.client_codec import (
    ANSWERS,
    CHANGE,
    DUMP,
    HELLO,
    LEAVE,
    LOG_LEVEL,
    PROPOSE,
    READ,
    REQUESTS,
    TRANSFER,
    WATCH,
    Request,
    RowPacker,
    RowReader,
    frame_of,
    split,
)
from quorate.transport_zmq.wire.limits import ClientLimits

LIMITS = ClientLimits.of(Config())


class Node:
    """What a request may look at."""

    feature_level = 1

    def check_command(self, command):
        pass


def samples():
    asked = [
        (HELLO, None),
        (PROPOSE, plain(put(b"k", b"v"))),
        (READ, result_codec.encode(get(b"k"))),
        (WATCH, result_codec.encode(("changes", 1, [None]))),
        (CHANGE, encode_changes([Change("n4", VOTER, "h:1")])),
        (TRANSFER, "n2"),
        (LEAVE, 7),
        (LOG_LEVEL, "debug"),
        (DUMP, None),
        (999, b""),
    ]
    pack = RowPacker().pack
    requests = [pack(Request(kind, number, 1000, argument)) for number, (kind, argument) in enumerate(asked, 1)]
    answers = [pack(of_error(1, NotLeader("n2", "h:1"))), pack((2, 0, b"v")), pack((3, 1, None))]
    return [frame_of(REQUESTS, 7, requests), frame_of(REQUESTS, 7, requests * 30), frame_of(ANSWERS, 7, answers)]


def parse(data):
    with suppress(Refusal):
        for answer in RowReader(LIMITS.frame_bytes).answers(split(data, ANSWERS)[1]):
            assert isinstance(error_in(answer), RaftError)
        return True
    try:
        requests = RowReader(LIMITS.frame_bytes, LIMITS.frame_requests).requests(split(data, REQUESTS)[1])
    except Refusal:
        return False
    budget = result_codec.Budget(LIMITS.frame_values)
    for request in requests:
        with suppress(Refusal, RaftError):
            if request.kind == LEAVE:
                farewell(request)
            elif request.is_known and request.kind not in (HELLO, LOG_LEVEL, DUMP):
                _ask(request, budget)
    return True


def _ask(request, budget):
    if type(request.argument) is not int and request.argument is not None:
        message_of(request, lambda error, result: None, Node(), budget)
