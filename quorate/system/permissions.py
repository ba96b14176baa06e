"""Who may use a file."""

from __future__ import annotations

import os
import stat
import sys
from pathlib import Path


def access_of_others(status: os.stat_result) -> int:
    """Return a file's permission bits for its group and for other users. On Windows they mean nothing, so this is 0."""
    return 0 if sys.platform == "win32" else status.st_mode & (stat.S_IRWXG | stat.S_IRWXO)


def is_shared_by_root(status: os.stat_result) -> bool:
    """Whether a file belongs to root and to a group of this process, which is how Kubernetes shares volumes."""
    if sys.platform == "win32":
        return False
    else:
        return status.st_uid == 0 and status.st_gid in (os.getegid(), *os.getgroups())


def copy_access(source: Path, target: Path) -> None:
    """Give a file the mode and owner of another. On Windows, it keeps those that it has inherited from its directory.

    Only differences are applied: a file system without modes or owners shows the same for all files, and refuses calls.
    """
    if sys.platform != "win32":
        wanted = source.stat()
        found = target.stat()
        try:
            if found.st_mode & 0o777 != wanted.st_mode & 0o777:
                os.chmod(target, wanted.st_mode & 0o777)
            if (found.st_uid, found.st_gid) != (wanted.st_uid, wanted.st_gid):
                os.chown(target, wanted.st_uid, wanted.st_gid)
        except OSError as error:
            problem = f"cannot keep the file's mode and owner ({error.strerror}); edit it by hand, or as its owner"
            raise OSError(error.errno, problem, str(source)) from error
