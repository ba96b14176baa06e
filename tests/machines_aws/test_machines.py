"""The machines that Terraform starts bootstrap a cluster, are replaced, lose a volume, and are restored."""

import json

import pytest

from tests.machines_aws.machines import BOOT_LOG, IMAGE, Machines, podman

INITIAL_MEMBERS = ["n1", "n2", "n3"]
UNITS = (
    "quorate.service",
    "quorate-prepare.service",
    "quorate-keys.timer",
    "quorate-backup.timer",
    "quorate-backup.service",
)
GROW = "systemd-growfs@var-lib-quorate.service"
CUT_OFF = """table ip cut {
    chain in { type filter hook input priority 0; tcp dport 7101 drop; tcp sport 7101 drop; }
}"""
MAX_EXPOSED = 20  # tenths, as systemd judges


@pytest.fixture(scope="module")
def machines(tmp_path_factory):
    """A cluster with a custom state machine, after a first boot in which everything comes late."""
    machines = Machines(tmp_path_factory.mktemp("machines"), state_machine="tickets:Tickets")
    try:
        machines.aws.put("bundles", "bundle.tar", b"truncated")
        machines.create("n1", "n2", initial_members=INITIAL_MEMBERS)
        first = machines.running["n1"]
        first.logs("did NOT match")
        machines.publish("bundle.tar")
        first.waits_for("journalctl --unit quorate-prepare | grep --quiet 'waiting for the keys'")
        machines.create("n3", initial_members=INITIAL_MEMBERS)
        first.waits_for("systemctl is-active --quiet quorate")
        machines.publish("ssm", "cloudwatch")
        for machine in machines.running.values():
            machine.serves()
        yield machines
    finally:
        machines.close()


def test_member_serves_on_the_bundled_python(machines):
    machine = machines.running["n1"]
    # These need libraries from the bundle, and its certificates are found only if it was built for this path.
    check = "import bz2, ctypes, lzma, sqlite3, ssl; assert ssl.create_default_context().get_ca_certs()"

    assert machine.python_version() == "3.15"
    assert machine.members() == (True, INITIAL_MEMBERS)
    machine.run("runuser", "-u", "quorate", "--", "/opt/quorate/bin/python", "-c", check)


def test_the_user_data_and_the_units_are_valid(machines):
    machine = machines.running["n1"]

    assert "Valid cloud-config" in machine.run("cloud-init", "schema", "--system")
    machine.run("systemd-analyze", "verify", *UNITS)
    machine.run("systemd-analyze", "security", "--no-pager", f"--threshold={MAX_EXPOSED}", "quorate.service")
    assert "cloudwatch-agent.json" in machine.run("cat", "/run/cloudwatch-agent")


def test_lines_logged_before_the_agent_started_are_in_a_file_that_it_sends(machines):
    machine = machines.running["n1"]
    agent = json.loads(machine.run("cat", "/etc/quorate/cloudwatch-agent.json"))
    member_started = machine.shell("journalctl --output cat _SYSTEMD_UNIT=quorate.service | head -n 1").strip()

    machine.logs("Started quorate.service")

    assert [file["file_path"] for file in agent["logs"]["logs_collected"]["files"]["collect_list"]] == [BOOT_LOG]
    log = machine.run("cat", BOOT_LOG)
    assert member_started
    for line in ("Cloud-init v.", "cannot download", "Quorate is installed", "waiting for the keys", member_started):
        assert line in log


def test_volume_is_awaited_forever_and_formatted_without_delaying_the_boot(machines):
    # The machines here get their volumes from podman, and systemd ignores disks in the fstab of a container.
    machine = machines.running["n1"]
    generate = (
        "mkdir /units; cat > /etc/fstab; /lib/systemd/system-generators/systemd-fstab-generator /units /units /units"
    )
    units = podman(
        *("run", "--rm", "--interactive", "--privileged", "--network", "none", IMAGE),
        *("sh", "-c", f"{generate}; cd /units; ls *.wants; cat *.mount systemd-makefs@* *.device.d/*"),
        input=machine.run("cat", "/etc/fstab"),
    )

    assert "Where=/var/lib/quorate\n" in units
    assert "systemd-makefs ext4 /dev/disk/by-id/nvme-Amazon_Elastic_Block_Store_vol0123456789abcdef0\n" in units
    assert "JobRunningTimeoutSec=infinity\n" in units
    assert GROW in units
    for unit in (units, machine.run("cat", f"/etc/systemd/system/{GROW}")):
        assert not [line for line in unit.splitlines() if line.startswith("Before=") and "local-fs" in line]


def test_replacement_instance_restarts_its_member_with_all_data(machines):
    old = machines.running["n1"]
    old.run("quorate", "put", "greeting", "hello")

    new = machines.replace("n1", INITIAL_MEMBERS)
    new.serves()

    machines.running["n2"].run("quorate-machine", "caught-up")
    assert new.address != old.address
    assert new.run("quorate", "get", "greeting") == "hello\n"
    assert new.members() == (True, INITIAL_MEMBERS)


def test_member_that_lost_its_volume_waits_to_be_added(machines):
    other, lost = machines.running["n1"], machines.running["n3"]

    lost.shell("systemctl stop quorate quorate-prepare && rm -r /var/lib/quorate/* && systemctl start quorate")
    assert "founding.env" not in lost.run("ls", "/var/lib/quorate")

    other.run("quorate", "member", "remove", "n3", "--timeout", "60")
    machines.renew_keys()
    other.run("quorate-machine", "add", "n3")
    other.run("quorate-machine", "caught-up")
    assert lost.members() == (True, INITIAL_MEMBERS)


def test_backup_on_a_cut_off_member_restores_every_acknowledged_write(machines):
    first, *others = machines.running.values()
    for machine in machines.running.values():
        machine.run("systemctl", "stop", "quorate-backup.timer")
    first.nft(CUT_OFF)
    first.loses_its_leader()
    others[0].run("quorate", "put", "greeting", "acknowledged", "--timeout", "60")
    first.run("systemctl", "start", "quorate-backup")
    first.nft("delete table ip cut")
    backups = machines.aws.backups()
    assert backups[-1].endswith(f"-{first.member}.backup")
    first.run("quorate", "put", "greeting", "goodbye", "--timeout", "60")
    ticket = int(first.run("quorate", "call", "take", "--timeout", "60"))

    # Without a quorum nothing is uploaded, so the alarm fires.
    for machine in others:
        machine.run("systemctl", "stop", "quorate")
    first.loses_its_leader()
    assert "backup failed: " in first.shell("! quorate-machine backup 2>&1")
    assert machines.aws.backups() == backups

    first.run("systemctl", "stop", "quorate")
    assert first.shell("! quorate-machine restore typo.backup 2>&1").startswith("restore failed: ")
    first.run("quorate-machine", "restore", "latest")
    first.run("systemctl", "start", "quorate")
    for machine in others:
        machine.run("rm", "-r", "/var/lib/quorate/data")
        machine.run("systemctl", "start", "quorate")
        first.run("quorate-machine", "add", machine.member)

    assert others[-1].run("quorate", "get", "greeting") == "acknowledged\n"
    assert int(first.run("quorate", "call", "take")) > ticket  # only the custom machine knows how to skip its numbers
    assert first.members() == (True, INITIAL_MEMBERS)
