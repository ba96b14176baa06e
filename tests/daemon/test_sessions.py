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


def test_cli_commands_leave_no_sessions_once_the_feature_level_allows_closing(tmp_path, closing):
    daemon = closing(bootstrapper(tmp_path, "--max-sessions", "3", "--feature-level", "1"))
    ready(daemon.start(program=LATER))
    for number in range(4):
        put(daemon, str(number))
    assert daemon.status["sessions"] == {"open": 4, "most": 10_000}, "older members know nothing of options"

    daemon.stop()
    ready(daemon.start(program=LATER, options=("--feature-level", "2", "--session-idle-ms", "0")))
    until(lambda: daemon.status["sessions"]["most"] == 3, "are the limits in force")
    with Client(daemon.client_address) as client:
        client.put("k", "4")  # takes the place of those that were never closed
        until(lambda: daemon.status["sessions"]["open"] == 3)
    until(lambda: daemon.status["sessions"]["open"] == 2)
    for number in range(3):
        put(daemon, str(number))
        until(lambda: daemon.status["sessions"]["open"] == 2)

    with Client(daemon.client_address) as client:
        assert client.get("k") == b"2"
        assert client.status()[0].node["sessions"] == {"open": 2, "most": 3}


@pytest.mark.parametrize(
    ("count", "problems"), [(8999, []), (9000, ["9,000 of at most 10,000 client sessions are in use"])]
)
def test_status_warns_when_sessions_are_running_out(count, problems):
    node = {"id": "n1", "role": "leader", "term": 1, "followers": [], "sessions": {"open": count, "most": 10_000}}

    assert command._problems(EndpointStatus("h:1", json.loads(json.dumps(node)), None), node) == problems
