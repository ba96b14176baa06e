"""The crash dump that a failed member leaves in its data directory."""

from __future__ import annotations

import threading
from contextlib import suppress
from pathlib import Path

from quorate.actors.storage.ownership import CRASH
from quorate.raft.storage.identity import FILE as IDENTITY
from quorate.system.atomic_file import replacing

WRITE_S = 2.0  # write timeout: the disk itself may have failed


def write(directory: Path, dump: bytes) -> Path | None:
    """Replace the crash file; return its path, or None if the write fails or times out."""
    path = directory / CRASH
    written = []

    def work() -> None:
        with suppress(OSError):
            (directory / IDENTITY).stat()  # in an emptied directory, the file would be in the way of a new member
            with replacing(path, private=True, durable=False) as file:  # the member may have failed at a sync
                file.buffer.write(dump)
            written.append(path)

    writer = threading.Thread(target=work, name="crash file", daemon=True)
    writer.start()
    writer.join(WRITE_S)
    return written[0] if written else None
