"""Serialization: each annotated type has a `Kind`, which converts its values to msgpack types and back.

Writing has two steps. `take` quickly captures a value, isolated from later changes; `write` validates and converts the
capture. A snapshot can therefore capture the whole state at once, then write it incrementally while the member keeps
working.

The bulk methods (`take_all` and so on) exist for speed.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator
from typing import Any

from .encoding import VALUE_2, Encoding, Misfit
from .packing import Link


class Kind:
    """The serializer for the values of one type.

    Args:
        text: the type, as written in the source.
        empty: returns the type's empty value; None if the type has no empty value.

    Attributes:
        types: the exact types that need no conversion; empty if all values do.
        is_immutable: whether values are immutable, so that `take` need not copy them.
        is_versioned: whether some values may need a later machine version.
        inner: the kinds of a value's contents.
        pending: see `restrict`.
        bounds: the declared bounds, which only JSON callers check.
    """

    types: frozenset[type] = frozenset()
    is_immutable = False
    is_versioned = False
    inner: tuple[Kind, ...] = ()
    pending: Collection[str] = ()

    def __init__(self, text: str, empty: Callable[[], Any] | None = None) -> None:
        self.text = text
        self.empty = empty
        self.bounds: dict[str, Any] = {}

    def encode(self, value: Any, encoding: Encoding) -> Any:
        """Convert a value to msgpack types.

        Raises:
            Misfit: the value is not of this type.
        """
        return self.write(self.take(value, encoding), encoding)

    def copy(self, value: Any) -> Any:
        """Return an equal value that shares nothing mutable with this one."""
        return value if self.is_immutable else self.read(self.encode(value, VALUE_2), VALUE_2)

    def take(self, value: Any, encoding: Encoding, /) -> Any:
        """Capture the data that `write` needs from a value, so that later changes to the value do not affect it."""
        return value

    def write(self, taken: Any, encoding: Encoding, /) -> Any:
        """Convert the result of `take` to msgpack types."""
        raise NotImplementedError

    def read(self, plain: Any, encoding: Encoding, /) -> Any:
        """Decode the output of `write`. Any other input may raise an arbitrary exception."""
        raise NotImplementedError

    def needs(self, plain: Any, encoding: Encoding) -> int:
        """Return the lowest machine version that can read a written value."""
        return 1

    def inner_at(self, version: int | None) -> Iterable[Kind]:
        """Return the `inner` kinds that exist in a machine version, or all of them if `version` is None."""
        return self.inner

    def restrict(self, pending: Collection[str]) -> None:
        """Reject, in requests, the alternatives that are not in force. See `safety/schema.py` for their names."""
        self.pending = pending

    # Bulk methods

    def take_all(self, values: Collection[Any], encoding: Encoding) -> list[Any]:
        return list(values) if self.is_immutable else each(self.take, values, encoding)

    def write_all(self, taken: list[Any], encoding: Encoding) -> list[Any]:
        if self.types and self.types.issuperset(map(type, taken)):
            return taken
        return each(self.write, taken, encoding)

    def read_all(self, plain: list[Any], encoding: Encoding) -> list[Any]:
        if self.types and self.types.issuperset(map(type, plain)):
            return plain
        return each(self.read, plain, encoding)

    # Splitting a value into parts, for snapshots

    def parts(self, taken: Any, encoding: Encoding) -> list[Any]:
        """Split a captured value into parts that can be written in batches of even size."""
        return [taken]

    def write_parts(self, parts: list[Any], encoding: Encoding) -> list[Any]:
        return [self.write(part, encoding) for part in parts]

    def begin(self) -> Any:
        """Return an empty accumulator, in which `add` reassembles a value from its `parts`."""
        return []

    def add(self, collected: Any, parts: list[Any], encoding: Encoding) -> None:
        """Add written parts to the accumulator."""
        collected.extend(parts)

    def end(self, collected: Any, encoding: Encoding) -> Any:
        """Build the value from the accumulator."""
        if len(collected) != 1:
            raise TypeError("the parts are those of a container")
        return self.read(collected[0], encoding)


class Composite(Kind):
    """Base class of the serializers for values that contain other values.

    A snapshot stores a shared value once, and a `Link` at each reference to it.

    Attributes:
        classes: the exact classes of the values.
        is_linked: whether a snapshot links every value, because values may form cycles.
    """

    classes: tuple[type, ...] = ()
    is_linked = False

    def take(self, value: Any, encoding: Encoding, /) -> Any:
        rows = encoding.rows
        if rows is not None and (self.is_linked or id(value) in rows.shared):
            return rows.link(value, self, encoding)
        return self.take_inline(value, encoding)

    def write(self, taken: Any, encoding: Encoding, /) -> Any:
        return taken if type(taken) is Link else self.write_inline(taken, encoding)

    def read(self, plain: Any, encoding: Encoding, /) -> Any:
        if type(plain) is Link and encoding.follow is not None:
            return encoding.follow(plain, self, encoding)
        return self.read_inline(plain, encoding)

    def take_inline(self, value: Any, encoding: Encoding, /) -> Any:
        raise NotImplementedError

    def write_inline(self, taken: Any, encoding: Encoding, /) -> Any:
        raise NotImplementedError

    def read_inline(self, plain: Any, encoding: Encoding, /) -> Any:
        raise NotImplementedError


def each(convert: Callable[[Any, Encoding], Any], values: Iterable[Any], encoding: Encoding) -> list[Any]:
    """Convert each item, adding `[…]` to the path of a `Misfit`."""
    try:
        return [convert(value, encoding) for value in values]
    except Misfit as misfit:
        raise misfit.within("[…]") from None


def reachable(kinds: Iterable[Kind], version: int | None = None) -> Iterator[Kind]:
    """Yield the given kinds and all nested kinds, each once. See `Kind.inner_at` for `version`."""
    seen, pending = set(), list(kinds)
    while pending:
        kind = pending.pop()
        if kind not in seen:
            seen.add(kind)
            pending.extend(kind.inner_at(version))
            yield kind
