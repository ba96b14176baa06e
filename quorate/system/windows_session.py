"""What Windows knows about this process's user and ancestors, and Python does not offer."""

from __future__ import annotations

import sys

assert sys.platform == "win32"

import ctypes
import os
from ctypes.wintypes import DWORD, HANDLE, MAX_PATH
from functools import cache
from pathlib import Path

_MAX_LAUNCHERS = 2  # that of a script, such as django-admin.exe, starts that of the virtual environment
_MAX_LONG_PATH = 32768
_CSIDL_LOCAL_APPDATA = 0x1C
_PROCESS_QUERY_LIMITED_INFORMATION = 0x1000

_ntdll = ctypes.WinDLL("ntdll")
_kernel32 = ctypes.WinDLL("kernel32")
_kernel32.OpenProcess.restype = HANDLE


class _BasicInformation(ctypes.Structure):
    _fields_ = (("unused", ctypes.c_size_t * 5), ("parent_pid", ctypes.c_size_t))


@cache
def local_app_data() -> Path:
    """Return the user's folder for local data. Tools such as tox drop the environment variable that names it."""
    path = ctypes.create_unicode_buffer(MAX_PATH)
    if ctypes.WinDLL("shell32").SHGetFolderPathW(None, _CSIDL_LOCAL_APPDATA, None, 0, path):
        raise OSError("this user has no profile with a folder AppData\\Local")
    return Path(path.value)


@cache
def parent_pid() -> int:
    """Return the nearest ancestor that runs the same interpreter, or else the parent."""
    interpreter, own_parent = _program_and_parent(os.getpid())
    pid = own_parent
    for _ in range(_MAX_LAUNCHERS + 1):
        program, parent = _program_and_parent(pid)
        if program and program == interpreter:
            return pid
        pid = parent
    return own_parent


def _program_and_parent(pid: int) -> tuple[str, int]:
    """Return the path of a process's program, and the id of its parent; "" and 0 where they are unknown."""
    program = ctypes.create_unicode_buffer(_MAX_LONG_PATH)
    information = _BasicInformation()
    process = HANDLE(_kernel32.OpenProcess(_PROCESS_QUERY_LIMITED_INFORMATION, False, pid))
    if process.value:
        _kernel32.QueryFullProcessImageNameW(process, 0, program, ctypes.byref(DWORD(len(program))))
        _ntdll.NtQueryInformationProcess(process, 0, ctypes.byref(information), ctypes.sizeof(information), None)
        _kernel32.CloseHandle(process)
    return os.path.normcase(program.value), information.parent_pid
