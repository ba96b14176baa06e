"""The checksum of a call's *effect*: what it has changed in the state, as its journal shows (contract T5).

The same code must arrive at the same checksum from the same state, in any process and after a restore. So it covers
only the net change, takes the changed objects in no order, and names fields as they are stored. It leaves out the
fields that are not in force, since the switch resets them.

The state has no paths from an object back to its field, and a search would cost a pass over it. So an object is named
by its path only if the fields and the call's arguments lead to it. A record that lies elsewhere is known by its fields.
"""

from __future__ import annotations

from binascii import crc32
from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from contextlib import nullcontext
from datetime import date, datetime
from enum import Enum, Flag
from typing import TYPE_CHECKING, Any
from uuid import UUID

import msgpack

from quorate.actors.runtime.slices import can_pause, without_pauses

from ..containers import PLAIN, OneOf
from ..encoding import VALUE_2
from ..kinds import reachable
from ..records import Record
from ..scalars import as_base
from .barriers import earlier_values, getter
from .journal import ABSENT, Changing, Journal, Step
from .journaled import Journaled
from .sets import SORTED

if TYPE_CHECKING:
    from ..specification import Specification

MAX_REREAD = 16  # items; a longer container that the call has only moved counts by its length
MAX_TEXT = 64  # characters or bytes; a longer field that the call has not written does too
MAX_PATH = 3  # steps from a field

_KEYS = (str, int, bytes, UUID, Enum, date)
_CONTAINERS = (dict, list, deque, set, frozenset, tuple)

Path = tuple[Any, ...] | None  # None is below a field that is not in force


class _Layout:
    """The fields in force of a record class, by their stored names. Those that the class lacks have their blanks.

    Args:
        is_alternative: whether the class is in a union. Only then is its name stored, and so cannot be changed.
    """

    def __init__(self, kind: Record, is_alternative: bool) -> None:
        fields = sorted(kind.fields, key=lambda field: field.name)
        names = sorted([field.name for field in fields] + [blank.name for blank in kind.blanks])
        parameters = getattr(kind.classes[0], "__dataclass_params__", None)
        self.text = kind.text if is_alternative else ""
        self.names = {field.attribute: field.name for field in fields}
        self.pending = [field.attribute for field in kind.all_fields if field.attribute not in self.names]
        self.is_linked = kind.is_linked
        self.is_frozen = getattr(parameters, "frozen", False)
        self._values = getter(list(self.names))
        self._blanks = sorted((names.index(blank.name), blank.plain) for blank in kind.blanks)

    def described(self, record: Any) -> list[Any]:
        """Return the values of a record's fields, and the name of its class."""
        values = [*self._values(record), self.text]
        for at, plain in self._blanks:
            values.insert(at, plain)
        return values


class Effects:
    """Computes the checksums for one replica.

    Args:
        stored: the replica's class, restricted to the fields in force.
    """

    def __init__(self, stored: Specification) -> None:
        self.stored = stored
        self._names = {field.attribute: name for name, field in sorted(stored.fields.items())}
        self._roots: dict[str, Path] = {attribute: (name,) for attribute, name in self._names.items()}
        self._roots |= dict.fromkeys(sorted(stored.machine._typed.attributes.keys() - self._names.keys()))
        kinds = reachable(field.kind for field in stored.fields.values())
        alternatives = [each for kind in kinds if isinstance(kind, OneOf) for each in kind.inner]
        self._layouts = {cls: _Layout(kind, kind in alternatives) for cls, kind in stored.records.items()}
        self._pack = msgpack.Packer(default=self._plain, strict_types=True, unicode_errors="surrogatepass").pack
        self._journal: Journal | None = None
        self._linked: list[Any] = []  # the new linked records that the call has stored

    def checksum(
        self, journal: Journal, fields: dict[str, Any], before: dict[str, Any], arguments: Sequence[Any]
    ) -> int:
        """Return the checksum of a call that is about to commit, given the machine's fields now and before it."""
        self._journal = journal
        try:
            pieces = self._assigned(self._names, fields, before, b"")
            pieces += self._changed(journal, fields, arguments)
            if self._linked:
                pieces += self._stored_links()
        except Exception:  # such as a list that holds itself; the commit then fails too
            return 0
        finally:
            self._journal = None
            self._linked.clear()
        pieces.sort()
        return crc32(b"".join(pieces))

    def _assigned(self, names: dict[str, str], now: dict[str, Any], before: dict[str, Any], head: bytes) -> list[bytes]:
        """Describe the fields that have another value. Replicas may differ in which equal values are identical."""
        pack = self._pack
        pieces = []
        for attribute, old in before.items():
            value = now[attribute]
            if value is not old and attribute in names:
                packed = pack(value)
                if old is ABSENT or (type(old) not in PLAIN and self._has_identity(old)) or packed != pack(old):
                    pieces.append(head + pack(names[attribute]) + packed)
        return pieces

    def _has_identity(self, value: Any) -> bool:
        """Whether to count any other object as a change. Other records may be constants, which a restore copies."""
        layout = self._layouts.get(type(value))
        return isinstance(value, Journaled) if layout is None else layout.is_linked

    def _changed(self, journal: Journal, fields: dict[str, Any], arguments: Sequence[Any]) -> list[bytes]:
        """Describe the containers, records and alarms that the call has changed in place."""
        by_object: dict[int, list[Step]] = {}
        steps = journal.steps
        for at in range(4, len(steps), 4):  # the first step restores the fields
            changed = steps[at + 1]
            if type(changed) in self._layouts or isinstance(changed, Changing):
                by_object.setdefault(id(changed), []).append((steps[at], changed, steps[at + 2], steps[at + 3]))
        pieces: list[bytes] = []
        pack = self._pack
        paths = self._paths(fields, arguments, by_object) if by_object else {}
        for key, own in by_object.items():
            changed = own[0][1]
            path = paths.get(key, ())
            if layout := self._layouts.get(type(changed)):
                before = earlier_values(journal, changed, own)
                now = {attribute: getattr(changed, attribute) for attribute in before}
                pieces += self._assigned(layout.names, now, before, pack([*(path or self._outline(changed))]))
            elif path is not None:
                head = pack([*path, len(changed)])
                for change in changed._net_change(own):
                    pieces.append(head + pack(change))
        return pieces

    def _paths(self, fields: dict[str, Any], arguments: Sequence[Any], wanted: dict[int, Any]) -> dict[int, Path]:
        """Return the shortest paths of the wanted objects to which the fields and the arguments lead, by id."""
        paths: dict[int, Path] = {}
        level: Iterable[tuple[Path, Any]] = zip(self._roots.values(), map(fields.get, self._roots), strict=False)
        for _ in range(MAX_PATH):
            below = []
            for path, value in level:
                if id(value) in wanted and id(value) not in paths:
                    paths[id(value)] = path
                    if len(paths) == len(wanted):
                        return paths
                if type(value) not in PLAIN:
                    below.append((path, value))
            level = self._below(below, arguments)
        return paths

    def _below(self, level: list[tuple[Path, Any]], arguments: Sequence[Any]) -> Iterator[tuple[Path, Any]]:
        for path, value in level:
            if isinstance(value, dict):
                for key in arguments:
                    if isinstance(key, _KEYS) and type(item := dict.get(value, key)) not in PLAIN:
                        yield path and (*path, key), item
            elif layout := self._layouts.get(type(value)):
                for attribute, name in layout.names.items():
                    yield path and (*path, name), getattr(value, attribute)
                for attribute in layout.pending:
                    yield None, getattr(value, attribute)

    def _stored_links(self) -> Iterator[bytes]:
        """Describe each of `_linked` by itself, since a chain of them may be too deep for recursion."""
        seen = set()
        while self._linked:
            record = self._linked.pop()
            if id(record) not in seen:
                seen.add(id(record))
                yield self._pack(self._layouts[type(record)].described(record))

    def _outline(self, record: Any) -> list[Any]:
        """Return what tells a record from others, at a cost that does not grow with what it holds."""
        return list(map(self._brief, self._layouts[type(record)].described(record)))

    def _brief(self, value: Any) -> Any:
        if type(value) in self._layouts:
            return None
        is_long = isinstance(value, _CONTAINERS) or (isinstance(value, (str, bytes)) and len(value) > MAX_TEXT)
        return len(value) if is_long else value

    def _plain(self, value: Any) -> Any:
        """Return a value in terms of msgpack's own types. A subclass counts as what a restore makes of it."""
        cls = type(value)
        if cls is tuple:
            return list(value)
        if layout := self._layouts.get(cls):
            return self._link(value, layout) if layout.is_linked else layout.described(value)
        if isinstance(value, _CONTAINERS):
            if isinstance(value, Journaled) and len(value) > MAX_REREAD:
                return [cls.__name__, len(value)]
            if isinstance(value, (set, frozenset)):
                with without_pauses() if can_pause() else nullcontext():  # sorting may pause, and a commit must not
                    return list(SORTED.get(cls, iter)(value))
            return dict(value.items()) if isinstance(value, dict) else list(value)
        if isinstance(value, int) and value.bit_length() > 63:
            return hex(value)
        if (base := as_base(value, VALUE_2)) is not value:
            return base
        if isinstance(value, Enum):
            return value.value if isinstance(value, Flag) else value.name
        return datetime.isoformat(value) if isinstance(value, datetime) else str(value)

    def _link(self, record: Any, layout: _Layout) -> list[Any]:
        """Following the links of an old record might visit the whole state. The barriers miss a new frozen one."""
        assert self._journal is not None
        if layout.is_frozen or self._journal.records.get(id(record), (None, ()))[1] is None:
            self._linked.append(record)
        return self._outline(record)
