"""Errors about data directories."""

from ..errors import NoEffect

REPLACE_MEMBER = (
    "The node must not start from it: remove the member from the cluster, then add it again with an empty directory"
)
"""The remedy for a node whose storage is damaged."""


class StorageError(NoEffect):
    """The data directory is unusable, so no node may start from it; the message gives the cause and remedy."""


class NoDataDirectory(StorageError):
    """There is no data directory where one was expected."""

    def __init__(self, problem: str) -> None:
        super().__init__(problem + ": this is not a node's data directory; check the path")


class DamagedStorage(StorageError):
    """The stored data is corrupt (contract D1).

    Attributes:
        file: the name of the damaged file, within the data directory.
        offset: where the damage begins, in bytes.
        reason: a description of the damage.
    """

    def __init__(self, file: str, offset: int, reason: str) -> None:
        super().__init__(f"{file} is damaged at offset {offset}: {reason}. {REPLACE_MEMBER}")
        self.file = file
        self.offset = offset
        self.reason = reason


class NewerFormat(StorageError):
    """A file has a newer format than this release can read.

    Attributes:
        file: the file's name, within the data directory.
        version: the file's format version.
        known: the newest version that this release can read.
    """

    def __init__(self, file: str, version: int, known: int) -> None:
        super().__init__(
            f"{file} has format version {version}, but this release reads versions up to {known}: upgrade Quorate"
        )
        self.file = file
        self.version = version
        self.known = known


class WrongOwner(StorageError):
    """The data directory belongs to another node, or to another kind of member.

    Attributes:
        owner: the member that the directory belongs to.
        asked: the member that tried to open it.
    """

    def __init__(self, owner: str, asked: str) -> None:
        super().__init__(
            f"the data directory belongs to {owner}, but was opened for {asked}: check the name and the kind of "
            "the member; to change either, replace it"
        )
        self.owner = owner
        self.asked = asked
