"""The replicas' three variables are enough for every command, although no replica has a client port."""

import json
import socket

import pytest

from quorate.transport_zmq.security.secret import generate
from tests.cli.services import NAME, PATIENCE_S
from tests.support.daemons import Pages
from tests.support.waiting import until

pytestmark = [pytest.mark.contract("G6"), pytest.mark.linux]

ALONE = {"QUORATE_REPLICAS": "1", "QUORATE_JOIN": "auto"}
BRIEFLY = ("--timeout", "3")


def test_commands_work_through_any_one_replica(service):
    service.start("a", "b", QUORATE_JOIN="auto", QUORATE_REPLICAS="1")
    statuses = service.wait_until_ready("a", "b")
    (follower,) = [node["endpoint"] for node in statuses.values() if node["role"] != "leader"]

    service.ok("put", "color", "blue", QUORATE_DISCOVER=follower)
    service.ok("backup", "today.backup")

    assert service.ok("get", "color") == "blue"
    assert "blue" in service.run("state", "today.backup").out


def test_stale_record_and_wrong_variables_are_named(service):
    production = f"production.test:{service.port}"
    service.start("p", QUORATE_DISCOVER=production, **ALONE)
    service.wait_until_ready("p", QUORATE_DISCOVER=production)

    unresolved = service.run("status", "--timeout", "2")
    service.records[NAME] = [service.hosts["p"]]
    service.publish()
    stale = service.run("put", "color", "blue", "--timeout", "60")
    other_secret = service.run(
        "get", "color", "--timeout", "60", QUORATE_DISCOVER=production, QUORATE_SECRET=generate()
    )

    assert unresolved.code == 3 and f"{NAME}:{service.port}: the name server does not know" in unresolved.err
    assert stale.code == 5 and f"it is a replica of production.test, not of {NAME}" in stale.err
    assert other_secret.code == 5 and "another secret" in other_secret.err
    remedy = stale.err.split("QUORATE_DISCOVER=")[1].strip()
    assert service.run("get", "color", "--timeout", "60", QUORATE_DISCOVER=remedy).code == 1  # nothing was written


@pytest.mark.extended
def test_nothing_is_sent_while_a_name_leads_to_two_clusters(service):
    elsewhere = service.folder / "elsewhere"  # another namespace, in which the service has the same name
    elsewhere.write_text(json.dumps({NAME: ["127.0.0.3"]}))
    own = service.folder / "own"
    own.write_text(json.dumps({NAME: ["127.0.0.2"]}))
    service.start("a", RECORDS=str(own), **ALONE)
    service.start("b", RECORDS=str(elsewhere), **ALONE)
    service.wait_until_ready("a", "b")

    done = service.run("put", "color", "blue", *BRIEFLY)
    status = service.run("status")

    assert done.code == 3 and "leads to members of 2 clusters" in done.err
    assert status.code == 1 and "2 clusters" in status.out
    for records in (own, elsewhere):
        assert service.run("get", "color", "--timeout", "60", RECORDS=str(records)).code == 1


@pytest.mark.extended
@pytest.mark.parametrize("arguments", [(), ("serve",)], ids=["embedded", "daemon"])
def test_other_commands_work_too(service, arguments):
    ports = {"QUORATE_CLIENT_LISTEN": "127.0.0.1:0", "QUORATE_HTTP": "off"} if arguments else {}
    service.start("a", "b", "c", arguments=arguments, QUORATE_JOIN="auto", **ports)
    service.wait_for(lambda node: len(node["configuration"]["voters"]) == 3 and node["ready"], "a", "b", "c")
    secret = service.variables.pop("QUORATE_SECRET")
    (service.folder / "secret").touch(0o600)
    (service.folder / "secret").write_text(f"{generate()}\n{secret}\n")
    service.variables["QUORATE_SECRET_FILE"] = str(service.folder / "secret")

    assert "leader" in service.ok("status", "--require-ready")
    assert all(name in service.ok("member", "list") for name in "abc")
    assert service.run("queue", "show", "mail", "--timeout", "60").out == "there is no queue mail\n"
    assert service.run("queue", "list", "--timeout", "60").out == "there are no queues\n"
    service.ok("transfer")
    service.ok("debug", "dump")
    service.ok("token", "revoke", "web")
    assert service.run("lock", "nightly", "--", "true").code == 0
    (service.folder / "large").write_bytes(b"x" * 900_000)
    with (service.folder / "large").open() as large:
        service.ok("put", "large", "-", stdin=large)
    assert len(service.ok("get", "large")) == 900_000


@pytest.mark.extended
def test_command_that_runs_for_long_follows_the_replicas(service):
    service.start("a", **ALONE)
    service.wait_until_ready("a")
    service.ok("put", "color", "blue")
    service.begin("watch", "--latest", "color", "--", "sh", "-c", "cat > seen")
    seen = service.folder / "seen"
    until(lambda: seen.exists() and seen.read_text() == "blue", timeout=PATIENCE_S)

    service.kill("a")
    del service.hosts["a"]
    service.start("a", **ALONE)  # at a new address
    service.ok("put", "color", "red")

    until(lambda: seen.read_text() == "red", timeout=PATIENCE_S)


@pytest.mark.extended
def test_taken_guest_port_is_named_and_a_client_port_still_serves(service):
    client_port = {"QUORATE_CLIENT_LISTEN": service.variables["DEFAULT_ENDPOINTS"]}
    with socket.socket() as taken:
        taken.bind(("127.0.0.2", service.port + 400))
        taken.listen()
        service.start("a", **ALONE, **client_port)

        service.ok("put", "color", "blue", QUORATE_ENDPOINTS=service.variables["DEFAULT_ENDPOINTS"])
        assert service.ok("get", "color", **client_port) == "blue"
        assert f"its guest port {service.port + 400} cannot be reached" in service.run("get", "color", *BRIEFLY).err

    assert service.ok("get", "color") == "blue"


@pytest.mark.extended
def test_gateway_serves_the_replicas(service):
    service.start("a", **ALONE)
    service.ok("put", "color", "blue")
    gateway = Pages()
    gateway.http = f"127.0.0.1:{service.client_port}"

    service.begin("gateway", "--listen", gateway.http)

    until(lambda: "blue" in gateway.ask("/v1/kv/color")[1], timeout=PATIENCE_S)
