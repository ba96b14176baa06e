"""Kinds for collections, unions and `Any`."""

from __future__ import annotations

from collections import Counter, defaultdict, deque
from collections.abc import Callable, Collection
from copy import copy
from dataclasses import replace
from functools import partial
from itertools import cycle
from typing import Any

from quorate.actors.runtime.slices import in_runs

from .encoding import VALUE_2, Encoding, Misfit, Unacceptable, UnknownValue
from .kinds import Composite, Kind
from .packing import pack_state
from .scalars import Choice, Plain, as_base
from .type_names import canonical

PLAIN = frozenset((type(None), bool, int, float, str, bytes))

_COMPARABLE = ({str}, {int}, {bytes})
_FEW_KEYS = 100
_MAX_COMPARISONS_PER_KEY = 16


class Natural(Composite):
    """The serializer for values annotated `Any`: the JSON types, and bytes."""

    classes = (list, dict)

    def __init__(self) -> None:
        super().__init__("None, bool, int, float, str, bytes, or lists and dicts of these with str as keys")

    def take_inline(self, value: Any, encoding: Encoding, /) -> Any:
        return self._copy(value, self.take, encoding)

    def write_inline(self, taken: Any, encoding: Encoding, /) -> Any:
        return taken

    def read_inline(self, plain: Any, encoding: Encoding, /) -> Any:
        return self._copy(plain, self.read, encoding)

    def _copy(self, value: Any, convert: Callable[[Any, Encoding], Any], encoding: Encoding) -> Any:
        cls = type(value)
        if cls in PLAIN:
            return value
        if cls is not list and cls is not dict and type(plain := as_base(value, encoding)) in PLAIN:
            return plain
        inside = encoding.inside(value)
        if cls is list:
            return [item if type(item) in PLAIN else convert(item, inside) for item in value]
        if cls is dict and {str}.issuperset(map(type, value)):
            return {key: item if type(item) in PLAIN else convert(item, inside) for key, item in value.items()}
        if cls is dict and {str}.issuperset(map(type, keys := [as_base(key, encoding) for key in value])):
            return self._copy(dict(zip(keys, value.values(), strict=True)), convert, encoding)
        raise Misfit(self.text, value)


class Items(Composite):
    """The serializer for a homogeneous list, tuple, set, frozenset or deque.

    Set iteration order differs between members, so set items are sorted by their encoding.
    """

    def __init__(self, text: str, cls: type, item: Kind) -> None:
        super().__init__(text, cls)
        self.classes = (cls,)
        self.inner = (item,)
        self.is_versioned = item.is_versioned
        self._class: Any = cls
        self._is_sorted = cls in (set, frozenset)
        self._item = item

    def take_inline(self, value: Any, encoding: Encoding, /) -> Any:
        if type(value) is not self._class:
            raise Misfit(self.text, value)
        if self._class is deque and value.maxlen is not None:
            raise Misfit(f"{self.text} without maxlen, which would be lost", value)
        if encoding.is_sliced:
            return [taken for run in in_runs(value) for taken in self._item.take_all(run, encoding)]
        return self._item.take_all(value, encoding)

    def write_inline(self, taken: Any, encoding: Encoding, /) -> Any:
        return self._item.write_all(self.parts(taken, encoding) if self._is_sorted else taken, encoding)

    def read_inline(self, plain: Any, encoding: Encoding, /) -> Any:
        if type(plain) is not list:
            raise Misfit(self.text, plain)
        items = self._item.read_all(plain, encoding)
        if self._is_sorted and encoding.is_bounded:
            _check_hashes(items)
        return self.end(items, encoding)

    def needs(self, plain: Any, encoding: Encoding) -> int:
        return max([self._item.needs(item, encoding) for item in plain], default=1)

    def parts(self, taken: Any, encoding: Encoding) -> list[Any]:
        items: list[Any] = taken
        if not self._is_sorted:
            return items
        types = set(map(type, items))
        item = self._item.inner[0] if isinstance(self._item, OrNone) else self._item
        if not types <= PLAIN and isinstance(item, (Plain, Choice)):  # sort as a member that has restored the set does
            items = [as_base(each, encoding) for each in items]
            types = set(map(type, items))
        if types in _COMPARABLE:
            return sorted(items)  # three times as fast, which matters because sorting blocks the member
        write = self._item.write
        return sorted(items, key=lambda item: pack_state(write(item, encoding)))

    def write_parts(self, parts: list[Any], encoding: Encoding) -> list[Any]:
        return self._item.write_all(parts, encoding)

    def add(self, collected: Any, parts: list[Any], encoding: Encoding) -> None:
        collected.extend(self._item.read_all(parts, encoding))

    def end(self, collected: Any, encoding: Encoding) -> Any:
        if self._class is list:
            return collected
        value = self._class(collected)
        if len(value) < len(collected):
            _check_merge(encoding)
        return value


class Row(Kind):
    """The serializer for a fixed-length tuple with one type per position."""

    def __init__(self, text: str, items: list[Kind]) -> None:
        super().__init__(text)
        self.is_versioned = any(item.is_versioned for item in items)
        self.inner = tuple(items)

    def take(self, value: Any, encoding: Encoding, /) -> Any:
        if type(value) is not tuple or len(value) != len(self.inner):
            raise Misfit(self.text, value)
        return [kind.take(item, encoding) for kind, item in zip(self.inner, value, strict=True)]

    def write(self, taken: Any, encoding: Encoding, /) -> Any:
        return [kind.write(item, encoding) for kind, item in zip(self.inner, taken, strict=True)]

    def read(self, plain: Any, encoding: Encoding, /) -> Any:
        if type(plain) is not list:
            raise Misfit(self.text, plain)
        return tuple([kind.read(item, encoding) for kind, item in zip(self.inner, plain, strict=True)])

    def needs(self, plain: Any, encoding: Encoding) -> int:
        return max([kind.needs(item, encoding) for kind, item in zip(self.inner, plain, strict=True)], default=1)


class Mapping(Composite):
    """The serializer for a dict or standard subclass: a list of alternating keys and values, in insertion order.

    A `defaultdict` defaults to the empty value of its item type, because a factory function cannot be stored.
    """

    def __init__(self, text: str, cls: type, key: Kind, item: Kind) -> None:
        super().__init__(text, partial(defaultdict, item.empty) if cls is defaultdict else cls)
        self.classes = (cls,)
        self.inner = (key, item)
        self.is_versioned = key.is_versioned or item.is_versioned
        self._class: Any = cls
        self._key = key
        self._item = item

    def take_inline(self, value: Any, encoding: Encoding, /) -> Any:
        if type(value) is not self._class:
            raise Misfit(self.text, value)
        if type(value) is defaultdict and not self._is_own(value.default_factory, encoding):
            raise Unacceptable("must have the empty value of its items' type as its default")
        if encoding.is_sliced:
            # Copies, because a query may rearrange a defaultdict during a pause.
            keys = [taken for run in in_runs(list(value)) for taken in self._key.take_all(run, encoding)]
            items = [taken for run in in_runs(list(value.values())) for taken in self._item.take_all(run, encoding)]
            return _alternating(keys, items)
        return _alternating(self._key.take_all(value, encoding), self._item.take_all(value.values(), encoding))

    def _is_own(self, factory: Callable[[], Any] | None, encoding: Encoding) -> bool:
        empty = self._item.empty
        if factory is None or empty is None or factory is empty:
            return factory is empty
        alone = VALUE_2.strict if encoding.is_strict else VALUE_2
        return pack_state(self._item.encode(factory(), alone)) == pack_state(self._item.encode(empty(), alone))

    def write_inline(self, taken: Any, encoding: Encoding, /) -> Any:
        return _alternating(self._key.write_all(taken[::2], encoding), self._item.write_all(taken[1::2], encoding))

    def read_inline(self, plain: Any, encoding: Encoding, /) -> Any:
        if type(plain) is not list:
            raise Misfit(self.text, plain)
        value = self.begin()
        self.add(value, plain, encoding)
        return self.end(value, encoding)

    def needs(self, plain: Any, encoding: Encoding) -> int:
        return max([kind.needs(item, encoding) for kind, item in zip(cycle(self.inner), plain)], default=1)

    def parts(self, taken: Any, encoding: Encoding) -> list[Any]:
        parts: list[Any] = taken
        return parts

    def write_parts(self, parts: list[Any], encoding: Encoding) -> list[Any]:
        written: list[Any] = self.write_inline(parts, encoding)
        return written

    def begin(self) -> Any:
        return {}

    def add(self, collected: Any, parts: list[Any], encoding: Encoding) -> None:
        keys, values = self._key.read_all(parts[::2], encoding), self._item.read_all(parts[1::2], encoding)
        if encoding.is_bounded:
            _check_hashes(keys)
        expected = len(collected) + len(keys)
        collected.update(zip(keys, values, strict=True))
        if len(collected) < expected:
            _check_merge(encoding)

    def end(self, collected: Any, encoding: Encoding) -> Any:
        if self._class is defaultdict:
            return defaultdict(self._item.empty, collected)
        return collected if self._class is dict else self._class(collected)


def _alternating(keys: list[Any], values: list[Any]) -> list[Any]:
    both = [None] * (2 * len(keys))
    both[::2] = keys
    both[1::2] = values
    return both


def _check_merge(encoding: Encoding) -> None:
    """Reject keys that are equal without their carried fields. Whole items would be lost, which no release names."""
    if encoding.carried is not None and encoding.carried.has_records:
        raise Unacceptable("has keys that differ only in a field which the class lacks")


def _check_hashes(keys: list[Any]) -> None:
    """Reject dict keys whose hash collisions would make insertion quadratic. Number hashes are predictable."""
    if len(keys) > _FEW_KEYS and not {str, bytes}.issuperset(map(type, keys)):
        comparisons = sum(count * count for count in Counter(map(hash, keys)).values())
        if comparisons > _FEW_KEYS**2 + _MAX_COMPARISONS_PER_KEY * len(keys):
            raise Unacceptable("has too many keys with the same hash; send them as strings")


class OrNone(Kind):
    """The serializer for an optional value, `T | None`."""

    def __init__(self, text: str, kind: Kind) -> None:
        super().__init__(text, lambda: None)
        self.is_immutable = kind.is_immutable
        self.is_versioned = kind.is_versioned
        self.inner = (kind,)
        self._kind = kind

    def take(self, value: Any, encoding: Encoding, /) -> Any:
        try:
            return None if value is None else self._kind.take(value, encoding)
        except Misfit as misfit:
            raise self._named(misfit) from None

    def write(self, taken: Any, encoding: Encoding, /) -> Any:
        try:
            return None if taken is None else self._kind.write(taken, encoding)
        except Misfit as misfit:
            raise self._named(misfit) from None

    def read(self, plain: Any, encoding: Encoding, /) -> Any:
        return None if plain is None else self._kind.read(plain, encoding)

    def needs(self, plain: Any, encoding: Encoding) -> int:
        return 1 if plain is None else self._kind.needs(plain, encoding)

    def _named(self, misfit: Misfit) -> Misfit:
        if not misfit.where:
            misfit.expected = self.text
        return misfit


class OneOf(Kind):
    """The serializer for a union. Values are tagged with their type's name, so alternatives may be reordered.

    Members write canonical type names and accept any spelling. Clients write the name as annotated, which is the only
    spelling that 0.1.0 accepts.
    """

    is_recursive = False

    def __init__(self, text: str, kinds: list[Kind], empty: Callable[[], Any] | None = None) -> None:
        super().__init__(text, empty)
        self.is_versioned = any(kind.is_versioned for kind in kinds)
        self.inner = tuple(kinds)
        self._as_written = {kind.text: kind for kind in kinds}
        self._canonical = dict(sorted({canonical(kind.text): kind for kind in kinds}.items()))

    def restrict(self, pending: Collection[str]) -> None:
        """Also try the alternatives in force first, so that a value gets the tag that older classes give it."""
        super().restrict(pending)
        self._canonical = dict(sorted(self._canonical.items(), key=lambda item: item[0] in pending))

    def take(self, value: Any, encoding: Encoding, /) -> Any:
        """Encode the value as the first alternative that it matches."""
        if not self.is_recursive:
            return self._first_fit(value, encoding)
        if encoding.choices is None:
            return self.take(value, replace(encoding, choices={}))
        # Memoize: every enclosing alternative may visit this value again, which would take exponential time.
        key = (self, id(value), encoding.depth, encoding.is_strict)
        if key not in encoding.choices:
            try:
                encoding.choices[key] = self._first_fit(value, encoding)
            except Misfit as misfit:
                encoding.choices[key] = misfit
        choice = encoding.choices[key]
        if isinstance(choice, Misfit):
            raise copy(choice)
        return choice

    def _first_fit(self, value: Any, encoding: Encoding) -> list[Any]:
        if not encoding.is_strict:
            try:
                return self._first_fit(value, encoding.strict)  # `str | Stage` keeps a member of Stage
            except Misfit:
                pass
        problem = Misfit(self.text, value)
        for name, kind in (self._canonical if encoding.version else self._as_written).items():
            if encoding.is_strict and name in self.pending:
                continue  # older classes may convert the value to an alternative in force
            try:
                return [name, kind.encode(value, encoding)]
            except Unacceptable as unacceptable:
                problem = unacceptable
            except Misfit:
                continue
        raise problem

    def write(self, taken: Any, encoding: Encoding, /) -> Any:
        return taken

    def read(self, plain: Any, encoding: Encoding, /) -> Any:
        name, written = plain
        kind = self._kind(name)
        if self.pending and encoding.is_request and canonical(kind.text) in self.pending:
            raise UnknownValue(name)
        return kind.read(written, encoding)

    def needs(self, plain: Any, encoding: Encoding) -> int:
        name, written = plain
        return self._kind(name).needs(written, encoding)

    def _kind(self, name: Any) -> Kind:
        kind = self._as_written.get(name) or self._canonical.get(canonical(name) if type(name) is str else "")
        if kind is None:
            raise UnknownValue(name)
        return kind
