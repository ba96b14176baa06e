"""Release 0.4.0 runs no declared checks for JSON callers, so a command that could stop its members is refused."""

import pytest

from quorate import Client, Refused
from quorate.actors.runtime.loop import run
from quorate.client.connections.remote import AnyMachine
from quorate.raft.driver.requests import LINEARIZABLE
from tests.support.daemon_cluster import IDS, Daemons
from tests.support.operated import QUICK
from tests.support.shell import Shell
from tests.support.waiting import T
from tests.typed.json_calls import described
from tests.upgrade.programs.divider import Divider
from tests.upgrade.releases import PREVIOUS, TODAYS, released


@pytest.mark.contract("T7")
@pytest.mark.extended
def test_json_calls_are_checked_once_the_members_are_upgraded(tmp_path, closing):
    old = released(PREVIOUS)
    cluster = closing(Daemons(tmp_path, (*QUICK, "--machine", "divider:Divider"), dict.fromkeys(IDS, old)))
    cluster.start()
    cluster.ready()
    shell = Shell("--endpoints", cluster.endpoints, "--timeout", "60")
    client = closing(Client(cluster.endpoints, machine=AnyMachine))
    upgraded = described(Divider())  # a gateway may have its description from another member than its next answer

    def send(name):
        return run(upgraded.send(client._async, name, upgraded.request(name, {"share": {"parts": 2}}), T, LINEARIZABLE))

    assert "upgrade the members" in shell.json("call", "divide", '{"parts": 2}', code=5)["message"]
    with pytest.raises(Refused, match="skip the validation of Share"):
        send("divide")
    assert send("parts") == 2

    cluster.stop(*IDS)
    cluster.programs |= dict.fromkeys(IDS, TODAYS)
    cluster.start()
    cluster.ready()

    assert send("divide") == 0.5
    assert shell.json("call", "divide", '{"parts": 0}', code=2)["error"] == "WrongArgument"
    assert old.run("call", "parts", '{"parts": 2}', "--endpoints", cluster.endpoints, "--timeout", 600) == "2\n"
