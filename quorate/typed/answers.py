"""Answers other than results. Those to commands are stored, so they must be the same on every member."""

from __future__ import annotations

import inspect
from contextlib import suppress
from functools import lru_cache
from typing import Any

from .annotations import Kinds, annotations_of
from .containers import Natural
from .encoding import VALUE_2, Encoding, Misfit
from .errors import InvalidMachine, Refused
from .kinds import Kind
from .packing import pack, pack_refusal

REFUSED = "refused"  # the class of the error, its text and, in encoding 2, its attributes
TOO_EARLY = "version"  # the version that is needed, and the one in force
UNKNOWN = "unknown"  # the argument that does not fit; empty if it is the command
UNFIT = "result"  # what is wrong with the result; a command was applied
RAISED = "raised"  # a second detail of `UNFIT`; clients of e54d83b would take a new code for "nothing was changed"

FAILED = pack_refusal(UNFIT, "it raised an exception and may have had partial effect", RAISED)
"""The answer to a command that raised. The exception itself may differ between Pythons."""


def refused(refusal: Refused, encoding: Encoding) -> bytes:
    """Return the answer for a refusal by the machine's own code. Attributes that cannot travel are left out."""
    text = str(refusal).encode(errors="backslashreplace").decode()
    if encoding.is_first:
        return pack_refusal(REFUSED, type(refusal).__name__, text)
    cls: Any = type(refusal)
    attributes = {}
    for name, value in sorted(vars(refusal).items()):
        with suppress(Misfit, UnicodeEncodeError):
            plain = _attribute_kind(cls, name).encode(value, encoding)
            pack(plain)
            attributes[name] = plain
    return pack_refusal(REFUSED, type(refusal).__name__, text, attributes)


def refusal_from(name: str, text: str, attributes: dict[str, Any] | None = None) -> Exception:
    """Return the error that `refused` has encoded; a plain `Refused` if this program lacks its class."""
    cls: Any = next((each for each in _subclasses(Refused) if each.__name__ == name), Refused)
    error: Exception = cls.received(text, {})
    for each, plain in (attributes or {}).items():
        with suppress(Exception):  # the class may be of another version
            vars(error)[each] = _attribute_kind(cls, each).read(plain, VALUE_2)
    return error


def unfit(place: str, problem: Misfit | UnicodeEncodeError, encoding: Encoding) -> bytes:
    """Return the answer for a result that cannot be encoded."""
    if isinstance(problem, Misfit):
        return pack_refusal(UNFIT, problem.told(f"the result of {place}", not encoding.is_first))
    return pack_refusal(UNFIT, f"the result of {place} has a str that UTF-8 cannot encode")


@lru_cache(maxsize=1024)
def _attribute_kind(cls: Any, name: str) -> Kind:
    """Return the kind of an attribute, by its annotation in the class or in `__init__`, else that of `Any`."""
    for base in cls.__mro__:
        initializer = vars(base).get("__init__")
        for owner in (base, *([initializer] if inspect.isfunction(initializer) else [])):
            with suppress(InvalidMachine, KeyError):
                kinds = Kinds()
                kind = kinds.of(annotations_of(owner, base.__module__)[name])
                kinds.finish()
                return kind
    return Natural()


def _subclasses(cls: type[Refused]) -> list[type[Refused]]:
    return [found for each in cls.__subclasses__() for found in (each, *_subclasses(each))]
