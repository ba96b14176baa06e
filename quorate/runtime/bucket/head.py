"""The object that says which cluster may serve from a bucket, and whether its newest backup is complete."""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass, replace
from datetime import UTC, datetime
from enum import Enum, auto
from typing import Any, NamedTuple

from quorate.runtime.membership.charter import Lineage

from .port import BucketError

FORMAT = 1
FOLDER = "backups/"
SUFFIX = ".backup"
MAX_FORMER = 64
_TIME = "%Y%m%dT%H%M%S.%fZ"


class DamagedHead(BucketError):
    """The prefix has been used, and its head is missing or cannot be read."""


class Copy(NamedTuple):
    """A backup in the bucket.

    Attributes:
        root: the id by which programs know its cluster; see `Configuration.root`.
        taken_ms: the leader's wall clock, in milliseconds since 1970.
        index: the last entry that it covers.
    """

    root: int
    taken_ms: int
    index: int  # type: ignore[assignment]  # hides a tuple's method
    size_bytes: int

    @property
    def name(self) -> str:
        """The name of its object, below the prefix."""
        seconds, milliseconds = divmod(self.taken_ms, 1000)
        taken = f"{datetime.fromtimestamp(seconds, UTC):%Y%m%dT%H%M%S}.{milliseconds:03}Z"
        return f"{FOLDER}{self.root:016x}/{taken}-{self.index}{SUFFIX}"

    @classmethod
    def named(cls, name: str, size_bytes: int) -> Copy | None:
        """Return the backup with this name; None for any other object."""
        try:
            root, file = name.removeprefix(FOLDER).split("/")
            taken, index = file.removesuffix(SUFFIX).split("-")
            taken_ms = round(1000 * datetime.strptime(taken, _TIME).replace(tzinfo=UTC).timestamp())
            copy = cls(int(root, 16), taken_ms, int(index), size_bytes)
        except ValueError:
            return None
        return copy if copy.name == name else None


class Claimant(NamedTuple):
    """A cluster that compares itself with the head, and the end of the log of the member that speaks for it."""

    cluster: int
    root: int
    lineage: Lineage
    last_index: int


class Relation(Enum):
    """What a cluster is to the head."""

    HOLDER = auto()
    HEIR = auto()  # it has started from the complete backup
    SUCCESSOR = auto()  # there is no head, or it was started from a backup in place of the holder
    SUPERSEDED = auto()  # another cluster has taken its place
    STRANGER = auto()


@dataclass(frozen=True, kw_only=True)
class Head:
    """One version of the object. Each method that changes it returns None if the change must not be made.

    Attributes:
        serial: counts the writes, so that no two versions have the same content.
        cluster, root: the ids of the holder; see `Configuration`.
        charter, replaces: the holder's `Lineage`. A cluster that no command has started gets a random charter.
        former: the root and the charter of each earlier holder that a command has replaced, the most recent first.
        overruled: the ids of the most recent holders and heirs that have lost their place to another.
        index: the entry of the holder's log that the last write was about.
        is_complete: whether that entry is a stop that has not been resumed, and `backup` has all writes before it.
        heir: the id drawn by the replica that is starting from `backup`, or 0.
    """

    serial: int = 0
    cluster: int
    root: int
    charter: int
    replaces: tuple[int, ...] = ()
    former: tuple[tuple[int, int], ...] = ()
    overruled: tuple[int, ...] = ()
    index: int = 0
    is_complete: bool = False
    backup: Copy | None = None
    heir: int = 0

    @property
    def lineage(self) -> Lineage:
        return Lineage(self.cluster, self.charter, self.replaces)

    def backed_up(self, claimant: Claimant, backup: Copy) -> Head | None:
        """Name a backup of the holder in which it is not stopped."""
        if self.cluster != claimant.cluster or backup.index <= self.index:
            return None
        return replace(self._with(self.cluster, heir=0), index=backup.index, is_complete=False, backup=backup)

    def marked(self, claimant: Claimant, stop_index: int, backup: Copy) -> Head | None:
        """Name a backup that has all writes before a committed stop of the holder."""
        if self.cluster != claimant.cluster or stop_index <= self.index:
            return None
        return replace(self._with(self.cluster, heir=0), index=stop_index, is_complete=True, backup=backup)

    def resumed(self, claimant: Claimant, stop_index: int) -> Head | None:
        """Withdraw the mark of a committed stop of the holder, whether it has arrived or is still to come."""
        if self.cluster != claimant.cluster or stop_index < self.index:
            return None
        return replace(self._with(self.cluster, heir=0), index=stop_index, is_complete=False)

    def bequeathed(self, heir: int) -> Head:
        """Name the replica that starts from the backup."""
        return self._with(self.cluster, heir=heir)

    def inherited(self, claimant: Claimant, stop_index: int) -> Head | None:
        """Make the heir, whose log begins with this stop, the holder. The mark stays."""
        if self.heir != claimant.cluster or not self.is_complete:
            return None
        return replace(self._with(self.heir, heir=0), index=stop_index)

    def _with(self, cluster: int, *, heir: int) -> Head:
        losers = [id for id in (self.heir, self.cluster) if id not in (0, cluster, heir)]
        return replace(self, cluster=cluster, heir=heir, overruled=(*losers, *self.overruled)[:MAX_FORMER])

    def encode(self) -> bytes:
        backup = self.backup and {"name": self.backup.name, "bytes": self.backup.size_bytes}
        return json.dumps({"format": FORMAT, **asdict(self), "backup": backup}, indent=1).encode()

    @classmethod
    def decode(cls, data: bytes) -> Head:
        """Decode the output of `encode`, or raise `BucketError`."""
        try:
            fields = json.loads(data)
            if fields["format"] > FORMAT:
                raise BucketError("a newer release of Quorate has written it; run that release")
            head = cls(
                **{name: _number(fields[name]) for name in ("serial", "cluster", "root", "charter", "index", "heir")},
                replaces=tuple(map(_number, fields["replaces"])),
                overruled=tuple(map(_number, fields["overruled"])),
                former=tuple((_number(root), _number(charter)) for root, charter in fields["former"]),
                is_complete=fields["is_complete"] is True,
                backup=fields["backup"] and _copy(fields["backup"]),
            )
        except ValueError, TypeError, KeyError, AttributeError, RecursionError:
            raise DamagedHead("its object head.json is damaged") from None
        if not head.cluster or (head.is_complete and not head.backup):
            raise DamagedHead("its object head.json is damaged")
        return head


def relation(head: Head | None, claimant: Claimant) -> Relation:
    """Return what a cluster is to a head that was read after the cluster had begun."""
    lineage = claimant.lineage
    if head is None:
        return Relation.SUCCESSOR
    if head.cluster == claimant.cluster:
        return Relation.HOLDER
    if head.heir == claimant.cluster:
        return Relation.HEIR
    if claimant.cluster in head.overruled or lineage.charter in head.overruled:
        return Relation.SUPERSEDED
    if claimant.root == head.root:
        # A cluster that is ahead has moved on to another prefix, and this one is out of date.
        return Relation.SUPERSEDED if claimant.last_index < head.index else Relation.STRANGER
    if any(claimant.root == root for root, _ in head.former):
        return Relation.SUPERSEDED
    if head.charter in lineage.replaces or head.heir == lineage.charter != 0:
        return Relation.SUCCESSOR
    has_lost_race = any(charter in lineage.replaces for _, charter in head.former)
    return Relation.SUPERSEDED if has_lost_race or lineage.charter in head.replaces else Relation.STRANGER


def claimed(head: Head | None, claimant: Claimant, spare_charter: int, backup: Copy | None = None) -> Head | None:
    """Return the head with a successor as its holder, and that one's first backup; None for any other cluster."""
    if relation(head, claimant) is not Relation.SUCCESSOR:
        return None
    charter = claimant.lineage.charter or spare_charter
    overruled = () if head is None else (head.heir, *head.overruled)
    return Head(
        cluster=claimant.cluster,
        root=claimant.root,
        charter=charter,
        replaces=claimant.lineage.replaces,
        backup=backup,
        overruled=tuple(id for id in overruled if id not in (0, charter))[:MAX_FORMER],
        former=() if head is None else ((head.root, head.charter), *head.former)[:MAX_FORMER],
    )


def _number(value: Any) -> int:
    if type(value) is not int or not 0 <= value < 1 << 64:
        raise ValueError(value)
    return value


def _copy(fields: Any) -> Copy:
    copy = Copy.named(fields["name"], _number(fields["bytes"]))
    if copy is None:
        raise ValueError(fields)
    return copy
