"""The dicts in a machine's state.

Python cannot insert a key in the middle of a dict, so undoing a deletion means refilling the dict. That is quick for a
small one. A large dict instead defers its deletions until the commit; see `deferral`.
"""

from __future__ import annotations

from collections import Counter, OrderedDict, defaultdict
from collections.abc import Callable, Iterator
from itertools import chain, islice
from typing import Any, ClassVar

from quorate.actors.runtime.slices import in_runs

from .deferral import DELETED, Deferral, Deferring, Items, Keys, Values
from .journal import ABSENT, Journal, Step, current, stable
from .journaled import Journaled, as_key, unchecked_keys
from .new_sets import sorted_if_new
from .sets import SORTED

MAX_REFILLED_KEYS = 256

_FACTORY = vars(defaultdict)["default_factory"]


class _Dict(Journaled):
    """The methods of a dict.

    Attributes:
        _raw: the class that implements the storage.
        _deferring: the class that an instance takes while it defers deletions.
    """

    __slots__ = ()

    _raw: ClassVar[Any] = dict
    _deferring: ClassVar[type]
    _deferral: Deferral | None

    @classmethod
    def of(cls, items: Any) -> Any:
        """Return an instance with the same items."""
        new = cls._raw.__new__(cls)
        new._deferral = None
        if cls._raw is dict:
            dict.update(new, items)
        else:
            _insert(new, chain.from_iterable(in_runs(stable(items.items()), MAX_REFILLED_KEYS)))
        return new

    def __reduce_ex__(self: Any, protocol: Any) -> Any:
        return self._base, (), None, None, iter(self.items())

    # A bound method or a view may be older than the first deletion, so `Deferring` could not override these.

    def get(self: Any, key: Any, default: Any = None, /) -> Any:
        value = dict.get(self, key, DELETED)
        return default if value is DELETED else value

    def keys(self: Any) -> Any:
        return Keys(self) if dict.__len__(self) > MAX_REFILLED_KEYS else self._raw.keys(self)

    def values(self: Any) -> Any:
        return Values(self) if dict.__len__(self) > MAX_REFILLED_KEYS else self._raw.values(self)

    def items(self: Any) -> Any:
        return Items(self) if dict.__len__(self) > MAX_REFILLED_KEYS else self._raw.items(self)

    def __setitem__(self: Any, key: Any, value: Any) -> None:
        journal = current.get()
        if journal is not None:
            rule = self._rule
            old = dict.get(self, key, ABSENT)
            journal.log((_put_back, self, key, old))
            if old is ABSENT or old is DELETED:
                if type(key) not in rule.key_types:
                    key = as_key(key)
                    unchecked_keys(journal, self)[key] = key
                if self._deferral is not None:
                    self._deferral.insert(key, old)
            if type(value) not in rule.item_types:
                unchecked_keys(journal, self).setdefault(key, ABSENT)
                if type(value) in SORTED:
                    value = sorted_if_new(value)
        self._raw.__setitem__(self, key, value)

    def __delitem__(self: Any, key: Any) -> None:
        if key not in self:
            raise KeyError(key)
        journal = self._before_removal()
        defers = journal is not None and self._defers(journal)
        if journal is not None:
            journal.log((_put_back, self, key, self[key]))  # also after a saved copy, for `_net_change`
        if defers:
            self._deferral.delete(key)
            self._raw.__setitem__(self, key, DELETED)
        else:
            self._raw.__delitem__(self, key)

    def __ior__(self: Any, other: Any) -> Any:
        self.update(other)
        return self

    def update(self: Any, other: Any = (), /, **more: Any) -> None:
        pairs = other if isinstance(other, Iterator) else dict(other).items()  # an iterator may read this dict
        for key, value in chain(pairs, more.items()):
            self[key] = value

    def setdefault(self: Any, key: Any, default: Any = None) -> Any:
        if key not in self:
            if type(default) in SORTED and current.get() is not None:
                default = sorted_if_new(default)
            self[key] = default
        return self[key]

    def pop(self: Any, key: Any, default: Any = ABSENT) -> Any:
        if key in self:
            value = self[key]
            del self[key]
            return value
        if default is ABSENT:
            raise KeyError(key)
        return default

    def popitem(self: Any) -> Any:
        journal = self._before_removal()
        if journal is None:
            return self._raw.popitem(self)
        if self._deferral is not None:
            return self._pop_first(reversed(self))
        held: list[tuple[Any, Any]] = []  # looking first would skip the entries of all deleted keys each time
        journal.log((_put_last, self, None, held))
        held.append(self._raw.popitem(self))
        return held[0]

    def clear(self: Any) -> None:
        self._before_removal()
        self._stop_deferring()
        self._raw.clear(self)

    def _net_change(self: Any, steps: list[Step]) -> list[list[Any]]:
        """Describe the keys that these steps have touched, and the order of as many keys at the end."""
        keys = {key: None for undo, _, key, _ in steps if undo is _put_back or undo is _put_first}
        if len(keys) < len(steps):
            keys |= {key: None for undo, _, _, held in steps if undo is _put_last for key, _ in held}
        changes = [[key, self[key]] if key in self else [key] for key in keys]
        if len(keys) != 1 or self._raw is not dict:
            changes.append([list(islice(reversed(self), len(keys))), None, None])
        return changes

    def _pop_first(self: Any, keys: Any) -> tuple[Any, Any]:
        for key in keys:
            return key, self.pop(key)
        raise KeyError("popitem(): dictionary is empty")

    def _before_removal(self: Any) -> Journal | None:
        journal = current.get()
        if journal is not None and not self._rule.key_types:  # as for a `TypedDict`, which requires some keys
            unchecked_keys(journal, self)
        return journal

    def _defers(self: Any, journal: Journal) -> bool:
        """Prepare for a key to leave its position; return whether that must be deferred."""
        if self._deferral is None and id(self) not in journal.saved:
            if len(self) <= MAX_REFILLED_KEYS or journal.deferring is None:
                self._stop_deferring()
                return False
            journal.log((_cancel_deferral, self, None, type(self)))
            journal.deferring.append(self)
            self._deferral = Deferral(type(self))
            self.__class__ = self._deferring
        return self._deferral is not None

    def _stop_deferring(self: Any) -> None:
        """Save the whole dict, so that any change may follow at once."""
        journal = current.get()
        if journal is not None and id(self) not in journal.saved:
            journal.log((_refill, self, list(self._raw.__iter__(self)), list(self._raw.values(self))))
            journal.saved.add(id(self))
            end_deferral(self)


def _put_back(changed: Any, key: Any, old: Any) -> None:
    if old is not ABSENT:
        changed._raw.__setitem__(changed, key, old)
    elif dict.__contains__(changed, key):
        changed._raw.__delitem__(changed, key)


def _insert(changed: Any, items: Any) -> None:
    if changed._raw is dict:
        dict.update(changed, items)
    else:
        for key, value in items:
            OrderedDict.__setitem__(changed, key, value)


def _put_last(changed: Any, _: None, items: list[tuple[Any, Any]]) -> None:
    _insert(changed, items)


def _refill(changed: Any, keys: list[Any], values: list[Any]) -> None:
    changed._raw.clear(changed)
    _insert(changed, zip(keys, values, strict=True))


def _cancel_deferral(changed: Any, _: None, cls: type) -> None:
    changed.__class__ = cls
    changed._deferral = None


def end_deferral(changed: Any) -> None:
    """Carry out the deletions that a dict has deferred, if any."""
    deferral = changed._deferral
    if deferral is not None:
        _cancel_deferral(changed, None, deferral.cls)
        raw = changed._raw
        for key in deferral.hidden.difference(deferral.appended):
            raw.__delitem__(changed, key)
        for key, is_inserted in deferral.appended.items():
            if is_inserted:
                raw.__setitem__(changed, key, raw.pop(changed, key))
            else:
                raw.move_to_end(changed, key)


class JournaledDict(_Dict, dict[Any, Any]):
    """A dict in the state."""

    __slots__ = ("_deferral", "_rule")

    _base: ClassVar[Any] = dict


class JournaledCounter(Counter[Any], JournaledDict):
    """A `Counter` in the state. Its own methods come first, and change it through those of the dict."""

    __slots__ = ()

    _base = Counter


class JournaledDefaultDict(_Dict, defaultdict[Any, Any]):
    """A `defaultdict` in the state."""

    __slots__ = ("_deferral", "_rule")

    _base = defaultdict

    @classmethod
    def of(cls, items: Any) -> Any:
        new = super().of(items)
        _FACTORY.__set__(new, items.default_factory)
        return new

    def __reduce_ex__(self, protocol: Any) -> Any:
        return defaultdict, (self.default_factory,), None, None, iter(self.items())

    def __missing__(self, key: Any) -> Any:
        if self.default_factory is None:
            raise KeyError(key)
        self[key] = self.default_factory()
        return self[key]

    def _set_factory(self, factory: Callable[[], Any] | None) -> None:
        journal = current.get()
        if journal is not None:
            journal.log((setattr, self, "default_factory", self.default_factory))
            unchecked_keys(journal, self)
        _FACTORY.__set__(self, factory)

    default_factory = property(_FACTORY.__get__, _set_factory)


class JournaledOrderedDict(_Dict, OrderedDict[Any, Any]):
    """An `OrderedDict` in the state."""

    __slots__ = ("_deferral", "_rule")

    _base = _raw = OrderedDict

    def popitem(self, last: bool = True) -> Any:
        journal = current.get()
        if last or not self:
            return super().popitem()
        if self._deferral is not None:
            return self._pop_first(iter(self))
        if journal is not None:
            key, value = next(iter(self.items()))
            journal.log((_put_first, self, key, value))
        return OrderedDict.popitem(self, last=False)

    def move_to_end(self, key: Any, last: bool = True) -> None:
        if key not in self:
            raise KeyError(key)
        journal = current.get()
        if journal is not None:
            journal.log((_put_back, self, key, self[key]))  # for `_net_change`
        if journal is not None and last and self._defers(journal):
            assert self._deferral is not None
            self._deferral.move_to_end(key)
        else:
            self._stop_deferring()
            OrderedDict.move_to_end(self, key, last)


def _put_first(changed: Any, key: Any, value: Any) -> None:
    OrderedDict.__setitem__(changed, key, value)
    OrderedDict.move_to_end(changed, key, last=False)


for _class in (JournaledDict, JournaledCounter, JournaledDefaultDict, JournaledOrderedDict):
    _class._deferring = type(_class.__name__, (Deferring, _class), {"__slots__": (), "__module__": __name__})
