"""Rewrites data read at startup that may exist only in the page cache (contract D1).

After a failed writeback Linux marks pages as clean and keeps returning them: the next sync succeeds without writing
anything. Rewriting in place works only for blocks that already held data: in preallocated space, ext4 writes the bytes
but still treats the blocks as empty. So the log's tail goes to a new file. Either the next segment begins with the
tail, or the newest segment is copied if it holds little else. A partly received snapshot is copied too. Only data that
shares a block with something durable is rewritten in place, and so is the hard state, whose blocks were written when it
was created.

Older segments and finished snapshots were synced before anything referred to them.
"""

from .disk import CREATE, DELETE, RENAME, SYNC, SYNC_DIRECTORY, WRITE, perform
from .log import SPARE, Segment
from .scan import Window, find_later_batches
from .segment import HEADER_BYTES, SegmentHeader, encode_again, encode_batch, place
from .snapshots import AGAIN_PART as NEW_FILE

BLOCK_BYTES = 512
"""The smallest file system block, which is stored either completely or not at all."""

_MAX_SHARE = 8  # a segment that is less than 1/8 full is copied as a whole
_MIN_FREE_BYTES = 1 << 16  # for records that need no reservation, see `Log.room_bytes`
_PIECE_BYTES = 1 << 20
_NO_SPACE = (28, 122, 69)  # ENOSPC, and EDQUOT on Linux and on macOS


def renew(disk, found) -> None:
    """Rewrite and sync all recovered data that may exist only in the page cache.

    The data is taken from memory or verified again, because the page cache may have evicted it since recovery.

    Args:
        found: the `Recovered` directory; its description of the log and of a received snapshot is updated.
    """
    perform(disk, found.ballot.writing(found.identity.incarnation))
    if found.received is not None:
        _renew_received(disk, found)
    # Do this last, right before clearing the previous segment: until then, earlier releases cannot read the log.
    is_moved_on = _renew_log(disk, found)
    perform(disk, [(SYNC_DIRECTORY,)])  # the renames cannot be undone, so any failure here is fatal
    if len(found.segments) > 1:
        _zero_after_end(disk, found, is_moved_on)


def _renew_received(disk, found) -> None:
    received = found.received
    if _has_space(disk, received.copying(disk, NEW_FILE)) and received.size:
        found.restored.download = received.download
    else:
        # Drop the download, which can be restarted; all other stored data matters more.
        perform(disk, [(DELETE, received.part)])
        found.received = found.restored.download = None


def _renew_log(disk, found) -> bool:
    """Rewrite the end of the log; return whether a new segment begins with it."""
    name = found.segments[-1].name
    end, size, chain = found.end
    begin = found.synced if end > HEADER_BYTES else 0
    is_in_one_block = begin > 0 and (begin - 1) // BLOCK_BYTES == (end - 1) // BLOCK_BYTES
    if not is_in_one_block or found.torn_tail is not None:
        if end <= max(2 * (end - begin), size // _MAX_SHARE):
            if _has_space(disk, _moving(disk, found, begin)):
                found.end = end, disk.size(name), chain
                return False
        elif _move_tail_to_next_segment(disk, found):
            return True
    # The disk is completely full, so rewrite in place. That is enough unless a writeback has failed as well.
    if found.torn_tail is not None:
        perform(disk, _wiping(disk, *found.torn_tail))
    perform(disk, _writing(found, name))
    return False


def _wiping(disk, name: str, begin: int, size: int):
    """Yield the operations that overwrite a torn tail with zeros, so that it is not mistaken for part of later batches.

    Empty blocks are skipped: if they were written and the sync failed, the next run's writes to them would be lost.
    """
    window = Window(disk, name)
    end = begin + size
    while begin < end:
        size = min(BLOCK_BYTES - begin % BLOCK_BYTES, end - begin)
        if window.read(begin, size) != bytes(size):
            yield (WRITE, name, begin, bytes(size))
        begin += size


def _moving(disk, found, begin: int):
    """Yield the operations that copy the newest segment to a new file; its content before `begin` is durable."""
    _, size, _ = found.end
    name = found.segments[-1].name
    for operation in _making(disk, size):
        yield operation
    at = 0
    while at < begin:
        data = disk.read(name, at, min(_PIECE_BYTES, begin - at))
        yield (WRITE, NEW_FILE, at, data)
        at += len(data)
    for operation in _writing(found, NEW_FILE):
        yield operation
    yield (RENAME, NEW_FILE, name)


def _writing(found, name: str):
    """Yield the operations that rewrite and sync the newest segment's unsynced tail."""
    if found.end[0] == HEADER_BYTES:
        yield (WRITE, name, 0, found.header.encode())
    for batch in found.unsynced:
        data = encode_again(batch.records)
        where = place(found.identity.incarnation, found.header.number, batch.offset)
        header = encode_batch(where, len(data), len(batch.records), batch.synced, batch.chain)
        yield (WRITE, name, batch.offset, header + data)
    yield (SYNC, name)


def _move_tail_to_next_segment(disk, found) -> bool:
    """Begin the next segment with the newest segment's unsynced tail; return whether there was space for it."""
    newest = found.segments[-1]
    _, size, chain = found.end
    incarnation = found.identity.incarnation
    unsynced = found.unsynced
    before = unsynced[0].chain if unsynced else chain
    data = b"".join([encode_again(batch.records) for batch in unsynced])
    count = sum([len(batch.records) for batch in unsynced])
    following = Segment(newest.number + 1, newest.highest)
    header = SegmentHeader(following.number, incarnation, found.synced, before, found.synced_base)
    where = place(incarnation, following.number, HEADER_BYTES)
    data = header.encode() + encode_batch(where, len(data), count, HEADER_BYTES, before) + data
    operations = [
        (WRITE, NEW_FILE, 0, data),
        (SYNC, NEW_FILE),
        (RENAME, NEW_FILE, following.name),  # rename last: from then on, recovery ignores the old tail
    ]
    if not (
        _has_space(disk, _making(disk, max(size, len(data))) + operations)
        or _has_space(disk, [(CREATE, NEW_FILE, len(data) + _MIN_FREE_BYTES)] + operations)
    ):
        return False
    found.segments.append(following)
    found.header = header
    found.end = len(data), disk.size(following.name), chain
    return True


def _zero_after_end(disk, found, is_new: bool) -> None:
    """Fill the previous segment with zeros after its end, because earlier releases treat anything else as damage.

    The data there was rewritten in the newest segment, possibly by an earlier start that was interrupted before this
    step. In that case the newest segment holds nothing else, and zeros from a failed attempt may exist only in the page
    cache.

    Args:
        is_new: whether this start has created the newest segment.
    """
    before = found.segments[-2]
    window = Window(disk, before.name)
    begin = found.header.previous_end
    end = find_later_batches(window, before.number, found.identity.incarnation, begin)[1]
    if not is_new and found.batches == 1:
        end = window.size
    while begin < end:
        size = min(_PIECE_BYTES, end - begin)
        perform(disk, [(WRITE, before.name, begin, bytes(size))])
        begin += size
    perform(disk, [(SYNC, before.name)])


def _making(disk, size: int):
    """Return the operations that create the new file, reusing the preallocated spare segment if possible.

    The spare's rename must be durable first: if a crash undid it later, the new content would be mistaken for the next
    segment.
    """
    if SPARE in disk.names() and disk.size(SPARE) >= size:
        return [(RENAME, SPARE, NEW_FILE), (SYNC_DIRECTORY,)]
    return [(CREATE, NEW_FILE, size)]


def _has_space(disk, operations) -> bool:
    """Execute operations that write a new file; if space runs out, delete the file and return False."""
    try:
        perform(disk, operations)
    except OSError as error:
        if error.errno not in _NO_SPACE:
            raise
        if NEW_FILE in disk.names():
            perform(disk, [(DELETE, NEW_FILE)])
        return False
    return True
