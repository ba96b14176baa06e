"""Finds out in which parts another replica's name differs from this one's, for the status.

A project may have thousands of files. So the parts are divided into buckets: a question has a checksum of each bucket,
and the answer has the parts in the first few that differ. Names never change, so one answer for each is enough.
"""

from __future__ import annotations

from binascii import crc32
from functools import cached_property

import msgpack

from .names import Name, Parts

BUCKETS = 256
MAX_SHOWN = 8  # parts, and so buckets in an answer
MORE = "…"


class Differences:
    """One replica's questions and answers.

    Attributes:
        by_code: the names of some parts that differ, followed by `MORE` if there are others.
    """

    def __init__(self, own: Name) -> None:
        self.by_code: dict[bytes, list[str]] = {}
        self._own = own

    @cached_property
    def _buckets(self) -> dict[int, Parts]:
        buckets: dict[int, Parts] = {}
        for name, hashed in sorted(self._own.parts.items()):
            buckets.setdefault(crc32(name.encode()) % BUCKETS, {})[name] = hashed
        return buckets

    @cached_property
    def _checksums(self) -> dict[int, int]:
        return {number: crc32(msgpack.packb(parts)) for number, parts in self._buckets.items()}

    def question(self) -> bytes:
        """Return the content of a `WHICH_PARTS` note."""
        return bytes(msgpack.packb(self._checksums))

    def answer(self, question: bytes) -> bytes:
        """Return the content of a `PARTS` note; raise `ValueError` or `TypeError` if the question is malformed."""
        theirs = dict(msgpack.unpackb(question, strict_map_key=False))
        differing = [number for number in range(BUCKETS) if theirs.get(number) != self._checksums.get(number)]
        shown = {number: self._buckets.get(number, {}) for number in differing[:MAX_SHOWN]}
        return bytes(msgpack.packb([self._own.code, shown, len(differing) > MAX_SHOWN]))

    def record(self, answer: bytes) -> None:
        """Compare an answer with this replica's parts; raise `ValueError` or `TypeError` if it is malformed."""
        code, buckets, has_more = msgpack.unpackb(answer, strict_map_key=False)
        names: set[str] = set()
        for number, theirs in dict(buckets).items():
            names.update(name for name, _ in dict(theirs).items() ^ self._buckets.get(number, {}).items())
        self.by_code[code] = sorted(names)[:MAX_SHOWN] + [MORE] * (has_more or len(names) > MAX_SHOWN)
