"""Encoding rules, which differ between requests, results, snapshots and releases.

Encoding 1 is that of release 0.1.0. Its encoded values and rejection answers are stored in logs and snapshots, so they
must never change. Encoding 2 applies from feature level 5. It preserves time zones and shared objects, and limits what
clients send.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from functools import cached_property
from typing import TYPE_CHECKING

from raft.errors import PortableError

from .type_names import canonical

if TYPE_CHECKING:
    from .references import Objects, Rows
    from .removed import RemovedFields

LEVEL = 5

# Explicit limits, so that no member overflows its stack where another does not. The state may nest twice as deep as an
# argument, so that a command can wrap an argument and store it.
MAX_DEPTH_1 = 16
MAX_ARGUMENT_DEPTH = 50
MAX_STATE_DEPTH = 100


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
        rows, objects: the shared objects of the snapshot being written or read, respectively.
        removed: checks snapshot fields that the class no longer has.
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
    rows: Rows | None = None
    objects: Objects | None = None
    removed: RemovedFields | None = None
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
LEAN = Encoding(MAX_STATE_DEPTH, has_zones=True, version=1, is_lean=True)
"""Encodes a value in a way that stays the same when its classes gain fields."""
