"""Reads and writes histories: files with one JSON object per line."""

from __future__ import annotations

import json
import sys
from collections import Counter
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from quorate.raft.driver.requests import LINEARIZABLE

from .operation import CAS, GET, Operation
from .validation import MAX_OPERATIONS, InvalidHistory, check_model, validate

MAX_LINE_BYTES = 16 * 1024 * 1024  # fits a list of a million short values, which is enough for tests

_NEEDED = ("process", "op", "key", "start", "end")
_FIELDS = (*_NEEDED, "value", "expected", "result", "consistency", "age")


def read_history(path: Path | str, model: str) -> list[Operation]:
    """Return the operations in a file, in order, skipping blank lines. `model` is one of `MODELS`.

    Raises:
        UnknownModel: there is no such model.
        InvalidHistory: a line is invalid; the first one is reported.
        OSError: the file cannot be read.
    """
    check_model(model)
    operations: list[Operation] = []
    with Path(path).open("rb") as file:
        number = 0
        while line := file.readline(MAX_LINE_BYTES + 1):
            number += 1
            if len(line) > MAX_LINE_BYTES:
                raise InvalidHistory(number, "line", "it is too long", f"at most {MAX_LINE_BYTES:,} bytes are allowed")
            if line.isspace():
                continue
            if len(operations) == MAX_OPERATIONS:
                bound = f"at most {MAX_OPERATIONS:,} operations; split the history by key"
                raise InvalidHistory(number, "line", "there are too many operations", bound)
            operations.append(_parse(line, number))
    validate(operations, model)
    return operations


def write_history(path: Path | str, operations: Iterable[Operation]) -> None:
    """Write operations to a file, one per line, in the format of `read_history`.

    Raises:
        OSError: the file cannot be written.
    """
    with Path(path).open("w", encoding="utf-8", newline="\n") as file:
        for operation in operations:
            file.write(json.dumps(operation.as_object(), allow_nan=False) + "\n")


class _NotStrict(ValueError):
    """The text is not valid JSON, although Python's parser accepts it."""


def _parse(line: bytes, number: int) -> Operation:
    bound = "each line must be one JSON object in UTF-8"
    try:
        fields = json.loads(line.decode("utf-8-sig"), parse_constant=_no_constant, object_pairs_hook=_unique)
    except UnicodeDecodeError as error:
        raise InvalidHistory(number, "line", f"byte {error.start + 1} is not UTF-8", "save the file as UTF-8") from None
    except json.JSONDecodeError as error:
        raise InvalidHistory(number, "line", f"invalid JSON at column {error.colno}: {error.msg}", bound) from None
    except RecursionError:
        raise InvalidHistory(number, "line", "it is nested too deeply", bound) from None
    except ValueError as error:
        # A number with more digits than Python accepts, or a `_NotStrict` error.
        raise InvalidHistory(number, "line", str(error), bound) from None
    if not isinstance(fields, dict):
        raise InvalidHistory(number, "line", f"it is a {type(fields).__name__}, not an object", bound)
    needed: tuple[str, ...] = ()
    if fields.get("op") == CAS:
        needed = ("value", "expected")
    elif fields.get("op") == GET and fields.get("end") is not None:
        needed = ("result",)
    for name in (*_NEEDED, *needed):
        if name not in fields:
            raise InvalidHistory(number, name, "it is missing", "write null for an absent or unknown value")
    for name in fields:
        if name not in _FIELDS:
            raise InvalidHistory(number, name, "unknown field", f"the fields are {', '.join(_FIELDS)}")
    for name in ("op", "key"):
        if isinstance(fields[name], str):
            fields[name] = sys.intern(fields[name])  # these strings take a quarter of a long history's memory
    return Operation(**{"consistency": LINEARIZABLE, **fields, "line": number})


def _no_constant(name: str) -> Any:
    raise _NotStrict(f"{name} is not valid in JSON")


def _unique(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    fields = dict(pairs)
    if len(fields) < len(pairs):
        twice = Counter(name for name, _ in pairs).most_common(1)[0][0]
        raise _NotStrict(f"the key {twice!r} occurs twice in one object")
    return fields
