"""How a member's storage might continue, in ways that are too rare to wait for in a run (contract D1, D2, N2, N3)."""

from __future__ import annotations

import errno
from typing import Any

from quorate.raft.entries import CONFIGURATION, NOOP, Entry
from quorate.raft.messages import SnapshotChunk
from quorate.raft.ready import Write
from quorate.raft.snapshot import Snapshot
from quorate.raft.storage import ballot, segment
from quorate.raft.storage.disk import SYNC, perform
from quorate.raft.storage.fingerprint import EMPTY, extended
from quorate.raft.storage.log import segment_bytes_for
from quorate.raft.storage.snapshots import PART, file_name, received_part
from quorate.raft.storage.store import Store

from .closed_copy import ClosedCopy

_CONTENT = bytes(range(251)) * 4  # of a snapshot: several pieces, with the lower limits
_CHUNK_BYTES = 600
_MAX_SYNCS = 6  # of a start


def _append(copy: ClosedCopy, opened: Store, data: bytes, number: int = 1, *, sync: bool = True) -> Entry:
    entry = Entry(copy.intact.last + number, copy.intact.ballot.term, NOOP, data)
    perform(copy.files, opened.write([Write(number, None, None, (entry,))], sync)[0])
    return entry


def rot_after_a_mark(copy: ClosedCopy) -> None:
    """Once a member has been idle, closed or restarted, damage to its last entry no longer passes for a torn write."""
    ending = copy.rng.pick(("an idle period", "a shutdown", "a restart"))
    copy.premise = f"its last entry rots after {ending}"
    opened = copy.open()
    entry = _append(copy, opened, b"the last entry")
    perform(copy.files, reservations := opened.reserve())
    opened.reserved(reservations)
    if ending == "a restart":
        copy.open()
    elif ending == "a shutdown":
        perform(copy.files, opened.close())
    elif opened.wants_mark:
        opened.synced(opened.sync()[1])
        perform(copy.files, opened.mark()[0])
        copy.require(not opened.wants_mark, "D1", "keeps writing while it is idle")
    copy.files.crash(copy.rng, 0.0)
    name = max((name for name in copy.files.names() if entry.data in copy.read(name)), default="")
    copy.require(name, "D5", "has lost it already")
    copy.files.flip(name, copy.read(name).rindex(entry.data), 1)
    copy.require_refusal(name)


def fail_twice(copy: ClosedCopy) -> None:
    """What a start has read must survive a power loss, although syncs have failed in the run and the start before."""
    copy.premise = "a sync fails in a run and in the next start"
    files = copy.files
    rng = copy.rng
    entry = _append(copy, copy.open(), b"x" * rng.between(1, 1_000), sync=False)
    name = max(name for name in files.names() if name.endswith(segment.SUFFIX))
    files.fail_to_sync(name, rng)
    syncs_left = rng.between(1, _MAX_SYNCS)

    def fail(operation: tuple[Any, ...]) -> None:
        nonlocal syncs_left
        if operation[0] == SYNC:
            syncs_left -= 1
            if not syncs_left:
                files.fail_to_sync(operation[1], rng)
                raise OSError(errno.EIO, "a sync failed")

    files.before = fail
    try:
        copy.open()
    except OSError as error:
        if error.errno != errno.EIO:
            raise
        copy.open()
    else:
        copy.require(syncs_left > 0, "D2", "starts nevertheless")
    files.crash(rng, 0.0)
    found = copy.recover()
    copy.require(found.restored.entries[-1:] == (entry,), "D1", "loses an entry that it has read at a start")
    if following := [each.name for each in found.segments if each.name > name]:
        header = segment.read_header(copy.read(following[0]), following[0])
        assert header is not None
        rest = copy.read(name)[header.previous_end :]
        copy.require(not any(rest), "D1", f"leaves data after the end of {name}, which earlier releases reject")
        copy.require(header.base >= copy.intact.base, "D1", f"forgets a compaction in the header of {following[0]}")


def tear_a_vote(copy: ClosedCopy) -> None:
    """A term that a start has read from one copy of the hard state must outlive that copy."""
    copy.premise = "it crashes between the two copies of a vote, and later loses one"
    term = copy.intact.ballot.term + 1
    operations, _ = copy.open().write([Write(1, term, copy.owner, ())])
    perform(copy.files, operations[: operations.index((SYNC, ballot.FILE)) + 1])
    perform(copy.files, copy.recover().repairs)
    copy.files.flip(ballot.FILE, copy.rng.pick((0, ballot.SECTOR_BYTES)), 1)
    found, _ = ballot.read_hard_state(copy.files, copy.intact.identity.incarnation)
    copy.require((found.term, found.vote) == (term, copy.owner), "E1", f"goes back to {found!r}")


def lose_power_before_the_interval(copy: ClosedCopy) -> None:
    """Under the policy `interval`, every write but that of new commands is still durable at once."""
    last = copy.intact.last
    term = copy.intact.ballot.term
    writes = (
        Write(1, None, None, (Entry(last + 1, term, CONFIGURATION, b"members"),)),
        Write(1, None, None, (Entry(last, term, NOOP, b"replaced"),)),
        Write(1, None, None, (), cluster=copy.intact.ballot.cluster // 2 + 1),
    )
    write = copy.rng.pick(writes)
    copy.premise = f"the power fails after {write!r}"
    perform(copy.files, copy.open().write([write], sync=False)[0])
    copy.files.crash(copy.rng, 0.0)
    found = copy.recover().restored
    is_kept = found.entries[-1:] == write.entries if write.entries else found.cluster == write.cluster
    copy.require(is_kept, "D6", "loses that write")


def use_all_space(copy: ClosedCopy) -> None:
    """On a full disk, everything that the storage has promised to accept must fit, also after its limits change."""
    copy.premise = "its disk fills up"
    largest_bytes = copy.rng.pick((0, 0, 0, 20_000))
    if largest_bytes:
        copy.segment_bytes = segment_bytes_for(largest_bytes)
    opened = copy.open()
    perform(copy.files, reservations := opened.reserve())
    opened.reserved(reservations)
    copy.require(not (opened.is_short or opened.reserve()), "D2", "keeps reserving space")
    copy.files.capacity = copy.files.used
    data = bytes(largest_bytes or copy.segment_bytes // copy.rng.between(8, 40))
    size_bytes = Entry(1, 1, NOOP, data).size_bytes
    promised_bytes = opened.limit_bytes
    count = 0
    try:
        while (count + 1) * size_bytes <= max(promised_bytes, opened.limit_bytes):
            count += 1
            _append(copy, opened, data, count)
    except OSError as error:
        raise copy.violation("D2", f"cannot write an entry for which it has promised space: {error}") from error
    copy.require(count, "D2", f"has reserved no space for an entry of {size_bytes} bytes")


def _chunks(snapshot: Snapshot, offset: int = 0, content: bytes = _CONTENT) -> list[SnapshotChunk]:
    fingerprint = extended(EMPTY, _CONTENT)
    spans = [(at, at + _CHUNK_BYTES) for at in range(offset, len(content), _CHUNK_BYTES)]
    return [
        SnapshotChunk("leader", snapshot.term, snapshot, fingerprint, at, content[at:end], end >= len(content))
        for at, end in spans
    ]


def _later_snapshots(copy: ClosedCopy) -> list[Snapshot]:
    """Return two snapshots beyond all that the directory knows; none if it has no snapshot to take the members from."""
    restored = copy.intact.restored
    if restored.snapshot is None:
        return []
    index = max(copy.intact.last, restored.download.snapshot.index if restored.download else 0)
    return [Snapshot(index + ahead, restored.term, 0, restored.snapshot.configuration) for ahead in (1, 2)]


def lose_the_newest_snapshot(copy: ClosedCopy) -> None:
    """After a compaction, the previous snapshot and the log can still stand in for the newest one."""
    if (known := copy.intact.restored.snapshot) is None:
        return
    copy.premise = "its newest snapshot rots"
    opened = copy.open()
    for number in (1, 2):
        entry = _append(copy, opened, bytes(copy.segment_bytes // 2), number)
        snapshot = Snapshot(entry.index, entry.term, 0, known.configuration)
        perform(copy.files, opened.begin_snapshot(snapshot) + opened.add_to_snapshot(_CONTENT))
        perform(copy.files, opened.finish_snapshot())
        perform(copy.files, opened.write([Write(number, None, None, (), (entry.index, entry.term))], sync=False)[0])
    copy.files.crash(copy.rng, 0.0)
    name = file_name(entry.index, entry.term)
    copy.files.flip(name, copy.files.size(name) - copy.rng.pick((1, len(_CONTENT))), 1)
    found = copy.recover().restored
    copy.require((found.base[0], found.entries) == (entry.index - 1, (entry,)), "D1", "does not use the previous one")


def race_snapshots(copy: ClosedCopy) -> None:
    """Of a snapshot that is saved and one that is received meanwhile, the newer one stays, unless it is corrupt."""
    if not (later := _later_snapshots(copy)):
        return
    saved, sent = copy.rng.shuffle(later)
    is_corrupt = copy.rng.happens(0.3)
    copy.premise = f"it saves snapshot {saved.index} while it receives {sent.index}"
    opened = copy.open()
    perform(copy.files, opened.begin_snapshot(saved) + opened.add_to_snapshot(_CONTENT))
    for chunk in _chunks(sent, content=_CONTENT[::-1] if is_corrupt else _CONTENT):
        perform(copy.files, opened.receive_chunk(chunk))
    fits, operations = opened.check_received()
    perform(copy.files, operations)
    copy.require(fits != is_corrupt, "N2", "misjudges whether the download is intact")
    newest = sent if fits and sent.index > saved.index else saved
    if newest is sent:
        perform(copy.files, opened.write([Write(1, None, None, (), install=sent)])[0])
    perform(copy.files, opened.finish_snapshot())
    _require_snapshot(copy, opened, newest)


def resume_a_download(copy: ClosedCopy) -> None:
    """A download resumes after a restart, from what is intact, whatever earlier downloads have left behind."""
    if not (later := _later_snapshots(copy)):
        return
    files = copy.files
    rng = copy.rng
    trouble = rng.pick(("a shutdown", "a failed sync", "an eviction", "rot", "a full disk"))
    copy.premise = f"{trouble} interrupts a download"
    opened = copy.open()
    abandoned, sent = (_chunks(snapshot)[0] for snapshot in later)
    perform(files, opened.receive_chunk(abandoned))
    old_part = received_part(abandoned.snapshot, abandoned.fingerprint)
    leftover = copy.read(old_part)
    if rng.happens(0.5):  # it has run out of space
        files.delete(old_part)
        opened.received_is_gone()
    perform(files, opened.receive_chunk(sent))
    part = received_part(sent.snapshot, sent.fingerprint)
    if trouble == "a shutdown":
        perform(files, opened.close())
    elif trouble == "a failed sync":
        files.fail_to_sync(part, rng)
    elif trouble == "an eviction":  # from the page cache, just after recovery has read the file
        content = copy.read(part)
        files.replace(part, content[: rng.between(0, len(content))])
        files.write(part, 0, content)
        files.fail_to_sync(part, rng)
        files.before = lambda _: files.drop_cache(part, 0.0) if part in files.names() else None
    elif trouble == "rot":
        files.sync(part)
        files.flip(part, rng.between(0, files.size(part) - 1), 1)
    else:
        perform(files, opened.reserve())
        files.capacity = 0
    if trouble in ("a shutdown", "a failed sync"):
        copy.put(old_part, leftover)
        copy.put(received_part(sent.snapshot, sent.fingerprint + 1), leftover)
    opened = copy.open()
    files.capacity = None
    files.before = lambda _: None
    files.crash(rng, 0.0)  # what it has kept must be durable
    kept = opened.restored.download
    if files.has_small_limits and trouble in ("a shutdown", "a failed sync"):
        copy.require(kept and kept.is_of(sent.snapshot, sent.fingerprint), "N2", f"resumes {kept!r}")
    for chunk in _chunks(sent.snapshot, kept.size_bytes if kept else 0):
        perform(files, opened.receive_chunk(chunk))
    perform(files, opened.write([Write(1, None, None, (), install=sent.snapshot)])[0])
    _require_snapshot(copy, opened, sent.snapshot)


def _require_snapshot(copy: ClosedCopy, opened: Store, snapshot: Snapshot) -> None:
    """Check that a snapshot is durable and reads back as a backup would read it, and that no part is left."""
    parts = [name for name in copy.files.names() if name.endswith(PART)]
    copy.require(not parts, "N1", f"does not delete {parts}")
    copy.files.crash(copy.rng, 0.0)
    file = opened.find_snapshot(snapshot)
    if file is None:
        raise copy.violation("N3", f"loses snapshot {snapshot.index}")
    progress: list[tuple[int, int]] = []
    content = b"".join(file.counted(lambda done, total: progress.append((done, total))))
    copy.require(content == _CONTENT, "N3", f"has another content in snapshot {snapshot.index}")
    copy.require(progress[-1:] == [(len(content), len(content))], "D7", f"reports the progress {progress} of a backup")


SEQUELS = (
    rot_after_a_mark,
    fail_twice,
    fail_twice,  # twice, for its many variants
    tear_a_vote,
    lose_power_before_the_interval,
    use_all_space,
    lose_the_newest_snapshot,
    race_snapshots,
    resume_a_download,
)
