"""A typed machine at its quota, as its users and operators see it."""

import subprocess
import sys

import pytest

from quorate import LocalCluster, Member, StateTooLarge, restore
from tests.support.daemons import bootstrapper, free_ports, ready
from tests.support.metrics import scrape
from tests.support.shell import Shell
from tests.support.waiting import T, until
from tests.typed.machines import Archive

pytestmark = pytest.mark.contract("N13")

RAISE_QUOTA = """
from quorate import Member
from tests.typed.machines import Archive

with Member(Archive, **{settings}) as member:
    assert member.local.count() == 1
    member.cluster.set_machine_quota(2**30, 60)
"""


def is_full(calls):
    try:
        calls.add(0, timeout=T)
    except StateTooLarge:
        return True
    return False


def test_log_status_and_metrics_warn_and_their_remedies_work(tmp_path, closing):
    daemon = ready(closing(bootstrapper(tmp_path, "--machine", "tests.typed.machines:Archive").start()))
    shell = Shell("--endpoints", daemon.client_address, "--timeout", str(T))
    archive = closing(Archive.client(daemon.client_address)).options(timeout=T)
    assert "of 448.0 MiB (0% used)" in shell("quota", "show")
    assert shell("quota", "set", "--machine", "100kB") == "the machine's quota is 97.7 KiB\n"

    archive.add(90_000)
    until(lambda: "state uses 90% of its quota of 100,000 bytes, and will refuse" in daemon.logged)
    archive.add(20_000)
    until(lambda: "so it refuses commands" in daemon.logged)
    assert "quorate quota set --machine SIZE" in shell("call", "add", "size=1", code=5)
    until(lambda: "last snapshot: " in shell("status"))
    assert "machine: 107.6 KiB of 97.7 KiB (110% used)" in shell("status")
    metrics = scrape(daemon)
    assert metrics["machine_full",] == 1
    assert metrics["machine_size_bytes",] == shell.json("quota", "show")["machine"]["bytes"]
    assert metrics["snapshot_size_bytes",] > 90_000

    shell("quota", "set", "10kB")
    shell("put", "key", "x" * 9000)
    until(lambda: "the store uses 92% of its quota" in daemon.logged)
    assert "the store uses 92%" in shell("status")

    shell("quota", "set", "--machine", "120kB")
    archive.add(20_000)
    until(lambda: is_full(archive))
    shell("call", "clear")
    until(lambda: not is_full(archive))
    assert daemon.logged.count("so it refuses commands") == 1


def test_script_raises_the_quota_of_a_member_without_a_client_port(tmp_path):
    settings = {"name": "n1", "peers": f"n1=127.0.0.1:{free_ports(1)[0]}", "data_dir": str(tmp_path)}
    with Member(Archive, **settings) as member:
        member.cluster.set_machine_quota(10_000, T)
        member.calls.add(20_000, timeout=T)
        until(lambda: member.status(T)[0].node["sizes"]["machine"]["full"])
        with pytest.raises(StateTooLarge):
            member.calls.add(1, timeout=T)
        subprocess.run([sys.executable, "-c", RAISE_QUOTA.format(settings=settings)], check=True, timeout=2 * T)
        assert not is_full(member.calls)


def test_full_cluster_takes_a_new_member_and_its_backup_keeps_the_quota(tmp_path):
    with LocalCluster(1, machine=Archive) as old:
        old.cluster.set_machine_quota(10_000, T)
        Archive.on(old).add(20_000, timeout=T)
        until(lambda: is_full(Archive.on(old)))
        old.cluster.add_member("n2", timeout=T)
        old.cluster.transfer_leadership("n2", T)
        assert is_full(Archive.on(old))
        old.cluster.backup(tmp_path / "backup", T)
    restore(tmp_path / "backup", tmp_path / "new", {"n1": ""})
    with LocalCluster(1, machine=Archive, directory=tmp_path / "new") as new:
        until(lambda: is_full(Archive.on(new)))
        Archive.on(new).clear(timeout=T)
        until(lambda: not is_full(Archive.on(new)))
