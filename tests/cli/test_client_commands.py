"""`quorate put`, `get`, `delete`, `cas`, `status`, `member` and `transfer`, against real nodes."""

import base64
import json
import os
import signal
import socket
import subprocess
import sys

import gevent
import pytest
from click.testing import CliRunner

from quorate import Client, LocalCluster
from quorate.actors.errors import Unavailable
from quorate.cli.commands import member as member_module
from quorate.cli.commands import status as status_module
from quorate.cli.main import cli
from tests.support.children import PIPE, Child
from tests.support.keyring import Keyring
from tests.support.served import ServedNode, cluster, endpoints_of, leading
from tests.support.shell import Shell
from tests.support.waiting import until


@pytest.fixture
def nodes(tmp_path, closing):
    return cluster(closing, tmp_path)


@pytest.fixture
def shell(nodes):
    return Shell("--endpoints", ",".join(endpoints_of(nodes)))


def test_put_get_cas_and_delete_work(shell):
    assert shell("put", "k", "1") == "ok\n"
    assert shell("get", "k") == "1\n"
    assert shell("get", "k", "--consistency", "lease") == "1\n"
    assert shell("get", "none", code=1) == ""
    assert shell("put", "empty", "") == "ok\n"
    assert shell("get", "empty") == "\n"
    assert shell("cas", "k", "1", "2") == "ok\n"
    assert shell("cas", "k", "1", "3", code=1) == "not stored: k holds another value\n"
    assert shell("cas", "new", "1", "2", code=1).startswith("not stored: new does not exist; to create it, use")
    assert shell("cas", "new", "1", "--absent") == "ok\n"
    assert shell("cas", "new", "1", "--absent", code=1) == "not stored: new already exists\n"
    assert "expected KEY EXPECTED VALUE" in shell("cas", "k", "1", code=2)
    assert shell("put", "k", "-", input=b"\xff\n") == "ok\n"
    assert shell("delete", "k") == "ok\n"
    assert shell("delete", "k", code=1) == "there was no key k\n"


def test_data_commands_print_json(shell):
    assert shell.json("put", "k", "1") == {"ok": True, "key": "k", "revision": 2}
    assert shell.json("get", "k") == {"ok": True, "key": "k", "found": True, "value": "1"}
    assert shell.json("get", "none", code=1) == {"ok": True, "key": "none", "found": False, "value": None}
    assert set(shell.json("get", "k", "--consistency", "stale")) == {"ok", "key", "found", "value", "staleness_s"}
    assert shell.json("cas", "k", "1", "2") == {"ok": True, "key": "k", "stored": True}
    assert shell.json("cas", "k", "1", "2", code=1) == {"ok": True, "key": "k", "stored": False}
    assert shell.json("delete", "k") == {"ok": True, "key": "k", "deleted": True}
    assert json.loads(shell("put", "k", "-", "--json", input=b"\xff"))["ok"]
    assert shell.json("get", "k")["base64"] == base64.b64encode(b"\xff").decode()


def test_get_with_prefix_lists_matching_keys(shell):
    for key in ("job/1", "job/2", "other"):
        shell("put", key, f"value of\n{key}")
    assert shell("get", "--prefix", "job/") == "job/1 value of\\njob/1\njob/2 value of\\njob/2\n"
    assert len(shell("get", "--prefix", "").splitlines()) == 3
    assert shell("get", "--prefix", "none", code=1) == ""
    assert "cannot read stale values" in shell("get", "--prefix", "job/", "--consistency", "stale", code=2)
    told = shell.json("get", "--prefix", "other")
    assert told["items"] == [{"key": "other", "value": "value of\nother", "revision": 4, "lease": None}]
    assert shell.json("get", "--prefix", "none", code=1)["items"] == []


def test_key_with_a_ttl_expires(shell):
    assert shell.json("put", "long", "1", "--ttl", "3600") == {"ok": True, "key": "long", "revision": 2, "lease": 1}
    assert shell.json("get", "--prefix", "long")["items"][0]["lease"] == 1
    assert shell.json("put", "k", "1", "--ttl", "1")["lease"] == 2
    until(lambda: shell.json("get", "--prefix", "k", code=None)["items"] == [], timeout=20)
    assert "it must be 0.1 to 31536000 seconds" in shell("put", "k", "1", "--ttl", "-1", code=2)


def test_invalid_value_with_a_ttl_leaves_no_lease_behind(shell, nodes):
    assert "the key is" in shell("put", "", "1", "--ttl", "3600", code=2)
    assert shell.json("put", "k", "1", "--ttl", "3600")["lease"] == 1


def test_binary_value_round_trips_through_a_file(shell, tmp_path):
    content = b"\xff\x00\r\nno line end"
    shell("put", "k", "-", input=content)
    copy = tmp_path / "copy"

    assert shell("get", "k", "-o", str(copy)) == ""
    assert copy.read_bytes() == content
    assert shell.bytes("get", "k", "--raw") == content
    assert shell.bytes("get", "k", "-o", "-") == content
    assert shell.bytes("get", "k") == content + b"\n"
    shell("get", "none", "-o", str(copy), code=1)
    assert copy.read_bytes() == content, "it stays if there is no such key"
    assert "No such file or directory" in shell("get", "k", "-o", str(tmp_path / "no" / "folder"), code=2)
    assert "remove --prefix and --json" in shell("get", "k", "--prefix", "-o", "f", code=2)


def test_binary_keys_are_supported(shell):
    key = b"\xff\x00k"
    named = ("--key-base64", base64.b64encode(key).decode())
    known = {"key_base64": named[1]}

    assert shell.json("put", *named, "1") == {"ok": True, **known, "revision": 2}
    assert shell("get", *named) == "1\n"
    (item,) = shell.json("get", "--prefix", "")["items"]
    assert item["key_base64"] == named[1]
    assert shell.json("get", "--prefix", *named)["items"] == [item]
    assert shell.json("cas", *named, "1", "2") == {"ok": True, **known, "stored": True}
    assert shell.json("delete", *named) == {"ok": True, **known, "deleted": True}
    assert shell("delete", *named, code=1) == "there was no key \\xff\\x00k\n"
    assert "'k' is not valid base64" in shell("get", "--key-base64", "k", code=2)

    typed = os.fsdecode(b"\xffk")  # as a shell gives it
    shell("put", typed, "1")
    assert shell.json("get", typed)["key_base64"] == base64.b64encode(b"\xffk").decode()


def after_first_page(monkeypatch, action):
    """Make scans read one key per page, and call `action(client)` before they read a second page."""

    def scan(client, *arguments, **options):
        items = original(client, *arguments, **options, page_size=1)
        read = items._pager.read
        items._pager.read = lambda timeout: (action(client), read(timeout))[1]
        return items

    original = Client.scan
    monkeypatch.setattr(Client, "scan", scan)


@pytest.mark.contract("C8")
def test_paged_listing_names_the_revision_of_its_first_page(shell, nodes, monkeypatch):
    with Client(endpoints_of(nodes)) as client:
        revision = client.txn().put("a", "1").put("b", "1").commit(20).revision
    after_first_page(monkeypatch, lambda client: client.put("a", "2", timeout=20))

    listing = shell.json("get", "--prefix", "")
    assert ([item["value"] for item in listing["items"]], listing["revision"]) == (["1", "1"], revision)


def test_large_key_listing_is_streamed(shell, monkeypatch):
    for key in ("a", "b"):
        shell("put", key, "1")

    def cut_off(client):
        raise Unavailable("no node served the read", 1, {})

    after_first_page(monkeypatch, cut_off)
    result = shell.run("get", "--prefix", "")
    assert (result.stdout, result.exit_code) == ("a 1\n", 3)
    assert "no node served the read" in result.stderr


def test_backup_to_stdout_prints_everything_else_on_stderr(shell, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    shell("put", "k", "kept")

    ran = shell.run("backup", "-", "--json")
    verified = CliRunner().invoke(cli, ["verify", "-", "--json"], input=ran.stdout_bytes)
    assert json.loads(ran.stderr) == json.loads(verified.stdout)
    assert not (tmp_path / "-").exists()

    failed = shell.run("backup", "-", "--json", "--timeout", "0")
    assert (failed.exit_code, failed.stdout, json.loads(failed.stderr)["error"]) == (3, "", "Unavailable")


def test_backup_command_saves_a_restorable_file(shell, tmp_path):
    shell("put", "k", "kept")
    file = tmp_path / "backup"

    told = shell.json("backup", str(file))
    assert (told["ok"], told["file"], told["members"]) == (True, str(file), ["n1", "n2", "n3"])
    assert "already exists: choose another file, or overwrite it with --force" in shell("backup", str(file), code=2)
    assert shell.json("backup", str(file), code=2)["error"] == "FileIsThere"
    assert f"{file}: entry " in shell.run("backup", str(file), "--force").stderr
    assert f"{tmp_path / 'no'}: No such file or directory" in shell("backup", str(tmp_path / "no" / "folder"), code=2)
    assert "also give the FILE to write the backup to" in shell("backup", str(tmp_path), code=2)
    assert "cannot be used with DIRECTORY" in shell("backup", "data/n1", str(file), code=2)
    assert "give DIRECTORY before FILE" in shell("backup", str(file), "--machine", "quorate:KeyValue", code=2)

    made = CliRunner().invoke(cli, ["restore", str(file), str(tmp_path / "new"), "--members", "n1"])
    assert made.exit_code == 0, made.output
    with LocalCluster(directory=tmp_path / "new") as restored:
        assert restored.get("k") == b"kept"


def test_misspelled_variable_is_reported_with_a_suggestion(shell):
    ours = {"QUORATE_ENDPOINT": "db1:7201", "QUORATE_SERVICE_HOST": "10.0.0.1", "QUORATE_PORT_7201_TCP": "x"}
    result = shell.run("put", "k", "1", env=ours)

    assert result.stdout == "ok\n"
    assert result.stderr == (
        "quorate: unknown environment variable QUORATE_ENDPOINT; did you mean QUORATE_ENDPOINTS?\n"
    )


def watching(nodes, *arguments):
    """A watch of a process of its own, as a shell starts it."""
    command = [sys.executable, "-m", "quorate", "watch", *arguments, "--endpoints", ",".join(endpoints_of(nodes))]
    return Child([*command, "--timeout", "20"], stdout=PIPE, stderr=PIPE)


def test_watch_with_initial_prints_existing_keys_first(shell, nodes):
    assert "requires --prefix" in shell("watch", "k", "--initial", code=2)
    assert "--from-revision" in shell("watch", "k", "--initial", "--prefix", "--from-revision", "1", code=2)
    shell("put", "k1", "1")
    process = watching(nodes, "k", "--prefix", "--initial")
    try:
        assert process.stdout.readline().endswith(b" put k1 1\n")
        shell("delete", "k1")
        assert process.stdout.readline().endswith(b" delete k1\n")
    finally:
        process.kill()


def test_watch_prints_changes(shell, nodes):
    with Client(endpoints_of(nodes)) as client:
        begin = client.txn().put("k1", b"\xff\n").delete("k1").put("k2", "2").commit(20).revision - 2
        arguments = ("k", "--prefix", "--from-revision", str(begin))
        people, programs = watching(nodes, *arguments), watching(nodes, *arguments, "--json", "--previous")
        try:
            assert [people.stdout.readline() for _ in range(3)] == [
                b"%d put k1 \\xff\\n\n" % begin,
                b"%d delete k1\n" % (begin + 1),
                b"%d put k2 2\n" % (begin + 2),
            ]
            told = [json.loads(programs.stdout.readline()) for _ in range(3)]
            assert [line.pop("last") for line in told] == [False, False, True]
            assert (told[0].pop("previous"), told[1].pop("previous_base64")) == (None, "/wo=")
            assert told[0] == {"revision": begin, "change": "put", "key": "k1", "base64": "/wo="}
            assert told[1] == {"revision": begin + 1, "change": "delete", "key": "k1", "value": None}

            client.put("k3", "3", timeout=20)
            assert people.stdout.readline() == b"%d put k3 3\n" % (begin + 3)
            people.send_signal(signal.SIGINT)
            assert people.wait(20) == 130
            assert people.stderr.read().strip() == b"quorate: interrupted"

            programs.stdout.close()
            client.put("k3", "4", timeout=20)
            assert programs.wait(20) == 141
            assert programs.stderr.read() == b""
        finally:
            for process in (people, programs):
                process.kill()
                process.wait(20)
                process.stdout.close()
                process.stderr.close()
    until(lambda: sum(len(node.port._watches) for node in nodes) == 0, timeout=20)


def test_invalid_or_compacted_watch_is_reported(shell, nodes):
    assert "the oldest available is" not in shell("watch", "", code=2)
    assert "--previous requires --json" in shell("watch", "k", "--previous", code=2)
    with Client(endpoints_of(nodes)) as client:
        for _ in range(6):
            with client.batch(20) as batch:
                batch.put("large", bytes(1000 * 1024))
    told = shell.json("watch", "large", "--from-revision", "1", code=5)
    assert told["error"] == "Compacted"


def test_errors_name_the_cause_and_the_remedy(shell, nodes):
    assert "the key is 1025 bytes; it must be 1 to 1024 bytes" in shell("put", "k" * 1025, "1", code=2)
    assert "write host:port" in Shell("--endpoints", "x")("get", "k", code=2)
    assert (
        "no such file"
        in Shell("--endpoints", "a:1", "--key-file", "/none", "--server-key", "x")("get", "k", code=2).lower()
    )
    assert "QUORATE_DISCOVER, or else 127.0.0.1:7201]" in " ".join(Shell()("get", "--help").split())
    nowhere = Shell("--endpoints", "127.0.0.1:1", "--timeout", "0.1")
    assert "check that they run, and that endpoints and keys are right" in nowhere("put", "k", "1", code=3)
    assert nowhere.json("put", "k", "1", code=3)["error"] == "Unavailable"
    assert "it is already leader" in shell("transfer", leading(nodes).id, code=5)
    leader = leading(nodes)
    until(lambda: all(len(node.status.configuration.incarnations) == 3 for node in nodes))
    until(lambda: {node.status.commit_index for node in nodes} == {leader.status.last_index})  # no change goes on
    for node in nodes:
        if node is not leader:
            node.stop()
    assert "the outcome is unknown" in shell("member", "demote", leader.id, "--timeout", "0.3", code=4)


def test_status_explains_why_no_queried_member_is_leader(nodes):
    leader = leading(nodes)
    follower = next(node for node in nodes if node is not leader)
    alone = Shell("--endpoints", follower.port.address)

    assert f"{leader.id}: leads, but was not asked; --cluster asks all members" in alone("status", code=1)
    assert "was not asked" not in alone("status", "--cluster")
    assert len(alone.json("status", "--cluster", "--no-discover", code=1)["nodes"]) == 1


def test_status_names_members_whose_client_address_is_not_known_yet(shell, nodes, monkeypatch):
    with Client(endpoints_of(nodes)) as client:
        answers = until(lambda: [one for one in client.status() if one.node["role"] == "leader"])
    monkeypatch.setattr(Client, "status", lambda *some, **more: answers)

    told = shell("status", "--cluster", env={"COLUMNS": "200"}).splitlines()

    assert sum("not known yet" in line for line in told) == len(nodes) - 1
    assert all(any(line.startswith(node.id) for line in told) for node in nodes)


def test_status_can_require_that_every_member_is_ready(shell, nodes, monkeypatch):
    leading(nodes)
    until(lambda: shell.json("status", "--require-ready", code=None)["ok"])
    ask = Client.status

    def status(*some, **more):
        found = ask(*some, **more)
        found[0].node["why_not_ready"] = "it knows no leader"
        return found

    monkeypatch.setattr(Client, "status", status)
    assert "it knows no leader" in shell("status")
    assert "it knows no leader" in shell("status", "--require-ready", code=1)


def test_status_says_what_to_check_when_no_member_answers():
    with socket.socket() as deaf:
        deaf.bind(("127.0.0.1", 0))  # and does not listen
        nobody = Shell("--endpoints", f"127.0.0.1:{deaf.getsockname()[1]}", "--timeout", "0.1")
        assert "No member answers: check that they run" in nobody("status", code=1)


def test_status_and_member_commands_show_and_change_the_cluster(shell, nodes, tmp_path, closing, monkeypatch):
    leader = leading(nodes)
    shell("put", "k", "1")

    table = shell("status", env={"COLUMNS": "200"})
    for text in ("node", "term", "commit", "applied", "lag", "contact", "disk", *endpoints_of(nodes)):
        assert text in table
    told = shell.json("status")
    assert told["ok"]
    assert [node["role"] for node in told["nodes"]].count("leader") == 1
    other = Shell("--endpoints", f"{leader.port.address},127.0.0.1:1")
    assert "unreachable" in other("status", code=1, env={"COLUMNS": "200"})
    assert other.json("status", code=1)["nodes"][1]["problem"]

    assert shell.json("transfer")["leader"] != leader.id
    assert shell("transfer", leader.id) == f"{leader.id} leads\n"
    joining = closing(ServedNode("n4", tmp_path, {}, advertise="127.0.0.1:0"))
    joining.start(None)
    there = ("--address", joining.transport.address)
    assert "give --client-endpoint, or both" in shell("member", "add", "n4", code=2)
    nowhere = ("--client-endpoint", "127.0.0.1:1", "--timeout", "0.1")
    assert "; check that it is running with this --client-listen" in shell("member", "add", "n4", *nowhere, code=3)
    asked = ("member", "add", "n4", "--client-endpoint", joining.port.address)
    assert "n4 does not know its own peer address; give it with --address" in shell(*asked, code=2)
    assert "id, n4" in shell("member", "add", "n5", *there, "--client-endpoint", joining.port.address, code=5)
    added = shell("member", "add", "n4", "--learner", *there, "--client-endpoint", joining.port.address)
    assert added == "n4 is a learner\n"
    assert shell("member", "promote", "n4") == "n4 is a voter\n"
    assert shell("member", "demote", "n4") == "n4 is a learner\n"
    listed = shell.json("member", "list")["members"]
    assert [(member["id"], member["part"]) for member in listed][-1] == ("n4", "learner")
    assert "n4 " in shell("member", "list")
    assert shell("member", "remove", "n4") == "n4 is removed\n"
    assert len(shell.json("member", "list")["members"]) == 3
    monkeypatch.setattr(member_module, "LIST_TIMEOUT_S", 30)  # however busy this machine is
    told = shell("member", "remove", "n4", "--timeout", "30")
    assert told == "n4 is not a member, so nothing has changed; the members are n1, n2, n3\n"
    assert shell.json("member", "remove", "n4")["was_member"] is False


def test_status_shows_followers_unreachable_from_the_leader(shell, nodes):
    silent = next(node for node in nodes if node is not leading(nodes))
    until(lambda: not _remark(shell, "no contact with"))
    silent.stop()

    until(lambda: (_remark(shell, f"no contact with {silent.id} for ") or "").startswith(leading(nodes).id))
    shell("put", "k", "1")
    until(lambda: _remark(shell, "makes no progress"))
    assert _remark(shell, "makes no progress").startswith(f"{silent.id}: ")
    (follower,) = [each for each in leading(nodes).status.followers if each.id == silent.id]
    assert (follower.heard, follower.silent_ms > 0) == (False, True)


def _remark(shell, words):
    """The line with these words, None when there is none."""
    # While the members elect a leader, the command ends with 1.
    lines = shell("status", code=None, env={"COLUMNS": "200"}).splitlines()
    return next((line.strip() for line in lines if words in line), None)


def test_status_watch_refreshes_until_interrupted(shell, nodes, monkeypatch):
    leading(nodes)
    monkeypatch.setattr(status_module, "EVERY_S", 0.05)
    seen = []

    def status(client, timeout, **more):
        told = asked(client, timeout, **more)
        seen.append(any(each.node is not None and each.node["role"] == "leader" for each in told))
        return told

    asked = Client.status
    monkeypatch.setattr(Client, "status", status)
    for more, times in ([], 1), (["--json"], 4):
        result = []
        arguments = ["status", "--watch", "--endpoints", ",".join(endpoints_of(nodes)), *more]
        watching = gevent.spawn(
            lambda arguments=arguments, result=result: result.append(CliRunner().invoke(cli, arguments))
        )
        seen.clear()
        until(lambda times=times: sum(seen) > times)
        watching.kill(KeyboardInterrupt)
        assert result[0].exit_code != 0
        assert result[0].stdout.count('"role": "leader"' if more else "leader") >= times


def test_commands_authenticate_with_keys(tmp_path, closing):
    ring = Keyring(tmp_path, ["n1"])
    for label, roles in (("alice", "client"), ("root", "admin")):
        ring.add(label, label, roles).save(tmp_path / label)
    ring.write()
    (node,) = cluster(closing, tmp_path, ids=("n1",), ring=ring)
    key = ("--server-key", ring.keys["n1"].public, "--endpoints", node.port.address)
    alice, root = (Shell(*key, "--key-file", str(tmp_path / label)) for label in ("alice", "root"))

    assert alice("put", "k", "1") == "ok\n"
    assert root("get", "k") == "1\n"
    assert "lacks the admin role" in alice("member", "demote", "n1", code=5)
    assert "give --node-key" in root("member", "add", "n2", "--client-endpoint", "127.0.0.1:1", code=2)
    assert "no voter with a state machine would be left" in root("member", "demote", "n1", code=5)
    assert "--server-key" in Shell("--endpoints", "a:1", "--key-file", str(tmp_path / "root"))("get", "k", code=2)
    (tmp_path / "root").chmod(0o644)
    assert "chmod 600" in root("get", "k", code=2)


def test_unreachable_cluster_is_reported_in_one_line_by_a_real_process():
    command = [sys.executable, "-m", "quorate", "put", "k", "v", "--endpoints", "127.0.0.1:1", "--timeout", "0.1"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=20, check=False)

    assert done.returncode == 3
    assert done.stdout == ""
    assert done.stderr.count("\n") == 1
    assert done.stderr.startswith("quorate: no node was reached within 0.1 s")
