"""How values travel: each type of an annotation has a `Kind`, which turns values into what msgpack takes, and back.

Writing has two steps. `take` is quick, and later changes of the value do not affect what it returns; `write` checks and
converts that. So a snapshot takes all at once, and writes bit by bit while the member works.

Methods for many values at once (`take_all` and so on) are here because they save most of the time.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator
from typing import Any

from .encoding import VALUE_2, Encoding, Misfit
from .packing import Link


class Kind:
    """How values of one type travel.

    Args:
        text: the type, as in source code.
        empty: makes the empty value of the type; None if there is none.

    Attributes:
        types: the exact types of values that travel as they are; empty if values must be converted.
        is_still: whether values cannot change, so that `take` returns them as they are.
        is_dated: whether some values may need a later version of the machine.
        inner: the kinds of what a value contains.
    """

    types: frozenset[type] = frozenset()
    is_still = False
    is_dated = False
    inner: tuple[Kind, ...] = ()

    def __init__(self, text: str, empty: Callable[[], Any] | None = None) -> None:
        self.text = text
        self.empty = empty

    def encode(self, value: Any, encoding: Encoding) -> Any:
        """Return what msgpack takes for a value.

        Raises:
            Misfit: the value is not of this type.
        """
        return self.write(self.take(value, encoding), encoding)

    def copy(self, value: Any) -> Any:
        """Return an equal value that shares nothing mutable with this one."""
        return value if self.is_still else self.read(self.encode(value, VALUE_2), VALUE_2)

    def take(self, value: Any, encoding: Encoding, /) -> Any:
        """Return what `write` needs, and what later changes of the value do not affect."""
        return value

    def write(self, taken: Any, encoding: Encoding, /) -> Any:
        """Return what msgpack takes for what `take` has returned."""
        raise NotImplementedError

    def read(self, plain: Any, encoding: Encoding, /) -> Any:
        """Return the value for what `write` has returned.

        Raises:
            Exception: it was written by somebody else.
        """
        raise NotImplementedError

    def needs(self, plain: Any, encoding: Encoding) -> int:
        """Return the version of the machine that a written value needs."""
        return 1

    def inner_at(self, version: int | None) -> Iterable[Kind]:
        """Return those of `inner` that a version of the machine has; all for None."""
        return self.inner

    # Many values

    def take_all(self, values: Collection[Any], encoding: Encoding) -> list[Any]:
        """Take each value."""
        return list(values) if self.is_still else each(self.take, values, encoding)

    def write_all(self, taken: list[Any], encoding: Encoding) -> list[Any]:
        """Write each of them."""
        if self.types and self.types.issuperset(map(type, taken)):
            return taken
        return each(self.write, taken, encoding)

    def read_all(self, plain: list[Any], encoding: Encoding) -> list[Any]:
        """Read each of them."""
        if self.types and self.types.issuperset(map(type, plain)):
            return plain
        return each(self.read, plain, encoding)

    # One value in parts, for snapshots

    def parts(self, taken: Any, encoding: Encoding) -> list[Any]:
        """Return a taken value as parts that can be written one after the other, always an even number at once."""
        return [taken]

    def write_parts(self, parts: list[Any], encoding: Encoding) -> list[Any]:
        """Write some of the parts."""
        return [self.write(part, encoding) for part in parts]

    def begin(self) -> Any:
        """Return an object that collects parts."""
        return []

    def add(self, collected: Any, parts: list[Any], encoding: Encoding) -> None:
        """Add written parts to such an object."""
        collected.extend(parts)

    def end(self, collected: Any, encoding: Encoding) -> Any:
        """Return the value that was collected."""
        (plain,) = collected
        return self.read(plain, encoding)


class Composite(Kind):
    """Values that contain others. A snapshot stores one that has several owners once, and a `Link` at each owner.

    Attributes:
        classes: the exact classes of the values.
        is_linked: whether a snapshot stores every value that way, because values may form cycles.
    """

    classes: tuple[type, ...] = ()
    is_linked = False

    def take(self, value: Any, encoding: Encoding, /) -> Any:
        """Take the value, or return a link to it."""
        rows = encoding.rows
        if rows is not None and (self.is_linked or id(value) in rows.shared):
            return rows.link(value, self, encoding)
        return self.take_inline(value, encoding)

    def write(self, taken: Any, encoding: Encoding, /) -> Any:
        """Write the value or the link."""
        return taken if type(taken) is Link else self.write_inline(taken, encoding)

    def read(self, plain: Any, encoding: Encoding, /) -> Any:
        """Read the value, or follow the link."""
        if type(plain) is Link and encoding.objects is not None:
            return encoding.objects.follow(plain, self, encoding)
        return self.read_inline(plain, encoding)

    def take_inline(self, value: Any, encoding: Encoding, /) -> Any:
        """Take the contents."""
        raise NotImplementedError

    def write_inline(self, taken: Any, encoding: Encoding, /) -> Any:
        """Write them."""
        raise NotImplementedError

    def read_inline(self, plain: Any, encoding: Encoding, /) -> Any:
        """Read them."""
        raise NotImplementedError


def each(convert: Callable[[Any, Encoding], Any], values: Iterable[Any], encoding: Encoding) -> list[Any]:
    """Convert the items of a collection."""
    try:
        return [convert(value, encoding) for value in values]
    except Misfit as misfit:
        raise misfit.within("[…]") from None


def reachable(kinds: Iterable[Kind], version: int | None = None) -> Iterator[Kind]:
    """Yield the kinds and all kinds inside them, each once; see `Kind.inner_at` for `version`."""
    seen, pending = set(), list(kinds)
    while pending:
        kind = pending.pop()
        if kind not in seen:
            seen.add(kind)
            pending.extend(kind.inner_at(version))
            yield kind
