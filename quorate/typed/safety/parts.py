"""One part of a schema, and its type."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, NamedTuple

from ..scalars import PLAIN_TYPES
from ..type_names import split, written

UNKNOWN = object()  # a value that the schema does not record
COLLECTIONS = ("list", "tuple", "set", "frozenset", "deque", "dict", "OrderedDict", "defaultdict", "Counter")

_EMPTY = {"bool": False, "int": 0, "float": 0.0, "str": "", "bytes": b"", "timedelta": 0, "Decimal": "0"}
_PLAIN = {written(cls): cls for cls in PLAIN_TYPES}


class Part(NamedTuple):
    """A command, argument, result, field or alternative.

    Attributes:
        type: the canonical type, with `{}` in place of each owner in `owners`.
        default: the packed default, `OPTIONAL`, `VARYING`, or None if the part is required.
        since: the machine version that added the part.
    """

    type: str
    owners: list[str]
    default: bytes | None
    since: int

    @property
    def text(self) -> str:
        """The type, with the names of its classes."""
        return self.type.format(*self.owners) or "a member"


class Type(NamedTuple):
    """A part's type, parsed.

    Attributes:
        head: the type without its parameters and without None; "" if it has only `plain` alternatives.
        alternative: its name in the union that the other release has in its place, if any.
    """

    head: str
    is_nullable: bool
    plain: frozenset[type] = frozenset()
    inner: tuple[Type, ...] = ()
    owner: str = ""
    alternative: str = ""

    @property
    def outline(self) -> object:
        """What identifies the type among the alternatives of a union."""
        return self.head, self.plain, self.owner.partition("#")[0], [each.outline for each in self.inner]


def type_of(part: Part) -> Type:
    """Parse the type of a field, an argument or a union's alternative."""
    return _parsed(part.type, iter(part.owners))


def empty_of(part: Part) -> Any:
    """Return the encoded empty value of a scalar, a collection or an optional type; otherwise `UNKNOWN`."""
    parsed = type_of(part)
    if parsed.is_nullable:
        return None
    return [] if parsed.head in COLLECTIONS else _EMPTY.get(part.type, UNKNOWN)


def _parsed(text: str, owners: Iterator[str]) -> Type:
    names = split(text, "|")
    others = [name for name in names if name != "None"]
    is_nullable = others != names
    if all(name in _PLAIN for name in others):
        return Type("", is_nullable, frozenset(cls for name in others for cls in PLAIN_TYPES[_PLAIN[name]]))
    head, _, rest = others[0].partition("[")
    inner = tuple([_parsed(each, owners) for each in split(rest[:-1], ",") if each])
    return Type(head, is_nullable, inner=inner, owner=next(owners, "") if head.endswith("{}") else "")
