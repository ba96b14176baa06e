"""The calls that `files` needs on Windows, and that Python does not offer."""

from __future__ import annotations

import sys

assert sys.platform == "win32"

import ctypes
import msvcrt
import os
from ctypes.wintypes import DWORD, HANDLE, LPVOID
from pathlib import Path

_GENERIC_READ = 0x80000000
_GENERIC_WRITE = 0x40000000
_ACCESS = {os.O_RDONLY: _GENERIC_READ, os.O_WRONLY: _GENERIC_WRITE, os.O_RDWR: _GENERIC_READ | _GENERIC_WRITE}
_SHARE_ALL = 7  # FILE_SHARE_READ, FILE_SHARE_WRITE and FILE_SHARE_DELETE
_DISPOSITIONS = {
    os.O_CREAT | os.O_EXCL: 1,  # CREATE_NEW
    os.O_CREAT | os.O_TRUNC: 2,  # CREATE_ALWAYS
    0: 3,  # OPEN_EXISTING
    os.O_CREAT: 4,  # OPEN_ALWAYS
}
_LOCKFILE_FAIL_IMMEDIATELY = 1
_LOCKFILE_EXCLUSIVE_LOCK = 2
_ERROR_LOCK_VIOLATION = 33
_LOCKED_OFFSET_HIGH = 1 << 30  # locked bytes cannot be read, so the lock lies far beyond the end of the file

_kernel32 = ctypes.WinDLL("kernel32", use_last_error=True)
_kernel32.CreateFileW.restype = HANDLE


class _Overlapped(ctypes.Structure):
    _fields_ = (("status", LPVOID), ("count", LPVOID), ("offset", DWORD), ("offset_high", DWORD), ("event", HANDLE))


def open_file(path: Path, flags: int) -> int:
    """Like `os.open`, whose files cannot be renamed or deleted while they are open."""
    access = _ACCESS[flags & (os.O_WRONLY | os.O_RDWR)]
    disposition = _DISPOSITIONS[flags & (os.O_CREAT | os.O_EXCL | os.O_TRUNC)]
    handle = _kernel32.CreateFileW(str(path), DWORD(access), _SHARE_ALL, None, disposition, 0, None)
    if handle == HANDLE(-1).value:
        error = ctypes.WinError(ctypes.get_last_error())
        error.filename = str(path)
        raise error
    return msvcrt.open_osfhandle(handle, os.O_NOINHERIT | flags & os.O_APPEND)


def try_lock(file: int, shared: bool) -> bool:
    """See `files.try_lock`. `msvcrt.locking` has no shared locks."""
    flags = _LOCKFILE_FAIL_IMMEDIATELY | (0 if shared else _LOCKFILE_EXCLUSIVE_LOCK)
    place = _Overlapped(offset_high=_LOCKED_OFFSET_HIGH)
    if _kernel32.LockFileEx(HANDLE(msvcrt.get_osfhandle(file)), flags, 0, 1, 0, ctypes.byref(place)):
        return True
    if ctypes.get_last_error() != _ERROR_LOCK_VIOLATION:
        raise ctypes.WinError(ctypes.get_last_error())
    return False


def unlock(file: int) -> None:
    """See `files.unlock`."""
    place = _Overlapped(offset_high=_LOCKED_OFFSET_HIGH)
    _kernel32.UnlockFileEx(HANDLE(msvcrt.get_osfhandle(file)), 0, 1, 0, ctypes.byref(place))
