"""The cost of one more entry from the leader's log to a follower's disk, counted in function calls.

Entries are batched: each step handles all of them in one call. The only function called per entry is its constructor,
once on each member.
"""

from quorate.raft.config import Config
from quorate.raft.messages import Append
from quorate.raft.storage.log import Log
from quorate.transport_zmq.wire.codec import MessageUnpacker
from quorate.transport_zmq.wire.frame import split
from quorate.transport_zmq.wire.framing import Framer
from quorate.transport_zmq.wire.limits import Limits
from tests.raft.member import Member, leading
from tests.support.work import Work

FEW, MANY = 20, 1020  # the frame with many is longer than 64 KiB


def store(entries):
    """Write entries as a data directory does."""
    log = Log(1)
    log.begin_segment()
    log.append(entries)
    log.flush(True)


def calls_for(count):
    """The calls in each step, for so many commands that are proposed together."""
    leader, follower = leading(), Member("b", term=2, log=(1, 2))
    framer, unpacker = Framer("a"), MessageUnpacker(Limits.of(Config()))
    calls = {}

    def step(name, function, *arguments):
        with Work() as work:
            result = function(*arguments)
        calls[name] = work.python_calls
        return result

    step("propose", leader.node.propose_all, [b"x" * 100] * count, 0)
    ready = step("replicate", leader.node.ready)
    (append,) = [message for to, message in ready.messages if to == "b" and type(message) is Append]
    (frame,) = step("pack", lambda: list(framer.frames("b", [append])))
    step("store", store, ready.write.entries)
    header, body = split(frame)
    (received,) = step("unpack", unpacker.unpack, body, header)
    step("take", follower.node.step, received, 0)
    ready = step("write", follower.node.ready)
    assert ready.write.entries == append.entries
    assert len(append.entries) == count
    step("acknowledge", follower.node.persisted, ready.write.number, 0)
    return calls


def test_only_per_entry_function_call_is_the_entry_constructor():
    few, many = calls_for(FEW), calls_for(MANY)

    each = {step: (many[step] - few[step]) // (MANY - FEW) for step in few}

    assert {step: calls for step, calls in each.items() if calls} == {"propose": 1, "unpack": 1}
