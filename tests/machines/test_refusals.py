"""What no simulated run meets: invalid arguments, snapshots that are malformed despite their checksum, and budgets."""

import struct

import pytest

from quorate.raft.errors import InvalidConfig, MachineDiffers
from quorate.raft.machines import (
    kv_commands,
    kv_history_details,
    kv_leases,
    kv_quota,
    kv_ranges,
    result_codec,
    sections,
)
from quorate.raft.machines.kv import KeyValue
from quorate.raft.machines.kv_commands import MalformedCommand, OutOfBounds
from quorate.raft.machines.kv_transactions import MAX_NUMBER
from quorate.raft.machines.machine_version import MachineVersion
from quorate.raft.machines.result_codec import Budget, MalformedResult, TooManyValues
from quorate.raft.machines.revocations import Revocations, check_name
from quorate.raft.machines.session_table import SessionLimits, SessionTable
from quorate.raft.machines.snapshot_reader import MalformedSnapshot, Reader


@pytest.mark.parametrize(
    ("field", "encode", "invalid"),
    [
        ("key", kv_commands.get, ("k", b"", bytes(1025))),
        ("quota", kv_quota.set_quota, (1.0, 0, MAX_NUMBER)),
        ("ttl", kv_leases.grant, (100.0, 99, kv_leases.MAX_TTL_MS + 1)),
        ("lease", kv_leases.revoke, (1.0, -1, MAX_NUMBER + 1)),
        ("limit", lambda limit: kv_ranges.between(b"", None, limit), (1.0, 0, 1001)),
        ("newest revision or lease id", lambda count: KeyValue().skip_numbers(count), (MAX_NUMBER + 1,)),
    ],
)
def test_invalid_argument_names_its_field_and_bound(field, encode, invalid):
    for argument in invalid:
        with pytest.raises(OutOfBounds) as caught:
            encode(argument)
        assert caught.value.field == field
        assert str(caught.value).endswith(f"it must be {caught.value.bound}")


@pytest.mark.parametrize(("name", "shown"), [(7, "int"), ("a b", "a b"), ("s" * 65, r"\*\*\*")])
def test_invalid_token_name_is_shown_unless_it_may_be_a_secret(name, shown):
    with pytest.raises(InvalidConfig, match=shown):
        check_name(name)


@pytest.mark.parametrize(
    ("details", "problem"),
    [
        (struct.pack(">QQI", 4, 3, 0), "do not match"),
        (struct.pack(">QQI", 2, 4, 0), "do not match"),
        (struct.pack(">QQI", 2, 3, 257), "do not match"),
        (struct.pack(">QQIBI", 2, 2, 0, 1, 1 << 21), "a previous value"),
        (struct.pack(">QQIBQQII", 2, 3, 1, 1, 1, 2, 33, 0), "too large"),
        (struct.pack(">QQIBQQII", 2, 3, 1, 1, 1, 2, 0, 1 << 21), "too large"),
    ],
)
def test_malformed_history_is_rejected(details, problem):
    with pytest.raises(MalformedCommand, match=problem):
        kv_history_details.decode(Reader([details]), 2, [(b"k", b"v")])


@pytest.mark.parametrize(
    ("snapshot", "problem"),
    [
        (b"\0\0\5", "later format"),
        (b"\0\0\1" + struct.pack(">4QH", 0, 0, 2, 1, 0), "the key has 0"),
        (b"\0\0\1" + struct.pack(">4QHcBI", 0, 0, 2, 1, 1, b"k", 1, 1 << 21), "the value has"),
        (b"\0\0\1" + struct.pack(">5QHcIQQ", 0, 0, 2, 0, 0, 1, b"k", 0, 1, 9), "bytes follow"),
        (b"\0\0\1" + struct.pack(">5QHIQQ", 0, 0, 2, 0, 1, 0, 0, 1, 0), "the key has 0"),
    ],
)
def test_malformed_store_is_rejected(snapshot, problem):
    with pytest.raises(MalformedCommand, match=problem):
        KeyValue().restore([snapshot])


@pytest.mark.parametrize(
    ("parts", "problem"),
    [([b"\1\xff\0\0\0\0"], "invalid"), ([b"\1b\0\0\0\0", b"\1a\0\0\0\0"], "order"), ([b"\1a\1\0\0\0"], "too large")],
)
def test_malformed_section_is_rejected(parts, problem):
    with pytest.raises(MalformedSnapshot, match=problem):
        list(sections.decode(Reader([sections._BEGIN + part for part in parts])))


def test_snapshot_with_invalid_limits_or_too_many_tokens_is_rejected():
    with pytest.raises(MalformedSnapshot, match="timeout_ms"):
        SessionTable(SessionLimits()).restore(Reader([b"\xff" * 7 + b"\2" + bytes(56)]))
    with pytest.raises(MalformedSnapshot, match="too many"):
        Revocations().restore([b"a " * 150_000])


@pytest.mark.parametrize(("value", "cost"), [([1, 2], 3), ({1: 2}, 4), ("x" * 512, 3), (16**63, 3), (bytes(512), 1)])
def test_value_is_decoded_only_within_the_budget(value, cost):
    data, enough, short = result_codec.encode(value), Budget(cost), Budget(cost - 1)
    assert enough.is_whole

    assert result_codec.decode(data, enough) == value
    with pytest.raises(TooManyValues):
        result_codec.decode(data, short)

    assert (enough.left, enough.is_whole, short.left) == (0, False, 0)


def test_colliding_keys_are_rejected_only_under_a_budget():
    distinct, colliding = (dict.fromkeys(range(0, 20 * step, step)) for step in (1, 2**61 - 1))

    assert result_codec.decode(result_codec.encode(distinct), Budget(100)) == distinct
    assert result_codec.decode(result_codec.encode(colliding)) == colliding
    with pytest.raises(TooManyValues, match="hard to tell apart"):
        result_codec.decode(result_codec.encode(colliding), Budget(100))


@pytest.mark.parametrize(("data", "problem"), [(b"nn", "follow"), (b"d\0", "too early"), (b"l\0", "too early")])
def test_result_of_the_wrong_length_is_rejected(data, problem):
    with pytest.raises(MalformedResult, match=problem):
        result_codec.decode(data)


def versioned(name, oldest=1, newest=3):
    machine = KeyValue()
    machine.name, machine.oldest, machine.version = name, oldest, newest
    return MachineVersion(machine)


def payload(name, version, before=1):
    return struct.pack(">II", version, before) + name.encode()


@pytest.mark.contract("M15")
@pytest.mark.parametrize(
    ("own", "entry"), [("a", ("b", 2)), ("a", ("a", 4)), ("a", ("a", 3, 2)), ("a", ("", 3)), ("", ("a", 2))]
)
def test_member_stops_at_a_version_of_another_machine(own, entry):
    with pytest.raises(MachineDiffers):
        versioned(own).agree(5, payload(*entry))


@pytest.mark.contract("M15")
def test_agreed_version_only_rises_and_keeps_its_name_across_a_restore():
    version, restored = versioned("a"), versioned("a")
    assert version.agree(4, payload("", 1))
    assert version.agree(5, payload("a", 2))
    restored.restore(Reader(version.snapshot()))

    for each in version, restored:
        assert not each.agree(6, payload("a", 1, 2))
        assert not each.agree(7, payload("b", 3, 2))
        assert not each.begin(payload("a", 3))
        assert (each.in_force, each.raised_index) == (2, 5)
    restored.restore(Reader([bytes(8)]))
    assert (restored.in_force, restored.raised_index, restored.snapshot()) == (1, 0, [])
    with pytest.raises(MachineDiffers):
        versioned("a", oldest=2).restore(Reader([bytes(8)]))


@pytest.mark.contract("M15")
def test_only_the_first_command_of_the_same_machine_bootstraps_a_version():
    version, restored = versioned("a"), versioned("a")
    assert not versioned("").begin(payload("", 1))
    assert not version.begin(payload("b", 2))
    with pytest.raises(MachineDiffers):
        version.begin(payload("a", 4))

    assert version.begin(payload("a", 3))

    restored.restore(Reader(version.snapshot()))
    for each in version, restored:
        assert not each.begin(payload("a", 2))
        assert (each.in_force, each.is_agreed) == (3, False)
