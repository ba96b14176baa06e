"""The argument that names a backup to read: a file, `-` for standard input, or a URL in a bucket."""

from __future__ import annotations

import io
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import BinaryIO

from quorate.actors.storage.backup_file import STREAM, DamagedBackup, path_of
from quorate.raft.errors import ProgramTooOld
from quorate.raft.storage.errors import NewerFormat

from .offline import DAMAGED, UNUSABLE, end, exit_on_error, explain_newer


class Download(io.BytesIO):
    """A backup from a bucket."""

    def __init__(self, url: str, content: bytes) -> None:
        super().__init__(content)
        self.url = url


@contextmanager
def backup_input(name: str, target: Path | None = None) -> Iterator[Path | BinaryIO]:
    """Yield the backup that an argument names; errors are handled as in `exit_on_error`."""
    if not name.startswith("s3://"):
        source = _local_input(name)
        with exit_on_error(path_of(source), target or path_of(source)):
            yield source
        return
    from .bucket_reading import download  # imported lazily: it is slow to load

    downloaded = Download(*download(name))
    with exit_on_error(STREAM, target or STREAM), _exit_on_unusable_download(downloaded.url):
        yield downloaded


def _local_input(name: str) -> Path | BinaryIO:
    if name != "-":
        return Path(name)
    if sys.stdin is None or sys.stdin.isatty():
        end(UNUSABLE, "standard input is a terminal or closed; pipe a backup into it, or name a file")
    return sys.stdin.buffer


@contextmanager
def _exit_on_unusable_download(url: str) -> Iterator[None]:
    """Handle the errors that `exit_on_error` would report under the name "-", as for any stream."""
    try:
        yield
    except DamagedBackup as error:
        end(DAMAGED, f"{url} is damaged at offset {error.offset}: {error.reason}; `quorate backups` lists others")
    except NewerFormat as error:
        end(UNUSABLE, explain_newer(url, error))
    except ProgramTooOld as error:
        end(UNUSABLE, f"{url}: {error}")
