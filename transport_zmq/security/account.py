"""The secret of this process's account, which guards loopback ports that were given no other (ADR 0012).

TCP carries no account. So a process proves its own by reading a file that no other account can read.
"""

from __future__ import annotations

import errno
import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from quorate.system import accounts, atomic_file
from quorate.system.paths import exists
from quorate.transport_zmq.errors import InvalidSecret, KeyFileError, KeyFileExposed, NoAccountSecret

from .secret import Secrets, generate

FILE = "secret"

# Any other error, such as a full disk, may pass. The next process would then use another folder, and another secret.
_CANNOT_USE = (errno.EACCES, errno.EPERM, errno.EROFS, errno.ENOENT, errno.ENOTDIR)
_REPLACE = "delete it, and restart this account's members and clients, which then generate a new one"


def secrets() -> Secrets:
    """Return the account's secret, and generate it if there is none. It is not cached: a process may change user.

    Raises:
        NoAccountSecret: the account has no folder in which to keep one.
        KeyFileError: the file is damaged, or not private.
    """
    path = _file()
    try:
        if accounts.is_own(path):
            return Secrets.load(path)
        problem = "belongs to another account"
    except KeyFileExposed:
        problem = "is open to other accounts"
    except InvalidSecret:
        problem = "is damaged"
    except (KeyFileError, OSError) as error:
        problem = f"cannot be read ({str(error).removeprefix(f'{path}: ')})"
    raise KeyFileError(path, f"this account's secret {problem}; {_REPLACE}")


def possible_files() -> Iterator[Path]:
    """Yield where the secret may be, in order of preference."""
    return (folder / FILE for folder in accounts.state_folders())


def _file() -> Path:
    """Return the file in the first folder that is the account's own. Of racing processes, one creates it."""
    tried = []
    for path in possible_files():
        tried.append(str(path.parent))
        try:
            if accounts.make_own_folder(path.parent):
                if not exists(path):
                    with suppress(FileExistsError):
                        atomic_file.create_private(path, generate() + "\n")
                return path
        except OSError as error:
            if error.errno not in _CANNOT_USE:
                raise NoAccountSecret(f"{path}: {os.strerror(error.errno or 0)}") from error
    raise NoAccountSecret(f"it has no folder of its own among {', '.join(dict.fromkeys(tried))}")
