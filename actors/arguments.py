"""Argument validation. Each function returns the normalized value or raises."""

from __future__ import annotations

import inspect
import sys
from annotationlib import Format
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial
from types import CoroutineType
from typing import Any

from quorate.raft.errors import InvalidConfig
from quorate.raft.machines.kv_commands import OutOfBounds

from .errors import InvalidGroups

_MAX_S = sys.float_info.max


def checked_timeout(timeout: object) -> float:
    """Return a timeout in seconds, or raise `InvalidConfig` if it is negative or not a finite number."""
    if isinstance(timeout, (float, int)) and type(timeout) is not bool and 0 <= timeout <= _MAX_S:
        return timeout
    raise InvalidConfig("timeout", timeout, "a number of seconds, 0 or more")


def as_bytes(field: str, given: object) -> bytes:
    """Return a key or value as bytes, encoding a str as UTF-8; raise `OutOfBounds` for `field` if that fails."""
    if type(given) is bytes:
        return given
    if isinstance(given, str):
        try:
            return given.encode()
        except UnicodeEncodeError:
            raise OutOfBounds(field, "a str that UTF-8 cannot encode", "bytes, or a str without surrogates") from None
    if isinstance(given, (bytes, bytearray, memoryview)):
        return bytes(given)
    raise OutOfBounds(field, type(given).__name__, "a str or bytes object")


def disjoint_groups(groups: Iterable[object], member: Callable[[object], str]) -> list[list[str]]:
    """Convert groups of nodes to lists of ids; `member` maps a node to its id.

    Raises:
        InvalidGroups: a group is not a list of nodes, or a node is in two groups.
    """
    parts = []
    taken: set[str] = set()
    for group in groups:
        if isinstance(group, (str, bytes)) or not isinstance(group, Iterable):
            raise InvalidGroups(f"{group!r} is not a group: each group must be a list of nodes")
        part = list(dict.fromkeys(member(node) for node in group))
        for node in part:
            if node in taken:
                raise InvalidGroups(f"{node} is in two groups: a node can be in only one")
        taken.update(part)
        parts.append(part)
    return parts


def signature_of(function: Callable[..., Any], *, follow_wrapped: bool = True) -> inspect.Signature:
    """Like `inspect.signature`, which raises if an annotation names something undefined."""
    return inspect.signature(function, follow_wrapped=follow_wrapped, annotation_format=Format.FORWARDREF)


def check_function(name: str, function: Any, argument: str, *, is_async: bool, async_class: str) -> None:
    """Raise `InvalidConfig` unless calling a function with one argument, and awaiting it if `is_async`, runs it."""
    is_function = inspect.isroutine(function) or isinstance(function, partial)
    call = function if is_function else type(function).__call__  # `inspect` does not look into a callable object
    is_generator = inspect.isgeneratorfunction(call) or inspect.isasyncgenfunction(call)
    if not callable(function) or is_generator or inspect.iscoroutinefunction(call) != is_async:
        kind = "an `async def` function" if is_async else f"a plain function ({async_class} runs `async def` jobs)"
        raise InvalidConfig(name, function, f"{kind} without `yield`")
    try:
        with suppress(ValueError):  # it has no signature
            signature_of(function).bind(None)
    except TypeError:
        raise InvalidConfig(name, function, f"a function that takes one argument, the {argument}") from None


def check_has_run(result: object, async_class: str) -> None:
    """Raise `TypeError` if a plain function has returned a coroutine, as a decorator around `async def` does."""
    if isinstance(result, CoroutineType):
        result.close()
        raise TypeError(f"{result.__qualname__} is an `async def` function, so it has not run; use {async_class}")
