"""Files: positioned I/O, syncs, preallocation, locks, and renaming or deleting those that are open."""

from __future__ import annotations

import errno
import os
import re
import stat
import sys
from contextlib import suppress
from pathlib import Path

from .paths import exists

_FULL_SYNC = 51  # F_FULLFSYNC, which Python defines only on macOS
_UNSUPPORTED = (errno.EINVAL, errno.ENOSYS, errno.ENOTSUP, errno.EOPNOTSUPP, errno.ENOTTY)
_ZEROS_BYTES = 1 << 20
_MAX_NAME_BYTES = 255
_LEFTOVER = r"\.quorate-[0-9a-f]{8}\.(?:part|deleted|was\.(?P<name>.+))"  # see `part_name` and `windows_files`

NO_FOLLOW: int = getattr(os, "O_NOFOLLOW", 0)

DURABILITY_CAVEAT = (
    "Windows is supported for development only: a power failure may lose acknowledged writes, so deploy on Linux"
    if sys.platform == "win32"
    else ""
)
"""Why syncs promise nothing on this system; empty if they do."""


class Unsupported(OSError):
    """The file system lacks a call that has no safe fallback. `strerror` names it, and the remedy."""


def open_file(path: Path, flags: int, mode: int = 0o600, *, keep_movable: bool = False) -> int:
    """Like `os.open`, for binary data. The file can be renamed or deleted while it is open.

    Args:
        keep_movable: lock out the readers that would prevent that. On Windows, the built-in `open` is one of them.
    """
    if sys.platform == "win32":
        from . import windows_files

        return windows_files.open_file(path, flags, keep_movable)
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
    if sys.platform == "win32":
        from . import windows_files

        windows_files.reserve(file, size)
    elif not _allocate(file, size):
        for offset in range(0, size, _ZEROS_BYTES):
            write_at(file, bytes(min(_ZEROS_BYTES, size - offset)), offset)


def _allocate(file: int, size: int) -> bool:
    """Reserve space without writing to it; return False if the system or the file system cannot."""
    if hasattr(os, "posix_fallocate"):
        try:
            os.posix_fallocate(file, 0, size)
            return True
        except OSError as error:
            if error.errno not in _UNSUPPORTED:
                raise
    return False


def sync(file: int) -> None:
    """Make the written data of a file durable. After an I/O error nothing else is tried, since it might hide the loss.

    Raises:
        Unsupported: the file system cannot sync.
    """
    if sys.platform != "darwin" and hasattr(os, "fdatasync"):
        try:
            os.fdatasync(file)
            return
        except OSError as error:
            if error.errno not in _UNSUPPORTED:
                raise
    sync_all(file)


def sync_all(file: int) -> bool:
    """Like `sync`, including the file's mode and owner. Return False if the data may still be in the drive's cache."""
    if sys.platform == "darwin":
        import fcntl

        try:
            fcntl.fcntl(file, _FULL_SYNC)
            return True
        except OSError as error:
            if error.errno not in _UNSUPPORTED:
                raise
    try:
        os.fsync(file)
    except OSError as error:
        if error.errno in _UNSUPPORTED:
            raise _lacking("sync", error) from error
        raise
    return sys.platform != "darwin"  # there, fsync only hands the data to the drive


def sync_directory(directory: Path) -> bool:
    """Make file creations, deletions and renames in a directory durable; return False if the file system cannot."""
    if sys.platform == "win32":
        return False
    else:
        file = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
        try:
            return sync_all(file)
        except Unsupported:
            return False
        finally:
            os.close(file)


def try_lock(file: int, *, shared: bool = False) -> bool:
    """Lock a file until `unlock`, or until it is closed; return False if it is locked already.

    The descriptor must not hold the lock yet: systems differ in whether it conflicts with itself.

    Raises:
        Unsupported: the file system has no locks.
    """
    try:
        if sys.platform == "win32":
            from . import windows_files

            windows_files.lock(file, shared)
        else:
            import fcntl

            fcntl.flock(file, (fcntl.LOCK_SH if shared else fcntl.LOCK_EX) | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    except OSError as error:
        if error.errno in (errno.ENOLCK, *_UNSUPPORTED):
            raise _lacking("lock", error) from error
        raise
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


def replace(path: Path, target: Path) -> None:
    """Rename a file over any other, even an open one, or a directory over an empty one."""
    if sys.platform == "win32":
        from . import windows_files

        windows_files.replace(path, target)
    else:
        path.replace(target)


def delete(path: Path) -> None:
    """Delete a file. Its name is free at once, even if it is still open."""
    if sys.platform == "win32":
        from . import windows_files

        windows_files.delete(path)
    else:
        path.unlink()


def part_name() -> str:
    """Return a random name for a file that is still being written."""
    return f".quorate-{os.urandom(4).hex()}.part"


def is_leftover(name: str) -> bool:
    """Whether this is a `part_name`, or one that `replace` or `delete` has given to a file that was in the way."""
    return re.fullmatch(_LEFTOVER, name) is not None


def clean_up(directory: Path) -> None:
    """Clean up after a killed process: delete its unfinished files, undo its `replace`, and finish its `delete`.

    The last two take two steps only on Windows, but the directory may have come from there. The directory must have no
    other writer.
    """
    for path in list(directory.iterdir()):
        found = re.fullmatch(_LEFTOVER, path.name)
        if found is None:
            continue
        if found["name"] is None:
            with suppress(OSError):  # it disappears when its last reader closes it
                path.unlink()
        elif exists(directory / found["name"]):
            delete(path)
        else:
            replace(path, directory / found["name"])


def is_at(file: int, path: Path) -> bool:
    """Whether a path still leads to an open file. Without stable inode numbers, any file at the path counts."""
    if sys.platform == "win32":
        from . import windows_files

        path = windows_files.unlimited(path)
    try:
        named = path.stat()
        if _is_same(named, os.fstat(file)):
            return True
        if not stat.S_ISREG(named.st_mode):
            return False
        try:
            probe = open_file(path, os.O_RDONLY)
        except PermissionError:
            return False  # such as a copy that root has put there
    except FileNotFoundError, NotADirectoryError:
        return False
    try:
        # The mismatch proves nothing if even a file that was just opened differs from its path.
        return not _is_same(named, os.fstat(probe))
    finally:
        os.close(probe)


def _is_same(named: os.stat_result, opened: os.stat_result) -> bool:
    # Device 0 means unknown, which Wine reports for a file that was renamed while it was open.
    return named.st_ino == opened.st_ino and opened.st_dev in (named.st_dev, 0)


def is_valid_name(name: str) -> bool:
    """Whether a file or directory can have this name here. A path is not a name."""
    if sys.platform == "win32":
        from . import windows_files

        if windows_files.is_reserved(name):
            return False
    if name in ("", ".", "..") or "/" in name or "\0" in name:
        return False
    return len(os.fsencode(name)) <= _MAX_NAME_BYTES


def _lacking(action: str, error: OSError) -> Unsupported:
    return Unsupported(
        error.errno, f"the file system cannot {action} files ({error.strerror}); use a directory on a local disk"
    )
