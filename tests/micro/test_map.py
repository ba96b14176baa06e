"""The replicated map of boards."""

from random import Random

import pytest

from quorate.micro.map import Map, delete, limit, put
from quorate.raft.entries import COMMAND, Entry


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


@pytest.mark.parametrize(("key", "value"), [(1, "value"), ("key", None), ("key", {1})])
def test_wrong_type_is_rejected_before_it_is_proposed(key, value):
    with pytest.raises(TypeError):
        put(key, value)


def test_map_behaves_like_a_dict_across_pages_and_snapshots():
    random = Random(1)
    machine, model = Map(1 << 20), {}
    for step in range(3000):
        key = str(random.randrange(150))
        if random.random() < (0.2, 0.9)[step // 500 % 2]:
            apply(machine, delete(key))
            model.pop(key, None)
        else:
            model[key] = random.choice(["", "x" * random.randrange(400), [step], b"\xff"])
            apply(machine, put(key, model[key]))
        assert machine.read(key) == model.get(key)
        if step % 100 == 0:
            content, size = b"".join(machine.snapshot()), random.randrange(1, 600)
            machine.restore(content[at : at + size] for at in range(0, len(content), size))
            assert [(key, machine.read(key)) for key in machine.read(None)] == sorted(model.items())


def test_logged_limit_replaces_the_setting_and_survives_a_snapshot():
    machine, copy = Map(capacity_bytes=4), Map(capacity_bytes=1000)
    assert apply(machine, limit(10)) == apply(machine, put("a", "12345")) == ""

    copy.restore(machine.snapshot())

    assert copy.read(None) == ["a"]
    assert "full" in apply(copy, put("b", "1234"))
    assert apply(copy, put("b", "123")) == ""


def test_commands_of_level_5_have_no_effect_in_earlier_entries():
    machine = Map()
    machine.level_at = lambda index: 4

    assert apply(machine, limit(0)) == "not a command of the map"
    assert apply(machine, put("a", 1)) == "keys and values must be text"
    assert machine.snapshot() == []
