"""Encoding rules, which differ between requests, results, snapshots and releases.

Encoding 1 is that of release 0.1.0. Its encoded values and rejection answers are stored in logs and snapshots, so they
must never change. Encoding 2 applies from feature level 5. It preserves time zones and shared objects, and limits what
clients send. Encoding 3 applies from feature level 7, and only to snapshots, in which it stores records as tables.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Set
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Any, Protocol

from quorate.raft.errors import PortableError

from .type_names import canonical

LEVEL = 5

# Explicit limits, so that no member overflows its stack where another does not. The state may nest twice as deep as an
# argument, so that a command can wrap an argument and store it.
MAX_DEPTH_1 = 16
MAX_ARGUMENT_DEPTH = 50
MAX_STATE_DEPTH = 100


class RemovedFields:
    """Checks, during one restore, the snapshot fields that the class no longer has.

    Args:
        oldest: the oldest machine version that the class supports.
        version: the version that was active when the snapshot was taken; 0 if the snapshot may omit fields of that
            version.
        since: the version that added each snapshot field, if above 1.
        has_schema: whether the snapshot has a schema, which has already allowed the class to lack these fields.

    Attributes:
        dropped: the fields whose data was dropped. Record fields begin with a dot.
    """

    def __init__(self, oldest: int, version: int, since: Mapping[str, int], has_schema: bool = False) -> None:
        self._has_schema = has_schema
        self.dropped: set[str] = set()
        self._oldest = oldest
        self._version = version
        self._since = since

    def check(self, name: str, plain: object, missing: Mapping[str, int]) -> None:
        """Check that a field can be dropped. `missing` maps the fields that the snapshot lacks to their versions.

        Raises:
            Unacceptable: the field holds data that a supported version still uses, or it appears to have been renamed.
        """
        if self._has_schema or plain is None or plain == []:
            return
        problem = f"has data in the field {name.lstrip('.')}, which the class lacks"
        since = self._since.get(name, 1)
        if self._oldest <= since:
            raise Unacceptable(
                f"{problem}; keep the field, move its data in migrate(), and remove it when oldest is above {since}"
            )
        for other, added in missing.items():
            if added <= self._version:
                raise Unacceptable(
                    f"{problem}, and no field {other}; keep the old name, or mark the new field with Since"
                )
        self.dropped.add(name)


class Misfit(PortableError):
    """A value does not match its annotation.

    Attributes:
        expected: the annotated type, as written in the source.
        given: the actual type.
        where: the path to the value, such as ".tags[…]". It omits keys, which may be secret.
    """

    def __init__(self, expected: str, value: object) -> None:
        super().__init__(expected)
        self.expected = expected
        self.given = "None" if value is None else type(value).__name__
        self.where = ""

    def within(self, step: str) -> Misfit:
        """Prepend a step to the path, and return this error."""
        self.where = step + self.where
        return self

    def describe(self, what: str, is_canonical: bool = False) -> str:
        """Return the error message; `what` is the name of the top-level value."""
        expected = canonical(self.expected) if is_canonical else self.expected
        return f"{what}{self.where} must be {expected}, not {self.given}"


class Unacceptable(Misfit):
    """A value has the right type but exceeds a limit or cannot be stored.

    Error messages consist of the value's name followed by `problem`.
    """

    def __init__(self, problem: str) -> None:
        super().__init__(problem, None)
        self._problem = problem

    def describe(self, what: str, is_canonical: bool = False) -> str:
        return f"{what}{self.where} {self._problem}"


class UnknownValue(Misfit):
    """A value belongs to a later version of its type, such as a new enum member.

    Attributes:
        value: the value, as written in the source.
    """

    def __init__(self, value: str) -> None:
        super().__init__("", None)
        self.value = value

    def describe(self, what: str, is_canonical: bool = False) -> str:
        return f"{what}{self.where} is {self.value}, which this program does not know"


class SharedObjects(Protocol):
    """The table of shared objects in a snapshot that is being written; see `references.Rows`."""

    shared: dict[int, Any]

    def link(self, value: Any, kind: Any, encoding: Encoding) -> object: ...

    def added(self, encoding: Encoding) -> Any: ...


class RunBudget(Protocol):
    """Limits the work between two pauses of a capture; see `runs.Budget`."""

    def renew(self) -> None: ...

    def admits(self, count: int, collections: int = 1) -> bool: ...

    def runs(self, items: Iterable[Any]) -> Iterator[list[Any]]: ...


class CarriedFields(Protocol):
    """The fields of records that pass through snapshots unread; see `carried.Carried`."""

    @property
    def has_records(self) -> bool: ...

    def keep(self, record: object, owner: str, names: Collection[str], plain: dict[str, Any]) -> None: ...

    def of(self, record: object, encoding: Encoding) -> dict[str, Any]: ...


@dataclass(frozen=True)
class Encoding:
    """The options and state used while serializing or deserializing a value.

    Attributes:
        max_depth: the maximum nesting depth.
        is_first: whether to use version 1 of the serialization format.
        is_request: whether the value comes from a client, in which case unknown fields are rejected.
        has_zones: whether a datetime keeps its zone and fold, not just its offset.
        is_exact: whether to reject values that would lose information.
        version: if nonzero, the bytes depend only on the value and this machine version, not on field order, the
            spelling of annotations or the Python version.
        is_strict: whether to reject an instance of a subclass, such as a `StrEnum` member where a str belongs.
        is_lean: whether to omit every field that equals its default.
        has_unset: whether a pydantic model lists the fields that were not set explicitly.
        is_complete: whether to name every field: none is omitted, and a `TypedDict` lists its absent keys as `ABSENT`.
        has_tables: whether a snapshot uses encoding 3.
        is_local: whether a snapshot is written only to be read back at once; see `streams.Local`.
        is_sliced: whether a snapshot is being read, so that the work may pause; see `slices.py`.
        sorts_sets: whether to read a set or a frozenset as one that iterates in order.
        budget: divides the snapshot being captured into runs.
        rows: the shared objects of the snapshot being written.
        follow: returns the shared object for a link and its kind, in the snapshot being read.
        removed: checks snapshot fields that the class no longer has.
        on_record: is called before a record is read, with its class's name, that class's fields, and the record.
        carried: keeps, or supplies, the data of the fields that pass through a snapshot unread.
        choices: the alternatives chosen so far by recursive unions within one value.
        depth: the current nesting depth, counted only in types that allow unbounded nesting.
    """

    max_depth: int
    is_first: bool = False
    is_request: bool = False
    has_zones: bool = False
    is_exact: bool = False
    version: int = 0
    is_strict: bool = False
    is_lean: bool = False
    has_unset: bool = True
    is_complete: bool = False
    has_tables: bool = False
    is_local: bool = False
    is_sliced: bool = False
    sorts_sets: bool = False
    budget: RunBudget | None = None
    rows: SharedObjects | None = None
    follow: Callable[[Any, Any, Encoding], Any] | None = None
    removed: RemovedFields | None = None
    on_record: Callable[[str, Set[str], dict[str, Any]], None] | None = None
    carried: CarriedFields | None = None
    choices: dict[object, object] | None = None
    depth: int = 0

    @cached_property
    def is_bounded(self) -> bool:
        """Whether to reject values that are expensive to process; true for requests, except in encoding 1."""
        return self.is_request and not self.is_first

    @cached_property
    def strict(self) -> Encoding:
        """This encoding with `is_strict` set."""
        return replace(self, is_strict=True)

    def inside(self, value: object) -> Encoding:
        """Return the encoding to use for a value's contents, one nesting level deeper.

        Raises:
            Misfit: the contents are nested too deeply.
        """
        if self.depth < self.max_depth:
            return self._deeper
        if self.is_first:
            raise Misfit(f"nested at most {self.max_depth} deep", value)
        raise Unacceptable(f"must be nested at most {self.max_depth} deep, and must not contain itself")

    @cached_property
    def _deeper(self) -> Encoding:
        return replace(self, depth=self.depth + 1)


REQUEST_1 = Encoding(MAX_DEPTH_1, is_first=True, is_request=True)
REQUEST_2 = Encoding(MAX_ARGUMENT_DEPTH, is_request=True, has_zones=True)
VALUE_1 = Encoding(MAX_DEPTH_1, is_first=True)
VALUE_2 = Encoding(MAX_STATE_DEPTH, has_zones=True)
SORTED_REQUEST = replace(REQUEST_2, sorts_sets=True)
SORTED_VALUE = replace(VALUE_2, sorts_sets=True)
LEAN = Encoding(MAX_STATE_DEPTH, has_zones=True, version=1, is_lean=True)
"""Encodes a value in a way that stays the same when its classes gain fields."""
