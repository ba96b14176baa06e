"""What disks, operators and other programs do to a data directory (contract D1, D3, A1, A6).

Recovery must lose nothing, or else refuse to start and say which file is at fault.
"""

from __future__ import annotations

import struct

from quorate.raft.entries import NOOP, Entry
from quorate.raft.storage import ballot, closing, identity, segment, snapshots
from quorate.raft.storage.codec import seal
from quorate.raft.storage.disk import perform, replacement
from quorate.raft.storage.errors import DamagedStorage, NewerFormat, StorageError, WrongOwner
from quorate.raft.storage.files import is_ours

from .closed_copy import ClosedCopy
from .exemptions import Exemption
from .faulty_disk import FaultyDisk

_PREAMBLE_BYTES = 16  # damage to a file's version or header size shows in the checksum that follows
_HUGE_BYTES = 1 << 40


def damage_a_file(copy: ClosedCopy) -> None:
    """Corrupt a byte of a file, truncate it or delete it, or repeat a snapshot within its file."""
    files = copy.files
    intact = copy.intact
    rng = copy.rng
    segments = copy.segments
    names = [name for name in files.names() if files.size(name)]
    name = rng.pick(rng.pick(([ballot.FILE, identity.FILE], segments, intact.snapshots or segments, names)))
    content = copy.read(name)
    used = len(content.rstrip(b"\0")) or 1
    near = rng.between(0, min(rng.pick((_PREAMBLE_BYTES, segment.HEADER_BYTES, used)), used) - 1)
    at = rng.pick((near, near, used - 1 - near))
    # A log that has lost its end looks like a shorter log.
    is_end = name in segments[-1:] + [each.name for each in intact.segments if each.highest >= intact.last]
    kinds = "corrupt", "repeated" if name in intact.snapshots else "corrupt", "truncated", "missing"
    kind = "corrupt" if is_end else rng.pick(kinds)
    copy.premise = f"{name} is {kind} at offset {at}"
    if kind == "corrupt":
        files.flip(name, at, rng.between(1, 255))
    elif kind == "truncated":
        files.replace(name, content[:at])
    elif kind == "repeated":
        files.replace(name, 2 * content)
        at = files.size(name)  # only its end can show that
    else:
        files.delete(name)
    if name in segments and segments[0] in files.names():  # or else the log looks compacted
        copy.require_honest_listing(may_refuse=True)
    try:
        found = copy.recover()
    except StorageError as error:
        # The neighbours of a missing segment or snapshot do not tell its exact name.
        is_located = (name.rpartition(".")[2] if kind == "missing" else name) in str(error)
        if isinstance(error, DamagedStorage) and kind != "missing":
            is_located &= error.file == name and error.offset <= max(at, _PREAMBLE_BYTES)
            is_located &= "is missing" not in error.reason
        is_redundant = name in intact.snapshots[:-1] or (name, kind) == (ballot.FILE, "corrupt")
        is_justified = error.version > error.known if isinstance(error, NewerFormat) else not is_redundant
        copy.require(is_located and is_justified, "D1", f"fails with: {error}")
        return
    is_in_ballot = name == ballot.FILE and at % ballot.SECTOR_BYTES < len(intact.ballot.encode(0))
    is_in_header = name in segments and kind != "missing" and at < segment.HEADER_BYTES
    is_noticed = bool(found.repairs) if is_in_ballot else not (name == identity.FILE or is_in_header)
    if name in intact.snapshots[-1:] and kind != "missing":
        is_noticed = name in [error.file for error in found.passed_over] and name not in found.snapshots
    copy.require(is_noticed, "D1", "does not notice")
    copy.require_whole(found)


def delete_segments(copy: ClosedCopy) -> None:
    """Delete the whole log, its middle or its end."""
    choices = [copy.segments, copy.segments[1:-1]]
    if not Exemption.END_OF_LOG.covers(not copy.intact.was_closed):  # only its marker shows where the log ended
        choices.append(copy.segments[-1:])
    lost = copy.rng.pick(choices) or copy.segments
    copy.premise = f"{lost} are deleted"
    for name in lost:
        copy.files.delete(name)
    copy.require_refusal(segment.SUFFIX if lost == copy.segments else lost[0], "is missing")
    if lost != copy.segments[-1:]:
        copy.require_honest_listing(may_refuse=True)


def misplace_a_file(copy: ClosedCopy) -> None:
    """Overwrite a file with an intact one from another directory, time or position."""
    owner = copy.intact.identity
    names = [ballot.FILE, *copy.segments[:-1]]  # a foreign newest segment looks like one that was never begun
    name = copy.rng.pick(names)
    copy.premise = f"{name} is overwritten with a file from elsewhere"
    is_foreign = copy.rng.happens(0.5)
    header = segment.read_header(copy.read(name), name)
    if header is not None:
        if is_foreign:
            header.incarnation ^= 1
        else:
            header.number += 1
        copy.files.write(name, 0, header.encode())
    elif is_foreign:
        perform(copy.files, copy.intact.ballot.writing(owner.incarnation ^ 1))
    else:
        perform(copy.files, ballot.HardState(1, 0, None, 0).writing(owner.incarnation))
    copy.require_refusal(name)
    if header is not None:
        copy.require_honest_listing(may_refuse=True)


def forge_a_header(copy: ClosedCopy) -> None:
    """Give a header a valid checksum, but a later version or too few bytes."""
    rng = copy.rng
    name = rng.pick([ballot.FILE, identity.FILE, rng.pick(copy.segments), *copy.intact.snapshots[-1:]])
    content = copy.read(name)
    frame = "<8sIH" if name == ballot.FILE else "<8sII" if name in copy.intact.snapshots else "<8sI"
    magic, version, *sizes = struct.unpack_from(frame, content)
    begin = struct.calcsize(frame)
    end = begin + sizes[0] if sizes else len(content) - len(copy.intact.identity.first)
    body = content[begin + segment.CHECKSUM_BYTES : segment.HEADER_BYTES if name in copy.segments else end]
    is_newer = name in copy.segments or rng.happens(0.2)
    if is_newer:
        version += 1
    else:
        body = body[: -rng.between(1, rng.pick((4, len(body))))]
    copy.premise = f"{name} is a header of version {version} with {len(body)} bytes"
    sealed = seal(body, version)
    copy.put(name, struct.pack(frame, magic, version, *[len(sealed) for _ in sizes]) + sealed)
    if is_newer:
        error = copy.require_refusal(name, "upgrade")
        is_exact = isinstance(error, NewerFormat) and (error.file, error.version) == (name, version)
        copy.require(is_exact, "D1", f"fails with: {error}")
    elif name in copy.intact.snapshots:
        try:
            copy.require_whole(copy.recover())
        except DamagedStorage as error:
            copy.require(error.file == name, "A6", f"fails with: {error}")
    else:
        copy.require_refusal(name, "damaged")


def leave_a_batch(copy: ClosedCopy) -> None:
    """Put a batch with valid checksums after the log's end, as if a torn tail of an earlier run had come back."""
    intact = copy.intact
    end, size, chain = intact.end
    flaw = copy.rng.pick(("age", "chain", "count", "size", "index"))
    copy.premise = f"a batch with a wrong {flaw} follows the log"
    index = copy.rng.pick((intact.last + 2, intact.base[0])) if flaw == "index" else intact.last + 1
    parts: list[bytes] = []
    segment.encode_entries([Entry(index, intact.ballot.term, NOOP, b"stale")], chain, parts)
    records = b"".join(parts)
    header = segment.encode_batch(
        segment.place(intact.identity.incarnation, intact.segments[-1].number, end),
        size=len(records) + (copy.rng.pick((1, size)) if flaw == "size" else 0),
        count=2 if flaw == "count" else 1,
        synced=0 if flaw == "age" else end,
        chain=chain ^ 1 if flaw == "chain" else chain,
    )
    name = copy.segments[-1]
    copy.files.write(name, end, header + records)
    if flaw == "index":
        copy.require_refusal(name, f"entry {index} ", f"entry {intact.last}")
        return
    found = copy.recover()
    copy.require_whole(found)
    is_reported = found.torn_tail == (name, end, len(header + records)) and not found.was_closed
    copy.require(is_reported, "D1", f"reports the torn tail {found.torn_tail}")


def leave_a_segment(copy: ClosedCopy) -> None:
    """Add an empty segment, which an earlier run began before a crash."""
    intact = copy.intact
    number = intact.segments[-1].number + 1
    name = segment.file_name(number)
    copy.premise = f"{name} is left over"
    stale = segment.SegmentHeader(number, intact.identity.incarnation, segment.HEADER_BYTES, intact.end[2], intact.base)
    copy.put(name, copy.rng.pick((b"", stale.encode())) + bytes(copy.segment_bytes))
    copy.require_honest_listing(may_refuse=False)
    found = copy.recover()
    copy.require_whole(found)
    perform(copy.files, found.repairs)
    copy.require(name not in copy.files.names(), "D1", "does not delete it")


def add_foreign_files(copy: ClosedCopy) -> None:
    """Store other files in the directory, whose names resemble those of the storage."""
    copy.premise = "its directory holds other files"
    snapshot = snapshots.file_name(copy.intact.last + 1, 1)
    models = (copy.segments[-1], snapshot, snapshot.replace(snapshots.SUFFIX, f"-{1:016x}{snapshots.PART}"))
    names = [name for model in models for name in (f"1{model}", f"x{model[1:]}", f"{model[:-1]}x")]
    for name in names:
        perform(copy.files, replacement(name, b"foreign"))
    copy.files.crash(copy.rng, 0.0)
    copy.require_whole(copy.open().recovered)
    for name in names:
        is_kept = name in copy.files.names() and copy.read(name) == b"foreign"
        copy.require(is_kept and not is_ours(name), "A1", f"takes {name} for its own")


def open_as_another(copy: ClosedCopy) -> None:
    """Claim the directory under another id, or as another kind of member."""
    is_witness = copy.intact.restored.is_witness
    owner = copy.intact.identity.node
    for asked in ((owner, is_witness), (owner, not is_witness), ("a stranger", is_witness)):
        copy.premise = f"its directory is opened for {asked}"
        is_owner = asked == (owner, is_witness)
        try:
            copy.intact.identity.check(*asked)
        except WrongOwner as error:
            names_both = owner in error.owner and asked[0] in error.asked and "belongs to" in str(error)
            copy.require(names_both and not is_owner, "A1", f"fails with: {error}")
        else:
            copy.require(is_owner, "A1", "does not notice")


class _View:
    """A directory as a tool sees it while it changes.

    Args:
        hidden: the files that are listed only once a segment has been read.
        extra_bytes: by how much the segments shrink between `size` and `read`.
    """

    def __init__(self, files: FaultyDisk, hidden: list[str], extra_bytes: int) -> None:
        self._files = files
        self._hidden = hidden
        self._extra_bytes = extra_bytes

    def names(self) -> list[str]:
        return [name for name in self._files.names() if name not in self._hidden]

    def size(self, name: str) -> int:
        return self._files.size(name) + (self._extra_bytes if name.endswith(segment.SUFFIX) else 0)

    def read(self, name: str, offset: int, limit: int) -> bytes:
        if name.endswith(segment.SUFFIX):
            self._hidden = []
        return self._files.read(name, offset, limit)


def change_under_a_reader(copy: ClosedCopy) -> None:
    """Read the directory as a tool does while its files change."""
    extra_bytes = copy.rng.pick((0, 1, _HUGE_BYTES))
    copy.premise = f"a reader misses a new segment, and is told sizes that are {extra_bytes} bytes too large"
    view = _View(copy.files, [closing.FILE, *copy.segments[1:][-1:]], extra_bytes)
    try:
        copy.require_whole(copy.files.storage.recover(view))
    except DamagedStorage as error:
        copy.require(extra_bytes == _HUGE_BYTES, "D1", f"fails with: {error}")
    else:
        copy.require(extra_bytes != _HUGE_BYTES, "A6", "accepts a segment of any size")


MISHAPS = (
    delete_segments,
    misplace_a_file,
    forge_a_header,
    forge_a_header,  # twice, for its many variants
    leave_a_batch,
    leave_a_segment,
    add_foreign_files,
    open_as_another,
    change_under_a_reader,
)
