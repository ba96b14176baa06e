"""Packs and unpacks msgpack values of any size, a piece at a time."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from itertools import chain, repeat
from typing import Any

import msgpack

from quorate.actors.runtime.slices import pause

from .encoding import Misfit
from .packing import HasLong, array_header, map_header, unpack_state
from .runs import Long, drained

WINDOW_BYTES = 128 << 10  # holds a usual batch, and takes a few milliseconds to unpack

_ARRAYS = frozenset((*range(0x90, 0xA0), 0xDC, 0xDD))  # first bytes
_MAPS = frozenset((*range(0x80, 0x90), 0xDE, 0xDF))
_MAX_HEADER_BYTES = 5
_REUSED = frozenset((type(None), bool, int, str, bytes))  # not float: `in` can tell one NaN from another


class Local(bytes):
    """One value, packed for a `Reader` in the same process, which reuses its strings and integers."""

    original: Any


def _reusing(copy: Any, original: Any) -> Any:
    """Return an unpacked value, with the strings and integers of the one that was packed."""
    cls = type(copy)
    if cls is not type(original):
        return copy
    if cls is list and _REUSED.issuperset(map(type, original)):
        return original.copy()  # saves a call for each value of a column
    if cls is list:
        return list(map(_reusing, copy, original))
    if cls is dict:
        return dict(zip(copy, map(_reusing, copy.values(), original.values()), strict=True))
    return original if cls in _REUSED else copy


def _windows(chunks: Iterable[bytes], originals: dict[int, Any]) -> Iterator[bytes]:
    """Cut chunks to size, and enter the value of each `Local` under its offset."""
    offset = 0
    for chunk in chunks:
        if type(chunk) is Local and len(chunk) <= WINDOW_BYTES:  # `_reusing` does not pause
            originals[offset] = chunk.original
        offset += len(chunk)
        for start in range(0, len(chunk), WINDOW_BYTES):
            yield chunk[start : start + WINDOW_BYTES]


def pieces(values: list[Any], pack: Callable[[Any], bytes]) -> Iterator[bytes]:
    """Yield some values packed one after another, with a piece for each run of a `Long`. May empty the list."""
    try:
        packed = pack(values)
    except HasLong:
        pass
    else:
        yield packed[len(array_header(len(values))) :]
        return
    for header, lists in map(_opened, drained(values), repeat(pack)):  # keeps no reference to a `Long`
        yield header
        try:
            for each in lists:
                yield from pieces(each, pack)
        except Misfit as misfit:
            raise (misfit if misfit.where.startswith("…") else misfit.within("…")) from None


def _opened(value: Any, pack: Callable[[Any], bytes]) -> tuple[bytes, Iterable[list[Any]]]:
    """Return the first bytes of a value, and its contents in new lists."""
    if type(value) is Long:
        return (map_header if value.is_map else array_header)(len(value)), map(list, value.write_runs())
    if type(value) is list:
        return array_header(len(value)), [value.copy()]
    if type(value) is dict:
        return map_header(len(value)), [list(chain.from_iterable(value.items()))]
    return pack(value), ()


class Reader:
    """Unpacks a stream of `pack_state` output, with a pause after each window of bytes.

    Attributes:
        large: the lists and dicts that took several windows, for the caller to dispose of.
    """

    def __init__(self, chunks: Iterable[bytes]) -> None:
        self.large: list[Any] = []
        self._originals: dict[int, Any] = {}
        self._chunks = _windows(chunks, self._originals)
        self._buffer = bytearray()
        self._buffer_end = 0  # as an offset in the stream

    def is_at_end(self) -> bool:
        return not self._fill(1)

    def read(self) -> Any:
        """Return the next value; raise `ValueError` if it is malformed or incomplete."""
        offset = self._buffer_end - len(self._buffer)
        try:
            return _reusing(self._values(1)[0], self._originals.pop(offset, None))
        except RecursionError:
            raise ValueError("the snapshot is nested too deeply") from None
        except msgpack.OutOfData:
            raise ValueError("the end of the snapshot is missing") from None

    def _fill(self, size_bytes: int) -> bool:
        """Read until the buffer has a size; return False if the stream ends first."""
        while len(self._buffer) < size_bytes and (chunk := next(self._chunks, None)):
            self._buffer += chunk
            self._buffer_end += len(chunk)
        return len(self._buffer) >= size_bytes

    def _scanner(self, size_bytes: int) -> Any:
        scanner = msgpack.Unpacker(read_size=size_bytes, max_buffer_size=0)  # a limit would also reject longer values
        scanner.feed(self._buffer[:size_bytes])
        return scanner

    def _values(self, max_count: int) -> list[Any]:
        """Return the values that fit in a window, or else one value."""
        pause()
        window_bytes = WINDOW_BYTES
        while True:
            is_full = self._fill(window_bytes)
            if values := self._complete(max_count, window_bytes):
                return values
            if not is_full:
                raise msgpack.OutOfData
            if self._buffer[0] in _ARRAYS:
                return [self._array()]
            if self._buffer[0] in _MAPS:
                return [self._map()]
            window_bytes *= 2  # for a long string
            max_count = 1

    def _complete(self, max_count: int, window_bytes: int) -> list[Any]:
        """Unpack only values that are complete, because msgpack allocates whatever length an array claims."""
        scanner = self._scanner(window_bytes)
        count = end = 0
        with suppress(msgpack.OutOfData):
            while count < max_count:
                scanner.skip()
                count += 1
                end = scanner.tell()
        values: list[Any] = unpack_state(array_header(count) + self._buffer[:end])
        del self._buffer[:end]
        return values

    def _length(self, read_header: Callable[[Any], int]) -> int:
        scanner = self._scanner(_MAX_HEADER_BYTES)
        length = read_header(scanner)
        del self._buffer[: scanner.tell()]
        return length

    def _contents(self, count: int) -> Iterator[list[Any]]:
        while count:
            values = self._values(count)
            count -= len(values)
            yield values

    def _array(self) -> list[Any]:
        array = list(chain.from_iterable(self._contents(self._length(msgpack.Unpacker.read_array_header))))
        self.large.append(array)
        return array

    def _map(self) -> dict[Any, Any]:
        values = chain.from_iterable(self._contents(2 * self._length(msgpack.Unpacker.read_map_header)))
        mapping = {}
        for key in values:
            if type(key) not in (str, bytes):
                raise ValueError("the snapshot is malformed")
            mapping[key] = next(values)
        self.large.append(mapping)
        return mapping
