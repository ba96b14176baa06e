"""The disk as the storage sees it: a flat directory of files, and the operations on them.

Every change is an *operation*: a tuple with the name of a method and its arguments. The storage returns lists of
operations. The caller executes them in order: in a thread, under simulated time, or synchronously. A crash may occur
between any two operations.

Written data is durable only once the file is synced, and a file name only once the directory is synced (contract D3).
Until then, a crash may preserve all, none or any part of a change.
"""

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

    Operations = list[tuple[Any, ...]]

CREATE = "create"
WRITE = "write"
SYNC = "sync"
RENAME = "rename"
DELETE = "delete"
SYNC_DIRECTORY = "sync_directory"


class Disk:
    """The file system interface that the storage uses; no need to inherit from it. Failures raise `OSError`."""

    def names(self) -> "list[str]":
        """Return the names of all files, in any order."""
        return []

    def size(self, name: str) -> int:
        """Return the size of a file in bytes."""
        return 0

    def read(self, name: str, offset: int, limit: int) -> bytes:
        """Return at most `limit` bytes from an offset on; fewer only at the end of the file."""
        return b""

    def create(self, name: str, size: int) -> None:
        """Create a zero-filled file and reserve its space, replacing any file with that name."""

    def write(self, name: str, offset: int, data: bytes) -> None:
        """Write to a file, which grows if necessary."""

    def sync(self, name: str) -> None:
        """Make everything written to a file durable."""

    def rename(self, name: str, new_name: str) -> None:
        """Rename a file, replacing any file with the new name."""

    def delete(self, name: str) -> None:
        """Delete a file."""

    def sync_directory(self) -> None:
        """Make all file creations, renames and deletions durable."""


def replacement(name: str, data: bytes) -> "Operations":
    """Return the disk operations that create or replace a file atomically and durably."""
    new_name = name + ".new"
    return [
        (CREATE, new_name, 0),
        (WRITE, new_name, 0, data),
        (SYNC, new_name),
        (RENAME, new_name, name),
        (SYNC_DIRECTORY,),
    ]


def perform(disk, operations) -> None:
    """Execute operations in order; the first failure raises its `OSError`."""
    for operation in operations:
        getattr(disk, operation[0])(*operation[1:])
