"""The current version reads the previous release's directories, backups, snapshots, keys and allow-lists."""

import json
import shutil
from pathlib import Path

import pytest

from quorate import Client, Compacted, KeyPair
from quorate.raft.members.recovery import SKIPPED
from tests.support.daemons import Daemon, free_ports
from tests.support.waiting import until
from tests.upgrade.conftest import ROLES
from tests.upgrade.programs import TODAYS

WAIT_S = 30.0
WRITES = Path(__file__).with_name("writes.py")


def member(folder, keys, *options):
    """The only member of a cluster."""
    ports = free_ports(3)
    return Daemon("n1", folder, ports, f"n1=127.0.0.1:{ports[0]}", (*options, *keys.of_member("n1")))


def start(daemon, program):
    daemon.start(**program.launch)
    until(lambda: daemon.is_ready or not daemon.runs, "is it ready")
    assert daemon.runs, daemon.logged


def connected(daemon, keys):
    return Client(daemon.client_address, keys=KeyPair.load(keys.folder / "ann"), server_keys=keys.public["n1"])


def contents(client):
    page = client.prefix("", timeout=WAIT_S)
    return page.revision, [[item.key.decode(), item.value.hex(), item.revision] for item in page.items]


@pytest.fixture(scope="module")
def stored(released, keys, tmp_path_factory):
    """The directory of a stopped member of the released program, and what a client of it has written."""
    daemon = member(tmp_path_factory.mktemp("stored_then"), keys, "--snapshot-entries", "50")
    try:
        start(daemon, released)
        told = released.run_file(WRITES, daemon.client_address, keys.folder / "ann", keys.public["n1"])
        assert daemon.stop() == 0
    finally:
        daemon.close()
    return daemon.data, json.loads(told)


def test_current_version_runs_on_directory_and_keys_of_previous_release(stored, keys, tmp_path, closing):
    directory, told = stored
    daemon = closing(member(tmp_path, keys))
    shutil.copytree(directory, daemon.data)
    TODAYS.run("wal", "verify", daemon.data)
    start(daemon, TODAYS)
    client = closing(connected(daemon, keys))

    assert contents(client) == (told["revision"], told["items"])
    assert client.revoke(told["lease"], WAIT_S), "it is still there"
    assert client.get("leased", WAIT_S) is None
    client.put("old/000", "of today", timeout=WAIT_S)
    assert client.get("old/000", WAIT_S) == b"of today"


@pytest.mark.contract("M14")
def test_backup_of_previous_release_is_restored_and_served_by_both_versions(stored, released, keys, tmp_path, closing):
    directory, told = stored
    released.run("backup", directory, tmp_path / "backup", "--machine", "actors:KeyValue")
    for program in (TODAYS, released):
        folder = tmp_path / program.name
        again = closing(member(folder, keys))
        TODAYS.run("restore", tmp_path / "backup", folder, "--members", f"n1={again.address}")
        (folder / "n1").rename(again.data)
        start(again, program)

        client = closing(connected(again, keys))
        revision, items = contents(client)
        assert revision > told["revision"] + SKIPPED
        assert items == told["items"]
        with client.watch(prefix="", from_revision=told["revision"], timeout=WAIT_S) as watch, pytest.raises(Compacted):
            watch.next(WAIT_S)


def test_current_version_imports_snapshot_exported_by_previous_release(stored, released, tmp_path):
    directory, _ = stored
    released.run("snapshot", "export", directory, tmp_path / "copy")
    TODAYS.run("snapshot", "import", tmp_path / "copy", tmp_path / "n2")
    TODAYS.run("wal", "verify", tmp_path / "n2")


def test_current_version_reads_and_extends_allow_list_of_previous_release(keys, tmp_path):
    shutil.copy(keys.folder / "allowed", tmp_path)
    before = json.loads(TODAYS.run("keys", "show", tmp_path / "allowed", "--json"))
    assert {each["name"]: (each["public_key"], each["roles"]) for each in before} == {
        name: (keys.public[name], [role]) for name, role in ROLES.items()
    }

    TODAYS.run("keys", "allow", tmp_path / "allowed", "new", "--role", "client", "--key", KeyPair.generate().public)
    after = json.loads(TODAYS.run("keys", "show", tmp_path / "allowed", "--json"))
    assert [each for each in after if each["name"] != "new"] == before
    assert len(after) == len(before) + 1
