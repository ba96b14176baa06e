"""Files by their descriptors: positioned I/O, syncs, preallocation and locks."""

from __future__ import annotations

import errno
import os
import sys
from pathlib import Path

_FULL_SYNC = 51  # F_FULLFSYNC, which Python defines only on macOS
_UNSUPPORTED = (errno.EINVAL, errno.ENOSYS, errno.ENOTSUP, errno.EOPNOTSUPP, errno.ENOTTY)
_ZEROS_BYTES = 1 << 20

NO_FOLLOW: int = getattr(os, "O_NOFOLLOW", 0)


def open_file(path: Path, flags: int, mode: int = 0o600) -> int:
    """Like `os.open`, for binary data. The file can be renamed or deleted while it is open."""
    if sys.platform == "win32":
        from . import windows_files

        return windows_files.open_file(path, flags)
    else:
        return os.open(path, flags, mode)


def read_at(file: int, limit: int, offset: int) -> bytes:
    """Like `os.pread`, for a descriptor that one thread uses at a time."""
    if sys.platform == "win32":
        os.lseek(file, offset, os.SEEK_SET)
        return os.read(file, limit)
    else:
        return os.pread(file, limit, offset)


def write_at(file: int, data: bytes, offset: int) -> None:
    """Write all of the data at an offset, to a descriptor that one thread uses at a time."""
    while data:
        if sys.platform == "win32":
            os.lseek(file, offset, os.SEEK_SET)
            written = os.write(file, data)
        else:
            written = os.pwrite(file, data, offset)
        if not written:
            raise OSError(errno.EIO, "the write made no progress")
        offset += written
        data = data[written:]


def reserve(file: int, size: int) -> None:
    """Fill a new file with zeros, so that a full disk is detected now."""
    if hasattr(os, "posix_fallocate"):
        os.posix_fallocate(file, 0, size)
        return
    for offset in range(0, size, _ZEROS_BYTES):
        write_at(file, bytes(min(_ZEROS_BYTES, size - offset)), offset)


def sync(file: int) -> None:
    """Make the written data of a file durable."""
    if hasattr(os, "fdatasync"):
        os.fdatasync(file)
    else:
        _sync_fully(file)


def sync_directory(directory: Path) -> None:
    """Make file creations, deletions and renames in a directory durable. Windows has no such call."""
    if sys.platform != "win32":
        file = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
        try:
            if hasattr(os, "fdatasync"):
                os.fsync(file)
            else:
                _sync_fully(file)
        finally:
            os.close(file)


def _sync_fully(file: int) -> None:
    """On macOS, `fsync` alone may leave the data in the disk's cache."""
    if sys.platform != "win32":
        import fcntl

        try:
            fcntl.fcntl(file, _FULL_SYNC)
            return
        except OSError as error:
            if error.errno not in _UNSUPPORTED:
                raise
    os.fsync(file)


def try_lock(file: int, *, shared: bool = False) -> bool:
    """Lock a file until `unlock`, or until it is closed; return False if it is locked already.

    The descriptor must not hold the lock yet: systems differ in whether it conflicts with itself.

    Raises:
        OSError: the file system has no locks.
    """
    if sys.platform == "win32":
        from . import windows_files

        return windows_files.try_lock(file, shared)
    else:
        import fcntl

        try:
            fcntl.flock(file, (fcntl.LOCK_SH if shared else fcntl.LOCK_EX) | fcntl.LOCK_NB)
        except BlockingIOError:
            return False
        return True


def unlock(file: int) -> None:
    """Release the lock of `try_lock`, if this descriptor holds it."""
    if sys.platform == "win32":
        from . import windows_files

        windows_files.unlock(file)
    else:
        import fcntl

        fcntl.flock(file, fcntl.LOCK_UN)


def allocated_bytes(status: os.stat_result) -> int:
    """Return the space that a file takes on its disk, or its size where the system does not count blocks."""
    blocks: int = getattr(status, "st_blocks", 0)
    return blocks * 512 or status.st_size
