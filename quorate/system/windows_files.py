"""The Windows side of `files`.

An open file can be renamed or deleted only if everyone who has opened it allows that. Even then it cannot be replaced,
and on some file systems it keeps its name until it is closed. So a file that is in the way is first moved aside.
"""

from __future__ import annotations

import sys

assert sys.platform == "win32"

import ctypes
import errno
import msvcrt
import os
import re
import time
from collections.abc import Callable
from contextlib import suppress
from ctypes.wintypes import DWORD, HANDLE, LPVOID
from pathlib import Path

BUSY_TIMEOUT_S = 5.0
"""How long to wait for another program to close a file. Virus scanners and indexers open every new one briefly."""

_BUSY_POLL_S = 0.02
_MAX_PATH = 260
_DELETE = 0x00010000
_GENERIC_READ = 0x80000000
_GENERIC_WRITE = 0x40000000
_ACCESS = {os.O_RDONLY: _GENERIC_READ, os.O_WRONLY: _GENERIC_WRITE, os.O_RDWR: _GENERIC_READ | _GENERIC_WRITE}
_SHARE_ALL = 7  # FILE_SHARE_READ, FILE_SHARE_WRITE and FILE_SHARE_DELETE
_DISPOSITIONS = {
    os.O_CREAT | os.O_EXCL: 1,  # CREATE_NEW
    os.O_CREAT | os.O_TRUNC: 2,  # CREATE_ALWAYS
    0: 3,  # OPEN_EXISTING
    os.O_CREAT: 4,  # OPEN_ALWAYS
    os.O_TRUNC: 5,  # TRUNCATE_EXISTING
}
_LOCKFILE_FAIL_IMMEDIATELY = 1
_LOCKFILE_EXCLUSIVE_LOCK = 2
_ERROR_ACCESS_DENIED = 5
_ERROR_SHARING_VIOLATION = 32
_ERROR_LOCK_VIOLATION = 33
_LOCKED_OFFSET_HIGH = 1 << 30  # locked bytes cannot be read, so the lock lies far beyond the end of the file


_kernel32 = ctypes.WinDLL("kernel32", use_last_error=True)
_kernel32.CreateFileW.restype = HANDLE


class _Overlapped(ctypes.Structure):
    _fields_ = (("status", LPVOID), ("count", LPVOID), ("offset", DWORD), ("offset_high", DWORD), ("event", HANDLE))


def open_file(path: Path, flags: int, keep_movable: bool) -> int:
    """See `files.open_file`. A new file inherits the permissions of its directory."""
    access = _ACCESS[flags & (os.O_WRONLY | os.O_RDWR)]
    if keep_movable:
        access |= _DELETE  # while we hold this right, nobody can open the file without sharing it
    disposition = _DISPOSITIONS[flags & (os.O_CREAT | os.O_EXCL | os.O_TRUNC)]
    name = str(unlimited(path))
    if "\0" in name:
        raise ValueError("embedded null character")

    def attempt() -> int:
        handle = _kernel32.CreateFileW(name, DWORD(access), _SHARE_ALL, None, disposition, 0, None)
        if handle == HANDLE(-1).value:
            code = ctypes.get_last_error()
            if code == _ERROR_ACCESS_DENIED and os.path.isdir(path):
                raise IsADirectoryError(errno.EISDIR, os.strerror(errno.EISDIR), str(path))
            error = ctypes.WinError(code)
            raise OSError(error.errno, os.strerror(error.errno or 0), str(path), code)  # in the words of `os.open`
        return msvcrt.open_osfhandle(handle, os.O_NOINHERIT | flags & os.O_APPEND)

    return _retry_while_busy(attempt, _ERROR_SHARING_VIOLATION)


def reserve(file: int, size: int) -> None:
    """See `files.reserve`. Extending a file allocates its space, which reads as zeros; `os.ftruncate` writes them."""
    os.lseek(file, size, os.SEEK_SET)
    if not _kernel32.SetEndOfFile(HANDLE(msvcrt.get_osfhandle(file))):
        raise ctypes.WinError(ctypes.get_last_error())


def replace(path: Path, target: Path) -> None:
    """See `files.replace`. If the target is open, its name is missing for a moment; see `files.clean_up`."""
    if path.is_dir():
        with suppress(FileNotFoundError):
            target.rmdir()
        _rename(path, target)
        return

    def attempt() -> None:
        try:
            os.replace(unlimited(path), unlimited(target))
        except PermissionError as error:
            if error.winerror != _ERROR_ACCESS_DENIED or not unlimited(target).is_file():
                raise
            _replace_open(path, target)

    _retry_while_busy(attempt, _ERROR_SHARING_VIOLATION)


def _replace_open(path: Path, target: Path) -> None:
    aside = _aside(target, f"was.{target.name}")
    os.rename(unlimited(target), aside)
    try:
        os.replace(unlimited(path), unlimited(target))
    except BaseException:
        _rename(aside, target)
        raise
    delete(aside)


def delete(path: Path) -> None:
    """See `files.delete`."""
    if path.is_dir():
        raise IsADirectoryError(errno.EISDIR, os.strerror(errno.EISDIR), str(path))
    aside = _aside(path, "deleted")
    _rename(path, aside)
    with suppress(OSError):  # the name is free, and `files.clean_up` tries again
        _retry_while_busy(aside.unlink, _ERROR_SHARING_VIOLATION)


def _aside(path: Path, suffix: str) -> Path:
    return unlimited(path.with_name(f".quorate-{os.urandom(4).hex()}.{suffix}"))


def _rename(path: Path, target: Path) -> None:
    # Access to a directory is denied while any file in it is open.
    busy = (_ERROR_SHARING_VIOLATION, _ERROR_ACCESS_DENIED)
    _retry_while_busy(lambda: os.rename(unlimited(path), unlimited(target)), *busy)


def _retry_while_busy[Result](attempt: Callable[[], Result], *busy_codes: int) -> Result:
    deadline_s = time.monotonic() + BUSY_TIMEOUT_S
    while True:
        try:
            return attempt()
        except PermissionError as error:
            if error.winerror not in busy_codes:
                raise
            if time.monotonic() >= deadline_s:
                if error.winerror == _ERROR_SHARING_VIOLATION:
                    problem = "another program has the file open; close that program and try again"
                    raise OSError(errno.EBUSY, problem, error.filename) from error
                raise
        time.sleep(_BUSY_POLL_S)


def unlimited(path: Path) -> Path:
    """Return a path in a form that may exceed MAX_PATH, so that a member does not fail at its first long file name."""
    absolute = os.path.abspath(path)
    if len(absolute) < _MAX_PATH or absolute.startswith("\\\\"):
        return path
    return Path("\\\\?\\" + absolute)


def is_reserved(name: str) -> bool:
    """Whether Windows would refuse a name, shorten it, or take it for a path, a device or a stream of another file."""
    has_bad_character = re.search(r'[\x00-\x1f<>:"\\|?*]|[. ]$', name)
    is_device = re.match(r"(?i)(CON|CONIN\$|CONOUT\$|PRN|AUX|NUL|(COM|LPT)[1-9¹²³]) *(\.|$)", name)
    return bool(has_bad_character or is_device)


def lock(file: int, shared: bool) -> None:
    """Lock a file or raise `BlockingIOError`, like `flock`. `msvcrt.locking` has no shared locks."""
    flags = _LOCKFILE_FAIL_IMMEDIATELY | (0 if shared else _LOCKFILE_EXCLUSIVE_LOCK)
    region = _Overlapped(offset_high=_LOCKED_OFFSET_HIGH)
    if not _kernel32.LockFileEx(HANDLE(msvcrt.get_osfhandle(file)), flags, 0, 1, 0, ctypes.byref(region)):
        code = ctypes.get_last_error()
        raise BlockingIOError if code == _ERROR_LOCK_VIOLATION else ctypes.WinError(code)


def unlock(file: int) -> None:
    """See `files.unlock`."""
    region = _Overlapped(offset_high=_LOCKED_OFFSET_HIGH)
    _kernel32.UnlockFileEx(HANDLE(msvcrt.get_osfhandle(file)), 0, 1, 0, ctypes.byref(region))
