"""Kinds for collections, unions and `Any`."""

from __future__ import annotations

from collections import Counter, defaultdict, deque
from collections.abc import Callable, Collection, Iterable, Sequence
from copy import copy
from dataclasses import replace
from functools import partial
from itertools import accumulate, chain, cycle, islice, pairwise, repeat
from typing import Any

from quorate.actors.runtime.slices import in_runs, pause, run_length

from .encoding import VALUE_2, Encoding, Misfit, Unacceptable, UnknownValue
from .kinds import Composite, Kind, at_path, column_at
from .packing import array_header, pack_state, unpack_state
from .records import Record
from .runs import (
    MAX_RUN_ITEMS,
    NESTED_PER_ITEM,
    Column,
    Long,
    drained,
    paced,
    sorted_run,
    take_plain,
)
from .scalars import Choice, Plain, as_base
from .tables import Table, Written, are_all
from .transactions.classes import STANDARD, class_of
from .transactions.journal import stable
from .transactions.sets import SORTED, unordered
from .type_names import canonical

PLAIN = frozenset((type(None), bool, int, float, str, bytes))

_COMPARABLE = ({str}, {int}, {bytes})
_FEW_ITEMS = 8  # not worth a column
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
        cls = STANDARD.get(cls, cls)
        if cls is not list and cls is not dict and type(plain := as_base(value, encoding)) in PLAIN:
            return plain
        inside = encoding.inside(value)
        if encoding.budget is not None and cls in self.classes and not encoding.budget.admits(len(value)):
            if cls is list or {str}.issuperset(map(type, paced(stable(value)))):
                return take_plain(value, convert, inside)
        elif encoding.is_sliced and cls in self.classes:
            pause()
            if len(value) > MAX_RUN_ITEMS:
                return self._read_long(value, inside)
        if encoding.budget is not None and cls is dict:
            value = dict(value)  # a `Long` inside it may pause
        if cls is list:
            return [item if type(item) in PLAIN else convert(item, inside) for item in value]
        if cls is dict and {str}.issuperset(map(type, value)):
            return {key: item if type(item) in PLAIN else convert(item, inside) for key, item in value.items()}
        if cls is dict and {str}.issuperset(map(type, keys := [as_base(key, encoding) for key in value])):
            return self._copy(dict(zip(keys, value.values(), strict=True)), convert, encoding)
        raise Misfit(self.text, value)

    def _read_long(self, plain: Any, inside: Encoding) -> Any:
        if type(plain) is list:
            return [self.read(item, inside) for item in paced(plain)]
        if not {str}.issuperset(map(type, paced(plain))):
            raise Misfit(self.text, plain)
        return {key: self.read(item, inside) for key, item in paced(plain.items())}


class Items(Composite):
    """The serializer for a homogeneous list, tuple, set, frozenset or deque.

    A plain set's order differs between members, so set items are sorted by their encoding.
    """

    is_split = True

    def __init__(self, text: str, cls: type, item: Kind) -> None:
        super().__init__(text, cls)
        self.classes = (cls,)
        self.inner = (item,)
        self.is_versioned = item.is_versioned
        self._class: Any = cls
        self.is_sorted = cls in (set, frozenset)
        self._has_plain_items = isinstance(item.inner[0] if isinstance(item, OrNone) else item, Plain | Choice)
        self._item = item

    def take_inline(self, value: Any, encoding: Encoding, /) -> Any:
        if class_of(value) is not self._class:
            raise Misfit(self.text, value)
        if self._class is deque and value.maxlen is not None:
            raise Misfit(f"{self.text} without maxlen, which would be lost", value)
        if encoding.budget is None or encoding.budget.admits(len(value)):
            items = unordered(value) if self.is_sorted and self._item.types else value  # writing sorts them anyway
            return self._item.take_all(list(items), encoding)  # copied, because a `Long` inside it may pause
        runs = encoding.budget.runs(stable(value))
        if self.is_sorted:
            return self._sorted_runs(
                [self._as_restored(self._item.take_all(run, encoding), encoding) for run in runs], encoding
            )
        return Long(len(value), [column_at("[…]", self._item, run, encoding) for run in runs])

    def write_inline(self, taken: Any, encoding: Encoding, /) -> Any:
        if type(taken) is Long:
            return taken.written(encoding)
        return self._item.write_all(self._sorted(taken, encoding) if self.is_sorted else taken, encoding)

    def read_inline(self, plain: Any, encoding: Encoding, /) -> Any:
        if type(plain) is not list:
            raise Misfit(self.text, plain)
        if encoding.is_sliced:
            pause()
            if len(plain) > _FEW_ITEMS:
                return _read_long(self, plain, encoding)
        items = self._item.read_all(plain, encoding)
        if self.is_sorted and encoding.is_bounded:
            _check_hashes(items)
        return self.end(items, encoding)

    def needs(self, plain: Any, encoding: Encoding) -> int:
        return max([self._item.needs(item, encoding) for item in plain], default=1)

    def _sorted(self, items: list[Any], encoding: Encoding) -> list[Any]:
        types = set(map(type, items))
        if not types <= PLAIN and self._has_plain_items:
            items = self._as_restored(items, encoding)
            types = set(map(type, items))
        if types in _COMPARABLE:
            return sorted(items)
        write = self._item.write
        return sorted(items, key=lambda item: pack_state(write(item, encoding)))

    def _as_restored(self, items: list[Any], encoding: Encoding) -> list[Any]:
        """Convert instances of subclasses, to sort them as a member that has restored the set does."""
        if self._has_plain_items and not PLAIN.issuperset(map(type, items)):
            return list(map(as_base, items, repeat(encoding)))
        return items

    def _sorted_runs(self, runs: list[list[Any]], encoding: Encoding) -> Long:
        """Sort each run of a set as `_sorted` would. The runs are merged when they are written."""
        count = sum(map(len, runs))
        if set(map(type, paced(chain.from_iterable(runs)))) in _COMPARABLE:
            items = chain.from_iterable(drained(runs))
            return Long(count, list(map(sorted_run, in_runs(items))), write_merged=self._item.write_all)
        for at, run in enumerate(runs):
            try:
                runs[at] = sorted_run(map(pack_state, self._item.write_column(run, encoding)))
            except Misfit:  # fail when it is written, as a short set does
                return Long(count, [partial(self._item.write_all, run)])
            pause()
        return Long(count, runs, write_merged=_unpack_all)

    def take_column(self, values: Sequence[Any], encoding: Encoding) -> Column:
        if self._class in (list, tuple) and self._can_take_together(values, encoding) and _fit(values, encoding):
            items = column_at("[…]", self._item, list(chain.from_iterable(values)), encoding)
            lengths = tuple(map(len, values))
            return lambda encoding: _divided(list(items(encoding)), lengths)
        return super().take_column(values, encoding)

    def read_column(self, plain: list[Any], encoding: Encoding) -> list[Any]:
        if not _are_short_lists(plain):
            return super().read_column(plain, encoding)
        items = at_path("[…]", self._item.read_column, list(chain.from_iterable(plain)), encoding)
        lists = _divided(items, map(len, plain))
        return lists if self._class is list else [self.end(each, encoding) for each in lists]

    def add(self, collected: Any, parts: list[Any], encoding: Encoding) -> None:
        collected.extend(_read_runs(self._item, parts, encoding))

    def add_table(self, collected: Any, table: Table, encoding: Encoding) -> None:
        collected.extend(_read_runs(self._item, table if table.keys is None else list(table), encoding))

    def end(self, collected: Any, encoding: Encoding) -> Any:
        if self._class is list:
            return collected
        count = len(collected)
        cls = SORTED.get(self._class, self._class) if encoding.sorts_sets else self._class
        value = cls(paced(drained(collected)) if encoding.is_sliced and count > MAX_RUN_ITEMS else collected)
        if len(value) < count:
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

    def take_column(self, values: Sequence[Any], encoding: Encoding) -> Column:
        if encoding.rows is not None or not self._are_regular(tuple, values):
            return super().take_column(values, encoding)
        positions = zip(self.inner, zip(*values, strict=True), strict=True)
        columns = [kind.take_column(items, encoding) for kind, items in positions]
        return lambda encoding: list(map(list, zip(*[column(encoding) for column in columns], strict=True)))

    def read_column(self, plain: list[Any], encoding: Encoding) -> list[Any]:
        if not self._are_regular(list, plain):
            return super().read_column(plain, encoding)
        positions = zip(self.inner, zip(*plain, strict=True), strict=True)
        return list(zip(*[kind.read_column(list(items), encoding) for kind, items in positions], strict=True))

    def _are_regular(self, cls: type, values: Sequence[Any]) -> bool:
        return bool(self.inner) and are_all(cls, values) and set(map(len, values)) == {len(self.inner)}


class Mapping(Composite):
    """The serializer for a dict or standard subclass: a list of alternating keys and values, in insertion order.

    A `defaultdict` defaults to the empty value of its item type, because a factory function cannot be stored.
    """

    is_split = True

    def __init__(self, text: str, cls: type, key: Kind, item: Kind) -> None:
        super().__init__(text, partial(defaultdict, item.empty) if cls is defaultdict else cls)
        self.classes = (cls,)
        self.inner = (key, item)
        self.is_versioned = key.is_versioned or item.is_versioned
        self._class: Any = cls
        updating: Any = dict if cls is Counter else cls  # a Counter would count the pairs
        self._update = updating.update
        self._key = key
        self._item = item

    def take_inline(self, value: Any, encoding: Encoding, /) -> Any:
        if class_of(value) is not self._class:
            raise Misfit(self.text, value)
        if self._class is defaultdict:
            self.check_factory(value, encoding)
        budget = encoding.budget
        if budget is None:
            return _alternating(self._key.take_all(value, encoding), self._item.take_all(value.values(), encoding))
        if budget.admits(len(value)):  # copied, because a `Long` inside it may pause
            return _alternating(
                self._key.take_all([*value], encoding), self._item.take_all([*value.values()], encoding)
            )
        keys = [column_at("[…]", self._key, run, encoding) for run in budget.runs(stable(value))]
        items = [column_at("[…]", self._item, run, encoding) for run in budget.runs(stable(value.values()))]
        return Long(2 * len(value), [partial(_write_pairs, *columns) for columns in zip(keys, items, strict=True)])

    def take_column(self, values: Sequence[Any], encoding: Encoding) -> Column:
        if self._class is dict and self._can_take_together(values, encoding) and _fit(values, encoding):
            keys = column_at("[…]", self._key, list(chain.from_iterable(values)), encoding)
            items = column_at("[…]", self._item, list(chain.from_iterable(map(dict.values, values))), encoding)
            lengths = tuple([2 * len(value) for value in values])
            return lambda encoding: _divided(_alternating(keys(encoding), items(encoding)), lengths)
        return super().take_column(values, encoding)

    def check_factory(self, value: defaultdict[Any, Any], encoding: Encoding) -> None:
        """Raise `Unacceptable` if a restore would give a `defaultdict` another default."""
        if not self._is_own(value.default_factory, encoding):
            raise Unacceptable("must have the empty value of its items' type as its default")

    def _is_own(self, factory: Callable[[], Any] | None, encoding: Encoding) -> bool:
        empty = self._item.empty
        if factory is None or empty is None or factory is empty:
            return factory is empty
        alone = VALUE_2.strict if encoding.is_strict else VALUE_2
        return pack_state(self._item.encode(factory(), alone)) == pack_state(self._item.encode(empty(), alone))

    def write_inline(self, taken: Any, encoding: Encoding, /) -> Any:
        if type(taken) is Long:
            return taken.written(encoding)
        return _alternating(self._key.write_all(taken[::2], encoding), self._item.write_all(taken[1::2], encoding))

    def read_inline(self, plain: Any, encoding: Encoding, /) -> Any:
        if type(plain) is not list:
            raise Misfit(self.text, plain)
        if encoding.is_sliced:
            pause()
            if len(plain) > MAX_RUN_ITEMS:
                return _read_long(self, plain, encoding)
        value = self.begin()
        self.add(value, plain, encoding)
        return self.end(value, encoding)

    def needs(self, plain: Any, encoding: Encoding) -> int:
        return max([kind.needs(item, encoding) for kind, item in zip(cycle(self.inner), plain)], default=1)

    def begin(self) -> Any:
        return defaultdict(self._item.empty) if self._class is defaultdict else self._class()

    def add(self, collected: Any, parts: list[Any], encoding: Encoding) -> None:
        if encoding.is_sliced and len(parts) > 2 * _FEW_ITEMS:
            keys = _read_runs(self._key, parts[::2], encoding)
            values = _read_runs(self._item, parts[1::2], encoding)
        else:
            keys = self._key.read_all(parts[::2], encoding)
            values = self._item.read_all(parts[1::2], encoding)
        if encoding.is_bounded:
            _check_hashes(keys)
        expected = len(collected) + len(keys)
        self._update(collected, zip(keys, values, strict=True))
        if len(collected) < expected:
            _check_merge(encoding)

    def add_table(self, collected: Any, table: Table, encoding: Encoding) -> None:
        if table.keys is None:  # the keys are records too
            self.add(collected, list(table), encoding)
            return
        keys = _read_runs(self._key, table.keys, encoding)
        values = _read_runs(self._item, Table(table.columns, table.unset), encoding)
        expected = len(collected) + len(keys)
        self._update(collected, zip(keys, values, strict=True))
        if len(collected) < expected:
            _check_merge(encoding)

    def end(self, collected: Any, encoding: Encoding) -> Any:
        return collected


def _fit(collections: Sequence[Any], encoding: Encoding) -> bool:
    assert encoding.budget is not None
    return encoding.budget.admits(sum(map(len, collections)), len(collections))


def _are_short_lists(plain: list[Any]) -> bool:
    return are_all(list, plain) and sum(map(len, plain)) <= run_length(MAX_RUN_ITEMS) * NESTED_PER_ITEM


def _divided(items: list[Any], lengths: Iterable[int]) -> list[list[Any]]:
    return [items[start:stop] for start, stop in pairwise(accumulate(lengths, initial=0))]


def _read_runs(kind: Kind, plain: Written, encoding: Encoding) -> list[Any]:
    read = kind.read_table if isinstance(plain, Table) else kind.read_column
    is_flat = kind.types or (isinstance(kind, Record) and all(each.types for each in kind.inner))
    count = run_length() if is_flat else run_length(MAX_RUN_ITEMS)
    values = []
    for start in range(0, len(plain), count):
        values += at_path("[…]", read, plain[start : start + count], encoding)
        pause()
    return values


def _read_long(kind: Kind, plain: list[Any], encoding: Encoding) -> Any:
    """Read a nested collection as if it came in batches. Free them on the way, unless they may also be carried."""
    parts = drained(plain) if encoding.carried is None else iter(plain)
    collected = kind.begin()
    while batch := list(islice(parts, 2 * run_length(MAX_RUN_ITEMS))):
        kind.add(collected, batch, encoding)
    return kind.end(collected, encoding)


def _unpack_all(packed: list[bytes], _: Encoding) -> list[Any]:
    return list(unpack_state(array_header(len(packed)) + b"".join(packed)))


def _write_pairs(key_column: Column, value_column: Column, encoding: Encoding) -> Written:
    keys = list(key_column(encoding))
    values = value_column(encoding)
    if isinstance(values, Table) and dict not in map(type, keys):  # as in `tables.of_parts`
        return Table(values.columns, values.unset, keys)
    return _alternating(keys, values)


def _alternating(keys: Written, values: Written) -> list[Any]:
    both = [None] * (2 * len(keys))
    both[::2] = keys
    both[1::2] = values
    return both


def _check_merge(encoding: Encoding) -> None:
    """Handle set items or dict keys that have become equal while being read.

    They may differ only in a field that the class lacks. Merging them would lose whole items, whereas `drops` only
    allows the loss of a field, so raise `Unacceptable` if any record's field is being carried.
    """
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

    def take_column(self, values: Sequence[Any], encoding: Encoding) -> Column:
        if self.is_immutable:
            return super().take_column(values, encoding)
        present = self._naming(self._kind.take_column, _without_none(values), encoding)
        places = tuple([None if value is None else True for value in values])
        return lambda encoding: _with_none(self._naming(present, encoding), places)

    def write_column(self, taken: Sequence[Any], encoding: Encoding) -> list[Any]:
        return _with_none(self._naming(self._kind.write_column, _without_none(taken), encoding), taken)

    def read_column(self, plain: list[Any], encoding: Encoding) -> list[Any]:
        present = _without_none(plain)
        if len(present) < len(plain):
            self.read(None, encoding)  # a subclass may reject it
        return _with_none(self._kind.read_column(present, encoding), plain)

    def _naming(self, convert: Callable[..., Any], *arguments: Any) -> Any:
        try:
            return convert(*arguments)
        except Misfit as misfit:
            raise self._named(misfit) from None

    def _named(self, misfit: Misfit) -> Misfit:
        if not misfit.where:
            misfit.expected = self.text
        return misfit


def _without_none(values: Sequence[Any]) -> list[Any]:
    return [value for value in values if value is not None]


def _with_none(present: list[Any], places: Sequence[Any]) -> list[Any]:
    remaining = iter(present)
    return [None if place is None else next(remaining) for place in places]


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
        """Reject the pending alternatives in requests, and try them last, so that a value keeps its older tag."""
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

    def alternative_of(self, value: Any, encoding: Encoding) -> Kind:
        """Return the alternative as which a value is stored."""
        name, _ = self.take(value, encoding)
        return self._kind(name)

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

    def take_column(self, values: Sequence[Any], encoding: Encoding) -> Column:
        """Capture a run of values.

        `take` has to encode a value fully to find its alternative. If all alternatives are records, the value's class
        is enough, so this leaves the encoding until the column is written.
        """
        kinds = self._canonical if encoding.version else self._as_written
        by_class = {kind.classes[0]: name for name, kind in kinds.items() if isinstance(kind, Record)}
        is_simple = len(by_class) == len(kinds) and not (self.pending or self.is_versioned or self.is_recursive)
        if not is_simple or encoding.rows is not None or not by_class.keys() >= set(map(type, values)):
            return super().take_column(values, encoding)
        names = tuple([by_class[type(value)] for value in values])
        columns = {
            name: kinds[name].take_column(alike, encoding) for name, alike in _grouped(zip(names, values, strict=True))
        }

        def write(encoding: Encoding) -> list[Any]:
            written = {name: iter(column(encoding)) for name, column in columns.items()}
            return [[name, next(written[name])] for name in names]

        return write

    def read_column(self, plain: list[Any], encoding: Encoding) -> list[Any]:
        values = {name: iter(self._kind(name).read_column(alike, encoding)) for name, alike in _grouped(plain)}
        return [next(values[name]) for name, _ in plain]

    def _kind(self, name: Any) -> Kind:
        kind = self._as_written.get(name) or self._canonical.get(canonical(name) if type(name) is str else "")
        if kind is None:
            raise UnknownValue(name)
        return kind


def _grouped(tagged: Iterable[tuple[str, Any]]) -> Iterable[tuple[str, list[Any]]]:
    groups = defaultdict(list)
    for name, value in tagged:
        groups[name].append(value)
    return groups.items()
