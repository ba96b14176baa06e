"""A data directory starts again in place: empty, from its own data, or from a backup."""

import os
import shutil
from contextlib import closing
from itertools import count
from pathlib import Path

import gevent
import pytest

from quorate import KeyValue, LocalCluster
from quorate.actors.runtime.loop import run
from quorate.actors.storage import ownership
from quorate.actors.storage.backup_file import opened_backup
from quorate.actors.storage.member_backup import backup_directory, stored_by
from quorate.actors.storage.real_disk import RENEWAL, DirectoryInUse, RealDisk
from quorate.member.settings import settings_from
from quorate.raft.members.recovery import CONTINUATION_SKIPPED, SKIPPED
from quorate.raft.storage.errors import StorageError
from quorate.runtime.ports import RenewalFailed, Source
from quorate.runtime.system import DataDirectory
from quorate.runtime.this_host import member_name
from tests.storage import banks
from tests.storage.backups import run as command
from tests.support.daemons import Pages, free_ports
from tests.support.local_clusters import level
from tests.support.waiting import T, until

ADDRESS = "127.0.0.1:7001"
CHUNK_BYTES = 100
# What a daemon has left in its bucket, at its second stop: the key "key" has the value "value".
COMPLETE = Path(__file__).parents[1] / "golden" / "level_8" / "complete.backup"


class Crash(BaseException):
    pass


@pytest.fixture(scope="module")
def stopped(tmp_path_factory):
    """A stopped cluster with a witness, whose key has changed since its backup."""
    folder = tmp_path_factory.mktemp("stopped")
    with LocalCluster(3, witnesses=1, directory=folder) as cluster:
        cluster.put("key", "backed up", timeout=T)
        cluster.cluster.backup(folder / "cluster.backup", T)
        cluster.put("key", "latest", timeout=T)
        until(lambda: level(cluster))
    for name in ("n1", "n3"):
        for unused in ("spare", "ballast"):  # they only make copies slow
            (folder / name / unused).unlink(missing_ok=True)
        for file in ("charter", "joining", "origin", "the user's"):
            (folder / name / file).write_text(file)
    return folder


def directory_at(path, machine=None, **settings):
    keywords = {"name": path.name, "data_dir": path, "peers": {path.name: ADDRESS}, **settings}
    return DataDirectory(settings_from(machine, keywords, environment={}))


def receive(directory, file):
    data = file.read_bytes()
    for offset in range(0, len(data), CHUNK_BYTES):
        run(directory.receive_backup(offset, data[offset : offset + CHUNK_BYTES]))


def prepared(stopped, folder, source, name="n1", **settings):
    """Return a copy of a member's directory, its path, and its incarnation."""
    path = shutil.copytree(stopped / name, folder / name)
    directory = directory_at(path, **settings)
    if source is Source.BACKUP:
        receive(directory, stopped / "cluster.backup")
    return directory, path, directory.identity().incarnation


def names(folder):
    return {path.name for path in folder.iterdir()}


def check_renewed(stopped, path, incarnation, source):
    replaced = path / f"replaced-{incarnation:016x}"
    staying = {"lock", "charter", "the user's"}
    assert names(replaced) == names(stopped / "n1") - staying
    assert all(file.read_bytes() == (stopped / "n1" / file.name).read_bytes() for file in replaced.iterdir())
    assert (path / "charter").read_text() == "charter"
    assert not names(path) & {RENEWAL, "joining", "origin"}
    if source is Source.NOTHING:
        assert names(path) == {*staying, replaced.name}
    else:
        node, stored = stored_by(path)
        assert (node, stored.configuration.voters, stored.configuration.addresses) == ("n1", ("n1",), {"n1": ADDRESS})
        assert stored.index > SKIPPED
        assert ownership.identity_of(path).incarnation != incarnation


@pytest.mark.parametrize(("source", "value"), [(Source.SURVIVOR, b"latest"), (Source.BACKUP, b"backed up")])
def test_member_continues_alone_with_numbers_that_skip_ahead(stopped, tmp_path, source, value, caplog):
    directory, path, incarnation = prepared(stopped, tmp_path, source)
    directory.renew(incarnation, source, ADDRESS, 0)
    check_renewed(stopped, path, incarnation, source)
    assert any(f"{path / 'replaced-'}" in line and "delete" in line for line in caplog.messages)
    assert command("wal", "verify", path).exit_code == 0

    before = banks.contents(path)
    directory.renew(incarnation, source, ADDRESS, 0)
    assert banks.contents(path) == before

    with LocalCluster(directory=tmp_path) as cluster:
        assert cluster.get("key", timeout=T) == value
        assert cluster.txn().put("other", "value").commit(T).revision > SKIPPED
        assert cluster.grant(10, timeout=T).id > SKIPPED


@pytest.mark.contract("M28")
def test_member_continues_from_a_complete_backup_with_its_root_and_its_content(stopped, tmp_path):
    directory, path, incarnation = prepared(stopped, tmp_path, Source.COMPLETE_BACKUP)
    receive(directory, COMPLETE)

    directory.renew(incarnation, Source.COMPLETE_BACKUP, ADDRESS, 42)

    backup_directory(path, tmp_path / "continued.backup", None)
    with opened_backup(COMPLETE) as old, opened_backup(tmp_path / "continued.backup") as new:
        before, after = old.snapshot.configuration, new.snapshot.configuration
        assert (after.cluster, after.root, after.addresses) == (42, before.root, {"n1": ADDRESS})
        assert after.stop_index == new.snapshot.index == old.snapshot.index + CONTINUATION_SKIPPED
        assert (new.snapshot.stamp_ms, new.fingerprint) == (old.snapshot.stamp_ms, old.fingerprint)


@pytest.mark.contract("M28")
def test_backup_without_a_stop_is_not_continued(stopped, tmp_path):
    directory, path, incarnation = prepared(stopped, tmp_path, Source.BACKUP)

    with pytest.raises(RenewalFailed, match="stopped cluster"):
        directory.renew(incarnation, Source.COMPLETE_BACKUP, ADDRESS, 42)
    assert ownership.identity_of(path).incarnation == incarnation


def test_restore_of_a_complete_backup_is_not_stopped(stopped, tmp_path):
    directory, _, incarnation = prepared(stopped, tmp_path, Source.NOTHING)
    receive(directory, COMPLETE)

    directory.renew(incarnation, Source.BACKUP, ADDRESS, 0)

    with LocalCluster(directory=tmp_path) as cluster:
        assert cluster.get("key", timeout=T) == b"value"


def test_emptied_directory_takes_a_new_member_and_keeps_the_charter(stopped, tmp_path):
    directory, path, incarnation = prepared(stopped, tmp_path, Source.NOTHING)
    directory.renew(incarnation, Source.NOTHING, ADDRESS, 0)
    check_renewed(stopped, path, incarnation, Source.NOTHING)
    (path / "the user's").unlink()
    kept = names(path)

    assert directory.identity() is None
    disk = directory.disk(None, False, None)
    assert not disk.load().entries
    disk.release()
    assert kept < names(path)

    directory.renew(directory.identity().incarnation, Source.NOTHING, ADDRESS, 0)
    assert names(path) == kept, "a member that has stored nothing leaves no folder"
    ownership.clear(path)
    assert names(path) == {f"replaced-{incarnation:016x}"}


def test_learner_can_be_the_survivor(tmp_path):
    with LocalCluster(1, directory=tmp_path / "old") as cluster:
        cluster.cluster.add_member("n2", learner=True, timeout=T)
        cluster.put("key", "value", timeout=T)
        until(lambda: level(cluster))
    path = shutil.copytree(tmp_path / "old" / "n2", tmp_path / "new" / "n2")
    assert stored_by(path)[1].configuration.learners == ("n2",)
    directory = directory_at(path)
    directory.renew(directory.identity().incarnation, Source.SURVIVOR, ADDRESS, 0)
    with LocalCluster(directory=path.parent) as cluster:
        assert cluster.get("key", timeout=T) == b"value"


def test_typed_machine_is_restored_while_the_loop_runs(tmp_path, monkeypatch):
    bank = banks.release(monkeypatch, banks.BANK)
    path = banks.crashed(bank, tmp_path)
    directory = directory_at(path, bank)
    others = [gevent.spawn(lambda: None)]
    directory.renew(directory.identity().incarnation, Source.SURVIVOR, ADDRESS, 0)
    assert others[0].dead
    with banks.running(bank, tmp_path) as (_, calls):
        assert calls.deposit(1) == 301


@pytest.mark.system
def test_member_stays_alive_for_its_platform_while_it_restores(stopped, tmp_path):
    pages = Pages()
    pages.http = f"127.0.0.1:{free_ports(1)[0]}"
    codes = set()

    class Probed(KeyValue):
        name = KeyValue.name

        def restore(self, chunks):
            codes.add((pages.ask("/livez")[0], pages.ask("/readyz")[0]))
            super().restore(chunks)

    directory, _, incarnation = prepared(stopped, tmp_path, Source.BACKUP, machine=Probed, http=pages.http)
    directory.renew(incarnation, Source.BACKUP, ADDRESS, 0)
    assert codes == {(200, 503)}
    assert pages.ask("/livez")[0] == 0


def refuses(directory, path, source, reason):
    before = banks.contents(path), names(path)
    with pytest.raises(RenewalFailed, match=reason):
        directory.renew(directory.identity().incarnation, source, ADDRESS, 0)
    assert (banks.contents(path), names(path)) == before


@pytest.mark.parametrize(
    ("edit", "reason"),
    [
        (lambda source: source.replace("total: int", "total: str"), "total"),
        (lambda source: source.replace("class Bank(", "class Shop(") + "Bank = Shop", "Bank"),
        (lambda source: "from quorate import KeyValue as Bank", "Bank"),
    ],
    ids=["other field", "other class", "store"],
)
def test_backup_that_the_machine_cannot_start_from_changes_nothing(stopped, tmp_path, monkeypatch, edit, reason):
    bank = banks.release(monkeypatch, banks.BANK)
    backup_directory(banks.crashed(bank, tmp_path / "bank"), tmp_path / "bank.backup", bank)
    other = banks.release(monkeypatch, edit(banks.BANK))
    directory, path, _ = prepared(stopped, tmp_path, Source.NOTHING, machine=other)
    receive(directory, tmp_path / "bank.backup")
    refuses(directory, path, Source.BACKUP, reason)


def test_missing_or_incomplete_backup_changes_nothing(stopped, tmp_path):
    directory, path, incarnation = prepared(stopped, tmp_path, Source.NOTHING)
    refuses(directory, path, Source.BACKUP, "received.backup")
    receive(directory, stopped / "cluster.backup")
    run(directory.receive_backup(CHUNK_BYTES, b""))
    refuses(directory, path, Source.BACKUP, "damaged")
    receive(directory, stopped / "cluster.backup")
    directory.renew(incarnation, Source.BACKUP, ADDRESS, 0)
    check_renewed(stopped, path, incarnation, Source.BACKUP)


@pytest.mark.parametrize(("name", "settings", "reason"), [("n3", {}, "witness"), ("n1", {"sync": "never"}, "sync")])
def test_member_that_would_not_keep_the_state_refuses_it(stopped, tmp_path, name, settings, reason):
    directory, path, _ = prepared(stopped, tmp_path, Source.BACKUP, name, **settings)
    refuses(directory, path, Source.BACKUP, reason)


def test_directory_of_a_running_member_is_left_alone(stopped, tmp_path):
    directory, path, incarnation = prepared(stopped, tmp_path, Source.NOTHING)
    with closing(RealDisk(path)), pytest.raises(DirectoryInUse):
        directory.renew(incarnation, Source.NOTHING, ADDRESS, 0)
    assert names(path) == names(stopped / "n1")


def crashes(monkeypatch, step, work):
    """Run `work`, in which no change to a directory succeeds from this one on; return whether it got that far."""
    steps = count()

    def failing(original):
        def change(*arguments, **keywords):
            if next(steps) >= step:
                raise Crash
            return original(*arguments, **keywords)

        return change

    with monkeypatch.context() as patch:
        for name in ("mkdir", "rename", "replace", "unlink", "rmdir", "fsync"):
            patch.setattr(os, name, failing(getattr(os, name)))
        try:
            work()
        except Crash:
            return True
    return False


def check_is_not_misread(stopped, directory, path, incarnation):
    """While a directory has its old identity, it is read as it was, or not at all."""
    identity = ownership.identity_of(path)
    if identity is None or identity.incarnation != incarnation:
        return
    assert member_name(path) == "n1"
    if names(stopped / "n1") <= names(path) and not list((path / RENEWAL).glob("*.moving-*")):
        assert stored_by(path)[1].index == stored_by(stopped / "n1")[1].index
        return
    disk = directory.disk(None, False, None)
    for read in (disk.preload, disk.load, lambda: backup_directory(path, path.parent / "file", KeyValue)):
        with pytest.raises(StorageError, match="has not finished replacing its data"):
            read()
    disk.release()
    verified = command("wal", "verify", path)
    assert (verified.exit_code, "has not finished replacing its data" in verified.stderr) == (2, True)


@pytest.mark.long
@pytest.mark.parametrize(
    "source",
    [Source.BACKUP, *(pytest.param(each, marks=pytest.mark.extended) for each in (Source.NOTHING, Source.SURVIVOR))],
)
def test_second_call_completes_what_a_crash_at_any_step_has_interrupted(stopped, tmp_path, monkeypatch, source):
    for step in count():
        directory, path, incarnation = prepared(stopped, tmp_path, source)

        def renew(directory=directory, incarnation=incarnation):
            directory.renew(incarnation, source, ADDRESS, 0)

        has_crashed = crashes(monkeypatch, step, renew)
        check_is_not_misread(stopped, directory, path, incarnation)
        renew()
        check_renewed(stopped, path, incarnation, source)
        shutil.rmtree(path)
        if not has_crashed:
            break
    assert step > 20
