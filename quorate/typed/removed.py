"""Fields that a snapshot has and the class lacks. Their data is dropped only if the class says that it may be."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

from .encoding import Unacceptable

if TYPE_CHECKING:
    from .records import Field


class RemovedFields:
    """Decides about such fields during one restore.

    Args:
        oldest: the oldest version that the class follows.
        version: the version in force at the snapshot; 0 if the snapshot may omit fields of that version.
        since: the version with which each field of the snapshot came, if it is not the first.

    Attributes:
        dropped: the fields whose data was dropped; those of records begin with a dot.
    """

    def __init__(self, oldest: int, version: int, since: Mapping[str, int]) -> None:
        self.dropped: set[str] = set()
        self._oldest = oldest
        self._version = version
        self._since = since

    def check(self, name: str, plain: object, missing: Iterable[Field]) -> None:
        """Check that a field can be dropped; `missing` are its siblings in the class that the snapshot lacks.

        Raises:
            Unacceptable: it has data that a version of this class still uses, or it seems to be renamed.
        """
        if plain is None or plain == []:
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
