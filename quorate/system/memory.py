"""This process's size, and the settings of glibc's allocator. Other allocators are left alone."""

from __future__ import annotations

import mmap
import sys
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from _ctypes import CFuncPtr


def resident_bytes() -> int:
    """Return the resident size of this process, or 0 if it is unknown."""
    if sys.platform == "linux":
        with suppress(OSError):
            return int(Path("/proc/self/statm").read_bytes().split()[1]) * mmap.PAGESIZE
    return 0


def allocated_bytes() -> int:
    """Return the bytes that malloc has handed out, or else the resident ones; 0 if the system reports neither."""
    if mallinfo2 := _mallinfo2():
        info = mallinfo2()
        return int(info.uordblks + info.hblkhd)
    return resident_bytes()


def return_promptly() -> None:
    """Fix three limits of glibc, which otherwise raises them until large freed blocks stay in the process."""
    if mallopt := _from_glibc("mallopt"):
        mallopt(-3, 512 * 1024)  # M_MMAP_THRESHOLD
        mallopt(-1, 8 * 1024 * 1024)  # M_TRIM_THRESHOLD
        mallopt(-8, 1)  # M_ARENA_MAX: each thread's arena may keep that much


def trim() -> None:
    """Return all free pages to the system. By itself, glibc returns only the end of its heap."""
    if malloc_trim := _from_glibc("malloc_trim"):
        malloc_trim(0)


@cache
def _mallinfo2() -> CFuncPtr | None:
    if function := _from_glibc("mallinfo2"):  # since version 2.33
        import ctypes

        names = "arena ordblks smblks hblks hblkhd usmblks fsmblks uordblks fordblks keepcost"

        class Mallinfo2(ctypes.Structure):
            _fields_ = tuple((name, ctypes.c_size_t) for name in names.split())

        function.restype = Mallinfo2
    return function


@cache
def _from_glibc(name: str) -> CFuncPtr | None:
    if sys.platform == "linux":
        with suppress(ImportError, OSError):
            import ctypes

            return getattr(ctypes.CDLL(None), name, None)
    return None
