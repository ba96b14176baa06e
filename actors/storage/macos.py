"""macOS replacements for `fdatasync` and `posix_fallocate`."""

from __future__ import annotations

import errno
import fcntl
import os

_FULL_SYNC = 51  # F_FULLFSYNC, which Python defines only on macOS
_UNKNOWN = (errno.EINVAL, errno.ENOTSUP, errno.ENOTTY)  # some file systems do not support a full sync
_ZEROS = bytes(1 << 20)


def sync(file: int) -> None:
    """Make the written data of an open file durable: `fsync` alone may leave it in the disk's cache."""
    try:
        fcntl.fcntl(file, _FULL_SYNC)
    except OSError as error:
        if error.errno not in _UNKNOWN:
            raise
        os.fsync(file)


def reserve(file: int, size: int) -> None:
    """Fill a new file with zeros, so that a full disk is detected now."""
    for offset in range(0, size, len(_ZEROS)):
        data = _ZEROS[: size - offset]
        while data:
            written = os.pwrite(file, data, offset)
            offset, data = offset + written, data[written:]
