"""The data of fields that a replica does not use, but must pass on from snapshot to snapshot.

The class may have no type for it, so it stays encoded. The data of a record's field belongs to the instance that it was
restored with: it moves with that instance, and is gone when that leaves the state.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Any

from .encoding import Encoding
from .kinds import Composite
from .packing import Link
from .runs import paced, take_plain


class _Row:
    """A shared object within carried data. Each snapshot numbers its rows afresh, so a `Link` cannot be kept."""

    plain: Any = None


class _Rows(Composite):
    classes = (_Row,)
    is_linked = True

    def take_inline(self, value: Any, encoding: Encoding, /) -> Any:
        return _linked(value.plain, encoding)

    def write_inline(self, taken: Any, encoding: Encoding, /) -> Any:
        return taken


class _Parts(_Rows):
    is_split = True

    def take(self, value: Any, encoding: Encoding, /) -> Any:
        return _linked(value, encoding)


_ROWS = _Rows("a shared object")
PARTS = _Parts("carried data")
"""The kind of the values in `Carried.fields`."""


def _linked(plain: Any, encoding: Encoding) -> Any:
    if encoding.budget is None:
        return plain
    if type(plain) in (list, dict) and not encoding.budget.admits(len(plain)):
        return take_plain(plain, _linked, encoding)
    if type(plain) is list:
        return [_linked(each, encoding) for each in plain]
    if type(plain) is dict:
        return {name: _linked(each, encoding) for name, each in plain.items()}
    return _ROWS.take(plain, encoding) if type(plain) is _Row else plain


def _is_same(one: object, other: object) -> bool:
    """Whether two values have the same encoding. Equality is not enough, since 0 equals False."""
    return one == other and repr(one) == repr(other)


class Carried:
    """The data that one restore has kept unread, for later snapshots to write out again.

    Attributes:
        fields: for each of the machine's fields, the parts of its value, or a shared object.
        values: the values that occur in records' fields, by their owner in the class's schema and their name.
        source: the rows of the snapshot, while it is being read.
    """

    def __init__(self) -> None:
        self.fields: dict[str, Any] = {}
        self.values: dict[tuple[str, str], list[Any]] = {}
        self.source: list[list[Any]] = []
        self._records: dict[int, dict[str, Any]] = {}  # by the id of each instance
        self._instances: list[object] = []  # held, so that their ids stay their own
        self._last_kept: dict[str, dict[str, Any]] = {}  # by owner
        self._rows: dict[int, _Row] = {}

    @property
    def has_links(self) -> bool:
        """Whether a snapshot needs rows for this data."""
        return bool(self._rows)

    @property
    def has_records(self) -> bool:
        """Whether a field of any record has been kept."""
        return bool(self._records)

    def keep_field(self, name: str, parts: list[Any], is_linked: bool) -> None:
        """Keep encoded data of a machine's field that this class does not use, for later snapshots.

        A linked field arrives whole. Any other arrives in batches, which are appended.
        """
        if is_linked:
            self.fields[name] = self._detached(parts[0])
        else:
            self.fields.setdefault(name, []).extend(self._detached(parts))

    def keep(self, record: object, owner: str, names: Collection[str], plain: dict[str, Any]) -> None:
        """Keep some fields of a record that has been read from `plain`."""
        kept = {name: self._detached(plain[name]) for name in names if name in plain}
        if not kept:
            return
        # A new field has its default in most records, and a dict for each would double the state.
        if not _is_same(kept, self._last_kept.get(owner)):
            self._last_kept[owner] = kept
            for name, value in kept.items():
                self.values.setdefault((owner, name), []).append(value)
        self._records[id(record)] = self._last_kept[owner]
        self._instances.append(record)

    def follow(self, replaced: dict[int, tuple[Any, Any]]) -> None:
        """Pass the data of records on to their copies. `replaced` has each copy first, by its original's id."""
        for key, (copy, _) in paced(replaced.items() if self._records else ()):
            if key in self._records:
                self._records[id(copy)] = self._records[key]
                self._instances.append(copy)

    def of(self, record: object, encoding: Encoding) -> dict[str, Any]:
        """Return the encoded fields that were kept for a record."""
        kept = self._records.get(id(record), {})
        return {name: _linked(value, encoding) for name, value in kept.items()}

    def _detached(self, plain: Any) -> Any:
        if not self.source:
            return plain
        pending: list[int] = []  # chains of rows can be too long for recursion
        detached = self._unlinked(plain, pending)
        for number in pending:  # grows as it is read
            self._rows[number].plain = self._unlinked(self.source[number][1], pending)
        return detached

    def _unlinked(self, plain: Any, pending: list[int]) -> Any:
        if type(plain) is list:
            return [self._unlinked(each, pending) for each in paced(plain)]
        if type(plain) is dict:
            return {name: self._unlinked(each, pending) for name, each in paced(plain.items())}
        if type(plain) is not Link:
            return plain
        if plain.row not in self._rows:
            self._rows[plain.row] = _Row()
            pending.append(plain.row)
        return self._rows[plain.row]
