"""Handles snapshot fields that the class no longer has. Their data is dropped only if the class allows it."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

from .encoding import Unacceptable

if TYPE_CHECKING:
    from .records import Field


class RemovedFields:
    """Checks, during one restore, the snapshot fields that the class no longer has.

    Args:
        oldest: the oldest machine version that the class supports.
        version: the version that was active when the snapshot was taken; 0 if the snapshot may omit fields of that
            version.
        since: the version that added each snapshot field, if above 1.
        has_schema: whether the snapshot has a schema, which has already allowed the class to lack these fields.

    Attributes:
        dropped: the fields whose data was dropped. Record fields begin with a dot.
    """

    def __init__(self, oldest: int, version: int, since: Mapping[str, int], has_schema: bool = False) -> None:
        self._has_schema = has_schema
        self.dropped: set[str] = set()
        self._oldest = oldest
        self._version = version
        self._since = since

    def check(self, name: str, plain: object, missing: Iterable[Field]) -> None:
        """Check that a field can be dropped. `missing` lists the class's fields that the snapshot lacks.

        Raises:
            Unacceptable: the field holds data that a supported version still uses, or it appears to have been renamed.
        """
        if self._has_schema or plain is None or plain == []:
            return
        problem = f"has data in the field {name.lstrip('.')}, which the class lacks"
        since = self._since.get(name, 1)
        if self._oldest <= since:
            raise Unacceptable(
                f"{problem}; keep the field, move its data in migrate(), and remove it when oldest is above {since}"
            )
        for field in missing:
            if field.since <= self._version:
                raise Unacceptable(
                    f"{problem}, and no field {field.name}; keep the old name, or mark the new field with Since"
                )
        self.dropped.add(name)
