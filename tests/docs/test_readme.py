"""The service at the top of the README, deployed with its three variables. `test_blocks.py` runs the other commands."""

import json
import urllib.request

from quorate.transport_zmq.security.secret import generate
from tests.docs.pages import CHECKOUT, blocks
from tests.support.daemons import free_ports, quorate
from tests.support.waiting import until

SERVICE, VARIABLES, *_ = blocks((CHECKOUT / "README.md").read_text(encoding="utf-8"))


def test_readme_begins_with_the_example():
    source = (CHECKOUT / "examples/web/box_office.py").read_text(encoding="utf-8")
    assert SERVICE.text == f"# box_office.py\n{source}"


def test_three_variables_deploy_the_example(tmp_path):
    """One replica, since a name for three needs a name server. `tests/kubernetes` has one."""
    peer_port, web_port = free_ports(2)
    names = [line.partition("=")[0] for line in VARIABLES.text.splitlines()]
    variables = dict(zip(names, [f"127.0.0.1:{peer_port}", "1", generate()], strict=True))
    log = tmp_path / "log"
    with open(log, "w", encoding="utf-8") as output:
        replica = quorate(
            *("examples.web.box_office:app", "--port", web_port),
            program="uvicorn",
            environment={**variables, "XDG_STATE_HOME": str(tmp_path)},
            stdout=output,
            stderr=output,
        )
    try:
        until(lambda: "quorate init" in log.read_text(encoding="utf-8"), "for the replica to ask for init", 60)
        assert quorate("init", environment=variables).wait() == 0
        until(lambda: "Uvicorn running" in log.read_text(encoding="utf-8"), "for the service to listen", 60)
        with urllib.request.urlopen(f"http://127.0.0.1:{web_port}/tickets", data=b"", timeout=60) as response:
            assert json.load(response) == {"ticket": 1}
        until(lambda: "sending ticket 1" in log.read_text(encoding="utf-8"), "for the job", 60)
    finally:
        replica.kill()
        replica.wait()
