"""The crash dump that a failed member leaves in its data directory."""

from __future__ import annotations

import os
import threading
from contextlib import suppress
from pathlib import Path

from quorate.actors.storage.ownership import CRASH
from quorate.raft.storage.identity import FILE as IDENTITY

WRITE_S = 2.0  # write timeout: the disk itself may have failed


def write(directory: Path, dump: bytes) -> Path | None:
    """Replace the crash file; return its path, or None if the write fails or times out."""
    path = directory / CRASH
    written = []

    def work() -> None:
        new = path.with_name(f"{CRASH}.new")
        try:
            (directory / IDENTITY).stat()  # in an emptied directory, the file would be in the way of a new member
            new.unlink(missing_ok=True)
            with open(os.open(new, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
                file.write(dump)
            new.replace(path)
        except OSError:
            with suppress(OSError):
                new.unlink(missing_ok=True)
        else:
            written.append(path)

    writer = threading.Thread(target=work, name="crash file", daemon=True)
    writer.start()
    writer.join(WRITE_S)
    return written[0] if written else None
