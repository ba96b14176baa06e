"""Windows has neither process groups nor SIGTERM. Job objects and Ctrl-C take their place."""

from __future__ import annotations

import sys

assert sys.platform == "win32"

import _winapi
import ctypes
import subprocess
import time
import weakref
from collections.abc import Mapping, Sequence
from ctypes.wintypes import DWORD, HANDLE
from typing import IO

KILL_WAIT_S = 10.0  # how long to wait for killed processes to disappear
KILLED = 137  # their exit code, as a Unix shell reports SIGKILL

_POLL_S = 0.01
_CREATE_SUSPENDED = 4
_BASIC_ACCOUNTING_INFORMATION = 1
_EXTENDED_LIMIT_INFORMATION = 9
_LIMIT_KILL_ON_JOB_CLOSE = 0x2000

# Only a process on the same console can send Ctrl-C, and it receives it too.
_PRESS_CTRL_C = """
import ctypes, sys
kernel32 = ctypes.WinDLL("kernel32")
kernel32.FreeConsole()
if kernel32.AttachConsole(int(sys.argv[1])):
    kernel32.SetConsoleCtrlHandler(None, True)
    kernel32.GenerateConsoleCtrlEvent(0, 0)
"""

_kernel32 = ctypes.WinDLL("kernel32", use_last_error=True)
_kernel32.CreateJobObjectW.restype = HANDLE
_ntdll = ctypes.WinDLL("ntdll")


class _Accounting(ctypes.Structure):
    _fields_ = (
        ("times", ctypes.c_int64 * 4),
        ("page_faults", DWORD),
        ("total_processes", DWORD),
        ("active_processes", DWORD),
        ("terminated_processes", DWORD),
    )


class _Limits(ctypes.Structure):
    _fields_ = (
        ("times", ctypes.c_int64 * 2),
        ("flags", DWORD),
        ("working_set", ctypes.c_size_t * 2),
        ("processes", DWORD),
        ("affinity", ctypes.c_size_t),
        ("priorities", DWORD * 2),
        ("io_counters", ctypes.c_uint64 * 6),
        ("memory", ctypes.c_size_t * 4),
    )


class ProcessTree(subprocess.Popen[bytes]):
    """A child and all of its descendants. Windows kills them when this object is freed, or this process dies."""

    def __init__(
        self,
        argv: Sequence[str],
        environment: Mapping[str, str],
        stdin: int | None,
        output: IO[bytes] | None = None,
        flags: int = 0,
    ) -> None:
        self._job = HANDLE(_check(_kernel32.CreateJobObjectW(None, None)))
        weakref.finalize(self, _kernel32.CloseHandle, self._job)
        limits = _Limits(flags=_LIMIT_KILL_ON_JOB_CLOSE)
        buffer = ctypes.byref(limits), ctypes.sizeof(limits)
        _check(_kernel32.SetInformationJobObject(self._job, _EXTENDED_LIMIT_INFORMATION, *buffer))
        flags |= _CREATE_SUSPENDED  # or it could start a process before it is in the job
        super().__init__(argv, env=environment, stdin=stdin, stdout=output, stderr=output, creationflags=flags)
        try:
            self._resume_in_job()
        except BaseException:
            super().kill()
            raise

    def is_gone(self) -> bool:
        """Whether all of the processes have exited."""
        counts = _Accounting()
        buffer = ctypes.byref(counts), ctypes.sizeof(counts)
        _check(_kernel32.QueryInformationJobObject(self._job, _BASIC_ACCOUNTING_INFORMATION, *buffer, None))
        return self.poll() is not None and not counts.active_processes

    def kill(self) -> None:
        """Kill all of the processes, and wait up to `KILL_WAIT_S` for them to disappear."""
        _kernel32.TerminateJobObject(self._job, KILLED)
        give_up_s = time.monotonic() + KILL_WAIT_S
        while not self.is_gone() and time.monotonic() < give_up_s:
            time.sleep(_POLL_S)

    def _resume_in_job(self) -> None:
        process = HANDLE(_winapi.OpenProcess(_winapi.PROCESS_ALL_ACCESS, False, self.pid))
        try:
            _check(_kernel32.AssignProcessToJobObject(self._job, process))
            if status := _ntdll.NtResumeProcess(process):  # `Popen` has closed the handle that ResumeThread needs
                raise ctypes.WinError(_ntdll.RtlNtStatusToDosError(status))
        finally:
            _kernel32.CloseHandle(process)


class Detached(ProcessTree):
    """A child on a hidden console of its own."""

    def __init__(self, argv: Sequence[str], environment: Mapping[str, str], output: IO[bytes]) -> None:
        _kernel32.SetConsoleCtrlHandler(None, False)  # if this process ignored Ctrl-C, the child would too
        super().__init__(argv, environment, subprocess.DEVNULL, output, subprocess.CREATE_NO_WINDOW)

    def terminate(self) -> None:
        """Press Ctrl-C on the child's console."""
        if self.poll() is None:
            subprocess.run([sys.executable, "-I", "-S", "-c", _PRESS_CTRL_C, str(self.pid)], check=False)


def _check(result: int | None) -> int:
    if not result:
        raise ctypes.WinError(ctypes.get_last_error())
    return result
