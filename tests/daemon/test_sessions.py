"""CLI commands in a loop leave no sessions in a daemon, whose options limit the state kept for clients (C5)."""

import json

import pytest

from quorate.cli.commands import status as command
from quorate.client.client import Client
from quorate.client.core import EndpointStatus
from tests.support.daemons import bootstrapper, quorate, ready
from tests.support.waiting import until

pytestmark = pytest.mark.contract("C5")

TODAYS, LATER = "quorate", "tests.daemon.later_program"


def put(daemon, value):
    done = quorate("put", "k", value, "--endpoints", daemon.client_address)
    assert done.wait() == 0


def test_cli_commands_leave_no_sessions(tmp_path, closing):
    daemon = closing(bootstrapper(tmp_path, "--max-sessions", "3"))
    ready(daemon.start())
    for number in range(4):
        put(daemon, str(number))
        until(lambda: daemon.status["sessions"]["open"] == 0)

    with Client(daemon.client_address) as client:
        assert client.get("k") == b"3"
        assert client.status()[0].node["sessions"] == {"open": 0, "most": 3}


@pytest.mark.parametrize(
    ("count", "problems"), [(8999, []), (9000, ["9,000 of at most 10,000 client sessions are in use"])]
)
def test_status_warns_when_sessions_are_running_out(count, problems):
    node = {"id": "n1", "role": "leader", "term": 1, "followers": [], "sessions": {"open": count, "most": 10_000}}

    assert command._problems(EndpointStatus("h:1", json.loads(json.dumps(node)), None), node) == problems
