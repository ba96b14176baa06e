"""Sets whose order depends on their content alone, so that it is the same on every replica.

Both classes hold their items as their base classes do, which keeps `in`, `len` and comparisons in C. A small set is
sorted whenever it is iterated. A large one has an index.
"""

from __future__ import annotations

from collections.abc import Callable, ItemsView, Iterable, Iterator, KeysView
from typing import Any, Self

from .set_index import SetIndex, in_order, paced_if_long

MAX_UNINDEXED = 32  # items


def _derived(operation: Callable[..., Any]) -> Callable[..., Any]:
    """Wrap an operation that returns a new set. The result gets its index only when it is iterated or changed."""

    def method(self: Any, *others: Any) -> Any:
        plain = operation(self, *others)
        if plain is NotImplemented:
            if not isinstance(others[0], KeysView | ItemsView):
                return plain
            plain = set(operation(self, set(others[0])))  # the view's own operator would return a plain set
        if isinstance(plain, frozenset):
            frozen = frozenset.__new__(SortedFrozenSet, plain)
            frozen._index = None
            return frozen
        result = SortedSet()
        set.update(result, plain)
        return result

    return method


def _in_place(update: Callable[[Any, Any], None]) -> Callable[..., Any]:
    """Make an augmented assignment from a method. Unlike the method, it accepts only a set."""

    def operator(self: Any, other: Any) -> Any:
        if not isinstance(other, set | frozenset):
            return NotImplemented
        update(self, other)
        return self

    return operator


def _first_index(items: Any, source: Iterable[Any]) -> SetIndex | None:
    """Return the index of a new set, if it needs one. A source that is sorted already saves most of the work."""
    if len(items) <= MAX_UNINDEXED:
        return None
    is_usable = isinstance(source, list | SortedSet | SortedFrozenSet) and len(source) == len(items)
    return SetIndex(source if is_usable else unordered(items), len(items))


def unordered(items: Any) -> Iterator[Any]:
    """Iterate over any set or frozenset without sorting it."""
    return set.__iter__(items) if isinstance(items, set) else frozenset.__iter__(items)


def _ascending(items: SortedSet | SortedFrozenSet) -> Iterator[Any]:
    if items._index is None:
        if len(items) <= MAX_UNINDEXED:
            return iter(in_order(unordered(items)))
        items._index = SetIndex(unordered(items), len(items))
    return iter(items._index)


class SortedSet(set[Any]):
    """A set that iterates in ascending order, and pops its least item.

    After construction, every change goes through `_insert`, `_delete` or `clear`, which a subclass may override.
    """

    __slots__ = ("_changes", "_index")

    def __init__(self, items: Iterable[Any] = (), /) -> None:
        if hasattr(self, "_changes"):
            self.clear()
            self.update(items)
            return
        set.update(self, paced_if_long(items))
        self._changes = 0
        self._index: SetIndex | None = _first_index(self, items)

    def _insert(self, item: Any) -> None:
        """Add an item that is absent."""
        if self._index is not None:
            self._index.insert(item)  # first, so that a `RecursionError` in it changes nothing
        set.add(self, item)
        self._changes += 1
        if self._index is None and len(self) > MAX_UNINDEXED:
            self._index = SetIndex(unordered(self), len(self))

    def _delete(self, item: Any) -> Any:
        """Remove an item that is present. Return the equal object that the set held."""
        if self._index is None and len(self) > MAX_UNINDEXED:
            self._index = SetIndex(unordered(self), len(self))
        if self._index is None:
            (stored,) = filter({item}.__contains__, set.__iter__(self))
        else:
            stored = self._index.delete(item)
        set.remove(self, stored)
        self._changes += 1
        if not self:
            set.clear(self)  # frees the hash table
            self._index = None
        return stored

    def __iter__(self) -> Iterator[Any]:
        return self._while_unchanged(_ascending(self), self._changes)

    def _while_unchanged(self, items: Iterator[Any], changes: int) -> Iterator[Any]:
        """Also refuse a change that keeps the size: what followed would depend on the layout of the index."""
        if self._changes == changes:
            for item in items:
                yield item
                if self._changes != changes:
                    break
            else:
                return
        raise RuntimeError("Set changed size during iteration")

    def __repr__(self) -> str:
        return "{" + ", ".join(map(repr, self)) + "}" if self else "set()"

    def __reduce__(self) -> tuple[Any, ...]:
        return SortedSet, (list(self),)

    def add(self, item: Any, /) -> None:
        if isinstance(item, set):
            hash(item)  # raises, whereas `in` would look for a frozenset
        if item not in self:
            self._insert(item)

    def discard(self, item: Any, /) -> None:
        if item in self:
            self._delete(frozenset(item) if isinstance(item, set) else item)

    def remove(self, item: Any, /) -> None:
        if item not in self:
            raise KeyError(item)
        self.discard(item)

    def pop(self) -> Any:
        if not self:
            raise KeyError("pop from an empty set")
        return self._delete(next(_ascending(self)))

    def clear(self) -> None:
        if self:
            set.clear(self)
            self._changes += 1
            self._index = None

    def update(self, *others: Iterable[Any]) -> None:
        for other in others:
            for item in other:
                self.add(item)

    def difference_update(self, *others: Iterable[Any]) -> None:
        for other in others:
            for item in set.intersection(self, other):
                self._delete(item)

    def intersection_update(self, *others: Iterable[Any]) -> None:
        for item in set.difference(self, set.intersection(self, *others)):
            self._delete(item)

    def symmetric_difference_update(self, other: Iterable[Any], /) -> None:
        for item in set(other):
            if item in self:
                self._delete(item)
            else:
                self._insert(item)

    __ior__ = _in_place(update)
    __isub__ = _in_place(difference_update)
    __iand__ = _in_place(intersection_update)
    __ixor__ = _in_place(symmetric_difference_update)

    copy = _derived(set.copy)
    union = _derived(set.union)
    difference = _derived(set.difference)
    intersection = _derived(set.intersection)
    symmetric_difference = _derived(set.symmetric_difference)
    __or__ = _derived(set.__or__)
    __sub__ = _derived(set.__sub__)
    __and__ = _derived(set.__and__)
    __xor__ = _derived(set.__xor__)
    __ror__ = _derived(vars(set)["__ror__"])
    __rsub__ = _derived(vars(set)["__rsub__"])
    __rand__ = _derived(vars(set)["__rand__"])
    __rxor__ = _derived(vars(set)["__rxor__"])


class SortedFrozenSet(frozenset[Any]):
    """A frozenset that iterates in ascending order."""

    __slots__ = ("_index",)
    _index: SetIndex | None

    def __new__(cls, items: Iterable[Any] = (), /) -> Self:
        self = super().__new__(cls, paced_if_long(items))
        self._index = _first_index(self, items)
        return self

    __iter__ = _ascending

    def __repr__(self) -> str:
        return "frozenset({" + ", ".join(map(repr, self)) + "})" if self else "frozenset()"

    def __reduce__(self) -> tuple[Any, ...]:
        return SortedFrozenSet, (list(self),)

    copy = _derived(frozenset.copy)
    union = _derived(frozenset.union)
    difference = _derived(frozenset.difference)
    intersection = _derived(frozenset.intersection)
    symmetric_difference = _derived(frozenset.symmetric_difference)
    __or__ = _derived(frozenset.__or__)
    __sub__ = _derived(frozenset.__sub__)
    __and__ = _derived(frozenset.__and__)
    __xor__ = _derived(frozenset.__xor__)
    __ror__ = _derived(vars(frozenset)["__ror__"])
    __rsub__ = _derived(vars(frozenset)["__rsub__"])
    __rand__ = _derived(vars(frozenset)["__rand__"])
    __rxor__ = _derived(vars(frozenset)["__rxor__"])


SORTED: dict[type, Any] = {set: SortedSet, frozenset: SortedFrozenSet}
