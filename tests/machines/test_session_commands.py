"""The encoding of session commands; the session logic also runs on MicroPython, with the same results."""

import shutil
import struct
import subprocess
import sys
from pathlib import Path

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from quorate import raft
from quorate.raft.machines.session_commands import (
    CLOSE,
    COMPARE,
    EXPECT,
    FIRST_CHOSEN,
    HEADER_BYTES,
    LIMITS,
    MACHINE,
    MAX_NUMBER,
    OPEN,
    PLAIN,
    REGISTER,
    SESSION,
    STAMP,
    STORE,
    STORE_SESSION,
    MalformedCommand,
    StoreBytes,
    close,
    compare,
    decode,
    expect_state,
    in_session,
    numbers_in,
    open_as,
    plain,
    register,
    set_limits,
    set_machine,
    stamp,
)

numbers = st.integers(1, MAX_NUMBER)
payloads = st.binary(max_size=8)


def fields(data):
    command = decode(data)
    return command.kind, command.session, command.sequence, command.lowest, command.payload


@given(payloads, numbers, numbers, numbers)
def test_every_command_round_trips(payload, session, one, other):
    lowest, sequence = sorted((one, other))

    assert fields(plain(payload)) == (PLAIN, 0, 0, 0, payload)
    assert fields(register()) == (REGISTER, 0, 0, 0, b"")
    assert fields(in_session(session, sequence, lowest, payload)) == (SESSION, session, sequence, lowest, payload)


@given(
    st.binary(max_size=40)
    | st.binary(min_size=30, max_size=40).map(lambda data: b"\x02" + data)
    | st.tuples(st.sampled_from([b"\x05", b"\x06"]), st.binary(min_size=8, max_size=8)).map(b"".join)
)
@example(b"\x07")
@example(b"\x0aabc")
@example(b"\x0b" + bytes([1] * 27))
@example(b"\x08")
@example(b"\x09" + bytes(range(16)))
def test_session_command_encoding_is_canonical(data):
    try:
        kind, session, sequence, lowest, payload = fields(data)
    except MalformedCommand:
        return
    encoders = {
        PLAIN: lambda: plain(payload),
        REGISTER: register,
        STAMP: stamp,
        LIMITS: lambda: set_limits(payload),
        MACHINE: lambda: set_machine(payload),
        COMPARE: compare,
        EXPECT: lambda: expect_state(*struct.unpack(">QQ", payload)),
        CLOSE: lambda: close(session),
        OPEN: lambda: open_as(session),
        SESSION: lambda: in_session(session, sequence, lowest, payload),
        STORE: lambda: plain(StoreBytes(payload)),
        STORE_SESSION: lambda: in_session(session, sequence, lowest, StoreBytes(payload)),
    }
    assert encoders[kind]() == data


@given(
    st.binary(max_size=40)
    | st.tuples(st.sampled_from([0, 1, 5, 1 << 63]), st.integers(0, 3), st.integers(0, 3)).map(
        lambda told: b"\x02" + b"".join(number.to_bytes(8, "big") for number in told) + b"ab"
    )
)
def test_session_command_fast_path_agrees_with_the_full_decoder(data):
    try:
        command = decode(data)
    except MalformedCommand:
        command = None
    is_one = command is not None and command.kind == SESSION
    assert numbers_in(data) == ((command.session, command.sequence, command.lowest) if is_one else None)


def test_encoding_matches_the_documentation():
    assert plain(b"abc") == b"\x00abc"
    assert register() == b"\x01"
    assert (
        in_session(1, 515, 2, b"abc") == b"\x02" + bytes(7) + b"\x01" + bytes(6) + b"\x02\x03" + bytes(7) + b"\x02abc"
    )
    assert len(in_session(1, 1, 1, b"")) == HEADER_BYTES


@pytest.mark.contract("C1")
@pytest.mark.parametrize(
    ("data", "problem"),
    [
        (b"", "it is empty"),
        (b"\x63abc", "there is no kind 99"),
        (b"\x06abc", "it does not have the 8 bytes of a session"),
        (b"\x06" + bytes(7) + b"\x01", f"the session is 1; it must be {FIRST_CHOSEN} to 2**63 - 1"),
        (b"\x03abc", "3 bytes follow its end"),
        (b"\x01a", "1 bytes follow its end"),
        (b"\x02" + bytes(23), "it ends within its numbers"),
        (b"\x02" + bytes(24), "the session is 0; it must be 1 to 2**63 - 1"),
        (b"\x02" + b"\xff" * 24, f"the session is {2**64 - 1}; it must be 1 to 2**63 - 1"),
        (
            in_session(1, 2, 2, b"")[:-1] + b"\x03",
            "the sequence is 2 and the lowest unanswered one 3; they must be 1 to 2**63 - 1, the lowest not above the "
            "other",
        ),
    ],
)
def test_malformed_command_error_names_the_problem(data, problem):
    with pytest.raises(MalformedCommand) as caught:
        decode(data)

    assert str(caught.value) == problem


@pytest.mark.parametrize("session, sequence, lowest", [(0, 1, 1), (1, 1, 2), (1, 0, 0), (1 << 63, 1, 1)])
def test_out_of_bounds_command_is_not_encoded(session, sequence, lowest):
    with pytest.raises(ValueError, match="must be 1 to"):
        in_session(session, sequence, lowest, b"")


# Boards run these files too

PROGRAM = """
from raft.entries import COMMAND, Entry
from raft.machines import result_codec
from raft.machines.kv import KeyValue
from raft.machines.kv_commands import cas, delete, get, put
from raft.machines.session_commands import in_session, plain, register
from raft.machines.session_table import SessionLimits
from raft.machines.sessions import SnapshotSessionMachine

limits = SessionLimits(timeout_ms=1000, sessions=2, window=4, session_reply_bytes=200)
machine = SnapshotSessionMachine(KeyValue(), limits)
log = [
    (0, register()), (5, register()), (5, register()), (9, in_session(1, 1, 1, put(b"a", b"1"))),
    (9, in_session(1, 1, 1, put(b"a", b"1"))), (20, in_session(1, 3, 1, cas(b"a", b"1", b"2"))),
    (20, in_session(1, 2, 1, cas(b"a", b"1", b"3"))), (21, in_session(1, 5, 1, get(b"a"))),
    (22, in_session(1, 4, 2, get(b"a"))), (23, in_session(2, 1, 1, delete(b"a"))), (24, plain(get(b"a"))),
    (1100, in_session(1, 5, 5, get(b"a"))), (1101, b"what"), (1102, in_session(2, 2, 2, get(b"a"))), (1103, register()),
]
for index, (stamp, data) in enumerate(log):
    print(machine.apply(Entry(index + 1, 1, COMMAND, data, stamp)))
    whole = b"".join(machine.snapshot())
    print(whole)
    machine = SnapshotSessionMachine(KeyValue(), limits)
    machine.restore([whole[at : at + 7] for at in range(0, len(whole), 7)])
for value in (None, True, -7, 1 << 80, 0.5, "é", b"\\xff", [1, (2, {"k": [], 3: None})]):
    print(result_codec.encode(value), result_codec.decode(result_codec.encode(value)) == value)
"""


def test_micropython_makes_the_same_session_decisions(micropython, tmp_path):
    shutil.copytree(Path(raft.__file__).parent, tmp_path / "raft", ignore=shutil.ignore_patterns("__pycache__"))
    (tmp_path / "program.py").write_text(PROGRAM, encoding="utf-8")

    outputs = [
        subprocess.run(
            [*argv, "program.py"], cwd=tmp_path, capture_output=True, text=True, timeout=60, check=True
        ).stdout
        for argv in (micropython.argv, (sys.executable,))
    ]

    assert outputs[0] == outputs[1]
    assert outputs[0].count("\n") == 38
