"""Control groups, addressed by path below their roots. Each host of the cluster runs all its processes in one."""

import os
import signal
from contextlib import suppress
from pathlib import Path

_PLACE = Path("/sys/fs/cgroup")
_IS_ONE = (_PLACE / "cgroup.controllers").exists()
# There is one tree, or one for each controller. Whatever else they control, this one has all processes.
_ROOTS = [_PLACE] if _IS_ONE else [root for root in _PLACE.glob("*") if root.is_dir() and not root.is_symlink()]
_PROCESSES = _PLACE if _IS_ONE else _PLACE / "pids"
_PROCESSORS = _PLACE if _IS_ONE else _PLACE / "cpu"

# What processors a busy machine has for a group: ten times as much as for one process, which is the default.
_SHARES = (("cpu.shares", "10240"), ("cpu.weight", "1000"))


def create(group, children):
    """Create a group with some in it."""
    for root in _ROOTS:
        for child in children:
            (root / group / child).mkdir(parents=True)
        for name, share in _SHARES:
            if (file := root / group / name).exists():
                file.write_text(share, encoding="ascii")


def enter(group, pid):
    """Move a process, and so all that it will start, into a group."""
    for root in {_PROCESSES, _PROCESSORS}:
        (root / group).mkdir(exist_ok=True)
        (root / group / "cgroup.procs").write_text(str(pid), encoding="ascii")


def kill(group):
    """Kill all that is there; whether there was anything."""
    files = (_PROCESSES / group).rglob("cgroup.procs")
    found = [int(pid) for file in files for pid in file.read_text(encoding="ascii").split()]
    for pid in found:
        with suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
    return bool(found)


def is_removed(group):
    """Whether it could be removed with all in it, since no process is left there."""
    try:
        for root in _ROOTS:
            for folder, _, _ in os.walk(root / group, topdown=False):
                os.rmdir(folder)
    except OSError:
        return False
    return True
