"""The account that this process runs as: its folders, its files and its connections.

On Windows, files count as its own, since its folders are in the user's profile, which no other account can open.
"""

from __future__ import annotations

import os
import socket
import struct
import sys
import tempfile
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

NAME = "quorate"
_STATE = Path(".local", "state", NAME)
_ROOT = 0

# Linux's sock_diag(7): a netlink header and `inet_diag_req_v2`, answered by a header and `inet_diag_msg`.
_NETLINK_SOCK_DIAG = 4
_SOCK_DIAG_BY_FAMILY = 20
_NLM_F_REQUEST = 1
_ALL_BITS = 0xFFFFFFFF  # in any state, and with any cookie
_PORTS = struct.Struct("!HH")
_REQUEST = struct.Struct("=IHH8x BB2xI 4s16s16s4xII")
_ANSWER = struct.Struct("=4xH10x 4x 4s44x 12xII")  # the kind, the ports, the user and the inode


def state_folder() -> Path:
    """Return where the environment says that Quorate keeps this account's state."""
    state = os.environ.get("XDG_STATE_HOME")
    return Path(state, NAME) if state else Path(os.path.expanduser("~"), _STATE)


def state_folders() -> Iterator[Path]:
    """Yield `state_folder`, and then its substitutes: a process that has changed user keeps the other's variables."""
    if (named := state_folder()).is_absolute():
        yield named
    if sys.platform != "win32":
        import pwd

        with suppress(KeyError):  # a container may run as any number
            yield Path("/", pwd.getpwuid(os.geteuid()).pw_dir, _STATE)
        with suppress(FileNotFoundError):  # no temporary directory is writable
            yield Path(tempfile.gettempdir(), f"{NAME}-{os.geteuid()}")


def make_own_folder(folder: Path) -> bool:
    """Create a private folder unless it exists, and return whether it is this account's. Raises `OSError`.

    Nothing is created in another user's home, which that user could then no longer write to.
    """
    if sys.platform != "win32":
        nearest = next(each for each in (folder, *folder.parents) if os.path.lexists(each))
        if nearest.stat().st_uid not in (os.geteuid(), _ROOT):
            return False
    folder.mkdir(0o700, parents=True, exist_ok=True)
    return is_own(folder)


def is_own(path: Path) -> bool:
    """Whether a path belongs to this account; a symbolic link must do so too. Raises `OSError`."""
    return sys.platform == "win32" or path.lstat().st_uid == path.stat().st_uid == os.geteuid()


def is_own_connection(caller: tuple[str, int], server: tuple[str, int]) -> bool:
    """Whether a TCP connection within this host certainly comes from this account. Only Linux reports that."""
    if sys.platform != "linux":
        return False
    else:
        family = socket.AF_INET6 if ":" in caller[0] else socket.AF_INET
        ports = _PORTS.pack(caller[1], server[1])
        try:
            hosts = (socket.inet_pton(family, host) for host, _ in (caller, server))
            header = _REQUEST.size, _SOCK_DIAG_BY_FAMILY, _NLM_F_REQUEST
            request = _REQUEST.pack(*header, family, socket.IPPROTO_TCP, _ALL_BITS, ports, *hosts, _ALL_BITS, _ALL_BITS)
            with socket.socket(socket.AF_NETLINK, socket.SOCK_DGRAM, _NETLINK_SOCK_DIAG) as kernel:
                kernel.send(request)
                answer = kernel.recv(_ANSWER.size, socket.MSG_DONTWAIT)  # the kernel has answered during `send`
            kind, found_ports, user, inode = _ANSWER.unpack(answer)
        except OSError, struct.error:
            return False
        # A closed socket has no inode, and is reported as root's. For one that is gone, a listener may be reported.
        return bool(kind == _SOCK_DIAG_BY_FAMILY and found_ports == ports and inode and user == os.geteuid())
