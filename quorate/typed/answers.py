"""Encodes refusals and errors. Answers to commands are stored, so they must be identical on every member."""

from __future__ import annotations

import inspect
from contextlib import suppress
from functools import lru_cache
from typing import Any

from quorate.raft.features import FEATURE_LEVEL
from quorate.raft.machines.kv import INVALID, KeyValue, Result

from .annotations import Kinds, annotations_of
from .containers import Natural
from .encoding import VALUE_2, Encoding, Misfit
from .errors import InvalidMachine, Refused
from .kinds import Kind
from .packing import Refusal, pack, pack_refusal, unpack

REFUSED = "refused"  # details: the error's class, its message and, in encoding 2, its attributes
TOO_EARLY = "version"  # details: the required version and the active one
UNKNOWN = "unknown"  # detail: the offending argument; empty if the command itself is unknown
WRONG_ARGUMENT = "argument"  # detail: which declared check has failed; only in the answer to `CHECK`
UNFIT = "result"  # detail: what is wrong with the result; the command was applied
RAISED = "raised"  # a detail of `UNFIT`, not a code: 0.1.0 clients read unknown codes as "nothing was changed"
UNDONE = "undone"  # a detail after `RAISED`: the command had no effect, and the first detail says why it failed

LOCATED_BYTES = 320

FAILED = pack_refusal(UNFIT, "it raised an exception and may have had partial effect", RAISED)
"""The answer to a command that raised. It omits the exception, which may differ between Python versions."""

REJECTED_BY_STORE = KeyValue().encode_result(Result(INVALID, None, ""))
"""How the answer begins until a cluster has added its first machine. No machine's answer begins like this."""


def undone(reason: str) -> bytes:
    """Return the answer to a command that has failed without effect."""
    return pack_refusal(UNFIT, reason, RAISED, UNDONE)


def located(reason: str) -> bytes:
    """Like `undone`, for a reason that names a file and a line, in which replicas with the same code may differ.

    The reason is padded to a fixed size, because the size of the kept replies decides whether a session is full.
    """
    cut = reason.encode(errors="replace")[:LOCATED_BYTES].decode(errors="ignore")
    return undone(cut + " " * (LOCATED_BYTES - len(cut.encode())))


def comparable(answer: bytes) -> bytes:
    """Return the part of a kept reply on which replicas must agree; see `located`."""
    if answer.endswith(UNDONE.encode()):
        with suppress(ValueError, TypeError):  # the store's replies are not msgpack
            refusal = unpack(answer)
            if type(refusal) is Refusal and refusal.code == UNFIT:
                return undone("")
    return answer


FAILED_WITHOUT_EFFECT = undone("it raised an exception; the members' logs have the traceback")


def refused(refusal: Refused, encoding: Encoding, level: int) -> bytes:
    """Encode a `Refused` raised by the machine's code. Attributes that cannot be serialized are omitted."""
    text = str(refusal).encode(errors="backslashreplace").decode()
    if encoding.is_first:
        return pack_refusal(REFUSED, type(refusal).__name__, text)
    cls: Any = type(refusal)
    attributes = {}
    for name, value in sorted(vars(refusal).items()):
        with suppress(Misfit, UnicodeEncodeError):
            plain = _attribute_kind(cls, name, level).encode(value, encoding)
            pack(plain)
            attributes[name] = plain
    return pack_refusal(REFUSED, type(refusal).__name__, text, attributes)


def refusal_from(name: str, text: str, attributes: dict[str, Any] | None = None) -> Exception:
    """Decode the error that `refused` encoded. Falls back to `Refused` if this process lacks its class."""
    cls: Any = next((each for each in _subclasses(Refused) if each.__name__ == name), Refused)
    error: Exception = cls.received(text, {})
    for each, plain in (attributes or {}).items():
        with suppress(Exception):  # the class may be from another version
            vars(error)[each] = _attribute_kind(cls, each, FEATURE_LEVEL).read(plain, VALUE_2)
    return error


def unfit(place: str, problem: Misfit | UnicodeEncodeError, encoding: Encoding) -> bytes:
    """Return the error response for a result that cannot be encoded."""
    if isinstance(problem, Misfit):
        return pack_refusal(UNFIT, problem.describe(f"the result of {place}", not encoding.is_first))
    return pack_refusal(UNFIT, f"the result of {place} has a str that UTF-8 cannot encode")


@lru_cache(maxsize=1024)
def _attribute_kind(cls: Any, name: str, level: int) -> Kind:
    """Return an attribute's kind, from its annotation in the class or in `__init__`. Defaults to `Any`."""
    for base in cls.__mro__:
        initializer = vars(base).get("__init__")
        for owner in (base, *([initializer] if inspect.isfunction(initializer) else [])):
            with suppress(InvalidMachine, KeyError):
                kinds = Kinds(level)
                kind = kinds.of(annotations_of(owner, base.__module__)[name])
                kinds.finish()
                return kind
    return Natural()


def _subclasses(cls: type[Refused]) -> list[type[Refused]]:
    return [found for each in cls.__subclasses__() for found in (each, *_subclasses(each))]
