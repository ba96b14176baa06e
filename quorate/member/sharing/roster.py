"""The `Roster` of real processes: a folder in the data directory, in which each of them keeps a file locked.

The kernel releases a lock when its process ends, and not before. So a process counts even while it is paused, while the
member has no owner, or when it has been forked and has not attached yet.

An entry is an empty file, whose name encodes a `Presence`. The file `owner` contains such a name, for the last owner.
"""

from __future__ import annotations

import os
import sys
from contextlib import suppress
from pathlib import Path
from types import FrameType
from typing import NamedTuple

from quorate.actors.log import logger
from quorate.actors.runtime import forks
from quorate.actors.storage.ownership import MARKS, PROCESSES
from quorate.system import files, processes
from quorate.system.paths import is_dir

from .protocol import Edition, Presence, Role

OWNER = "owner"
LEFT = "left"
PARENT_DIGITS = 16  # which tell that field from the random one at the end of an entry
ADDRESS = "address"  # see `private_place.py`
OWNER_BYTES = 256  # it is overwritten in place, which needs no free space
MAX_TRIES = 5
MASTER_MODULE = "gunicorn.arbiter"
_FORK_WRAPPERS = ("gevent.", "eventlet.")
# Django's and Flask's reloaders set these in the child that serves.
RELOADER_VARIABLES = ("RUN_MAIN", "WERKZEUG_RUN_MAIN")

_entered: dict[FileRoster, Edition] = {}  # in this process
_is_master_forking = False
_is_child_of_master = False


class _Entry(NamedTuple):
    path: Path
    descriptor: int


class FileRoster:
    """The processes that use one data directory."""

    def __init__(self, directory: Path) -> None:
        self.pid = os.getpid()
        self._folder = Path(os.path.realpath(directory), PROCESSES)  # the program may change its working directory
        self._entry: _Entry | None = None
        self._is_master = False
        self._namespace = processes.pid_namespace() % 2**31 << 32  # containers may have the same process ids

    @property
    def has_folder(self) -> bool:
        return os.access(self._folder, os.W_OK)

    def role(self) -> Role:
        if self.reloader_pid() is not None:
            return Role.RELOADED
        return Role.MASTER if self._is_master else Role.WORKER

    def reloader_pid(self) -> int | None:
        return processes.parent_pid() if is_child_of_reloader() or _is_child_of_uvicorn() else None

    def lineage(self) -> tuple[int, int]:
        is_serving = _is_child_of_master or self.reloader_pid() is not None
        return self._namespace + self.pid, self._namespace + processes.parent_pid() if is_serving else 0

    def enter(self, edition: Edition, role: Role) -> None:
        parent = self._namespace + (os.getppid() or self.pid)  # it is 0 if the parent is outside the container
        try:
            entry = self._create(Presence(self.pid, role, edition, parent=parent))
        except OSError as error:
            if is_dir(self._folder.parent) and not isinstance(error, PermissionError):  # else the start says more
                logger.warning(
                    "cannot register this process in the data directory, so a process with other code may take the "
                    "member over while this one still runs: {}",
                    error,
                )
            return
        for roster in list(_entered):
            if roster._folder == self._folder:  # this one, or the one that has stood in for it since a fork
                roster.withdraw()
        self._entry = entry
        _entered[self] = edition
        self.present()  # for its effect: killed processes leave their files behind

    def withdraw(self) -> None:
        forks.this_process()  # after a fork from C, the entry may still be the parent's
        entry = self._entry
        self._entry = None
        _entered.pop(self, None)
        if entry is not None:
            with suppress(OSError):
                files.delete(entry.path)
            forks.close(entry.descriptor)

    def present(self) -> list[Presence]:
        try:
            paths = list(self._folder.iterdir())
        except OSError:
            return []
        return [found for path in paths if (found := decode(path.name)) and _sweep(path)]

    def note_owner(self, edition: Edition, *, has_left: bool = False) -> None:
        text = encode(Presence(self.pid, Role.WORKER, edition, has_left))
        with suppress(OSError):
            self._folder.mkdir(0o700, exist_ok=True)
            with open(files.open_file(self._folder / OWNER, os.O_WRONLY | os.O_CREAT | files.NO_FOLLOW), "wb") as file:
                file.write(text.ljust(OWNER_BYTES).encode())

    def last_owner(self) -> Presence | None:
        try:
            return decode((self._folder / OWNER).read_text("ascii", errors="replace").strip())
        except OSError:
            return None

    def forget_owner(self) -> None:
        """Empty the folder if no process is left. Call this with the lock, so that no owner is noted meanwhile."""
        if not self.present():
            with suppress(OSError):
                (self._folder / ADDRESS).unlink(missing_ok=True)
                (self._folder / OWNER).unlink(missing_ok=True)
                (self._folder / MARKS).unlink(missing_ok=True)

    def remove_if_empty(self) -> None:
        """Leave nothing behind. Call this without the lock: Windows may list a deleted file until it is closed."""
        with suppress(OSError):
            self._folder.rmdir()

    def _create(self, presence: Presence) -> _Entry:
        """Create and lock an entry. Until it is locked, another process may sweep it away, or the empty folder."""
        for _ in range(MAX_TRIES):
            self._folder.mkdir(0o700, exist_ok=True)
            path = self._folder / f"{encode(presence)}.{os.urandom(4).hex()}"  # containers may share process ids
            try:
                descriptor = forks.withhold(files.open_file(path, os.O_RDWR | os.O_CREAT | os.O_EXCL))
            except FileNotFoundError:
                continue
            with suppress(OSError):
                if files.try_lock(descriptor) and files.is_at(descriptor, path):
                    return _Entry(path, descriptor)
            forks.close(descriptor)
            with suppress(FileNotFoundError):
                files.delete(path)
        raise OSError(f"no file can be locked in {self._folder}")


def encode(presence: Presence) -> str:
    """Return the name of an entry."""
    since_ms, code, settings = presence.edition
    name = f"{presence.pid}.{presence.role.value}.{since_ms}.{code.hex()}.{settings.hex()}"
    if presence.parent:
        name += f".{presence.parent:0{PARENT_DIGITS}x}"
    return f"{name}.{LEFT}" if presence.has_left else name


def decode(text: str) -> Presence | None:
    """Return what `encode` has written, or None. A later release may append fields."""
    try:
        pid, role, since_ms, code, settings, *more = text.split(".")
        edition = Edition(int(since_ms), bytes.fromhex(code), bytes.fromhex(settings))
        parent = next((int(field, 16) for field in more if len(field) == PARENT_DIGITS), 0)
        return Presence(int(pid), Role(role), edition, has_left=LEFT in more, parent=parent)
    except ValueError:
        return None


def is_child_of_reloader() -> bool:
    """Whether Django's or Flask's reloader has started this process."""
    return any(os.environ.get(name) == "true" for name in RELOADER_VARIABLES)


def is_child_of_master() -> bool:
    """Whether gunicorn's master has forked this process as a worker."""
    return _is_child_of_master


def new_workers(max_age_s: float) -> set[int]:
    """Return the other workers that gunicorn's master has forked lately. They enter the roster after their imports."""
    is_master = _is_master_forking and not _is_child_of_master
    is_worker = MASTER_MODULE in sys.modules and not is_master
    return processes.young_siblings(max_age_s) if is_worker else set()


def _is_child_of_uvicorn() -> bool:
    """Whether uvicorn's supervisor has started this process. It is not known yet while the main module is imported."""
    current_process = getattr(sys.modules.get("multiprocessing"), "current_process", None)
    target = None if current_process is None else getattr(current_process(), "_target", None)
    return str(getattr(target, "__module__", "")).startswith("uvicorn.")


def _sweep(path: Path) -> bool:
    """Delete an entry if its process has ended; return whether it stays."""
    try:
        with open(files.open_file(path, os.O_RDONLY), "rb") as file:
            if not files.try_lock(file.fileno(), shared=True):
                return True
            files.delete(path)
    except FileNotFoundError, PermissionError:  # another user's process is refused anyway
        return False
    except OSError:
        return True
    return False


def _before_fork() -> None:
    """Detect whether gunicorn's master is the one that forks.

    A process that serves requests may fork too. It must not be mistaken for a master, which does not keep its edition
    in force: any command that started with other code could then deploy it.
    """
    global _is_master_forking
    frame: FrameType | None = sys._getframe().f_back
    while frame is not None and str(frame.f_globals.get("__name__")).startswith(_FORK_WRAPPERS):
        frame = frame.f_back
    _is_master_forking = frame is not None and frame.f_globals.get("__name__") == MASTER_MODULE
    if _is_master_forking:
        for roster in list(_entered):
            roster._is_master = True


def _after_fork() -> None:
    """Add a master's new worker to the roster at once.

    The worker attaches only at its first use. Until then, no other process may be keeping the edition in force.
    """
    global _is_child_of_master
    _is_child_of_master = _is_master_forking
    inherited = dict(_entered)
    _entered.clear()
    for roster, edition in inherited.items():
        roster.pid = os.getpid()
        roster._entry = None
        if roster._is_master:
            roster._is_master = False
            roster.enter(edition, Role.WORKER)


processes.register_at_fork(before=_before_fork)
forks.on_fork(_after_fork)
