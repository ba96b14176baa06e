"""Several backups and copies at once, in every condition of the stored snapshot (contract N12)."""

import pytest

from quorate.raft.snapshot import Snapshot
from quorate.transport_sim.faults.backups import SnapshotReader
from tests.support.drills import SEEDS
from tests.transport_sim.drills.drill import PROMPT_MS, Drill
from tests.transport_sim.drills.journal import Journal

CONDITIONS = ("healthy", "restarted", "damaged", "full")
LARGE_MIB = 20
VERIFY_MS = 500
STALLED_MS = 100_000  # by then, a copy does without a disk that stores nothing


@pytest.mark.contract("N8", "N12")
@pytest.mark.parametrize("seed", SEEDS)
def test_backups_and_copies_share_the_stored_snapshot_whenever_it_is_usable(seed):
    """Ask for the state in each condition, with and without a write since the stored snapshot."""
    with Drill(seed) as drill:
        drill.start()
        server = drill.leader
        host = server.host
        both = (False, True)
        for condition, is_backup, is_current in drill.rng.shuffle(
            [(a, b, c) for a in CONDITIONS for b in both for c in both]
        ):
            _serve(drill, is_backup=False)
            if not is_current:
                drill.write()
            entry = host.node.log.applied_index
            if condition == "restarted":
                host.crash()
                drill.start()
            elif condition == "full":
                host.disk.space.fill()
                drill.run(1)
            server.is_damaged = condition == "damaged"
            server.unreadable.clear()
            saves = int(not (is_current or is_backup or condition == "full"))
            is_from_disk = is_current or saves > 0
            expected = saves + (server.is_damaged or not is_from_disk), saves, int(server.is_damaged and is_from_disk)
            work = *_serve(drill, is_backup, entry), len(server.unreadable)
            what = f"{'backups' if is_backup else 'copies'} on a {condition} disk"
            drill.require(
                work == expected, "N12", f"{what} cause {work} captures, snapshots and warnings, not {expected}"
            )
            server.is_damaged = False
            host.disk.make_space()
            drill.run(1)
        drill.write()
        host.failing_snapshots = 1.0
        for is_backup in both * 3:
            captures, _ = _serve(drill, is_backup)
            drill.require(captures <= 2 - is_backup, "N8", f"a capture that fails is tried {captures} times")
        host.failing_snapshots = 0.0
        _serve(drill, is_backup=False)  # during the backoff
        drill.rest()


@pytest.mark.contract("N12", "O3")
@pytest.mark.parametrize("seed", SEEDS)
def test_large_snapshot_or_slow_disk_delays_neither_the_member_nor_its_backups(seed):
    """Ask for a state that takes several batches to verify, then from a disk that stalls, then during a restore."""
    with Drill(seed) as drill:
        drill.start()
        server = drill.leader
        server.ballast = [bytes(1 << 20)] * LARGE_MIB
        drill.write()
        drill.require(_serve(drill, is_backup=False) == (1, 1), "N12", "copies do not share one stored snapshot")
        drill.require(server.max_read_bytes < LARGE_MIB << 19, "O3", "one batch reads half of a large snapshot")
        server.is_damaged = True
        _serve(drill, is_backup=True)
        server.is_damaged = False
        server.chunk_ms = VERIFY_MS // 10
        work = _serve(drill, is_backup=True, within_ms=VERIFY_MS * 3 // 2)
        drill.require(work == (1, 0), "N12", "a backup waits for a slow disk")
        server.chunk_ms = 0
        server.save_ms = 2 * STALLED_MS
        drill.run(VERIFY_MS)
        drill.write()
        batches = server.batches
        _serve(drill, is_backup=False, within_ms=STALLED_MS)
        drill.require(server.batches - batches < STALLED_MS // PROMPT_MS, "O3", "a copy polls for the stored snapshot")

        host = server.host
        host.crash()
        host.restoring_us = 1000 * VERIFY_MS
        host.start()
        reader = SnapshotReader(drill.cluster, host, drill.rng)
        reader.copy(0)
        drill.expect(lambda: reader.error is not None, "N7", "refusing a copy during a restore")


@pytest.mark.contract("N11", "N12")
@pytest.mark.parametrize("seed", SEEDS)
def test_backups_that_wait_share_one_capture(seed):
    """Ask for backups while a typed machine is being captured, and finally stop the member meanwhile."""
    with Drill(seed, machine=Journal) as drill:
        drill.start()
        server = drill.leader
        host = server.host
        capture_ms = drill.rng.between(3 * PROMPT_MS, 5 * PROMPT_MS)
        for stops in False, True:
            host.snapshot_us = 1000 * capture_ms
            drill.write()
            captures = server.captures
            announced: list[Snapshot] = []
            readers = [SnapshotReader(drill.cluster, host, drill.rng) for _ in range(2)]
            for reader in readers:
                reader.back_up(announced.append)
                drill.run(PROMPT_MS)
            readers.append(SnapshotReader(drill.cluster, host, drill.rng))
            readers[-1].back_up()
            write = drill.propose()
            drill.run(PROMPT_MS // 2)
            drill.require(getattr(server.actor, "is_working", False), "N11", "a member hides that it is capturing")
            if stops:
                host.crash()
            drill.answered([write], "N11", "a write during a capture", capture_ms - PROMPT_MS)
            drill.require(all(reader.is_answered for reader in readers), "N12", "a backup outlasts the capture")
            drill.require(server.captures == captures + 1, "N12", "backups that wait do not share one capture")
            is_announced = stops or announced == [reader.snapshot for reader in readers[:2]]
            drill.require(is_announced, "N12", f"two backups that take long are announced as {announced}")


def _serve(drill: Drill, is_backup: bool, entry: int = 1 << 30, within_ms: int = PROMPT_MS) -> tuple[int, int]:
    """Have a few readers get the state, while another gives up. Return the captures and snapshots that this took."""
    server = drill.leader
    captures = server.captures
    saves = len(server.saves)
    quitter, *readers = (SnapshotReader(drill.cluster, server.host, drill.rng) for _ in range(3))
    for reader in readers:
        if is_backup:
            reader.back_up()
        else:
            reader.copy(entry)
    quitter.copy(entry)
    quitter.withdraw()
    drill.expect(lambda: all(each.is_answered for each in readers), "N12", "a backup or a copy", within_ms)
    drill.expect(lambda: all(each.is_done for each in readers), "N12", "reading a snapshot")
    for reader in readers:
        is_apt = (reader.error is not None) == bool(server.host.failing_snapshots)
        drill.require(is_apt, "N12", f"a backup or a copy ends with {reader.error!r}")
    return server.captures - captures, len(server.saves) - saves
