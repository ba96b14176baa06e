"""The command line in a member's own environment, as in a pod of the Helm chart."""

import json
import subprocess

from quorate.transport_zmq.security.allow_list_file import allow
from quorate.transport_zmq.security.keys import KeyPair
from tests.support.daemons import CHECKOUT, Daemon, free_ports, quorate
from tests.support.waiting import until

# The default endpoint is a fixed port, which a test cannot count on.
PROGRAM = """
import sys
from quorate.client import environment
environment.DEFAULT_ENDPOINTS = sys.argv.pop(1)
from quorate.__main__ import main
main()
"""


def test_command_uses_the_key_of_the_local_member(tmp_path, closing):
    (tmp_path / "at_default.py").write_text(PROGRAM, encoding="utf-8")
    key_file, allowed = tmp_path / "n1.key", tmp_path / "allowed"
    (keys := KeyPair.generate()).save(key_file)
    allow(allowed, "n1", ["peer", "admin"], keys.public)
    ports = free_ports(3)
    options = ["--key-file", key_file, "--allow-list", allowed]
    daemon = closing(Daemon("n1", tmp_path, ports, f"n1=127.0.0.1:{ports[0]}", options)).start()
    until(lambda: daemon.is_ready)

    environment = {"QUORATE_KEY_FILE": str(key_file), "PYTHONPATH": f"{CHECKOUT}:{tmp_path}"}
    words = (daemon.client_address, "status", "--json", "--timeout=30")
    output, _ = quorate(*words, program="at_default", environment=environment, stdout=subprocess.PIPE).communicate()

    assert json.loads(output)["ok"]
