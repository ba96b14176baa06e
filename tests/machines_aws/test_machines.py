"""The machines that Terraform starts bootstrap a cluster, are replaced, lose a volume, and are restored."""

import json
import re

import pytest

from tests.machines_aws.machines import FETCHED, IMAGE, Machines, needs, podman

FOUNDERS = ["n1", "n2", "n3"]
UNITS = ("quorate.service", "quorate-prepare.service", "quorate-keys.timer", "quorate-backup.timer")
MAX_EXPOSED = 20  # tenths, as systemd judges


@pytest.fixture(scope="module")
def machines(tmp_path_factory):
    bundle = FETCHED / "bundle.tar"
    if not bundle.exists():
        needs(f"no {bundle.name} found")
    machines = Machines(tmp_path_factory.mktemp("machines"), bundle)
    try:
        machines.create(*FOUNDERS, initial_members=FOUNDERS)
        for machine in machines.running.values():
            machine.serves()
        yield machines
    finally:
        machines.close()


def members(machine):
    """The members, as one of them knows them, and whether all answer."""
    status = json.loads(machine.run("quorate", "status", "--cluster", "--json"))
    return status["ok"], [node["id"] for node in status["nodes"]]


def renew_keys(machines):
    """Do at once what the machines do every minute."""
    for machine in machines.running.values():
        machine.run("systemctl", "start", "quorate-keys")


def test_the_user_data_and_the_units_are_valid(machines):
    machine = machines.running["n1"]

    assert "Valid cloud-config" in machine.run("cloud-init", "schema", "--system")
    machine.run("systemd-analyze", "verify", *UNITS)
    machine.run("systemd-analyze", "security", "--no-pager", f"--threshold={MAX_EXPOSED}", "quorate.service")
    assert "cloudwatch-agent.json" in machine.run("cat", "/run/cloudwatch-agent")


def test_new_volume_is_formatted(machines):
    # The machines here get their volumes from podman, and systemd ignores disks in the fstab of a container.
    fstab = machines.running["n1"].run("cat", "/etc/fstab")
    generate = (
        "mkdir /units; cat > /etc/fstab; /lib/systemd/system-generators/systemd-fstab-generator /units /units /units"
    )
    units = podman(
        *("run", "--rm", "--interactive", "--privileged", "--network", "none", IMAGE),
        *("sh", "-c", f"{generate}; cat /units/var-lib-quorate.mount /units/systemd-makefs@*"),
        input=fstab,
    )
    assert "Where=/var/lib/quorate\n" in units
    assert "systemd-makefs ext4 /dev/disk/by-id/nvme-Amazon_Elastic_Block_Store_vol0123456789abcdef0\n" in units


def test_replacement_instance_restarts_its_member_with_all_data(machines):
    old = machines.running["n1"]
    address = old.address()
    old.run("quorate", "put", "greeting", "hello")

    new = machines.replace("n1", FOUNDERS)
    new.serves()

    machines.running["n2"].run("quorate-machine", "caught-up")
    assert new.address() != address
    assert new.run("quorate", "get", "greeting") == "hello\n"
    assert members(new) == (True, FOUNDERS)


def test_member_that_lost_its_volume_waits_to_be_added(machines):
    other, lost = machines.running["n1"], machines.running["n3"]

    lost.shell("systemctl stop quorate quorate-prepare && rm -r /var/lib/quorate/* && systemctl start quorate")
    assert "founding.env" not in lost.run("ls", "/var/lib/quorate")

    other.run("quorate", "member", "remove", "n3", "--timeout", "60")
    renew_keys(machines)
    other.run("quorate-machine", "add", "n3", timeout=180)
    other.run("quorate-machine", "caught-up")
    assert members(lost) == (True, FOUNDERS)


def test_a_cluster_is_restored_from_the_bucket(machines):
    first, *others = machines.running.values()
    first.run("quorate", "put", "greeting", "hello")
    for machine in machines.running.values():
        machine.run("systemctl", "start", "quorate-backup")
    [backup] = re.findall(r"<Key>quorate/([^<]+\.backup)</Key>", machines.aws.objects("backups"))
    first.run("quorate", "put", "greeting", "goodbye")

    for machine in machines.running.values():
        machine.run("systemctl", "stop", "quorate")
    first.run("quorate-machine", "restore", backup)
    first.run("systemctl", "start", "quorate")
    for machine in others:
        machine.run("rm", "-r", "/var/lib/quorate/data")
        machine.run("systemctl", "start", "quorate")
        first.run("quorate-machine", "add", machine.member)

    assert others[-1].run("quorate", "get", "greeting") == "hello\n"
    assert members(first) == (True, FOUNDERS)
