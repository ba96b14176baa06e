"""A line of text in a data directory, which is replaced as a whole."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path
from typing import Protocol

from gevent import get_hub

from quorate.raft.storage.disk import perform, replacement

from .real_disk import WritableDirectory


class SmallFile(Protocol):
    """One such file."""

    def read(self) -> str:
        """Return the content; empty if there is none."""

    def write_now(self, content: str) -> None:
        """Replace the content durably, or raise `OSError`. This blocks the event loop."""

    async def write(self, content: str) -> None:
        """Like `write_now`, but the event loop keeps running."""


class DirectoryFile:
    """A `SmallFile` on a real disk."""

    def __init__(self, directory: Path, name: str) -> None:
        self._directory = directory
        self._name = name

    def read(self) -> str:
        try:
            return (self._directory / self._name).read_text(encoding="ascii")
        except OSError, ValueError:
            return ""

    def write_now(self, content: str) -> None:
        with closing(WritableDirectory(self._directory)) as disk:
            perform(disk, replacement(self._name, content.encode()))

    async def write(self, content: str) -> None:
        def write() -> OSError | None:
            try:
                self.write_now(content)
            except OSError as error:
                return error  # the thread pool would print it
            return None

        writing = get_hub().threadpool.spawn(write)
        try:
            error = writing.get()
        finally:
            writing.wait()  # even when killed: the directory is about to be released
        if error is not None:
            raise error
