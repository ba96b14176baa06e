"""Serialization: each annotated type has a `Kind`, which converts its values to msgpack types and back.

Writing has two steps. `take` quickly captures a value, isolated from later changes; `write` validates and converts the
capture. A snapshot can therefore capture the whole state at once, then write it incrementally while the member keeps
working.

The bulk methods (`take_all` and so on) exist for speed. So do the column methods, which serve snapshots: they handle a
run of records a field at a time, in loops that run in C. Each gives the same result as a call for every value, and
falls back to that if the values are irregular in any way.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from typing import Any

from .encoding import VALUE_2, Encoding, Misfit
from .packing import Link
from .runs import Column
from .tables import Table, are_all


class Kind:
    """The serializer for the values of one type.

    Args:
        text: the type, as written in the source.
        empty: returns the type's empty value; None if the type has no empty value.

    Attributes:
        types: the exact types that need no conversion; empty if all values do.
        is_immutable: whether values are immutable, so that `take` need not copy them.
        is_versioned: whether some values may need a later machine version.
        is_split: whether a snapshot divides a machine's field of this kind among batches.
        inner: the kinds of a value's contents.
        pending: see `restrict`.
        bounds: the declared bounds, for the description.
    """

    types: frozenset[type] = frozenset()
    is_immutable = False
    is_versioned = False
    is_split = False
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

    # Column methods

    def take_column(self, values: Sequence[Any], encoding: Encoding) -> Column:
        # The garbage collector stops scanning a tuple of scalars, but not a list.
        taken = tuple(values if self.is_immutable else [self.take(value, encoding) for value in values])
        return partial(self.write_column, taken)

    def write_column(self, taken: Sequence[Any], encoding: Encoding) -> list[Any]:
        if self.types and self.types.issuperset(map(type, taken)):
            return list(taken)
        return [self.write(value, encoding) for value in taken]

    def read_column(self, plain: list[Any], encoding: Encoding) -> list[Any]:
        if self.is_immutable:
            with suppress(Misfit):  # `read_all` adds `[…]` to the error's path, so let `read` raise it below
                return self.read_all(plain, encoding)
        return [self.read(value, encoding) for value in plain]

    def read_table(self, table: Table, encoding: Encoding) -> list[Any]:
        return self.read_column(list(table), encoding)

    # Reassembling a machine's field from the batches of a snapshot

    def begin(self) -> Any:
        """Return an empty accumulator, in which `add` reassembles a value from its parts."""
        return []

    def add(self, collected: Any, parts: list[Any], encoding: Encoding) -> None:
        """Add written parts to the accumulator."""
        collected.extend(parts)

    def add_table(self, collected: Any, table: Table, encoding: Encoding) -> None:
        self.add(collected, list(table), encoding)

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

    def _can_take_together(self, values: Sequence[Any], encoding: Encoding) -> bool:
        """Whether the values have the right class, and their contents may be captured one `inner` kind at a time."""
        if not are_all(self.classes[0], values):
            return False
        if encoding.rows is None:
            return True
        keeps_order = sum(not kind.is_immutable for kind in self.inner) <= 1  # rows are numbered as they are met
        return keeps_order and encoding.rows.shared.keys().isdisjoint(map(id, values))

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


def at_path[T](step: str, convert: Callable[..., T], *arguments: Any) -> T:
    """Call a function, adding a step to the path of a `Misfit`."""
    try:
        return convert(*arguments)
    except Misfit as misfit:
        raise misfit.within(step) from None


def column_at(step: str, kind: Kind, values: Sequence[Any], encoding: Encoding) -> Column:
    """Capture a column, adding a step to the path of a `Misfit`, now or when the column is written."""
    return partial(at_path, step, at_path(step, kind.take_column, values, encoding))


def reachable(kinds: Iterable[Kind], version: int | None = None) -> Iterator[Kind]:
    """Yield the given kinds and all nested kinds, each once. See `Kind.inner_at` for `version`."""
    seen, pending = set(), list(kinds)
    while pending:
        kind = pending.pop()
        if kind not in seen:
            seen.add(kind)
            pending.extend(kind.inner_at(version))
            yield kind
