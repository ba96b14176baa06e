"""Instances of the last release keep their user data while members are added and replaced, and clients keep writing."""

import json

import pytest

from quorate import KeyPair
from tests.docs.pages import CHECKOUT
from tests.machines_aws.machines import AGENTS, BUNDLES, RELEASE, Machines

INITIAL_MEMBERS = ["n1", "n2", "n3"]


@pytest.fixture(scope="module")
def machines(tmp_path_factory):
    machines = Machines(tmp_path_factory.mktemp("machines"))
    try:
        machines.publish(*BUNDLES.values(), *AGENTS)
        machines.create(*INITIAL_MEMBERS, initial_members=INITIAL_MEMBERS, checkout=RELEASE)
        for machine in machines.running.values():
            machine.serves()
        yield machines
    finally:
        machines.close()


@pytest.fixture(scope="module")
def writes(machines, tmp_path_factory):
    """Checks that clients of both releases, which know only the founders, write while a given member leads."""
    key_file = tmp_path_factory.mktemp("client") / "ann.key"
    keys = KeyPair.generate()
    keys.save(key_file)
    machines.aws.parameter("clients/ann", f"client {keys.public}")
    server_keys = {member: machines.aws.parameters()[f"members/{member}"] for member in INITIAL_MEMBERS}

    def writes(leader):
        machines.renew_keys()
        machine = machines.running[leader]
        machine.run("quorate", "transfer", leader, "--timeout", "60", check=False)  # refused if it already leads
        for checkout in (RELEASE, CHECKOUT):
            machines.client("put", leader, checkout.name, server_keys=server_keys, key_file=key_file, checkout=checkout)
            assert machine.run("quorate", "get", leader, "--timeout", "60") == f"{checkout.name}\n"
        status = json.loads(machine.run("quorate", "status", "--cluster", "--json", "--timeout", "60"))
        assert [node["id"] for node in status["nodes"] if node["role"] == "leader"] == [leader]

    return writes


def test_old_endpoints_work_while_an_added_member_leads(machines, writes):
    machines.create("n4", initial_members=INITIAL_MEMBERS)
    machines.running["n4"].serves()
    machines.renew_keys()
    machines.running["n1"].run("quorate-machine", "add", "n4")

    writes("n4")


def test_old_endpoints_work_after_one_of_their_members_is_removed(machines, writes):
    machines.running["n1"].run("quorate", "member", "remove", "n3", "--timeout", "60")
    machines.terminate("n3")
    machines.aws.delete_parameter("members/n3")

    writes("n4")


def test_replaced_instance_leads_and_backs_up_among_old_ones(machines, writes):
    new = machines.replace("n1", ["n1", "n2"])
    new.serves()
    assert (new.python_version(), machines.running["n2"].python_version()) == ("3.15", "3.11")
    writes("n1")

    for machine in machines.running.values():
        machine.run("systemctl", "stop", "quorate-backup.timer")
    before = set(machines.aws.backups())
    for machine in machines.running.values():
        machine.run("systemctl", "start", "quorate-backup")
    [backup] = set(machines.aws.backups()) - before

    for machine in machines.running.values():
        machine.run("systemctl", "stop", "quorate")
    new.run("quorate-machine", "restore", backup)
    new.run("systemctl", "start", "quorate")
    assert new.run("quorate", "get", "n1", "--timeout", "60") == f"{CHECKOUT.name}\n"
