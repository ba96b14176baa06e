"""The valid histories of each model.

| model | operations | values |
|---|---|---|
| `register` | get, put, cas, delete | any JSON value except null |
| `kv` | get, put, append, cas, delete | strings; append concatenates, and treats an absent key as an empty string |
| `list` | get, append | append adds one JSON value except null; get returns all of them, in order |
| `counter` | get, add | integers |

Results: An answered get returns the value, or null for an absent key; an absent list may also be `[]`, and an absent
counter 0. A cas returns true or false. A put and an append return null. A delete may return whether the key existed,
and an add the new sum; null means that this is unknown. An operation without an answer (`"end": null`) has no result.

A process executes one operation at a time: its answered operations must not overlap, but one may begin at the moment
when the previous one ends. After an operation without an answer, a process may continue, because a process represents a
client. (Jepsen's processes end there, and the client continues with a new number; both conventions are supported.)
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence
from typing import Any

from quorate.raft.driver.requests import LINEARIZABLE, STALE
from quorate.raft.errors import PortableError

from .operation import ADD, APPEND, CAS, CONSISTENCIES, DELETE, GET, PUT, NotJson, Operation, frozen

REGISTER = "register"
KV = "kv"
LIST = "list"
COUNTER = "counter"

MODELS = {
    REGISTER: (GET, PUT, CAS, DELETE),
    KV: (GET, PUT, APPEND, CAS, DELETE),
    LIST: (GET, APPEND),
    COUNTER: (GET, ADD),
}

MAX_OPERATIONS = 1_000_000  # operations are held in memory, at about 300 bytes each
MAX_KEY_CHARACTERS = 1024  # as in the key-value store
MAX_SHOWN = 500  # characters of the problem description shown in an error
MAX_PROCESS = 2**63 - 1
MAX_TIME_S = 1e18  # large enough for nanoseconds since 1970, which are accepted, too


class UnknownModel(PortableError, ValueError):
    """The consistency model's name is not in `MODELS`."""

    def __init__(self, model: object) -> None:
        super().__init__(f"unknown model {model!r}; use one of {', '.join(MODELS)}")


class InvalidHistory(PortableError, ValueError):
    """A line of a history is invalid; nothing was checked.

    Attributes:
        line: the line number, starting with 1; 0 if the operation is not from a file.
        field: the invalid field, or "line" for the whole line.
        bound: the valid values, and the remedy.
    """

    def __init__(self, line: int, field: str, problem: str, bound: str) -> None:
        where = f"line {line}" if line else "an operation"
        where = where if field == "line" else f"{where}, field {field[:MAX_SHOWN]!r}"
        super().__init__(f"{where}: {problem[:MAX_SHOWN]}; {bound}")
        self.line = line
        self.field = field
        self.bound = bound


def check_model(model: str) -> None:
    """Raise `UnknownModel` if the name is not in `MODELS`."""
    if model not in MODELS:
        raise UnknownModel(model)


def validate(operations: Sequence[Operation], model: str) -> None:
    """Check that the operations are a valid history of the model.

    Raises:
        UnknownModel: there is no such model.
        InvalidHistory: an operation is invalid; the first one is reported.
    """
    check_model(model)
    if len(operations) > MAX_OPERATIONS:
        line = operations[MAX_OPERATIONS].line
        raise InvalidHistory(
            line, "line", "too many operations", f"at most {MAX_OPERATIONS:,} are allowed; split the history by key"
        )
    for operation in operations:
        validate_operation(operation, model)
    _check_processes(operations)


def validate_operation(operation: Operation, model: str) -> None:
    """Raise `InvalidHistory` if an operation, taken alone, is not valid in the model."""
    line = operation.line

    def refuse(field: str, problem: str, bound: str) -> None:
        raise InvalidHistory(line, field, problem, bound)

    if type(operation.process) is not int or not 0 <= operation.process <= MAX_PROCESS:
        refuse("process", f"{_shown(operation.process)} is not a process id", f"an integer from 0 to {MAX_PROCESS}")
    if operation.op not in MODELS[model]:
        ops = ", ".join(MODELS[model])
        refuse("op", f"model {model} has no {_shown(operation.op)}", f"one of {ops}; or use another --model")
    key: Any = operation.key
    if not isinstance(key, str) or len(key) > MAX_KEY_CHARACTERS:
        refuse("key", f"{_shown(key)} is not a valid key", f"a string of at most {MAX_KEY_CHARACTERS} characters")
    seconds = f"seconds from -{MAX_TIME_S:g} to {MAX_TIME_S:g}"
    if not _is_time(operation.start):
        refuse("start", f"{_shown(operation.start)} is not a time", seconds)
    if operation.end is not None and not _is_time(operation.end):
        refuse("end", f"{_shown(operation.end)} is not a time", f"{seconds}, or null if there was no answer")
    if operation.end is not None and operation.end < operation.start:
        refuse("end", f"{operation.end} is before the start, {operation.start}", "the start or later, or null")
    _check_consistency(operation)
    try:
        _check_values(operation, model)
    except NotJson as error:
        refuse("value", str(error), "values must be JSON")


def _check_consistency(operation: Operation) -> None:
    line, consistency, age = operation.line, operation.consistency, operation.age
    if consistency not in CONSISTENCIES:
        allowed = ", ".join(CONSISTENCIES)
        raise InvalidHistory(
            line, "consistency", f"{_shown(consistency)} is not a consistency level", f"one of {allowed}"
        )
    if consistency != LINEARIZABLE and operation.op != GET:
        bound = "only a get can be weaker than linearizable; omit the field"
        raise InvalidHistory(line, "consistency", f"a {operation.op} cannot be {consistency}", bound)
    if age is not None and consistency != STALE:
        raise InvalidHistory(
            line, "age", f"a {consistency} {operation.op} has no age", "only a stale get has an age; omit the field"
        )
    if age is not None and (not _is_time(age) or age < 0):
        raise InvalidHistory(
            line, "age", f"{_shown(age)} is not a valid age", "expected seconds, 0 or more, or null if unknown"
        )


def _check_values(operation: Operation, model: str) -> None:
    op, line = operation.op, operation.line
    if op in (GET, DELETE):
        _must_be_null(operation, "value")
    else:
        _check_value(operation, "value", operation.value, model)
    if op != CAS:
        _must_be_null(operation, "expected")
    elif operation.expected is not None:
        _check_value(operation, "expected", operation.expected, model)
    result = operation.result
    if operation.end is None and result is not None:
        raise InvalidHistory(
            line,
            "result",
            "the operation has a result but no end time",
            "the result must be null if there was no answer; otherwise add the end time",
        )
    if operation.end is None:
        return
    if op in (PUT, APPEND):
        _must_be_null(operation, "result")
    elif op == CAS and not isinstance(result, bool):
        raise InvalidHistory(line, "result", f"{_shown(result)} is not a valid result of cas", "expected true or false")
    elif op == DELETE and result is not None and not isinstance(result, bool):
        bound = "expected true or false, whether the key existed, or null if unknown"
        raise InvalidHistory(line, "result", f"{_shown(result)} is not a valid result of delete", bound)
    elif op == GET and result is not None and model == LIST:
        if not isinstance(result, (list, tuple)):
            raise InvalidHistory(
                line, "result", f"{_shown(result)} is not a list", "expected an array, or null for an absent key"
            )
        frozen(result)
    elif op in (GET, ADD) and result is not None:
        _check_value(operation, "result", result, model)


def _check_value(operation: Operation, field: str, value: Any, model: str) -> None:
    line = operation.line
    if value is None:
        bound = 'null means "absent"; to remove a key use delete, if the model has it'
        raise InvalidHistory(line, field, f"{operation.op} cannot have a null value", bound)
    if model == KV and not isinstance(value, str):
        bound = "model kv has only strings; use a string or --model register"
        raise InvalidHistory(line, field, f"{_shown(value)} is not a string", bound)
    if model == COUNTER and not _is_whole(value):
        bound = "sums of fractions depend on rounding; use smaller units"
        raise InvalidHistory(line, field, f"{_shown(value)} is not an integer", bound)
    frozen(value)


def _must_be_null(operation: Operation, field: str) -> None:
    value = getattr(operation, field)
    if value is not None:
        raise InvalidHistory(
            operation.line, field, f"expected null for a {operation.op}, got {_shown(value)}", "omit the field"
        )


def _check_processes(operations: Iterable[Operation]) -> None:
    latest: dict[int, Operation] = {}  # process -> its answered operation that ended last
    for operation in in_order(operations):
        before = latest.get(operation.process)
        if before is not None and before.end is not None and before.end > operation.start:
            raise InvalidHistory(
                operation.line,
                "start",
                f"process {operation.process} starts this operation at {operation.start}, during its operation on line "
                f"{before.line}, which ends at {before.end}",
                "a process executes one operation at a time; use a different process number for each client",
            )
        if operation.end is not None:
            latest[operation.process] = operation


def in_order(operations: Iterable[Operation]) -> list[Operation]:
    """Sort the operations of a process into execution order: by start, by end (unknown ends first), by line."""
    return sorted(operations, key=lambda each: (each.start, -math.inf if each.end is None else each.end, each.line))


def _is_time(value: Any) -> bool:
    return isinstance(value, (int, float)) and not isinstance(value, bool) and -MAX_TIME_S <= value <= MAX_TIME_S


def _is_whole(value: Any) -> bool:
    return not isinstance(value, bool) and (isinstance(value, int) or (isinstance(value, float) and value.is_integer()))


def _shown(value: object) -> str:
    text = repr(value)
    return text if len(text) <= 60 else f"{text[:57]}..."
