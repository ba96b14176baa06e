"""Sockets between the processes of one user, and the private folders in which those find each other."""

from __future__ import annotations

import _socket  # which no library monkey-patches
import errno
import os
import stat
import struct
import sys
from contextlib import closing, suppress
from pathlib import Path
from typing import NamedTuple

HAS_UNIX_SOCKETS = sys.platform != "win32"
NO_SIGPIPE: int = getattr(_socket, "MSG_NOSIGNAL", 0)

_UCRED = struct.Struct("iII")  # Linux: pid, uid and gid
_XUCRED = struct.Struct("4x I 68x")  # macOS: the uid, between a version and the groups
_SOL_LOCAL = 0
_LOCAL_PEERCRED = 1


class Peer(NamedTuple):
    """The process at the other end of a Unix socket, as far as the system says."""

    pid: int = 0
    is_same_user: bool | None = None  # None if unknown


def unix_socket(kind: int = _socket.SOCK_STREAM) -> _socket.socket:
    """Return a new Unix socket."""
    if sys.platform == "win32":
        raise OSError(errno.EAFNOSUPPORT, "Python has no Unix sockets on Windows")
    else:
        return _socket.socket(_socket.AF_UNIX, kind)


def peer_of(connection: _socket.socket) -> Peer:
    """Ask the kernel who is at the other end. Some mounts show each user every file as their own."""
    with suppress(OSError, struct.error):
        if sys.platform == "linux":
            pid, uid, _ = _UCRED.unpack(connection.getsockopt(_socket.SOL_SOCKET, _socket.SO_PEERCRED, _UCRED.size))
            if uid == os.geteuid():
                return Peer(pid, is_same_user=True)
            return Peer(pid, is_same_user=False if _has_same_user_ids(pid) else None)
        elif sys.platform == "darwin":
            (uid,) = _XUCRED.unpack(connection.getsockopt(_SOL_LOCAL, _LOCAL_PEERCRED, _XUCRED.size))
            return Peer(is_same_user=uid == os.geteuid())
    return Peer()


def _has_same_user_ids(pid: int) -> bool:
    """Whether a process is known to number users as this one does. Containers may have two ids for a volume's owner."""
    try:
        return Path(f"/proc/{pid}/uid_map").read_bytes() == Path("/proc/self/uid_map").read_bytes()
    except OSError:
        return False


def can_identify_peers() -> bool:
    """Whether `peer_of` recognizes this user."""
    if sys.platform == "win32":
        return False
    else:
        near, far = _socket.socketpair()
        with closing(near), closing(far):
            return peer_of(near).is_same_user is True


def bind_exclusively(listener: _socket.socket, address: tuple[str, int]) -> None:
    """Bind a TCP port that no other socket can bind as well, which Windows allows by default."""
    if sys.platform == "win32":
        listener.setsockopt(_socket.SOL_SOCKET, _socket.SO_EXCLUSIVEADDRUSE, 1)
    listener.bind(address)


def open_directory(directory: Path) -> int | None:
    """Return a descriptor of a directory; None if the system has none."""
    return None if sys.platform == "win32" else os.open(directory, os.O_RDONLY)


def short_path(directory: Path, descriptor: int | None) -> Path:
    """Return a short alias of an open directory, since a socket's path is limited to about 100 bytes.

    Without one, return its real path, so that all processes agree on whether a socket fits.
    """
    alias = f"/proc/self/fd/{descriptor}"
    return Path(alias if descriptor is not None and os.path.isdir(alias) else os.path.realpath(directory))


def unique_name(directory: Path) -> str:
    """Return a short name for a directory, which is the same by any path to it, and differs for a copy."""
    status = directory.stat()
    if sys.platform == "win32":
        import hashlib

        # Some drives have no file ids, and the device's number depends on the version of Python.
        path = os.path.normcase(os.path.realpath(directory))
        return f"{hashlib.sha256(os.fsencode(path)).hexdigest()[:32]}-{status.st_ino % 2**64:x}"
    else:
        return f"{status.st_dev:x}-{status.st_ino:x}"


def private_folders(suggested: str = "") -> list[Path]:
    """Return where this user may have a private folder, best first. Use one only after `check_is_private`.

    Args:
        suggested: a folder that another process has named. Windows ignores it, since its access cannot be checked.
    """
    if sys.platform == "win32":
        from . import windows_session

        return [windows_session.local_app_data() / "quorate-processes"]
    else:
        parents = dict.fromkeys([os.path.dirname(suggested), os.environ.get("TMPDIR", ""), "/tmp"])
        return [Path(each, f"quorate-{os.geteuid()}") for each in parents if os.path.isabs(each) and "\0" not in each]


def make_private_folder(folder: Path) -> None:
    """Create one of the `private_folders` if it is missing, and check it."""
    with suppress(FileExistsError):
        # On Windows it inherits the profile's access. With 0o700, an elevated shell would lock out an ordinary one.
        folder.mkdir(0o777 if sys.platform == "win32" else 0o700)
    check_is_private(folder)


def check_is_private(path: Path) -> None:
    """Raise `OSError` unless a file or folder belongs to this user, is closed to all others, and is no symlink."""
    status = path.lstat()
    if stat.S_ISLNK(status.st_mode):
        raise OSError(errno.EPERM, "it is a symlink", str(path))
    if not is_own(status):
        raise OSError(errno.EPERM, "it belongs to another user", str(path))
    if sys.platform != "win32" and status.st_mode & (stat.S_IRWXG | stat.S_IRWXO):
        raise OSError(errno.EPERM, "it is open to other users", str(path))


def is_own(status: os.stat_result) -> bool:
    """Whether a file belongs to this user. Windows does not say, so there every file does."""
    return sys.platform == "win32" or status.st_uid == os.geteuid()
