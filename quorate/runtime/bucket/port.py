"""What Quorate needs of an object store."""

from __future__ import annotations

from typing import NamedTuple, Protocol


class BucketError(Exception):
    """The bucket cannot be used. The message names the cause and the remedy, but neither the bucket nor a secret."""


class BucketUnreachable(BucketError):
    """A request has got no answer, or one that may pass. A write may have taken effect, or may yet."""


class Conflict(BucketUnreachable):
    """An object is not as a write expects. That may be this write's own doing, if the library has repeated it."""


class Stored(NamedTuple):
    """An object's content, and the version by which a write can refer to it."""

    data: bytes
    version: str


class Bucket(Protocol):
    """The objects under one prefix. Each method raises a `BucketError`, and ends within a time limit.

    Attributes:
        url: the bucket and the prefix, as `s3://bucket/prefix`.
        endpoint: the store's address, if it is not AWS; otherwise "".
    """

    url: str
    endpoint: str

    async def get(self, name: str) -> Stored | None:
        """Return an object; None only if the store says that the bucket exists, and the object does not."""

    async def put(self, name: str, data: bytes, version: str | None = None) -> str:
        """Replace this version of an object or, with None, create it. Return the new version, or raise `Conflict`."""

    async def sizes(self, folder: str) -> dict[str, int]:
        """Return the size in bytes of each object whose name begins with `folder`, by its whole name."""

    async def delete(self, name: str) -> None:
        """Delete an object, if it exists."""
