"""What the containers in a machine's state have in common."""

from __future__ import annotations

from operator import is_
from typing import Any, ClassVar

from .journal import Changing, Journal, Step, current
from .set_index import SetIndex, paced_if_long
from .sets import SortedFrozenSet, SortedSet


class Journaled(Changing):
    """A subclass of a standard container whose changes are logged. It holds its items as usual, so reads run in C.

    Only the state has instances. Copies, pickles and `type(x)(...)` give the standard class.

    Attributes:
        _base: the standard class, whose name this one takes, for `repr` and error messages.
        _rule: the `rules.ContainerRule` that says what the annotations allow in this container.
    """

    __slots__ = ()

    _base: ClassVar[Any]
    _rule: Any

    def __init_subclass__(cls) -> None:
        if hasattr(cls, "_base"):
            cls.__name__ = cls._base.__name__

    def __new__(cls, /, *args: Any, **kwargs: Any) -> Any:
        return cls._base(*args, **kwargs)


def as_key(value: Any) -> Any:
    """Return a dict key or a set item with its frozensets sorted. Unlike a value, it cannot be replaced later."""
    cls = type(value)
    is_frozenset = cls is frozenset or cls is SortedFrozenSet
    if not (is_frozenset or cls is tuple or (issubclass(cls, tuple) and hasattr(cls, "_fields"))):
        return value
    before = list(value)
    items = as_keys(before)
    if cls is not frozenset and all(map(is_, items, before)):
        return value
    return SortedFrozenSet(items) if is_frozenset else tuple.__new__(cls, items)


def as_keys(values: list[Any]) -> list[Any]:
    """Apply `as_key` to each value. If they are many, this may pause."""
    return [as_key(value) if isinstance(value, (tuple, frozenset)) else value for value in paced_if_long(values)]


class JournaledSet(Journaled, SortedSet):
    """A set in the state."""

    __slots__ = ("_rule",)

    _base = SortedSet

    @classmethod
    def of(cls, items: Any) -> JournaledSet:
        """Return an instance with the same items."""
        new = set.__new__(cls)
        SortedSet.__init__(new, items)
        return new

    def _insert(self, item: Any) -> None:
        journal = current.get()
        if journal is not None:
            if type(item) not in self._rule.key_types:
                item = as_key(item)
                unchecked_keys(journal, self)[item] = item
            journal.log((JournaledSet._take_out, self, item, None))
        super()._insert(item)

    def _delete(self, item: Any) -> Any:
        journal = current.get()
        if journal is None:
            return super()._delete(item)
        held: list[Any] = []  # only the deletion reveals which of the equal objects the set has
        journal.log((JournaledSet._put_back, self, None, held))
        held.append(super()._delete(item))
        return held[0]

    def clear(self) -> None:
        journal = current.get()
        if journal is not None and self:
            journal.log((JournaledSet._refill, self, set(self), self._index))
        super().clear()

    def _net_change(self, steps: list[Step]) -> list[list[Any]]:
        """Describe the items that these steps have inserted or deleted."""
        items = {item for undo, _, item, _ in steps if undo is JournaledSet._take_out}
        items.update(*[held for undo, _, _, held in steps if undo is JournaledSet._put_back])
        return [[item, item in self] for item in items] or [[]]

    def _take_out(self, item: Any, _: None) -> None:
        self.discard(item)

    def _put_back(self, _: None, held: list[Any]) -> None:
        self.update(held)

    def _refill(self, items: set[Any], index: SetIndex | None) -> None:
        set.update(self, items)
        self._changes += 1
        self._index = index


def unchecked_keys(journal: Journal, container: Any) -> dict[Any, Any]:
    """Return the keys that need a check at the commit. Each maps to the stored key if that is new, else to `ABSENT`."""
    found = journal.unchecked.get(id(container))
    if found is None:
        found = journal.unchecked[id(container)] = container, {}
    keys: dict[Any, Any] = found[1]
    return keys
