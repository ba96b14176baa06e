"""Log messages about what a member finds in its data directory when it starts (contract D1)."""

from __future__ import annotations

import os
import stat
from pathlib import Path

from actors.log import logger
from raft.storage.recovery import Recovered


def warn_if_exposed(node: str, directory: Path) -> None:
    """Log a warning if other users may write to a data directory, since a member trusts what it reads there.

    The member starts anyway, because container volumes are often world-writable. A root-owned directory may be
    group-writable if this process belongs to the group, because that is how Kubernetes shares volumes (fsGroup).
    """
    status = directory.stat()
    is_shared_by_root = status.st_uid == 0 and status.st_gid in (os.getegid(), *os.getgroups())
    if status.st_mode & stat.S_IWOTH or (status.st_mode & stat.S_IWGRP and not is_shared_by_root):
        logger.warning(
            "node {}: other users may write to {} (mode {:03o}) and change the stored data; run chmod 700 on it",
            node, directory, stat.S_IMODE(status.st_mode),
        )  # fmt: skip


def log_recovery(node: str, directory: Path, recovered: Recovered) -> None:
    """Log the torn write that was dropped after a crash, and any damaged snapshots that were skipped."""
    if recovered.torn_tail is not None:
        name, offset, size = recovered.torn_tail
        logger.warning(
            "node {}: dropped an unfinished write, left by a crash, from the end of the log: {:,} bytes at offset {:,} "
            "of {}",
            node, size, offset, directory / name,
        )  # fmt: skip
    for damage in recovered.passed_over:
        logger.error(
            "node {}: {} is damaged at offset {:,} ({}); using an older snapshot or the log instead",
            node, directory / damage.file, damage.offset, damage.reason,
        )  # fmt: skip
