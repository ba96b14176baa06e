"""Control characters in untrusted ids, addresses, keys, values and files are escaped on a terminal."""

import sys

import pytest

from quorate import Client
from quorate.actors.text import one_line
from tests.support.children import PIPE, Child
from tests.support.nodes import configuration_of
from tests.support.served import ALONE, ServedNode, leading
from tests.support.terminal import on_terminal
from tests.support.waiting import until

pytestmark = pytest.mark.contract("A4")

CLEAR = "\x1b[2J"
CLIPBOARD = "\x1b]52;c;cm0gLXJmIH4K\x07"
EVIL = f"n2{CLEAR}\nn9"
EVIL_ADDRESS = f"h:1{CLIPBOARD}"
SHOWN = "n2\\x1b[2J\\nn9"


@pytest.fixture
def node(tmp_path, closing):
    """A cluster that has got a member whose id and address are no plain text, which earlier programs let in."""
    node = closing(ServedNode("n1", tmp_path, {}, config=ALONE))
    first = configuration_of([node])
    node.start(first.replaced(learners=(EVIL,), addresses={**first.addresses, EVIL: EVIL_ADDRESS}))
    leading([node])
    return node


def at(node, *arguments):
    return *arguments, "--endpoints", node.port.address


def test_control_characters_in_a_value_are_escaped_on_a_terminal(node):
    value = f"first\t{CLEAR}\nsecond {CLIPBOARD}\xff".encode("latin-1")
    with Client(node.port.address) as client:
        client.put("k", value, timeout=20)

    screen, code = on_terminal(*at(node, "get", "k"))
    assert (screen.expandtabs(), code) == (
        "first\t\\x1b[2J\nsecond \\x1b]52;c;cm0gLXJmIH4K\\x07\\xff\n".expandtabs(),
        0,
    )
    assert CLEAR in on_terminal(*at(node, "get", "k", "--raw"))[0]


def test_piped_output_has_the_raw_bytes_of_a_value(node):
    with Client(node.port.address) as client:
        client.put("k", f"{CLEAR}\xff".encode("latin-1"), timeout=20)

    command = Child([sys.executable, "-m", "quorate", *at(node, "get", "k")], stdout=PIPE)

    assert command.wait() == 0
    assert command.stdout.read() == b"\x1b[2J\xff\n"
    command.stdout.close()


def test_member_id_with_control_characters_can_be_removed_by_its_escaped_form(node):
    listed, code = on_terminal(*at(node, "member", "list"))
    assert code == 0
    assert "\x1b" not in listed
    assert SHOWN in listed
    assert one_line(EVIL_ADDRESS) in listed
    until(lambda: any(not follower.heard for follower in node.status.followers))
    table, _ = on_terminal(*at(node, "status"))
    assert "\x1b" not in table

    said, code = on_terminal(*at(node, "member", "remove", SHOWN))

    assert (said, code) == (f"{SHOWN} is removed\n", 0)
    assert node.status.configuration.members == ("n1",)


def test_control_characters_in_error_messages_are_escaped(node):
    assert on_terminal(*at(node, "get", f"k{CLEAR}")) == ("quorate: there is no key k\\x1b[2J\n", 1)
    complaint, code = on_terminal("get", f"--{CLEAR}")
    assert code == 2
    assert "\x1b" not in complaint
    assert "--\\x1b[2J" in complaint


def test_control_characters_in_a_history_file_are_escaped(tmp_path):
    file = tmp_path / "history.ndjson"
    file.write_text('{"process":0,"op":"get","key":"k","result":null,"start":0,"end":1,"\\u001b[2J":1}\n', "utf-8")

    complaint, code = on_terminal("sim", "check", str(file), "--model", "kv")

    assert code == 2
    assert "\x1b" not in complaint
    assert "\\x1b[2J': unknown field" in complaint
