"""Relates two types of which one has more values, such as `str` and `str | None` (contract T4)."""

from __future__ import annotations

from collections.abc import Sequence
from copy import copy
from typing import Any

from ..containers import Items, Mapping, OneOf, OrNone, Row
from ..encoding import Encoding, Misfit
from ..kinds import Kind
from ..runs import Column
from ..scalars import Plain
from ..type_names import canonical, written
from .parts import Part, Type, type_of

_NONE = type(None)
_UNION = "union {}"

_Parts = dict[str, dict[str, Part]]  # those of a schema, by owner and name


class Retyping:
    """How the type of a part differs between two schemas.

    Attributes:
        earlier: the earlier type, for `adapted`.
        is_related: whether the types have values in common. If not, the other attributes mean nothing.
        widens, narrows: whether the later type gains values, and whether it loses any.
        retags: whether only one of them is a union that stores its alternatives by name.
        owners: the earlier type's owners, each with its counterpart.
    """

    def __init__(self, before: _Parts, was: Part, after: _Parts, now: Part) -> None:
        self._before = before
        self._after = after
        self.is_related = True
        self.widens = self.narrows = self.retags = False
        self.owners: list[tuple[str, str]] = []
        self.earlier = self._compare(type_of(was), type_of(now))

    def _compare(self, old: Type, new: Type) -> Type:
        self.widens |= new.is_nullable > old.is_nullable
        self.narrows |= new.is_nullable < old.is_nullable
        if old.head != new.head and _UNION in (old.head, new.head):
            return self._compare_with_union(old, new)
        has_same_form = old.head == new.head and len(old.inner) == len(new.inner)
        if not has_same_form or (not old.head and old.plain.isdisjoint(new.plain)):
            self.is_related = False
            return old
        self.widens |= bool(new.plain - old.plain)
        self.narrows |= bool(old.plain - new.plain)
        if old.owner:
            self.owners.append((old.owner, new.owner))
        return old._replace(inner=tuple(map(self._compare, old.inner, new.inner)))

    def _compare_with_union(self, old: Type, new: Type) -> Type:
        self.retags = True
        if old.head == _UNION:
            self.narrows = True
            _, alternative = _alternative(self._before[old.owner], new)
            self._compare(alternative, new._replace(is_nullable=False))
            return old
        self.widens = True
        name, alternative = _alternative(self._after[new.owner], old)
        self._compare(old._replace(is_nullable=False), alternative)
        return old._replace(alternative=name)


def _alternative(union: dict[str, Part], single: Type) -> tuple[str, Type]:
    """Return the alternative that corresponds to a type, and its name; or else the plain ones as one type."""
    types = {name: type_of(part) for name, part in union.items()}
    for name, each in types.items():
        is_implicit = bool(each.inner) and "[" not in name  # `Sequence` and `Mapping` name theirs differently
        if each.head and each.outline == single.outline and not is_implicit:
            return name, each
    return "", Type("", False, frozenset(cls for each in types.values() for cls in each.plain))


def adapted(kind: Kind, in_force: Type, *, narrows: bool, is_root: bool = False) -> Kind:
    """Return a kind for the same values, which encodes them as a related type does.

    Args:
        narrows: whether to reject the values that `in_force` lacks.
        is_root: whether it is a machine's field. A snapshot splits a collection there, unless it may be None.
    """
    if isinstance(kind, Plain) and not in_force.head:
        kind = copy(kind)
        if narrows:
            kind.types &= in_force.plain | ({_NONE} if in_force.is_nullable else set())
        return kind
    core = _adapted_core(kind.inner[0] if isinstance(kind, OrNone) else kind, in_force, narrows)
    if is_root and not in_force.is_nullable and isinstance(core, Items | Mapping):
        return core
    has_none = isinstance(kind, OrNone) or _NONE in kind.types
    return _Adapted(kind, core, has_none=has_none, reads_none=has_none and (in_force.is_nullable or not narrows))


def _adapted_core(kind: Kind, in_force: Type, narrows: bool) -> Kind:
    if in_force.head == _UNION:
        if isinstance(kind, Plain):
            return OneOf(kind.text, [Plain(written(cls), [cls]) for cls in kind.declared if cls is not _NONE])
        return kind if isinstance(kind, OneOf) else OneOf(kind.text, [kind])
    if isinstance(kind, OneOf):
        plain = Plain(kind.text, [cls for each in kind.inner if isinstance(each, Plain) for cls in each.declared])
        return next((each for each in kind.inner if canonical(each.text) == in_force.alternative), plain)
    if not isinstance(kind, Items | Mapping | Row):
        return kind
    inner = [adapted(*pair, narrows=narrows) for pair in zip(kind.inner, in_force.inner, strict=True)]
    rebuilt = Row(kind.text, inner) if isinstance(kind, Row) else type(kind)(kind.text, kind.classes[0], *inner)
    rebuilt.bounds = kind.bounds
    return rebuilt


class _Adapted(OrNone):
    """Stands in for a kind, and keeps its empty value, which a `defaultdict` needs."""

    def __init__(self, original: Kind, core: Kind, *, has_none: bool, reads_none: bool) -> None:
        super().__init__(original.text, core)
        self.empty = original.empty
        self.bounds = original.bounds
        self._has_none = has_none
        self._reads_none = reads_none

    def write(self, taken: Any, encoding: Encoding, /) -> Any:
        self._check([taken])
        return super().write(taken, encoding)

    def take_column(self, values: Sequence[Any], encoding: Encoding) -> Column:
        self._check(values)
        return super().take_column(values, encoding)

    def write_column(self, taken: Sequence[Any], encoding: Encoding) -> list[Any]:
        self._check(taken)
        return super().write_column(taken, encoding)

    def _check(self, values: Sequence[Any]) -> None:
        if not self._has_none and any(each is None for each in values):
            raise Misfit(self.text, None)

    def read(self, plain: Any, encoding: Encoding, /) -> Any:
        if plain is None and not self._reads_none:
            raise Misfit(self.text, plain)
        return super().read(plain, encoding)
