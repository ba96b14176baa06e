"""The offline tools and `LocalCluster` on the directories of a typed machine, which hold a `results` file."""

import json

import pytest

from quorate import Config, InvalidConfig, LocalCluster, ProposalRefused
from quorate.actors.storage.ownership import DirectoryInTheWay
from quorate.actors.storage.real_disk import read_with_retries
from quorate.actors.storage.skipped import receipt
from quorate.raft.storage.recovery import recover
from tests.storage.banks import BANK, DOUBLED, contents, crashed, quorate, release, running
from tests.support.local_clusters import below_the_minimum_level
from tests.support.local_fixtures import time_lapse
from tests.support.waiting import until

__all__ = ["time_lapse"]

pytestmark = pytest.mark.usefixtures("no_idle_snapshots")  # a killed member must leave a log to replay

MACHINE = ("--machine", "app:Bank")
RENAMED = BANK.replace("total", "held")


@pytest.fixture
def bank(monkeypatch):
    return release(monkeypatch, BANK)


@pytest.fixture
def data(bank, tmp_path):
    return crashed(bank, tmp_path / "data")


def balance(machine, directory, **settings):
    with running(machine, directory, **settings) as (_, calls):
        return calls.balance()


def named(machine, name):
    return type(name, (machine,), {})


def test_state_shows_the_arguments_of_a_typed_alarm(data):
    before = contents(data)

    machine = json.loads(quorate("state", data, *MACHINE).stdout)["machine"]

    assert machine["fields"]["total"] == 300
    assert [(each["method"], each["arguments"]) for each in machine["alarms"]] == [
        ("collect", [{"size": 7, "due": "2030-01-02", "kind": "cash"}])
    ]
    assert contents(data) == before


@pytest.mark.parametrize("tool", [("wal", "verify"), ("wal", "inspect"), ("wal", "dump", "--json")])
def test_log_can_be_read(data, tool):
    assert quorate(*tool, data).exit_code == 0


def test_restored_and_recovered_clusters_continue(bank, data, tmp_path, monkeypatch):
    file = tmp_path / "monday.backup"
    assert quorate("backup", data, file, *MACHINE).exit_code == 0
    assert quorate("restore", file, tmp_path / "restored", "--members", "a,b,c").exit_code == 0
    assert quorate("recover", data, tmp_path / "recovered", "--yes", *MACHINE).exit_code == 0

    for name in ("restored", "recovered"):
        with running(release(monkeypatch, DOUBLED), tmp_path / name) as (_, calls):
            assert calls.deposit(1) == 302


def test_recovery_with_an_edited_class_does_not_rewrite_history(data, tmp_path, monkeypatch):
    release(monkeypatch, DOUBLED)

    result = quorate("recover", data, tmp_path / "recovered", "--yes", *MACHINE)

    assert result.exit_code == 2
    assert "changes the result of deposit" in result.output
    assert "accept-changes" not in result.output
    assert not (tmp_path / "recovered").exists()


def test_replay_by_other_code_gets_a_warning(data, tmp_path, monkeypatch):
    warning = "is not the code of Bank that was in force"
    assert warning not in quorate("check", "app:Bank", data).stdout
    edited = release(monkeypatch, BANK.replace("+= amount", "+= abs(amount)"))

    assert quorate("recover", data, tmp_path / "recovered", "--yes", *MACHINE).exit_code == 0

    assert warning in quorate("check", "app:Bank", data).stdout
    assert balance(edited, tmp_path / "recovered") == 300


@pytest.mark.usefixtures("frequent_comparisons")
def test_directory_of_a_member_that_has_diverged_can_be_read(tmp_path, monkeypatch):
    source = BANK.replace("+= amount", "+= amount + ODD.count(self)", 1) + "\nODD = []"
    machine = release(monkeypatch, source)
    old = Config(feature_level=6)  # later, it would heal
    with below_the_minimum_level(), running(machine, tmp_path, 3, config=old) as (cluster, calls):
        odd = next(id for id in ("n1", "n2") if id != cluster.wait_for_leader())
        machine.deposit.__globals__["ODD"].append(cluster._nodes[odd].machine)
        calls.deposit(1)
        until(lambda: not cluster._nodes[odd].supervisor.running, "the verdict")

    release(monkeypatch, source.replace("ODD.count(self)", "1"))
    assert json.loads(quorate("state", tmp_path / odd, *MACHINE).stdout)["machine"]["fields"]["total"] == 2


@pytest.mark.parametrize("members", ["a", "a,b,c"])
@pytest.mark.parametrize("is_closed", [False, True], ids=["from the log", "from a snapshot"])
@pytest.mark.usefixtures("frequent_comparisons")
def test_cluster_recovered_from_a_disputed_replica_is_ready(tmp_path, monkeypatch, members, is_closed):
    source = BANK.replace("Payment(amount)", "Payment(id(self))")
    with running(release(monkeypatch, source), tmp_path / "old", 3) as (cluster, calls):
        odd = next(id for id in ("n1", "n2") if id != cluster.wait_for_leader())
        calls.deposit(1)
        until(lambda: "diverged" in why_not_ready(cluster, odd), "the verdict")
        if not is_closed:
            cluster.kill(odd)
    (tmp_path / "old" / odd / "results").unlink()  # lets another class replay the log
    fixed = release(monkeypatch, BANK)

    result = quorate("recover", tmp_path / "old" / odd, tmp_path / "new", "--yes", "--members", members, *MACHINE)

    assert result.exit_code == 0
    with running(fixed, tmp_path / "new") as (cluster, calls):
        assert calls.deposit(1) == 2
        until(lambda: not why_not_ready(cluster, "a"), "the member is ready")


def why_not_ready(cluster, id):
    return cluster._nodes[id].supervisor._actor.why_machine_not_ready()


def test_notes_do_not_contradict_a_skipped_entry(data, monkeypatch):
    disk, found = read_with_retries(data, recover)
    disk.close()
    first = next(entry for entry in found.restored.entries if b" deposit(" in entry.data)

    assert quorate("wal", "skip", data, receipt("n1", first)).exit_code == 0

    assert balance(release(monkeypatch, BANK.replace("+= amount", "+= abs(amount)")), data.parent) == 0


def test_notes_left_by_a_deleted_member_are_dropped(data, monkeypatch):
    for file in data.iterdir():
        if file.name != "results":
            file.unlink()

    assert balance(release(monkeypatch, RENAMED), data.parent) == 0


def test_users_own_file_named_results_is_kept(bank, tmp_path):
    (tmp_path / "n1").mkdir()
    (tmp_path / "n1" / "results").write_text("passed: 12")

    with pytest.raises(DirectoryInTheWay, match="results"):
        LocalCluster(1, machine=bank, directory=tmp_path)


def test_member_without_sync_forgets_its_notes_too(data, monkeypatch):
    assert balance(release(monkeypatch, RENAMED), data.parent, sync="never") == 0


def test_removed_member_leaves_no_directory(bank, tmp_path):
    with running(bank, tmp_path, 3) as (cluster, _):
        assert (tmp_path / "n3" / "results").exists()
        cluster.cluster.remove_member("n3")
    assert not (tmp_path / "n3").exists()


def test_local_cluster_refuses_to_rewrite_history_unless_that_is_accepted(data, monkeypatch):
    doubled = release(monkeypatch, DOUBLED)
    with LocalCluster(machine=doubled, directory=data.parent) as cluster:
        until(lambda: cluster.status()[0].failure, "the member stops")
        assert "the result of deposit" in str(cluster.status()[0].failure)

    assert balance(doubled, data.parent, accept_changes="results") == 600


@pytest.mark.contract("T5")
@pytest.mark.parametrize("has_snapshot", [False, True])
def test_command_that_returns_the_time_allows_a_backup_and_a_restart(monkeypatch, tmp_path, has_snapshot):
    source = BANK.replace("{self.uuid()}", "{__import__('time').perf_counter_ns()}")
    bank = release(monkeypatch, source + "\n    def __init__(self):\n        self.total = 5\n")
    if has_snapshot:
        with running(bank, tmp_path / "data") as (cluster, calls):
            cluster.put("key", "value")
            calls.deposit(0)
    data = crashed(bank, tmp_path / "data")

    assert quorate("backup", data, tmp_path / "monday.backup", *MACHINE).exit_code == 0
    assert balance(bank, data.parent) == 305


@pytest.mark.contract("T4")
@pytest.mark.parametrize("snapshot_entries", [10_000, 2], ids=["log", "snapshot"])
def test_class_with_the_name_of_the_store_is_refused_on_its_data(tmp_path, monkeypatch, snapshot_entries):
    with LocalCluster(1, directory=tmp_path, config=Config(snapshot_entries=snapshot_entries)) as cluster:
        for number in range(10):
            cluster.put(f"key {number}", "value")

    with LocalCluster(machine=named(release(monkeypatch, BANK), "KeyValue"), directory=tmp_path) as cluster:
        assert "another name" in str(until(lambda: cluster.status()[0].failure, "the member stops"))

    with LocalCluster(directory=tmp_path) as cluster:
        assert cluster.get("key 0") == b"value"
    with LocalCluster(machine=named(release(monkeypatch, BANK), "Bank"), directory=tmp_path) as cluster:
        assert cluster.get("key 0") == b"value"


def test_class_with_the_name_of_the_store_replays_its_own_log(bank, tmp_path):
    machine = named(bank, "KeyValue")
    assert balance(machine, crashed(machine, tmp_path).parent) == 300


@pytest.mark.parametrize("stops_first", [False, True])
def test_local_cluster_leaves_nothing_to_replay(bank, tmp_path, monkeypatch, stops_first):
    with running(bank, tmp_path) as (cluster, calls):
        calls.deposit(1)
        if stops_first:
            cluster.stop(0)

    assert balance(release(monkeypatch, DOUBLED), tmp_path) == 1


@pytest.mark.parametrize("accepted", ["result", ["schema"], 1])
def test_local_cluster_rejects_changes_that_it_cannot_accept(accepted):
    with pytest.raises(InvalidConfig, match="accept_changes"):
        LocalCluster(3, accept_changes=accepted)


@pytest.mark.parametrize("has_schema", [False, True])
def test_schema_above_the_entry_limit_is_reported(bank, tmp_path, monkeypatch, caplog, has_schema):
    problem = "but max_entry_bytes is 200; raise it"
    if has_schema:
        crashed(bank, tmp_path)
    edited = release(monkeypatch, BANK + "    fees: int")

    with LocalCluster(1, machine=edited, directory=tmp_path, config=Config(max_entry_bytes=200)) as cluster:
        if has_schema:  # no entry can put this code in force, so it is refused
            until(lambda: problem in str(cluster.status()[0].failure), "the refusal")
        else:
            with pytest.raises(ProposalRefused, match=problem):
                edited.on(cluster).deposit(1)

    assert problem in caplog.text
    assert balance(edited, tmp_path) == (300 if has_schema else 0)
