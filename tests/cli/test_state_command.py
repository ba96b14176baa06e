"""`quorate state`, against a real node and its files."""

import json

import pytest

from quorate import Client, KeyValue
from tests.support.keyring import Keyring
from tests.support.machines import Sums
from tests.support.served import cluster
from tests.support.shell import Shell
from tests.support.waiting import T
from tests.typed.machines import Stock

STOCK = ("--machine", "tests.typed.machines:Stock")
FIELDS = {"left": 7, "reserved": {"ann": {"count": 3, "customer": "ann"}}}

offline = Shell()


@pytest.fixture
def serve(tmp_path, closing):
    """Starts a cluster of one member, and returns a shell and a client for it."""

    def serve(machine):
        (node,) = cluster(closing, tmp_path, ids=("n1",), machine=machine)
        shell = Shell("--endpoints", node.port.address, "--timeout", "30")
        return shell, closing(Client(node.port.address, machine=machine))

    return serve


@pytest.fixture
def stock(serve):
    shell, client = serve(Stock)
    Stock.on(client).reserve("ann", 3, 3_600_000, timeout=T)
    client.put("k", "v", timeout=T)
    return shell


def test_store_is_the_same_in_a_member_a_backup_and_a_directory(serve, tmp_path):
    shell, client = serve(KeyValue)
    shell("import", input="".join(f'{{"key": "{number}", "value": ""}}\n' for number in range(1001)))
    lease = client.put_item(b"\xff", b"\xfe", timeout=T, ttl=3600).lease
    backup = tmp_path / "copy.backup"
    shell("backup", str(backup))

    state = json.loads(shell("state"))

    store, listed = state["store"], shell.json("get", "--prefix", "")
    assert (store["revision"], store["items"]) == (listed["revision"], listed["items"])
    assert store["leases"] == [{"lease": lease, "ttl_s": 3600}]
    assert (state["members"], state["machine"]) == (["n1"], None)
    assert offline.json("state", str(backup))["store"] == store
    assert json.loads(offline("state", "-", input=backup.read_bytes()))["store"] == store
    assert offline.json("state", str(tmp_path / "n1"), "--machine", "quorate:KeyValue")["store"] == store


def test_member_describes_the_fields_of_its_typed_machine(stock):
    state = stock.json("state")

    assert (state["machine"]["name"], state["machine"]["fields"]) == ("Stock", FIELDS)
    assert [(each["method"], each["arguments"]) for each in state["machine"]["alarms"]] == [("give_back", ["ann"])]
    assert [(each["key"], each["value"]) for each in state["store"]["items"]] == [("k", "v")]
    assert "store" not in stock.json("state", "--only", "machine")


def test_member_that_cannot_describe_its_fields_needs_the_class(stock, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr("quorate.typed.machine.DESCRIBE_STATE", None)
        assert "--machine MODULE:NAME" in stock("state", code=2)
    assert stock.json("state", *STOCK)["machine"]["fields"] == FIELDS


def test_typed_machine_in_a_file_needs_its_class(stock, tmp_path):
    backup = str(tmp_path / "copy.backup")
    stock("backup", backup)

    assert offline.json("state", backup, *STOCK)["machine"]["fields"] == FIELDS
    assert offline.json("state", str(tmp_path / "n1"), *STOCK)["machine"]["fields"] == FIELDS
    assert "--machine MODULE:NAME" in offline("state", backup, code=2)
    assert "machine" not in offline.json("state", backup, "--only", "store")
    assert "the state machine has failed" in offline("state", backup, "--machine", "quorate:KeyValue", code=2)


def test_untyped_machine_is_printed_as_the_bytes_of_its_snapshot(serve):
    class Saved(Sums):
        def snapshot(self):
            return b"\xff\x00"

        def restore(self, chunks):
            pass

    shell, _ = serve(Saved)

    assert shell.json("state")["machine"] == {"name": None, "base64": "/wA="}


def test_unusable_source_is_reported(tmp_path):
    (tmp_path / "text").write_text("not a backup")

    assert "not a backup" in offline.run("state", str(tmp_path / "text")).stderr
    assert "No such file" in offline("state", str(tmp_path / "absent"), code=2)
    assert "cannot be used with SOURCE" in offline("state", str(tmp_path / "text"), "--timeout", "1", code=2)


def test_state_of_a_member_needs_the_admin_role(tmp_path, closing):
    ring = Keyring(tmp_path, ("n1",))
    ring.add("alice", "alice", "client")
    ring.add("root", "root", "admin")
    ring.write()
    (node,) = cluster(closing, tmp_path, ids=("n1",), ring=ring)
    shell = Shell("--endpoints", node.port.address, "--timeout", "30", "--server-key", ring.keys["n1"].public)
    for name in ("alice", "root"):
        ring.keys[name].save(tmp_path / f"{name}.secret")

    assert "admin" in shell("state", "--key-file", str(tmp_path / "alice.secret"), code=5)
    assert shell.json("state", "--key-file", str(tmp_path / "root.secret"))["store"]["items"] == []
