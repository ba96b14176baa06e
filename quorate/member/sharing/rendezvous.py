"""The `Rendezvous` of real processes: a lock on the data directory itself, and a Unix socket in it (contract W4).

A daemon takes only the lock file inside the directory. So whoever holds the lock on the directory itself is an owner,
and will soon listen.

If the file system cannot lock a directory, the roster's file `owner` is locked instead. If it cannot hold a socket,
`private_place.py` puts the socket elsewhere.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import ExitStack, suppress
from pathlib import Path

from quorate.actors.log import logger
from quorate.actors.runtime import forks
from quorate.actors.storage.ownership import PROCESSES, SOCKET
from quorate.actors.storage.real_disk import DirectoryInUse, held, make_directory
from quorate.member.errors import in_use
from quorate.system import files, local_sockets
from quorate.system.paths import is_dir

from . import private_place, unix
from .protocol import Pipe
from .roster import OWNER, FileRoster

_directories: set[str] = set()  # the unique names of those that members of this process use
forks.on_fork(_directories.clear)


class DirectoryRendezvous:
    """Where the processes that use one data directory meet. Raises `DirectoryInUse` if this process already does."""

    def __init__(self, directory: Path) -> None:
        self.roster = FileRoster(directory)
        self._directory = directory.absolute()  # the program may change its working directory
        self._name = ""  # until the directory is open
        self._descriptor: int | None = None
        self._has_lock = False
        self._owning = ExitStack()
        with suppress(OSError):  # `lock` and `connect` try again, and have the error reported
            if not is_dir(directory):
                make_directory(directory)
            self._open()

    def lock(self) -> bool:
        try:
            self._open()
            return self._try_lock()
        except OSError as error:
            if self._is_storage_locked():
                user = f"another process, and sharing it needs a lock ({error}); fix that, or choose another directory"
                raise in_use(self._directory, user) from error
            return True  # the storage has a lock of its own, and reports an unusable directory with the remedy

    def listen(self, accept: Callable[[Pipe], object]) -> None:
        try:
            self._open()
            self._try_lock()  # in case `lock` has failed, and the storage has not
        except OSError as error:
            logger.warning("other processes cannot share this member: no lock in {}: {}", self._directory, error)
            return
        if local_sockets.HAS_UNIX_SOCKETS:
            try:
                self._owning.enter_context(unix.listen(self._socket_path(), accept))
                return
            except OSError as error:
                logger.info("{} cannot hold a socket, so using a private folder instead: {}", self._directory, error)
        listener = private_place.Listener(self._directory, self._name, accept)
        self._owning.callback(listener.close)

    def unlock(self) -> None:
        # The socket's file goes first. Once the lock is free, that path may be the next owner's.
        self._has_lock = False
        with suppress(OSError):  # the directory is gone
            self._owning.close()

    def connect(self) -> Pipe | None:
        try:
            self._open()
            return self._connect()
        except PermissionError as error:
            with suppress(OSError):
                if not isinstance(error, unix.AnotherUser) and local_sockets.is_own(self._directory.stat()):
                    raise in_use(self._directory, f"a process whose socket this one may not open: {error}") from error
            raise in_use(self._directory, "a process of another user; run all its processes as one user") from None

    def close(self) -> None:
        self.roster.withdraw()
        if self._name and self.roster.has_folder and not self.roster.present():
            with suppress(OSError):
                if self._try_lock():
                    self.roster.forget_owner()
        self.unlock()
        self.roster.remove_if_empty()
        self._close_directory()

    def _open(self) -> None:
        """Open the directory, or open it again if it has been deleted and another process has made a new one."""
        name = local_sockets.unique_name(self._directory)
        if name == self._name or self._has_lock:
            return
        self._close_directory()
        if name in _directories:
            raise in_use(self._directory, "another member of this process; use one Member object throughout a program")
        self._descriptor = local_sockets.open_directory(self._directory)
        if self._descriptor is not None:
            forks.withhold(self._descriptor)  # a child's copy would keep the lock after this process exits
        self._name = name
        _directories.add(name)

    def _close_directory(self) -> None:
        if self._descriptor is not None:
            forks.close(self._descriptor)
        _directories.discard(self._name)
        self._descriptor = None
        self._name = ""

    def _socket_path(self) -> Path:
        return local_sockets.short_path(self._directory, self._descriptor) / SOCKET

    def _connect(self) -> Pipe | None:
        try:
            pipe = unix.connect(self._socket_path()) if local_sockets.HAS_UNIX_SOCKETS else None
        except unix.AnotherUser:
            raise
        except OSError:
            pipe = private_place.connect(self._directory, self._name)  # the owner may have had the same error
            if pipe is None:
                raise
        return pipe or private_place.connect(self._directory, self._name)

    def _try_lock(self) -> bool:
        if not self._has_lock:
            self._has_lock = self._lock_directory()
        return self._has_lock

    def _lock_directory(self) -> bool:
        if self._descriptor is not None:
            with suppress(OSError):  # some file systems lock only files
                if not files.try_lock(self._descriptor):
                    return False
                self._owning.callback(files.unlock, self._descriptor)
                return True
        return self._lock_file(self._directory / PROCESSES / OWNER)

    def _lock_file(self, path: Path) -> bool:
        path.parent.mkdir(0o700, exist_ok=True)
        # The last process to leave deletes the file and its folder, and may be doing so right now.
        with ExitStack() as stack, suppress(FileNotFoundError):
            file = forks.withhold(files.open_file(path, os.O_RDWR | os.O_CREAT | files.NO_FOLLOW))
            stack.callback(forks.close, file)
            if files.try_lock(file) and files.is_at(file, path):
                stack.callback(files.unlock, file)
                self._owning.enter_context(stack.pop_all())
                return True
        return False

    def _is_storage_locked(self) -> bool:
        try:
            with held(self._directory):
                return False
        except DirectoryInUse:
            return True
        except OSError:
            return False
