"""Bursts of changes to the store's sorted indexes, which must agree with `sorted` and do bounded work (N10, N11)."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import Any

from quorate.transport_sim.workloads.store import small
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.rng import RandomSource

from .damage import check_equal
from .footprint import sizes_in

KEYS = [b"%02d" % number for number in range(60)]
STEPS = 150
CHURN = 100


class CountingTable(dict[bytes, bytes]):
    """Counts lookups, as a measure of work."""

    lookups = 0

    def __contains__(self, key: object) -> bool:
        self.lookups += 1
        return super().__contains__(key)


class IndexBurst:
    """Keeps the same keys in a table, an `Order` and a `SortedSet`."""

    def __init__(self, rng: RandomSource) -> None:
        self._rng = rng
        self._table = CountingTable()
        self._order: Any = small("kv_ranges").Order(self._table)
        self._set: Any = small("kv_sorted").SortedSet()
        self._readers: list[Iterator[bool]] = []

    def restore(self) -> None:
        """Add sorted keys in runs of any length. They need no merging, and fill their blocks."""
        keys = KEYS[::2]
        while keys:
            run = keys[: self._rng.pick((1, 1, 5))]
            del keys[: len(run)]
            self._order.add_next(run)
            for key in run:
                self._table[key] = b""
                self._set.add(key)
        check_equal("N11", "the work of a query after a restore", self._query(b"", None), 0)
        if self._rng.happens(0.5):
            self._readers.append(self._read())  # the first snapshot is a slow one
            return
        sizes = {len(block) for block in self._order.read(list) if block}
        check_equal("N11", "the number of block sizes after a restore", len(sizes), 1)

    def step(self) -> None:
        rng = self._rng
        for _ in range(rng.pick((*[1] * 12, 2, 3, 12))):
            self._toggle(rng.pick(KEYS))
        check_equal("C6", "the least item of a set", self._set.least, min(self._table, default=None))
        if rng.happens(0.7):
            self._query(rng.pick(KEYS), rng.pick((2, 2, 9)))
        if rng.happens(0.06):
            self._readers.append(self._read())
        self._readers = [reader for reader in self._readers if next(reader, False)]
        if rng.happens(0.1):
            self._settle()

    def finish(self) -> None:
        """Neither a crowded spot nor short-lived keys may leave a long list behind."""
        self._readers.clear()
        self._settle()
        longest = max(map(len, self._order.read(list)))
        for key in KEYS[:30]:
            self._toggle(b"5/" + key)
            self._query(key, 1)
        if max(map(len, (*self._order.read(list), *self._set._blocks))) > max(longest, 20):
            raise InvariantError("N11", "a block of an index grows without a bound")
        while self._table:
            self._toggle(self._set.least)
        for number in range(2 * CHURN):
            self._toggle(b"%d" % (number // 2))
        if (kept := sizes_in(self._order).total()) > CHURN // 2:
            raise InvariantError("C6", f"an empty store that nobody reads keeps {kept} deleted keys")

    def _toggle(self, key: bytes) -> None:
        if self._table.pop(key, None) is None:
            self._order.add(key)
            self._table[key] = b""
            change = self._set.add
        else:
            self._order.remove(key)
            change = self._set.discard
        change(key)
        if self._rng.happens(0.1):
            change(key)  # must have no effect

    def _query(self, start: bytes, limit: int | None) -> int:
        """Check a range, and return the work that it took."""
        self._table.lookups = 0
        found = list(islice(self._order.since(start), limit))
        check_equal("C6", "a range of keys", found, sorted(filter(start.__le__, self._table))[:limit])
        return self._table.lookups

    def _read(self) -> Iterator[bool]:
        """Read all keys a block at a time, as a snapshot does."""
        expected = sorted(self._table)
        found = []
        for block in self._order.read(lambda keys: [key for key in keys if key in expected]):
            found += block
            yield True
        check_equal("N4", "the keys of a snapshot", found, expected)

    def _settle(self) -> None:
        """A whole snapshot leaves nothing to merge, and then a change costs a query no more than a lookup."""
        list(self._read())
        check_equal("N10", "the work of a query after a snapshot", self._query(b"", None), 0)
        self._toggle(self._rng.pick(KEYS))
        check_equal("N10", "the work of two queries after a change", [self._query(b"", 1) for _ in range(2)], [1, 0])


def _check_summary(rng: RandomSource) -> None:
    """A summary of changes never misses one. It is exact for keys, and for first bytes if there are only a few."""
    keys = [rng.pick((b"a", b"c", b"e")) + rng.pick((b"", b"1", b"12", b"3")) for _ in range(rng.between(1, 8))]
    summary = small("kv_summary").summarize(10, keys, list(range(10, 10 + len(keys))))
    start = rng.between(0, len(keys) - 1)
    for key in b"a", b"b", b"c", b"c2", b"d", *keys:
        what = f"whether {key!r} has changed in {keys} from {start} on"
        check_equal("C7", what, summary.may_have_changed(key, False, 10 + start), key in keys[start:])
        has_changed = any(each.startswith(key) for each in keys[start:])
        if has_changed or len(key) == 1:
            check_equal("C7", f"for a prefix, {what}", summary.may_have_changed(key, True, 10 + start), has_changed)


def _check_pieces(rng: RandomSource) -> None:
    """A snapshot in the earliest format combines small pairs, but only until they fill a piece."""
    commands = small("kv_commands")
    per_piece = rng.pick((1, 2, 4))
    pairs = [(key, bytes(commands.PIECE_BYTES // per_piece - len(key))) for key in KEYS]
    check_equal("N11", "the number of pieces", len(list(commands.encode_pairs(pairs))), len(KEYS) // per_piece)


def run(rng: RandomSource) -> None:
    """Run one burst."""
    burst = IndexBurst(rng)
    burst.restore()
    for _ in range(STEPS):
        burst.step()
    burst.finish()
    _check_pieces(rng)
    for _ in range(8):
        _check_summary(rng)
