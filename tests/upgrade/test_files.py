"""This version reads what releases have stored beside a full member's data: backups, exports, keys, a witness's log."""

import json

import pytest

from quorate import Client, Compacted, KeyPair
from quorate.raft.members.recovery import SKIPPED
from tests.support.daemon_cluster import IDS, Daemons
from tests.support.daemons import bootstrapper, free_ports, ready
from tests.support.terminal import on_terminal
from tests.support.waiting import T, until
from tests.upgrade.releases import LEVELS, TODAYS, V0_1, V0_1_EARLY, released
from tests.upgrade.stored import STORE, TYPED, Stored, User

pytestmark = pytest.mark.extended

ROLES = {"n1": "peer", "ann": "client", "root": "admin"}


@pytest.mark.contract("M14")
@pytest.mark.parametrize("commit", LEVELS)
def test_backup_is_restored_and_exported_snapshot_is_imported(commit, tmp_path, closing):
    is_first = commit == V0_1_EARLY
    cluster = closing(Stored(tmp_path, commit, STORE if is_first else TYPED, has_snapshot=True, ids=["n1"]))
    member = cluster.members["n1"]
    cluster.start("n1")
    cluster.ready("n1")
    with cluster.user(cluster.release) as user:
        cluster.fill(user)
        cluster.expected = user.contents()
    if not is_first:
        cluster.release.run("backup", tmp_path / "backup", "--endpoints", cluster.endpoints, "--timeout", 600)
    cluster.stop("n1")
    if is_first:  # which backs up only a stopped member
        cluster.release.run("backup", member.data, tmp_path / "backup", "--machine", "actors:KeyValue")
    cluster.release.run("snapshot", "export", member.data, tmp_path / "exported")
    cluster.lose_disk("n1")

    TODAYS.run("snapshot", "import", tmp_path / "exported", tmp_path / "imported")
    TODAYS.run("wal", "verify", tmp_path / "imported")
    TODAYS.run("restore", tmp_path / "backup", tmp_path / "restored", "--members", f"n1={member.address}")
    (tmp_path / "restored" / "n1").rename(member.data)
    cluster.upgrade("n1")

    cluster.check_contents()
    if "store" in cluster.parts:
        client = closing(Client(cluster.endpoints))
        assert client.prefix("", timeout=T).revision > SKIPPED
        with client.watch(prefix="", from_revision=2, timeout=T) as watch, pytest.raises(Compacted):
            watch.next(T)


def test_keys_and_allow_list_of_the_first_release_work(tmp_path, closing):
    folder = tmp_path / "keys_of_all"  # with a "_", or that release takes a path of 40 characters for a key
    folder.mkdir()
    printed = released(V0_1_EARLY).run_file("keys.py", folder, *(f"{name}={role}" for name, role in ROLES.items()))
    public = json.loads(printed.splitlines()[-1])
    allowed, added = folder / "allowed", KeyPair.generate()

    TODAYS.run("keys", "allow", allowed, "new", "--role", "client", "--key", added.public)

    shown = json.loads(TODAYS.run("keys", "show", allowed, "--json"))
    assert {each["name"]: (each["public_key"], each["roles"]) for each in shown} == {
        "new": (added.public, ["client"]),
        **{name: (public[name], [role]) for name, role in ROLES.items()},
    }
    member = ready(closing(bootstrapper(tmp_path, "--key-file", folder / "n1", "--allow-list", allowed)).start())
    client = closing(Client(member.client_address, keys=KeyPair.load(folder / "ann"), server_keys=public["n1"]))
    assert client.cas("key", None, "value", T)


@pytest.mark.contract("M8", "M10")
def test_directory_of_a_witness_opens_and_its_vote_counts(tmp_path, closing):
    release = released(V0_1)
    options = ("--witnesses", "n3", "--snapshot-entries", 10, "--snapshot-tail-entries", 0)
    cluster = closing(Daemons(tmp_path, options, dict.fromkeys(IDS, release)))
    cluster.start()
    cluster.ready()
    with User(release, cluster.endpoints, "store") as user:
        user.fill()
        expected = user.contents()
    until(lambda: cluster.members["n3"].status["first_index"] > 1, "has the witness compacted its log")
    cluster.kill()

    cluster.programs = {}
    cluster.start("n1", "n3")
    cluster.ready("n1", "n3")

    with User(TODAYS, cluster.endpoints, "store") as user:
        assert user.contents() == expected
        user.write("new")


@pytest.mark.contract("A4", "M10")
def test_member_that_the_first_release_added_under_an_unprintable_id_can_be_removed(tmp_path, closing):
    id, shown = "n4\x1b[2J\nn5", "n4\\x1b[2J\\nn5"
    release = released(V0_1_EARLY)
    member = ready(closing(bootstrapper(tmp_path)).start(**release.launch))
    at = ("--endpoints", member.client_address, "--timeout", "600")
    release.run(
        "member", "add", id, "--address", f"127.0.0.1:{free_ports(1)[0]}\x07", "--incarnation", "7", "--learner", *at
    )
    assert member.stop() == 0
    member.log.unlink()

    ready(member.start())

    until(lambda: shown in member.logged)
    listed, _ = on_terminal("member", "list", *at)
    assert shown in listed
    assert "\x1b" not in listed + member.logged
    assert on_terminal("member", "remove", shown, *at) == (f"{shown} is removed\n", 0)
    until(lambda: member.status["configuration"]["learners"] == [])
