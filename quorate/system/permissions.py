"""Who may use a file."""

from __future__ import annotations

import os
import stat
import sys


def access_of_others(status: os.stat_result) -> int:
    """Return a file's permission bits for its group and for other users. On Windows they mean nothing, so this is 0."""
    return 0 if sys.platform == "win32" else status.st_mode & (stat.S_IRWXG | stat.S_IRWXO)


def is_shared_by_root(status: os.stat_result) -> bool:
    """Whether a file belongs to root and to a group of this process, which is how Kubernetes shares volumes."""
    if sys.platform == "win32":
        return False
    else:
        return status.st_uid == 0 and status.st_gid in (os.getegid(), *os.getgroups())
