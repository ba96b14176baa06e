"""Checks that the layer of sessions refuses bad arguments, damaged snapshots and faulty machines."""

from __future__ import annotations

from functools import partial
from typing import Any

from quorate.actors.storage import first_limits
from quorate.raft.entries import COMMAND, Entry
from quorate.raft.errors import InvalidConfig
from quorate.raft.machines import revocations, session_commands
from quorate.raft.machines.session_table import SessionLimits
from quorate.raft.storage.errors import DamagedStorage
from quorate.transport_sim.workloads.store import encode, small
from quorate.transport_sim.world.rng import RandomSource

from .damage import check_equal, refusal, spoiled, truncated
from .results import encoded
from .user_machine import MachineError

_MARK = b"\xff" * 7
_SESSION = 7, 0, 2, [(2, "applied", b""), (3, "unsupported", "")], 0
_WRONG: dict[type, tuple[object, ...]] = {int: (-1, 2.0), bytes: ("",), str: (b"",)}


def check_arguments(rng: RandomSource) -> None:
    """Try session numbers, limits and token names that are out of bounds."""
    number = rng.pick((0, 2**63))
    for call in session_commands.open_as, session_commands.close:
        refusal("C1", f"the session {number}", ValueError, call, number)
    numbers = rng.shuffle((1, 1, number))
    refusal("C1", f"a command with the numbers {numbers}", ValueError, session_commands.in_session, *numbers, b"")
    limits: Any = rng.pick(({"window": number}, {"window": 2.0}, {"windows": 2}))
    refusal("C5", f"the limit {limits}", InvalidConfig, partial(SessionLimits, **limits))
    short = truncated(rng, first_limits.encode(SessionLimits())[:20])
    refusal("A6", "a truncated file of limits", DamagedStorage, first_limits.decode, short)
    revocations.check_name("bob")
    name = rng.pick((7, "", "-bob", "b b", "secret" * 11))
    error = refusal("A9", f"the token name {name!r}", InvalidConfig, revocations.check_name, name)
    check_equal("A7", "whether an error repeats a long name", "secret" in str(error), False)


def check_snapshots(rng: RandomSource, replica: Any, spare: Any) -> None:
    """Put damaged sections or sessions before the snapshot of a replica's machine, and let a spare one restore that."""
    content = b"".join(small("chunks").chunks_of(replica._machine.snapshot()))
    empty = small("side_store").new_store()
    head = _section(b"revocations", b"bob") + _section(b"store", b"".join(empty.snapshot())) + _table(_SESSION)
    spare.restore([head, content])
    empty.apply(encode(rng.pick((("put", b"k", b""), ("grant", 100)))))
    sections = [
        _section(b"later", b"?"),
        _section(b"\xff", b"?"),
        _section(b"", b"?"),
        _section(b"revocations", b"bob") * 2,
        _section(b"revocations", b"\xff"),
        _section(b"revocations", b"bob " * 50),
        _section(b"revocations", b"bob " * 20, frame_bytes=80),
    ]
    if replica.side is None:
        sections += [_section(b"store", b"".join(empty.snapshot()))] * 4
    id, used_ms, lowest, replies, dropped = _SESSION
    tables = [
        _table(_SESSION, _SESSION),
        _table((id, used_ms, lowest, replies[::-1], dropped)),
        _table((id, used_ms, lowest, replies, 1 << 2**16)),
        _MARK + b"\2" + bytes(56),  # limits of 0
    ]
    error = small("snapshot_reader").MalformedSnapshot
    for wrong in rng.pick(sections) + _table(), rng.pick(tables), _table(rng.pick(list(spoiled(_SESSION, _WRONG)))):
        refusal("A6", f"a snapshot that begins with {wrong[:200]!r}", error, spare.restore, [wrong, content])
    refusal("A6", "a truncated snapshot", error, spare.restore, [truncated(rng, _table(_SESSION))])


def _section(name: bytes, content: bytes, frame_bytes: int = 64) -> bytes:
    frames = [content[at : at + frame_bytes] for at in range(0, len(content), frame_bytes)]
    return _MARK + bytes([5, len(name)]) + name + b"".join(len(each).to_bytes(4) + each for each in (*frames, b""))


def _table(*sessions: tuple[Any, ...]) -> bytes:
    records = [len(record).to_bytes(8) + record for record in map(encoded, sessions)]
    return _MARK + b"\2" + SessionLimits().encode() + len(records).to_bytes(8) + b"".join(records)


def check_faulty_machine(rng: RandomSource, replica: Any) -> None:
    """Break a replica's machine, which is from `user_machine`."""
    machine = replica._machine
    wrong = rng.pick((None, "text", [b"", "text"]))
    machine.snapshot = lambda: wrong
    error = refusal("N8", f"the snapshot {wrong!r}", TypeError, lambda: list(replica.snapshot()))
    check_equal("N8", f"whether {error!r} names the method", "snapshot()" in str(error), True)
    replica.state.begin(1)
    while replica.state.is_running:
        check_equal("N8", "whether the digest of a failed snapshot is complete", replica.state.advance(), False)
    check_equal("T3", "whether the machine has failed without a command", replica.has_failed_in_time, False)
    if hasattr(machine, "pass_time"):
        machine.tally.is_failing = True
        entry = Entry(1, 1, COMMAND, session_commands.stamp())
        refusal("T3", "an entry at which the machine fails", MachineError, replica.apply, entry)
        check_equal("T3", "whether the machine has failed without a command", replica.has_failed_in_time, True)
