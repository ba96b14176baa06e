"""A backup to a file, and its restore into three data directories. The size is the number of stored keys."""

from __future__ import annotations

import shutil
import sys
from collections.abc import Callable, Iterator

import quorate
from bench.features.caller import Caller, Timer, output_of, timed
from bench.features.shop import Shop

NAMES = ("n1", "n2", "n3")


def backup(caller: Caller, size: int) -> Iterator[Timer]:
    yield timed(lambda: caller.store.cluster.backup(caller.folder / "backup", force=True))


def backup_async(caller: Caller, size: int) -> Iterator[Timer]:
    yield caller.timed(lambda: caller.store.cluster.backup(caller.folder / "backup", force=True))


def backup_command(caller: Caller, size: int) -> Iterator[Timer]:
    yield timed(lambda: output_of(caller.quorate("backup", "--force", str(caller.folder / "backup"))))


def backup_etcdctl(caller: Caller, size: int) -> Iterator[Timer]:
    yield timed(lambda: output_of(caller.etcdctl("snapshot", "save", str(caller.folder / "etcd.backup"))))


def _into_new_folder(caller: Caller, restore: Callable[[], object]) -> Timer:
    def timer() -> float:
        elapsed_s = timed(restore)()
        shutil.rmtree(caller.folder / "restored")
        return elapsed_s

    return timer


def restore(caller: Caller, size: int) -> Iterator[Timer]:
    file = caller.folder / "backup"
    caller.store.cluster.backup(file, force=True)
    members = dict.fromkeys(NAMES, "")
    yield _into_new_folder(caller, lambda: quorate.restore(file, caller.folder / "restored", members, machine=Shop))


def restore_command(caller: Caller, size: int) -> Iterator[Timer]:
    file = caller.folder / "backup"
    caller.store.cluster.backup(file, force=True)
    command = [sys.executable, "-m", "quorate", "restore", str(file), str(caller.folder / "restored")]
    options = ["--members", ",".join(NAMES), "--machine", "bench.features.shop:Shop"]
    yield _into_new_folder(caller, lambda: output_of([*command, *options]))


def restore_etcdctl(caller: Caller, size: int) -> Iterator[Timer]:
    def restore_each() -> None:
        for name in NAMES:
            output_of(caller.etcdctl("snapshot", "restore", file, f"--data-dir={caller.folder}/restored/{name}"))

    file = str(caller.folder / "etcd.backup")
    output_of(caller.etcdctl("snapshot", "save", file))
    yield _into_new_folder(caller, restore_each)
