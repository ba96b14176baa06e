"""Which files have changed. A fresh clone does not know which of its commits are new, so their age decides."""

import os
import subprocess
from functools import cache
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
RECENT_S = 3 * 3600
NO_CHANGES = "worktree"  # as a base, it leaves every test that depends on changes in the extended tier


def committed_s():
    return int(_git("log", "-1", "--format=%ct"))


@cache
def changed_files(base=""):
    """Return the files that differ from a commit: by default QUORATE_BASE, or the last one three hours before HEAD."""
    base = (
        base
        or os.environ.get("QUORATE_BASE")
        or _git("rev-list", "-1", f"--before=@{committed_s() - RECENT_S}", "HEAD")
    )
    if base == NO_CHANGES:
        return []
    if not base:  # a shallow clone
        return _git("ls-files").splitlines()
    changed = _git("diff", "--name-only", "--no-renames", base, "--").splitlines()
    return changed + _git("ls-files", "--others", "--exclude-standard").splitlines()


def has_changed(paths):
    """Whether a file has changed whose path begins with one of these. Without a history, all have."""
    return not (ROOT / ".git").exists() or any(file.startswith(tuple(paths)) for file in changed_files())


def _git(*arguments):
    return subprocess.check_output(["git", *arguments], cwd=ROOT, text=True).strip()
