"""The replicated map of boards."""

import pytest

from micro.map import Map, delete, put
from raft.entries import COMMAND, Entry


def apply(machine, command):
    return machine.apply(Entry(1, 1, COMMAND, command))


def test_value_is_readable_until_deleted():
    machine = Map()

    assert [apply(machine, put(key, key * 2)) for key in ("b", "ä", "a")] == [""] * 3
    assert apply(machine, put("a", "")) == ""
    assert machine.read(None) == ["a", "b", "ä"]
    assert [machine.read(key) for key in ("a", "b", "ä", "c")] == ["", "bb", "ää", None]
    assert apply(machine, delete("b")) == apply(machine, delete("c")) == ""
    assert machine.read(None) == ["a", "ä"]


def test_full_map_rejects_puts_until_space_is_freed():
    machine = Map(capacity_bytes=10)

    assert apply(machine, put("a", "12345")) == ""
    assert "full" in apply(machine, put("b", "1234"))
    assert machine.read("b") is None
    assert apply(machine, put("a", "1")) == apply(machine, put("b", "1234")) == ""
    assert apply(machine, delete("b")) == apply(machine, put("a", "123456789")) == ""
    assert "full" in apply(machine, put("a", "1234567890"))
    assert machine.read("a") == "123456789"


def test_restored_map_has_the_same_contents_and_free_space():
    machine, copy = Map(capacity_bytes=800), Map(capacity_bytes=800)
    for number in range(5):
        apply(machine, put(f"key {number}", "x" * 70 * number))
    apply(copy, put("other", "gone"))

    copy.restore(machine.snapshot())

    assert copy.read(None) == machine.read(None)
    assert [copy.read(key) for key in copy.read(None)] == [machine.read(key) for key in machine.read(None)]
    for command in (put("more", "x" * 62), put("more", "x" * 60)):
        assert apply(copy, command) == apply(machine, command)


@pytest.mark.parametrize(
    "command", [b"", b"\x01", b"\x01\x00", b"\x01\x05abc", b"\x07\x01a", b"\x01\x01\xff", b"\x01\x01a\xff"]
)
def test_unknown_command_changes_nothing(command):
    machine = Map()

    assert apply(machine, command)
    assert machine.read(None) == []


def test_key_must_be_1_to_255_bytes():
    for key in ("", "ä" * 128):
        with pytest.raises(ValueError, match="1 to 255 bytes"):
            put(key, "value")
