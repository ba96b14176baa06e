"""Finds client state that outlives a run, and so leaks into the next one."""

from __future__ import annotations

import dis
from collections import deque
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from operator import is_
from types import CellType, CodeType, FunctionType
from typing import Any

MAX_OBJECTS = 10_000
"""Larger containers are ignored, as clients rarely modify them. The search also stops after this many objects."""

_OF_GLOBALS = ("LOAD_GLOBAL", "STORE_GLOBAL", "DELETE_GLOBAL", "LOAD_NAME", "LOAD_FROM_DICT_OR_GLOBALS")


class OutlivingVariables:
    """The closure variables and globals that the clients' functions use.

    Args:
        functions: the clients; functions that they refer to are searched too.
    """

    def __init__(self, functions: Iterable[object]) -> None:
        self._containers: list[tuple[str, Any, list[Any]]] = []  # name, container, contents
        self._cells: list[tuple[str, CellType, Any]] = []
        self._names: list[tuple[str, dict[str, Any], Any]] = []
        self._seen: set[int] = set()
        for function in functions:
            self._search("", function, "")

    def changed(self) -> list[str]:
        """Return the names of the variables that have changed."""
        found = [name for name, container, contents in self._containers if not _same(_contents(container), contents)]
        found += [name for name, cell, value in self._cells if cell.cell_contents is not value]
        found += [name for name, names, value in self._names if names.get(name) is not value]
        return sorted(set(found))

    @contextmanager
    def initial_values(self) -> Iterator[None]:
        """Temporarily restore the initial values of the variables."""
        containers = [(name, container, _contents(container)) for name, container, _ in self._containers]
        cells = [(name, cell, cell.cell_contents) for name, cell, _ in self._cells]
        names = [(name, known, known.get(name)) for name, known, _ in self._names]
        _put_back(self._containers, self._cells, self._names)
        try:
            yield
        finally:
            _put_back(containers, cells, names)

    def _search(self, name: str, value: Any, module: str) -> None:
        if id(value) in self._seen or len(self._seen) > MAX_OBJECTS:
            return
        self._seen.add(id(value))
        function = getattr(value, "__func__", value)
        if isinstance(function, FunctionType):
            self._search_function(function)
        elif isinstance(value, (dict, list, set, deque)):
            if len(value) <= MAX_OBJECTS:
                self._containers.append((name, value, _contents(value)))
                for item in list(value.values() if isinstance(value, dict) else value):
                    self._search(name, item, module)
        elif type(value).__module__ == module and hasattr(value, "__dict__"):
            self._search(name, vars(value), module)

    def _search_function(self, function: FunctionType) -> None:
        for name, cell in zip(function.__code__.co_freevars, function.__closure__ or (), strict=True):
            try:
                value = cell.cell_contents
            except ValueError:  # not assigned yet
                continue
            self._cells.append((name, cell, value))
            self._search(name, value, function.__module__)
        names = function.__globals__
        for name in sorted(set(global_names(function.__code__)) & set(names)):
            self._names.append((name, names, names[name]))
            self._search(name, names[name], function.__module__)


def _put_back(containers: list[Any], cells: list[Any], names: list[Any]) -> None:
    for _, container, contents in containers:
        _fill(container, contents)
    for _, cell, value in cells:
        cell.cell_contents = value
    for name, known, value in names:
        known[name] = value


def _contents(container: Any) -> list[Any]:
    return list(container.items() if isinstance(container, dict) else container)


def _fill(container: Any, contents: list[Any]) -> None:
    if _same(_contents(container), contents):
        return
    container.clear()
    (container.extend if isinstance(container, (list, deque)) else container.update)(contents)


def _same(one: list[Any], other: list[Any]) -> bool:
    """Whether two lists hold the same objects; users' objects may override `==`."""
    return len(one) == len(other) and all(
        mine is theirs or (type(mine) is tuple and _same_pair(mine, theirs))
        for mine, theirs in zip(one, other)  # noqa: B905
    )


def _same_pair(one: Any, other: Any) -> bool:
    return type(other) is tuple and len(one) == len(other) and all(map(is_, one, other))


def global_names(code: CodeType) -> Iterator[str]:
    """Yield the global names used by a function and its nested functions, possibly with duplicates."""
    for instruction in dis.get_instructions(code):
        if instruction.opname in _OF_GLOBALS:
            yield str(instruction.argval)
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from global_names(constant)
