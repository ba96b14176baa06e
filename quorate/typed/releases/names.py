"""The name of a release: a hash of plain things, which is the same in every process of one deployment (contract T5).

Its *parts* are the project's files, the installed packages, Python's minor version, the label, and the plain constants
that commands name. The functions that they name are parts too, which tells apart two classes in one file, or in none.
A needless difference costs a switch, whereas a missed one lets two releases apply entries as if they were one.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Iterable, Iterator
from contextlib import suppress
from functools import cached_property
from hashlib import blake2b
from typing import TYPE_CHECKING, Any
from weakref import WeakKeyDictionary

from ..kinds import Kind, reachable
from ..records import Named
from ..transactions.barriers import own_attributes
from .project import Project
from .reach import Reach, namespace_of, plain_text

if TYPE_CHECKING:
    from ..requests import Declared
    from ..specification import Specification

SIZE_BYTES = 8
PYTHON = f"{sys.implementation.name} {sys.version_info.major}.{sys.version_info.minor}"  # 0.4.0 wrote "cpython-311"

Parts = dict[str, bytes]  # a hash of each, by its kind and name, such as "file shop/fees.py"


class Name:
    """The name of a class's release.

    Args:
        label: the user's name for the release, or "". None stands for any label, in a tool that has no settings.
        has_project: whether the files and the packages count. A simulation must not depend on them.

    Attributes:
        code: the hash of all parts. That of the label is a suffix, so that it can be ignored.
        queries: a hash of each query, by its stored name: of its signature, and of all that it names.
        attributes: the names of the attributes that the class's code uses.
    """

    def __init__(self, cls: type, label: str | None = None, *, has_project: bool = False) -> None:
        found = _classes.get(cls) or _classes.setdefault(cls, _Class(cls))
        self.label = label
        self.queries = found.queries
        self.attributes = found.attributes
        self._parts, code = found.in_project if has_project else found.alone
        self.code = code + _label_code(label)

    @property
    def parts(self) -> Parts:
        """All parts. A hash would let a constant be guessed, so show only their names."""
        return self._parts | {"label": self.code[SIZE_BYTES:]}

    def matches(self, code: bytes) -> bool:
        """Whether a code is this release's."""
        return self.code == (code[:SIZE_BYTES] if self.label is None else code)


class _Class:
    """The parts of one class's name. They are read once, before its commands can change anything."""

    def __init__(self, cls: type) -> None:
        self._project = Project(namespace_of(cls), getattr(cls, "__quorate_defined_ns__", time.time_ns()))
        self._hashes: dict[int, tuple[object, bytes]] = {}  # by id; it holds each value, so that no id is reused
        self.queries: dict[str, bytes] = {}
        self.attributes: set[str] = set()
        members = {name for base in cls.__mro__ for name in vars(base)}
        own: Specification | None = getattr(cls, "_typed", None)
        found = self._reach(cls, members, []) if own is None else list(self._read_machine(own, members))
        self.alone = _with_code(_merged([("Python", PYTHON.encode()), *found]))
        self._hashes.clear()

    @cached_property
    def in_project(self) -> tuple[Parts, bytes]:
        return _with_code(self.alone[0] | _merged(self._project.parts()))

    def _read_machine(self, own: Specification, members: set[str]) -> Iterator[tuple[str, bytes]]:
        cls = own.machine
        stored = _classes_in(each[0] for _, each in sorted(own.extraction.kinds.items()))
        for name, declared in sorted(own.calls.items()):
            signature = f"signature of {name}", plain_text(_signature(declared)).encode()
            yield signature
            if not declared.mark.is_command:
                members.remove(name)
                found = self._reach(cls, {name}, stored + _classes_in(_kinds_of(declared)))
                self.queries[declared.stored_name] = _with_code(_merged([signature, *found]))[1]
                # A constant that only queries name, such as the host's name, may differ between holders.
                yield from (each for each in found if each[0].startswith("function "))
        yield "schema", own.extraction.schema.unlabelled() + plain_text(cls.__quorate_drops__).encode()
        # Any method may be an alarm that an earlier release has set, and a library may call those of a record.
        methods = [method for record in stored for method in _methods_of(record)]
        yield from self._reach(cls, members, [*stored, *methods])

    def _reach(self, cls: type, members: set[str], others: list[Any]) -> list[tuple[str, bytes]]:
        reach = Reach(self._project, cls, members, others)
        self.attributes |= reach.attributes - members
        named = [(f"function {name}", code) for name, code in reach.functions]
        # None often stands for a client or a tracer that this process has not created.
        constants = [(f"constant {name}", value) for name, value in reach.constants if value is not None]
        return [(name, hashed) for name, value in (*named, *constants) if (hashed := self._hash_if_plain(value))]

    def _hash_if_plain(self, value: object) -> bytes:
        if id(value) not in self._hashes:
            self._hashes[id(value)] = value, b""
            with suppress(TypeError, RecursionError):
                text = plain_text(value, self._project.folder)
                # An empty container is a registry that this process has not filled.
                if text not in ("list()", "dict()", "set()"):
                    self._hashes[id(value)] = value, _hash(text.encode())
        return self._hashes[id(value)][1]


_classes: WeakKeyDictionary[type, _Class] = WeakKeyDictionary()


def _label_code(label: str | None) -> bytes:
    return _hash(label.encode()) if label else b""


def _methods_of(cls: type) -> list[object]:
    members = sorted(own_attributes(cls).items())
    return [value for name, value in members if not name.startswith("__") and hasattr(type(value), "__get__")]


def _kinds_of(declared: Declared) -> list[Kind]:
    return [declared.result, *(each.kind for each in declared.parameters)]


def _signature(declared: Declared) -> list[Any]:
    kinds = _kinds_of(declared)
    records = [kind for kind in reachable(kinds) if isinstance(kind, Named)]
    fields: list[Any] = [*declared.parameters, *(field for kind in records for field in kind.fields)]
    marks = declared.stored_name, declared.mark.is_command, declared.mark.frees
    return [*marks, declared.result.text, *((each.name, each.since, each.kind.text) for each in fields)]


def _classes_in(kinds: Iterable[Kind]) -> list[type]:
    found = (cls for kind in reachable(kinds) for cls in (getattr(kind, "cls", None), *getattr(kind, "classes", ())))
    return [cls for cls in dict.fromkeys(found) if isinstance(cls, type)]


def _merged(found: Iterable[tuple[str, bytes]]) -> Parts:
    parts: Parts = {}
    for name, content in found:
        name = name.encode(errors="replace").decode()  # a file's name need not be valid UTF-8
        parts[name] = _hash(parts.get(name, b"") + content)
    return parts


def _with_code(parts: Parts) -> tuple[Parts, bytes]:
    return parts, _hash(ascii(sorted(parts.items())).encode())


def _hash(content: bytes) -> bytes:
    return blake2b(content, digest_size=SIZE_BYTES).digest()
