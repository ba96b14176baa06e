"""The sorted keys of the store, for range queries.

A range query consists of the byte `RANGE`, the start key, the end, and a 2-byte limit. The end is the byte 0 for an
unbounded range, or the byte 1 followed by the first key after the range. Both keys may be empty. The command that
deletes a range has the same fields after the byte `DELETE_RANGE`.
"""

from .kv_commands import DELETE_RANGE, RANGE, MalformedCommand, OutOfBounds, check_end, key_field, take_key, take_number

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from typing import Any

MAX_LIMIT = 1000
MAX_ANSWER_BYTES = 1024 * 1024  # a response ends with the item that reaches this size
_BLOCK = 512  # keys per block; an insertion moves at most about this many
_RUN = 4096  # keys per run; sorting this many takes a millisecond or two
_STRIDE = 197  # coprime to the size of a block
_STEPS = 16  # merge steps per range query while many changes are pending
_DEAD = 48  # one extra merge step per this many keys removed, or skipped by a query
_STEP_KEYS = 8  # a step costs as much as merging this many keys, and one more for each run
_FREED = 4  # blocks per step
_SHARE = 32  # re-sort all keys if more than 1 in 32 has changed; that is fast for a mostly sorted list


def between(start: bytes, end: "bytes | None", limit: int) -> bytes:
    """Encode a query for the keys of a range and their values.

    Args:
        start: the first key, 0 to 1024 bytes.
        end: the first key after the range; None for no end.
        limit: the maximum number of keys, 1 to `MAX_LIMIT`.

    Raises:
        OutOfBounds: an argument has the wrong type or size.
    """
    if type(limit) is not int or not 1 <= limit <= MAX_LIMIT:
        raise OutOfBounds("limit", repr(limit), f"an integer from 1 to {MAX_LIMIT}")
    bound = b"\x00" if end is None else b"\x01" + key_field(end, 0)
    return bytes([RANGE]) + key_field(start, 0) + bound + limit.to_bytes(2, "big")


def delete_between(start: bytes, end: "bytes | None", limit: int = MAX_LIMIT) -> bytes:
    """Encode a command that deletes the first `limit` keys of a range. Arguments and errors are those of `between`."""
    return bytes([DELETE_RANGE]) + between(start, end, limit)[1:]


def after_prefix(prefix: bytes) -> "bytes | None":
    """Return the first key after all keys with this prefix, or None if no such key is possible."""
    for at in range(len(prefix) - 1, -1, -1):
        if prefix[at] < 255:
            return prefix[:at] + bytes([prefix[at] + 1])
    return None


def decode(data: bytes) -> "tuple[bytes, bytes | None, int]":
    """Return start, end and limit of a range query or a range deletion.

    Raises:
        MalformedCommand: the bytes are not a range query.
    """
    start, at = take_key(data, 1, 0)
    flag, at = take_number(data, at, 1, "flag")
    end = None
    if flag == 1:
        end, at = take_key(data, at, 0)
    elif flag:
        raise MalformedCommand("whether the range ends somewhere must be told by 0 or 1")
    limit, at = take_number(data, at, 2, "limit")
    if not 1 <= limit <= MAX_LIMIT:
        raise MalformedCommand(f"the limit is {limit}; it must be 1 to {MAX_LIMIT}")
    check_end(data, at)
    return start, end, limit


class Order:
    """The sorted keys of a store.

    Keys are sorted lazily: a range query first merges the additions and removals since the previous query. The keys are
    stored in blocks, so the cost of a merge does not depend on the number of keys. If many changes are pending, each
    query merges some of them and looks up the rest in the pending runs. Removals also merge some changes, so that
    removed keys never pile up.

    Args:
        values: the values of the store by key.
    """

    def __init__(self, values: "dict[bytes, bytes]") -> None:
        self._values = values
        self._blocks: list[list[bytes]] = []  # no block is empty
        self._runs: list[list[bytes]] = []  # each a sorted list of keys that were added or removed
        self._changed: dict[bytes, None] = dict.fromkeys(values)  # the most recent changes
        self._settled = 0  # counts how often the blocks have changed
        self._settling: Iterator[list[bytes]] | None = None  # merges a large backlog of changes incrementally
        self._readers = 0  # active readers; while there are any, blocks are copied on write
        self._dead = 0  # keys removed or skipped since the last extra merge step, see `_DEAD`
        self._owed_keys = 0  # how many the current `_settle_some` has yet to merge

    def __getstate__(self) -> "dict[str, Any]":
        return dict(self.__dict__, _settling=None, _readers=0)  # generators cannot be copied

    def close(self) -> None:
        """Stop merging changes, so that the keys are freed as soon as the last reader is done."""
        self._settling = None

    def add(self, key: bytes) -> None:
        """Add a new key."""
        if len(self._changed) >= _RUN:
            self._end_run()
        self._changed[key] = None

    def add_next(self, keys: "list[bytes]") -> None:
        """Add new keys that are probably sorted and greater than all others, while a snapshot is restored."""
        blocks = self._blocks
        if sorted(set(keys)) != keys or (blocks and keys[0] <= blocks[-1][-1]):
            for key in keys:
                self.add(key)
            return
        if blocks and len(blocks[-1]) < _BLOCK:
            keys = blocks.pop() + keys
        for at in range(0, len(keys), _BLOCK):
            blocks.append(keys[at : at + _BLOCK])

    def remove(self, key: bytes) -> None:
        """Remove a key that was deleted from the store."""
        self.add(key)
        if self._runs:
            self._dead += 1
            if self._dead >= _DEAD:
                self._settle_some(0)

    def since(self, start: bytes) -> "Iterator[bytes]":
        """Yield the keys from `start` on; the store must not change meanwhile."""
        if self._runs:
            self._end_run()
            self._settle_some(_STEPS)
        if self._runs:
            values = self._values
            for keys, is_settled in _merged(self._blocks, self._runs, start):
                for key in keys:
                    if is_settled or key in values:
                        yield key
                    else:
                        self._dead += 1
            return
        self._settling = None
        self._settle()
        blocks = self._blocks
        first = self._block_for(start)
        for number in range(first, len(blocks)):
            block = blocks[number]
            for at in range(bisect_left(block, start) if number == first else 0, len(block)):
                yield block[at]

    def read(self, existing: "Callable[[list[bytes]], list[bytes]]") -> "Iterator[list[bytes]]":
        """Yield a sorted snapshot of the current keys, in lists that later changes to the store do not affect.

        Each step is short; a step over removed keys yields no keys. Later queries reuse the sorted result.

        Args:
            existing: filters a sorted list of keys to those that the store had when the read began.
        """
        self._end_run()
        settled, blocks, runs = self._settled, list(self._blocks), list(self._runs)
        read: list[list[bytes]] = []
        self._readers += 1
        try:
            yield []
            for keys, is_settled in _merged(blocks, runs):
                block = keys if is_settled else existing(keys)
                yield block
                if read and len(read[-1]) + len(block) <= _BLOCK:
                    read[-1] = read[-1] + block
                elif block:
                    read.append(block)
        finally:
            self._readers -= 1
        if settled == self._settled:
            self._settled += 1
            self._blocks = read
            del self._runs[: len(runs)]
            if sum([len(run) for run in self._runs]) < _RUN:  # few enough for the next query to merge
                for run in self._runs:
                    self._changed.update(dict.fromkeys(run))
                self._runs = []
        while len(blocks) > _FREED:  # freeing them all at once would touch every key
            del blocks[-_FREED:]
            yield []

    def _end_run(self) -> None:
        if self._changed:
            self._runs.append(sorted(self._changed))
            self._changed = {}

    def _settle_some(self, steps: int) -> None:
        """Merge some pending changes: `steps` steps, plus those owed for removed keys.

        A block without changes counts for little, so removals of neighbouring keys leave no long stretch to skip.
        """
        self._owed_keys = _BLOCK * (steps + min(self._dead // _DEAD, _STEPS))
        self._dead = 0
        if self._settling is None:
            self._settling = self.read(self._still_there)
        while self._owed_keys > 0:
            self._owed_keys -= _STEP_KEYS + len(self._runs)
            if next(self._settling, None) is None:
                self._settling = None
                return

    def _still_there(self, keys: "list[bytes]") -> "list[bytes]":
        self._owed_keys -= len(keys)
        return [key for key in keys if key in self._values]

    def _settle(self) -> None:
        """Merge the most recent changes immediately."""
        changed, values = self._changed, self._values
        if not changed:
            return
        self._settled += 1
        if len(changed) * _SHARE > len(values):
            keys = [key for block in self._blocks for key in block if key not in changed]
            keys += [key for key in changed if key in values]
            keys.sort()
            self._blocks = [keys[at : at + _BLOCK] for at in range(0, len(keys), _BLOCK)]
        else:
            for key in sorted(changed):
                self._settle_one(key, key in values)
        self._changed = {}

    def _settle_one(self, key: bytes, is_there: bool) -> None:
        blocks = self._blocks
        number = self._block_for(key)
        block = blocks[number]
        at = bisect_left(block, key)
        was_there = at < len(block) and block[at] == key
        if is_there == was_there:
            return
        if self._readers:
            block = blocks[number] = list(block)
        if is_there:
            block.insert(at, key)
            if len(block) > 2 * _BLOCK:
                blocks.insert(number + 1, block[_BLOCK:])
                del block[_BLOCK:]
        else:
            del block[at]
            if not block:
                del blocks[number]

    def _block_for(self, key: bytes) -> int:
        """Return the number of the block to which a key belongs."""
        blocks = self._blocks
        low = 0
        high = len(blocks)
        while low < high:
            middle = (low + high) // 2
            if blocks[middle][0] <= key:
                low = middle + 1
            else:
                high = middle
        return max(low - 1, 0)


def bisect_left(keys: "list[Any]", key: "Any") -> int:
    """Return the index of a key in a sorted list, or the index at which to insert it."""
    low = 0
    high = len(keys)
    while low < high:
        middle = (low + high) // 2
        if keys[middle] < key:
            low = middle + 1
        else:
            high = middle
    return low


def _merged(
    blocks: "list[list[bytes]]", runs: "list[list[bytes]]", start: bytes = b""
) -> "Iterator[tuple[list[bytes], bool]]":
    """Yield the keys of all these sorted lists from `start` on, in short sorted lists.

    Each list comes with a flag for whether it is a block or part of one, in which case all its keys are in the store.
    """
    ends = [block[0] for block in blocks[1:]]
    for each in range(len(runs)):
        ends += runs[each][each * _STRIDE % _BLOCK :: _BLOCK]  # stagger, as runs often have similar keys
    number = at = 0  # position of the next key in the blocks
    if start:
        ends = [end for end in ends if end > start]
        while number + 1 < len(blocks) and blocks[number + 1][0] <= start:
            number += 1
        at = bisect_left(blocks[number], start) if blocks else 0
    places = [bisect_left(run, start) for run in runs]
    for end in sorted(ends) + [None]:
        keys: list[bytes] = []
        if end is None or (number + 1 < len(blocks) and end == blocks[number + 1][0]):
            part = blocks[number][at:] if blocks else []
            number += 1
            at = 0
        else:
            stop = bisect_left(blocks[number], end) if blocks else 0
            part = blocks[number][at:stop] if blocks else []
            at = stop
        for each in range(len(runs)):
            run = runs[each]
            first = last = places[each]
            while last < len(run) and (end is None or run[last] < end):
                last += 1
            if last > first:
                keys += run[first:last]
                places[each] = last
        if keys:
            yield sorted(dict.fromkeys(part + keys)), False
        elif part:
            yield part, True
