"""The events in a cluster's life. Each phase causes one, and fails unless it has really happened."""

from __future__ import annotations

import shutil
import time

from quorate import verify_backup
from quorate.cli.bench.run import BenchmarkFailed

from .fleet import NAMES, Fleet, Status

WORKERS = 8
MIN_RECORD_BYTES = 80  # the strings of an order and its key


def fill(fleet: Fleet) -> None:
    with fleet.measuring("fill"):
        fleet.replicas[fleet.leader()].ask("fill", fleet.size.records)
    _check_records(fleet)


def snapshots(fleet: Fleet) -> None:
    """Have all members take a snapshot at once, which is harder on them than their usual slots."""
    with fleet.measuring("snapshots"):
        goals = {name: each.ask("snapshot") for name, each in fleet.replicas.items()}
        fleet.wait_for("snapshots", lambda found: all(found[name]["snapshot_index"] >= goals[name] for name in NAMES))


def comparison(fleet: Fleet) -> None:
    def agree(statuses: dict[str, Status]) -> bool:
        (at_index, digest), *others = {(each["digest_index"], each["digest"]) for each in statuses.values()}
        return not others and digest is not None and at_index >= index

    with fleet.measuring("comparison"):
        index = fleet.replicas[fleet.leader()].ask("compare")
        fleet.wait_for("three equal digests", agree)


def backup(fleet: Fleet) -> None:
    file = fleet.folder / "shop.backup"
    with fleet.measuring("backup"):
        fleet.replicas[fleet.leader()].ask("backup", str(file))
        _check(verify_backup(file).size_bytes >= MIN_RECORD_BYTES * fleet.size.records, "the backup lacks records")


def workers(fleet: Fleet) -> None:
    """Start workers at the leader, which all make their first local read at once."""
    with fleet.measuring("workers"):
        leader = fleet.leader()
        processes = [fleet.new_worker(leader) for _ in range(WORKERS)]
        for worker in processes:
            worker.ask("start")
        for worker in processes:
            worker.send("read")
        answers = [worker.receive() for worker in processes]
        for worker in processes:
            worker.kill()
    _check(all(count == fleet.size.records for count, _ in answers), "a worker lacks records")
    fleet.life.failed_reads = sum(failures for _, failures in answers)


def restart(fleet: Fleet) -> None:
    with fleet.measuring("restart"):
        name = fleet.leader()
        fleet.stop(name)
        began_s = time.monotonic()
        fleet.start(name)
        fleet.wait_until_ready(name)
        fleet.life.ready_s = time.monotonic() - began_s
    _check_records(fleet)


def replacement(fleet: Fleet) -> None:
    """Kill a follower, and start it with an empty directory."""
    with fleet.measuring("replacement") as phase:
        name = min(set(NAMES) - {fleet.leader()})
        fleet.kill(name)
        shutil.rmtree(fleet.folder / name)
        fleet.start(name)
        fleet.wait_until_ready(name)
        fleet.wait_for_each(f"{name} to vote", lambda each: name in each["voters"])
    _check(phase.counts["SnapshotInstalled"] > 0, "the new replica has received no snapshot")
    _check_records(fleet)


def deploy(fleet: Fleet) -> None:
    """Roll out the next release, to the leader first. The second replica makes a majority, and so causes the switch."""
    with fleet.measuring("deploy", settles=False):
        first = fleet.leader()
        second, third = sorted(set(NAMES) - {first})
        fleet.stop(first)
        fleet.start(first, release=2)
        fleet.wait_until_ready(first)
        fleet.stop(second)
        fleet.wait_for_each("the old code to answer", lambda each: each["answered_by"] == 1)
    with fleet.measuring("switch"):
        fleet.start(second, release=2)
        fleet.wait_for_each("the new code to answer", lambda each: each["answered_by"] == 2)
    with fleet.measuring("last replica"):
        fleet.stop(third)
        fleet.start(third, release=2)
        fleet.wait_until_ready(third)
        fleet.wait_for_each("the end of the rollout", _has_one_release)
    _check_records(fleet)


IN_ORDER = {
    each.__name__: each for each in (fill, snapshots, comparison, backup, workers, restart, replacement, deploy)
}


def _has_one_release(status: Status) -> bool:
    release = status["release"]
    return release["code"] == release["own_code"] and not release["others"] and not release["provisional"]


def _check_records(fleet: Fleet) -> None:
    for name, replica in fleet.replicas.items():
        _check(replica.ask("count") == fleet.size.records, f"{name} lacks records")


def _check(condition: bool, problem: str) -> None:
    if not condition:
        raise BenchmarkFailed(problem)
