"""A cluster with a typed machine goes from each release to today's, and then to another Python, member by member."""

import json
import os
import select
import shutil
from contextlib import ExitStack
from functools import cache
from pathlib import Path
from subprocess import PIPE

import pytest

from quorate import LocalCluster, restore
from quorate.raft.features import FEATURE_LEVEL
from tests.support.daemon_cluster import trio
from tests.support.daemons import bootstrapper, leader_of, ready
from tests.support.shell import Shell
from tests.support.waiting import T, until
from tests.upgrade.programs import TODAYS
from tests.upgrade.typed_program import Catalog

PROGRAM = Path(__file__).with_name("typed_program.py")
NEVER = 100_000  # entries until a snapshot
NEWER = TODAYS._replace(python=os.environ.get("QUORATE_NEWER_PYTHON", TODAYS.python))


def is_upgraded(members):
    """Whether all members are at today's level, and hold the code in force."""
    statuses = [member.status for member in members]
    if not all(each["feature_level"] == FEATURE_LEVEL and each["release"] for each in statuses):
        return False
    return all(each["release"]["code"] == each["release"]["own_code"] for each in statuses)


@pytest.fixture(scope="module")
def add_items():
    """A function that lets a new client of a program add 15 items, and returns the size of the catalog."""

    @cache
    def process_of(program):
        process = stack.enter_context(program.start_file(PROGRAM, stdin=PIPE, stdout=PIPE))
        stack.callback(process.kill)
        return process

    def add_items(program, endpoints, name):
        process = process_of(program)
        print(endpoints, name, file=process.stdin, flush=True)
        until(lambda: select.select([process.stdout], [], [], 0)[0], f"has {program.name} added its items")
        size = process.stdout.readline()
        assert size, f"the client of {program.name} has failed; see its standard error"
        return int(size)

    with ExitStack() as stack:
        yield add_items


@pytest.mark.contract("T1", "M10")
@pytest.mark.parametrize("snapshot_entries", [20, NEVER], ids=["with snapshots", "without"])
def test_no_command_is_lost_and_no_member_diverges(snapshot_entries, typed_release, add_items, tmp_path, closing):
    shutil.copy(PROGRAM, tmp_path)
    options = ("--machine", "typed_program:Catalog", "--snapshot-entries", snapshot_entries)
    members = [closing(member) for member in trio(tmp_path, options)]
    endpoints = ",".join(member.client_address for member in members)
    sizes = []

    def start(member, program):
        member.start(**{**program.launch, "folder": tmp_path})

    def write(*programs):
        until(lambda: all(member.is_ready for member in members), "are all members ready")
        for program in programs:
            sizes.append(add_items(program, endpoints, len(sizes)))

    def roll(program, *clients):
        for member in members:
            assert member.stop() == 0
            start(member, program)
            write(*clients)

    for member in members:
        start(member, typed_release)
    write(typed_release, TODAYS)
    typed_release.run("backup", tmp_path / "backup", "--endpoints", endpoints, "--timeout", T)
    roll(TODAYS, typed_release, TODAYS)
    until(lambda: is_upgraded(members), "the upgrade")
    write(typed_release)
    roll(NEWER, NEWER)
    until(lambda: is_upgraded(members), "is the code of the newer Python in force")

    assert sizes == [15 * number for number in range(1, 13)]
    assert until(lambda: leader_of(members)).status["diverged"] == []
    restore(tmp_path / "backup", tmp_path / "restored", {"n1": ""})
    with LocalCluster(machine=Catalog, directory=tmp_path / "restored") as cluster:
        assert Catalog.on(cluster).size(timeout=T) == 30


@pytest.mark.contract("T1", "M10")
@pytest.mark.parametrize("snapshot_entries", [20, NEVER], ids=["with snapshots", "without"])
def test_directories_open_whole_when_all_members_upgrade_together(
    snapshot_entries, typed_release, add_items, tmp_path, closing
):
    shutil.copy(PROGRAM, tmp_path)
    options = ("--machine", "typed_program:Catalog", "--snapshot-entries", snapshot_entries)
    members = [closing(member) for member in trio(tmp_path, options)]
    endpoints = ",".join(member.client_address for member in members)

    # The last start reads what today's release has stored.
    for number, program in enumerate([typed_release, typed_release, TODAYS, TODAYS], 1):
        for member in members:
            member.start(**{**program.launch, "folder": tmp_path})
        until(lambda: all(member.is_ready for member in members), "are all members ready")
        if program is TODAYS:
            until(lambda: is_upgraded(members), "the upgrade")
        assert add_items(program, endpoints, number) == 15 * number
        if program is typed_release and snapshot_entries == NEVER:
            for member in members:
                member.kill()  # a clean stop may take a snapshot
        else:
            assert [member.stop() for member in members] == [0, 0, 0]
    assert all(b"discount()" in max(member.data.glob("*.snap")).read_bytes() for member in members), "has a schema"


@pytest.mark.contract("T1", "M10")
def test_lone_member_replays_a_directory_without_a_snapshot(typed_release, add_items, tmp_path, closing):
    shutil.copy(PROGRAM, tmp_path)
    member = closing(bootstrapper(tmp_path, "--machine", "typed_program:Catalog"))
    ready(member.start(**{**typed_release.launch, "folder": tmp_path}))
    assert add_items(typed_release, member.client_address, "old") == 15
    member.kill()
    assert not list(member.data.glob("*.snap"))

    ready(member.start(folder=tmp_path))
    until(lambda: is_upgraded([member]), "the upgrade")
    assert add_items(typed_release, member.client_address, "new") == 30


def test_call_finds_the_one_member_that_can_describe_the_machine(previous, tmp_path, closing):
    shutil.copy(PROGRAM, tmp_path)
    members = [closing(member) for member in trio(tmp_path, ("--machine", "typed_program:Catalog"))]
    shell = Shell("--endpoints", ",".join(member.client_address for member in members), "--timeout", "60")
    for member in members:
        member.start(**{**previous.launch, "folder": tmp_path})
    until(lambda: all(member.is_ready for member in members), "are all members ready")
    assert "upgrade at least one member" in shell("call", code=5)

    leader = until(lambda: leader_of(members))
    follower = next(member for member in members if member is not leader)
    assert follower.stop() == 0
    follower.start(**{**TODAYS.launch, "folder": tmp_path})
    until(lambda: follower.is_ready, "is the upgraded member ready")

    item = {"value": {"a": "on", "b": None}, "price": "1.50", "added": "2026-07-01T00:00:00+02:00"}
    assert shell.json("call", "add", "lamp", json.dumps(item))["result"] == item
    assert shell.json("call", "add", "lamp", json.dumps(item), code=5)["error"] == "Taken"
    assert shell("call", "size") == "1\n"
    assert "until every member runs Quorate 0.2" in shell("call", "discount", '{"value": 5}', code=5)

    for member in members:
        if member is not follower:
            assert member.stop() == 0
            member.start(**{**TODAYS.launch, "folder": tmp_path})
            until(lambda member=member: member.is_ready, "is the upgraded member ready")
    until(lambda: shell.run("call", "discount", '{"value": 5}').stdout == "5\n", "has the refusal ended")
