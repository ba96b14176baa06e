"""What is at a path. The methods of `Path` take any error for absence, so unreadable data would pass for none."""

import errno
import stat
from pathlib import Path

_ABSENT = (errno.ENOENT, errno.ENOTDIR, errno.ELOOP)


def exists(path: Path) -> bool:
    """Whether anything is there; raise `OSError` if that cannot be told."""
    return _mode(path) is not None


def is_dir(path: Path) -> bool:
    """Like `exists`, for a directory."""
    return stat.S_ISDIR(_mode(path) or 0)


def is_file(path: Path) -> bool:
    """Like `exists`, for a regular file."""
    return stat.S_ISREG(_mode(path) or 0)


def _mode(path: Path) -> int | None:
    try:
        return path.stat().st_mode
    except ValueError:  # no file can have such a name
        return None
    except OSError as error:
        if error.errno in _ABSENT:
            return None
        raise
