"""Admits values to the state: checks that a snapshot could save them, and makes their containers journaled.

Each annotation has a `Rule`. A journaled container remembers the rule of the place where it is stored, so a commit
checks only what has changed. The verdict must be the snapshot's own, since a replica that has restored the state
remembers less than one that has built it. Where the remembered rule may be too strict, it says so by `is_certain`, and
the commit checks the whole state instead.
"""

from __future__ import annotations

import sys
from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Iterator
from dataclasses import fields, is_dataclass, replace
from functools import lru_cache
from itertools import chain, repeat
from operator import attrgetter, is_
from typing import Any

from quorate.actors.runtime.slices import in_runs, pause

from ..containers import PLAIN, Items, Mapping, Natural, OneOf, OrNone, Row
from ..encoding import MAX_STATE_DEPTH, VALUE_2, Misfit, Unacceptable
from ..kinds import Composite, Kind, reachable
from ..records import Models, Named, Record, TypedDicts
from ..runs import MAX_RUN_ITEMS
from ..scalars import Choice, Plain, as_base
from .barriers import getter, set_behind_accessor, set_in_model
from .classes import IN_STATE, with_variants
from .journal import ABSENT, stable
from .journaled import Journaled, as_key, as_keys
from .sequences import Positions

_EXACT = replace(VALUE_2, is_exact=True)
_STRINGS = Plain("str", [str])
_FEW_ITEMS = 8  # not worth a bulk check
_NO_TYPES: frozenset[type] = frozenset()
_UNHELD = max(map(sys.getrefcount, [[]]))  # the reference count of an item that only one list refers to
_MAX_RECURSION = 16  # levels of nesting


class Admission:
    """One pass over some values.

    Args:
        is_strict: whether to raise `Misfit`. Otherwise a wrong value is left as it is.
        new: the ids of the new records; None in a pass over the whole state.

    Attributes:
        replaced: the copy of each plain container, with the original, by the original's id. Aliases stay aliases.
        rebound: the containers that a commit has given another rule, with their earlier ones.
    """

    __slots__ = ("_pending", "_seen", "is_strict", "new", "rebound", "replaced")

    def __init__(self, is_strict: bool, new: set[int] | None) -> None:
        self.is_strict = is_strict
        self.new = new
        self.replaced: dict[int, tuple[Any, Any]] = {}
        self.rebound: list[tuple[Any, ContainerRule]] = []
        self._seen: set[tuple[int, int]] = set()
        self._pending: list[tuple[RecordRule | ContainerRule, Any]] = []

    def admit(self, rule: Rule, value: Any, step: str = "") -> Any:
        """Return what to store in place of a value. `step` leads to it, for the error message."""
        if type(value) in rule.types:
            return value
        try:
            return rule.admit(value, self)
        except Misfit as misfit:
            if self.is_strict:
                raise misfit.within(step) from None
            return value

    def admit_all(self, rule: Rule, values: list[Any], holders: int = 1) -> list[Any]:
        """Return what to store in place of some items: the same list, if that is the items themselves.

        An item without an alias has `holders` references besides that list.
        """
        if rule.types.issuperset(map(type, values)):
            return values
        admitted = rule.admit_in_bulk(values, self, holders) if len(values) > _FEW_ITEMS else None
        if admitted is None:
            admitted = [self.admit(rule, value, "[…]") for value in values]
        return values if all(map(is_, admitted, values)) else admitted

    def postpone(self, rule: RecordRule | ContainerRule, value: Any) -> None:
        """Leave a value's contents to `finish`, unless they have been met before. Recursion might go too deep."""
        if (key := (id(value), id(rule))) not in self._seen:
            self._seen.add(key)
            self._pending.append((rule, value))

    def finish(self) -> None:
        """Admit the contents of the postponed values."""
        while self._pending:
            rule, value = self._pending.pop()
            try:
                rule.admit_contents(value, self)
            except Misfit as misfit:
                if self.is_strict:
                    raise misfit.within(f"…{rule.text}") from None
            if self.new is None:
                pause()


class Rule:
    """What an annotation allows. This class serves scalars, which their serializer checks.

    Attributes:
        types: the classes whose instances need no further look.
        classes: the classes of the values that have contents.
        has_containers: whether a value may be, or hold, something that must be replaced.
    """

    classes = _NO_TYPES

    def __init__(self, kind: Kind) -> None:
        self.kind = kind
        self.text = kind.text
        self.types = kind.types
        self.has_containers = any(not IN_STATE.keys().isdisjoint(_classes_of(each)) for each in reachable([kind]))

    def admit(self, value: Any, admission: Admission) -> Any:
        """Return what to store in place of a value; raise `Misfit` if a snapshot could not save it."""
        try:
            self.kind.encode(value, _EXACT)
        except TypeError:  # such as an unhashable value where a `Literal` belongs
            raise Misfit(self.text, value) from None
        return value

    def admit_in_bulk(self, values: list[Any], admission: Admission, holders: int) -> list[Any] | None:
        """Admit many values quickly; return None if they need `admit`."""
        if not (admission.is_strict or self.has_containers):
            return values
        return None


class OrNoneRule(Rule):
    """The rule of `T | None`."""

    def __init__(self, kind: Kind, inner: Rule) -> None:
        super().__init__(kind)
        self.types = inner.types | {type(None)}
        self.classes = inner.classes
        self._inner = inner

    def admit(self, value: Any, admission: Admission) -> Any:
        return self._inner.admit(value, admission)


class UnionRule(Rule):
    """The rule of a union. A value's class chooses the alternative, or else its contents do."""

    def __init__(self, kind: OneOf, rules: Rules, place: _Place) -> None:
        super().__init__(kind)
        self._union = kind
        self._by_class: dict[type, list[Kind]] = defaultdict(list)
        for each in kind.inner:
            for cls in _classes_of(each):
                self._by_class[cls].append(each)
        self.classes = frozenset(self._by_class)
        self.types = _NO_TYPES.union(*[each.types for each in kind.inner])
        self._rules = rules
        self._place = place

    def admit(self, value: Any, admission: Admission) -> Any:
        kinds = self._by_class.get(type(value))
        if kinds is None:
            return super().admit(value, admission)
        if len(kinds) == 1:
            return self._rules.of(kinds[0], self._place).admit(value, admission)
        # A later change may make the value one of another alternative.
        depth, _ = self._place
        return self._rules.of(self._union.alternative_of(value, _EXACT), (depth, False)).admit(value, admission)


class AnyRule(Rule):
    """The rule of `Any`."""

    classes = with_variants(list, dict)

    def __init__(self, kind: Kind, rules: Rules, place: _Place) -> None:
        super().__init__(kind)
        self.types = PLAIN
        self._rules = rules
        self._place = place
        self._containers: tuple[Rule, Rule] | None = None

    def admit(self, value: Any, admission: Admission) -> Any:
        if type(value) not in self.classes:
            if type(as_base(value, _EXACT)) not in PLAIN:
                raise Misfit(self.text, value)
            return value
        if self._containers is None:
            rules, place = self._rules, self._place
            item = rules.of(self.kind, _deeper(place, 1))
            self._containers = (
                SequenceRule(self.kind, list, item, rules, place),
                DictRule(self.kind, dict, rules.of(_STRINGS, place), item, rules, place),
            )
        return self._containers[isinstance(value, dict)].admit(value, admission)


class TupleRule(Rule):
    """The rule of a tuple, a `NamedTuple` or a frozenset. They are copied only if an item must be replaced."""

    def __init__(self, kind: Kind, rules: Rules, place: _Place) -> None:
        super().__init__(kind)
        self.classes = _classes_of(kind)
        self._rules = rules
        self._place = place
        self._inner: list[Rule] | None = None

    def admit(self, value: Any, admission: Admission) -> Any:
        if type(value) not in self.classes:
            raise Misfit(self.text, value)
        original = value
        if known := admission.replaced.get(id(value)):
            value = known[0]
        admitted = self._with_items(as_key(value) if isinstance(value, frozenset) else value, admission)
        if admitted is not value:
            admission.replaced[id(original)] = admitted, original
        return admitted

    def _with_items(self, value: Any, admission: Admission) -> Any:
        kind = self.kind
        if self._inner is None:
            self._inner = self._rules.inside(kind, self._place)
        items = list(value)
        if isinstance(kind, Items) and len(items) > MAX_RUN_ITEMS:
            admitted = []
            for run in in_runs(items, MAX_RUN_ITEMS):
                admitted += admission.admit_all(self._inner[0], run, holders=2)
        elif isinstance(kind, Items):
            admitted = admission.admit_all(self._inner[0], items)
        elif len(items) == len(self._inner):
            steps = [f".{name}" for name in value._fields] if isinstance(kind, Named) else [""] * len(items)
            admitted = list(map(admission.admit, self._inner, items, steps))
        else:
            raise Misfit(self.text, value)
        return value if all(map(is_, admitted, items)) else tuple.__new__(type(value), admitted)


class RecordRule(Rule):
    """The rule of a dataclass or a pydantic model. A record is kept, and only its fields are replaced."""

    def __init__(self, kind: Record, rules: Rules, place: _Place) -> None:
        super().__init__(kind)
        self.classes = frozenset(kind.classes)
        self._record = kind
        self._names = [field.attribute for field in kind.fields]
        self._values = getter(self._names)
        self._set = _setter(kind)
        self._is_frozen = getattr(getattr(kind.classes[0], "__dataclass_params__", None), "frozen", False)
        self._rules = rules
        self._place = place
        self._inner: list[Rule] | None = None
        self._fitting: set[tuple[type, ...]] = set()  # types of the fields that need no further look

    def admit(self, value: Any, admission: Admission) -> Any:
        if type(value) not in self.classes:
            raise Misfit(self.text, value)
        if not self._record.is_recursive:
            self.admit_contents(value, admission)
        elif self._may_be_new(value, admission):
            admission.postpone(self, value)
        return value

    def _may_be_new(self, record: Any, admission: Admission) -> bool:
        """Whether a recursive record needs a look. Following the links of an old one might visit the whole state."""
        if admission.new is None or id(record) in admission.new or self._is_frozen:  # the barrier misses frozen ones
            return True
        return not IN_STATE.keys().isdisjoint(map(type, self._values(record)))  # a constant that was never stored

    def admit_contents(self, record: Any, admission: Admission, before: tuple[Any, ...] | None = None) -> None:
        """Admit the values of a record's fields, or only those that differ from `before`."""
        try:
            values = self._values(record)
        except AttributeError as error:
            raise Unacceptable(f"has a {self.text} without the field {error.name}") from None
        if admission.is_strict:
            self._record.check_attributes([record])
        types = tuple(map(type, values))
        if types in self._fitting:
            return
        inner = self._inner or self._inner_rules()
        if all(cls in rule.types for cls, rule in zip(types, inner, strict=True)):
            self._fitting.add(types)
        for at, value in enumerate(values):
            if before is None or value is not before[at]:
                admitted = admission.admit(inner[at], value, f".{self._names[at]}")
                if admitted is not value:
                    self._set(record, self._names[at], admitted)

    def admit_in_bulk(self, values: list[Any], admission: Admission, holders: int) -> list[Any] | None:
        if self._record.is_recursive or not self.classes.issuperset(map(type, values)):
            return None
        if admission.is_strict:
            self._record.check_attributes(values)
        try:
            for name, rule in zip(self._names, self._inner_rules(), strict=True):
                if admission.is_strict or rule.has_containers:
                    self._admit_column(values, name, rule, admission)
        except AttributeError, Misfit:
            return None  # `admit` names the field
        return values

    def _admit_column(self, records: list[Any], name: str, rule: Rule, admission: Admission) -> None:
        column = list(map(attrgetter(name), records))
        admitted = admission.admit_all(rule, column)
        if admitted is not column:
            deque(map(self._set, records, repeat(name), admitted), maxlen=0)

    def _inner_rules(self) -> list[Rule]:
        if self._inner is None:
            self._inner = self._rules.inside(self.kind, self._place)
        return self._inner


def _setter(kind: Record) -> Callable[[Any, str, Any], None]:
    """Return a function that replaces the value of a field, and runs none of the record's code for that."""
    if isinstance(kind, Models):
        return set_in_model
    return set_behind_accessor if kind.has_accessors else object.__setattr__


class ContainerRule(Rule):
    """The rule of a mutable container.

    Attributes:
        key_types, item_types: the classes of the keys and items that a change may store without a later check.
        is_certain: whether a container that remembers only this rule, and is still in the state, must obey it.
        each: the rules that this one stands for.
    """

    key_types = item_types = _NO_TYPES

    def __init__(self, kind: Kind, cls: type, rules: Rules, place: _Place) -> None:
        super().__init__(kind)
        self.types = _NO_TYPES
        self.classes = with_variants(cls)
        self.each: tuple[ContainerRule, ...] = (self,)
        self.rules = rules
        depth, self.is_certain = place
        self._is_deep = depth > _MAX_RECURSION
        self._class = cls

    def admit(self, value: Any, admission: Admission) -> Any:
        if type(value) not in self.classes:
            raise Misfit(self.text, value)
        if not isinstance(value, Journaled):
            if (known := admission.replaced.get(id(value))) is None:
                self.check_options(value)
                copy = self._copy(value)
                admission.replaced[id(value)] = copy, value
                self._admit_soon(copy, admission, holders=2)
                return copy
            value = known[0]
        remembered = value._rule
        if self not in remembered.each:
            self.check_options(value)
            if admission.new is not None:
                admission.rebound.append((value, remembered))
            value._rule = _Several(remembered, self) if remembered.rules is self.rules else self
            self._admit_soon(value, admission, holders=1)
        return value

    def _admit_soon(self, container: Any, admission: Admission, holders: int) -> None:
        if self._is_deep:
            admission.postpone(self, container)
        elif container:
            self.admit_contents(container, admission, holders)

    def admit_in_bulk(self, values: list[Any], admission: Admission, holders: int) -> list[Any] | None:
        """Skip `Admission.replaced` for containers without aliases. It would take more memory than they do."""
        if admission.is_strict:
            return None
        if not {self._class}.issuperset(map(type, values)) or max(map(sys.getrefcount, values)) > _UNHELD + holders:
            return None
        try:
            deque(map(self.check_options, values), maxlen=0)
        except Misfit:
            return None
        copies = list(map(self._copy, values))
        for copy in filter(None, copies):
            self._admit_soon(copy, admission, holders=2)
        return copies

    def _copy(self, value: Any) -> Any:
        copy = IN_STATE[self._class].of(value)
        copy._rule = self
        return copy

    def check_options(self, value: Any) -> None:
        """Raise `Misfit` if a container has a property, other than its contents, that a snapshot would lose."""

    def admit_contents(self, container: Any, admission: Admission, holders: int = 1) -> None:
        """Admit all contents of a journaled container; see `Admission.admit_all` for `holders`."""
        raise NotImplementedError

    def admit_changes(self, container: Any, changes: Any, admission: Admission) -> None:
        """Admit the contents that `Journal.unchecked` lists."""
        raise NotImplementedError


class _Several(ContainerRule):
    """The rules of a container that has been stored under several annotations. It may have left some of them."""

    is_certain = False

    def __init__(self, earlier: ContainerRule, latest: ContainerRule) -> None:
        self.text = latest.text
        self.rules = latest.rules
        self.each = (*earlier.each, latest)
        self.key_types = earlier.key_types & latest.key_types
        self.item_types = earlier.item_types & latest.item_types

    def admit_changes(self, container: Any, changes: Any, admission: Admission) -> None:
        for rule in self.each:
            rule.admit_changes(container, changes, admission)


class SequenceRule(ContainerRule):
    """The rule of a list or a deque."""

    def __init__(self, kind: Kind, cls: type, item: Rule, rules: Rules, place: _Place) -> None:
        super().__init__(kind, cls, rules, place)
        self.item_types = item.types
        self._item = item

    def check_options(self, value: Any) -> None:
        if getattr(value, "maxlen", None) is not None:
            raise Misfit(f"{self.text} without maxlen, which would be lost", value)

    def admit_contents(self, container: Any, admission: Admission, holders: int = 1) -> None:
        if not (admission.is_strict or self._item.has_containers):
            return
        items = stable(container) if isinstance(container, deque) else container  # a list's iterator only counts
        start = 0
        for run in in_runs(items, MAX_RUN_ITEMS):
            self._admit_at(container, range(start, start + len(run)), run, admission, holders)
            start += len(run)

    def admit_changes(self, container: Any, changes: Positions, admission: Admission) -> None:
        positions = changes.within(len(container))
        if positions is None:
            self.admit_contents(container, admission)
        else:
            self._admit_at(container, positions, [container[at] for at in positions], admission, holders=1)

    def _admit_at(
        self, container: Any, positions: Iterable[int], items: list[Any], admission: Admission, holders: int
    ) -> None:
        admitted = admission.admit_all(self._item, items, holders)
        if admitted is not items:
            deque(map(container._base.__setitem__, repeat(container), positions, admitted), maxlen=0)


class SetRule(ContainerRule):
    """The rule of a set."""

    def __init__(self, kind: Kind, item: Rule, rules: Rules, place: _Place) -> None:
        super().__init__(kind, set, rules, place)
        self.key_types = item.types
        self._item = item

    def _copy(self, value: Any) -> Any:
        return super()._copy(as_keys(list(value)) if self._item.has_containers else value)

    def admit_contents(self, container: Any, admission: Admission, holders: int = 1) -> None:
        if admission.is_strict or self._item.has_containers:
            for run in in_runs(stable(container), MAX_RUN_ITEMS):
                admission.admit_all(self._item, run)

    def admit_changes(self, container: Any, changes: dict[Any, Any], admission: Admission) -> None:
        admission.admit_all(self._item, list(filter(container.__contains__, changes.values())))


class DictRule(ContainerRule):
    """The rule of a dict or one of its standard subclasses."""

    def __init__(self, kind: Kind, cls: type, key: Rule, item: Rule, rules: Rules, place: _Place) -> None:
        super().__init__(kind, cls, rules, place)
        self.key_types = key.types
        self.item_types = item.types
        self._key = key
        self._item = item
        self._has_factory = cls is defaultdict

    def _copy(self, value: Any) -> Any:
        if self._key.has_containers and not all(as_key(key) is key for key in value):
            items = [(as_key(key), item) for key, item in value.items()]
            value = value.copy()
            value.clear()
            for key, item in items:
                value[key] = item
        return super()._copy(value)

    def check_options(self, value: Any) -> None:
        if self._has_factory:
            assert isinstance(self.kind, Mapping)
            self.kind.check_factory(value, _EXACT)

    def admit_changes(self, container: Any, changes: dict[Any, Any], admission: Admission) -> None:
        self.check_options(container)
        for key, new_key in changes.items():
            if key in container:
                if new_key is not ABSENT:
                    admission.admit(self._key, new_key, "[…]")
                value = dict.__getitem__(container, key)
                if (admitted := admission.admit(self._item, value, "[…]")) is not value:
                    dict.__setitem__(container, key, admitted)

    def admit_contents(self, container: Any, admission: Admission, holders: int = 1) -> None:
        if not (admission.is_strict or self._key.has_containers or self._item.has_containers):
            return
        for pairs in in_runs(stable(container.items()), MAX_RUN_ITEMS):
            keys, items = map(list, zip(*pairs, strict=True))
            admission.admit_all(self._key, keys)
            admitted = admission.admit_all(self._item, items, holders + 1)  # each is in a pair, too
            if admitted is not items:
                deque(map(dict.__setitem__, repeat(container), keys, admitted), maxlen=0)


class TypedDictRule(ContainerRule):
    """The rule of a `TypedDict`."""

    def __init__(self, kind: TypedDicts, rules: Rules, place: _Place) -> None:
        super().__init__(kind, dict, rules, place)
        self._dicts = kind
        self._place = place
        self._inner: dict[str, Rule] | None = None

    def check_options(self, value: Any) -> None:
        self._dicts.check_keys(value)

    def admit_contents(self, container: Any, admission: Admission, holders: int = 1) -> None:
        self.admit_changes(container, list(container), admission)

    def admit_changes(self, container: Any, changes: Iterable[str], admission: Admission) -> None:
        if self._inner is None:
            names = [field.name for field in self._dicts.fields]
            self._inner = dict(zip(names, self.rules.inside(self.kind, self._place), strict=True))
        self.check_options(container)
        for name in filter(container.__contains__, changes):
            value = container[name]
            if (admitted := admission.admit(self._inner[name], value, f".{name}")) is not value:
                dict.__setitem__(container, name, admitted)


_Place = tuple[int, bool]
"""The nesting depth of a value, as `Encoding.depth` counts it, and `ContainerRule.is_certain`."""


def _deeper(place: _Place, levels: int) -> _Place:
    depth, is_certain = place
    if depth + levels > MAX_STATE_DEPTH:
        raise Unacceptable(f"must be nested at most {MAX_STATE_DEPTH} deep, and must not contain itself")
    return depth + levels, is_certain


def _classes_of(kind: Kind) -> frozenset[type]:
    if isinstance(kind, OneOf | OrNone):
        return _NO_TYPES.union(*map(_classes_of, kind.inner))
    if isinstance(kind, Row):
        return frozenset([tuple])
    return with_variants(*kind.classes) if isinstance(kind, Composite) else _NO_TYPES


def _identity(kind: Kind) -> object:
    """Return what equal annotations have in common. A container that moves between them needs no check."""
    if isinstance(kind, Named):
        return kind
    values = tuple(map(repr, kind.values)) if isinstance(kind, Choice) else ()
    return type(kind), kind.text, getattr(kind, "cls", None), values, *map(_identity, kind.inner)


class Rules:
    """Builds the rules of a state. A pass over the whole state has new ones, so that containers forget the old."""

    def __init__(self) -> None:
        self._by_kind: dict[tuple[Kind, _Place], Rule] = {}
        self._by_identity: dict[tuple[object, _Place], Rule] = {}

    def of(self, kind: Kind, place: _Place = (0, True)) -> Rule:
        """Return the rule for the values of a kind."""
        rule = self._by_kind.get((kind, place))
        if rule is None:
            own_place = _relevant(kind, place)
            key = _identity(kind), own_place
            if key not in self._by_identity:
                self._by_identity[key] = self._build(kind, own_place)
            rule = self._by_kind[kind, place] = self._by_identity[key]
        return rule

    def inside(self, kind: Kind, place: _Place) -> list[Rule]:
        """Return the rules for the contents of a value."""
        if isinstance(kind, Named) and kind.is_recursive:
            place = _deeper(place, 2)
        return [self.of(inner, place) for inner in kind.inner]

    def _build(self, kind: Kind, place: _Place) -> Rule:
        if isinstance(kind, OrNone):
            return OrNoneRule(kind, self.of(kind.inner[0], place))
        if isinstance(kind, OneOf):
            return UnionRule(kind, self, place)
        if isinstance(kind, Natural):
            return AnyRule(kind, self, place)
        if isinstance(kind, TypedDicts):
            return TypedDictRule(kind, self, place)
        if any(issubclass(cls, tuple | frozenset) for cls in _classes_of(kind)):
            return TupleRule(kind, self, place)
        if isinstance(kind, Record):
            return RecordRule(kind, self, place)
        if isinstance(kind, Mapping):
            key, item = self.inside(kind, place)
            return DictRule(kind, kind.classes[0], key, item, self, place)
        if isinstance(kind, Items):
            (item,) = self.inside(kind, place)
            if kind.is_sorted:
                return SetRule(kind, item, self, place)
            return SequenceRule(kind, kind.classes[0], item, self, place)
        return Rule(kind)


def _relevant(kind: Kind, place: _Place) -> _Place:
    """Drop what cannot matter for a kind, so that more places share a rule."""
    depth, is_certain = place
    if isinstance(kind, Record) and kind.is_linked:
        return 0, True
    nests = any(isinstance(each, Natural) or getattr(each, "is_recursive", False) for each in reachable([kind]))
    return depth if nests else 0, is_certain or (isinstance(kind, Record) and kind.is_mutable)


def contents_of(value: Any) -> Iterable[Any]:
    """Return what a record or a container holds."""
    cls: Any = type(value)
    if names := _field_names(cls):
        return [getattr(value, name, None) for name in names]
    if isinstance(value, dict):
        return chain.from_iterable(value.items())
    return value if isinstance(value, list | tuple | deque | set | frozenset) else ()


@lru_cache(maxsize=1024)
def _field_names(cls: Any) -> tuple[str, ...]:
    """A class that only arguments use may hold records of the state, so this does not ask the specification."""
    if is_dataclass(cls):
        return tuple(field.name for field in fields(cls))
    return tuple(cls.model_fields) if hasattr(cls, "__pydantic_fields_set__") else ()


def reached_from(values: Iterable[Any]) -> Iterator[Any]:
    """Yield some values and all that they hold, at any depth. Each is looked into once."""
    seen = set()
    pending = [iter(values)]
    while pending:
        for value in pending.pop():
            yield value
            if type(value) not in PLAIN and id(value) not in seen:
                seen.add(id(value))
                pending.append(iter(contents_of(value)))
