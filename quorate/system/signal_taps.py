"""Sees a signal arrive without taking it from the program, whose handler stays in charge.

A handler in Python would not do: only the main thread can install one, and it runs only when that thread is not blocked
in C. So a tap uses the one handler in the standard library that works without the interpreter: that of `faulthandler`,
which writes to a pipe, and can then call the handler that it has replaced. `signal.getsignal` does not show it.

Windows has no taps, since whatever stops a program there kills it.
"""

from __future__ import annotations

import ctypes
import faulthandler
import os
import signal
import sys
from collections.abc import Callable
from contextlib import AbstractContextManager, suppress
from enum import Enum, auto
from functools import cache, wraps
from pathlib import Path
from typing import Any

_ACTION_BYTES = 256  # more than any system's `struct sigaction`, which begins with the handler
_POINTER_BYTES = ctypes.sizeof(ctypes.c_void_p)
_FLAGS_OFFSET = _POINTER_BYTES + (128 if sys.platform == "linux" else 4)  # the mask comes first
_SA_RESTART = 0x10000000 if sys.platform == "linux" else 0x2
_PIPE_BYTES = 1 << 16

_HARMLESS = 0  # a signal that is ignored by default
if sys.platform != "win32":
    _HARMLESS = signal.SIGURG


class Arrival(Enum):
    """What has become of a signal."""

    PASSED = auto()  # the program's handler has it already
    HELD = auto()  # that handler gets it at `Tap.release`
    FATAL = auto()  # there is no handler, so `Tap.release` kills the process


class Tap:
    """Sees one signal between `arm` and `disarm`. It is not thread-safe.

    Args:
        holds: whether to hold the signal back even from a handler.
    """

    def __init__(self, number: int, *, holds: bool = False) -> None:
        self.number = number
        self._holds = holds
        self._pipes = {arrival: _new_pipe() for arrival in Arrival}
        self._replaced: _Action | None = None  # while it is armed
        self._is_chained = False
        self._has_passed = False  # since the last `repair`

    @property
    def descriptors(self) -> dict[int, Arrival]:
        """The descriptors that become readable when the signal arrives."""
        return {reading: arrival for arrival, (reading, _) in self._pipes.items()}

    def arm(self, *, may_chain: bool = True) -> None:
        """Put the tap in front of the present handler. An ignored signal stays so, also for child processes."""
        action = _Action.of(self.number)
        if self._replaced is not None or action.handler in (signal.SIG_IGN, _tap_handler()):
            return
        if action.handler == signal.SIG_DFL:
            arrival = Arrival.FATAL
        elif self._holds or not may_chain:
            arrival = Arrival.HELD
        else:
            arrival = Arrival.PASSED
        _, writing = self._pipes[arrival]
        self._is_chained = arrival is Arrival.PASSED
        _register(self.number, writing, chain=self._is_chained)
        _set_interrupts(self.number, action.interrupts)
        self._replaced = action

    def disarm(self) -> None:
        if self._replaced is None:
            return
        self._replaced = None
        action = _Action.of(self.number)
        _unregister(self.number)
        if action.handler != _tap_handler():
            action.install(self.number)  # `unregister` has put back a handler that the program had replaced

    @property
    def is_armed(self) -> bool:
        return self._replaced is not None

    @property
    def is_covered(self) -> bool:
        """Whether C code has put a handler in front of the tap. It may have kept the tap's, to call or restore it."""
        if self._replaced is None:
            return False
        handler = _Action.of(self.number).handler
        if self._is_chained and handler == self._replaced.handler:
            return False  # `faulthandler` puts it back for the moment in which it passes a signal on
        return handler != _tap_handler()

    def repair(self) -> None:
        """Get in front again of gevent's or uWSGI's handler. Call this regularly, but not after an arrival.

        Any other stays in front, since its library could not restore the tap as it was.
        """
        replaced = self._replaced
        handler = _Action.of(self.number).handler
        if replaced is None or (self.is_covered and (self._holds or _is_gevents(handler))):
            self.disarm()
            self.arm(may_chain=False)  # that handler may call ours, and the two would then call each other for ever
        elif handler != _tap_handler():
            return
        elif self._has_passed:
            _set_interrupts(self.number, replaced.interrupts)  # `faulthandler` resets this at each signal
        self._has_passed = False

    def take(self, arrival: Arrival) -> None:
        """Empty the pipe that has become readable."""
        reading, _ = self._pipes[arrival]
        with suppress(BlockingIOError):
            os.read(reading, _PIPE_BYTES)
        self._has_passed = arrival is Arrival.PASSED

    def release(self, arrival: Arrival) -> None:
        """Disarm, and deliver the signal that was held back."""
        self.disarm()
        if arrival is Arrival.FATAL:
            _Action().install(self.number)  # the program may have installed a handler since
        os.kill(os.getpid(), self.number)

    def close(self) -> None:
        self.disarm()
        for pipe in self._pipes.values():
            for descriptor in pipe:
                os.close(descriptor)


def around_new_handlers(context: Callable[[int], AbstractContextManager[object]]) -> None:
    """Run every later call of `signal.signal` within `context(number)`. Event loops call that function too.

    `Tap.repair` would come too late for a program that restores the default action, and raises the signal at once.
    """
    module: Any = sys.modules["_signal"]
    install = module.signal

    @wraps(install)
    def install_within_context(number: int, handler: object, /) -> object:
        with context(number):
            return install(number, handler)

    module.signal = install_within_context


class _Action:
    """A `struct sigaction`. A new one is the default action."""

    def __init__(self) -> None:
        self._bytes = ctypes.create_string_buffer(_ACTION_BYTES)

    @classmethod
    def of(cls, number: int) -> _Action:
        action = cls()
        _libc().sigaction(number, None, action._bytes)
        return action

    @property
    def handler(self) -> int:
        return ctypes.c_void_p.from_buffer(self._bytes).value or 0

    @property
    def interrupts(self) -> bool:
        """Whether the signal ends a blocking system call, so that Python gets to run its handler."""
        return not ctypes.c_int.from_buffer(self._bytes, _FLAGS_OFFSET).value & _SA_RESTART

    def install(self, number: int) -> None:
        _libc().sigaction(number, self._bytes, None)


def _register(number: int, descriptor: int, *, chain: bool) -> None:
    # With a negative limit, it writes an ellipsis, and reads the frames of no thread, which could be changing.
    if sys.platform != "win32":
        register: Any = faulthandler.register
        register(number, descriptor, all_threads=True, chain=chain, max_threads=-1)


def _unregister(number: int) -> None:
    if sys.platform != "win32":
        faulthandler.unregister(number)


def _set_interrupts(number: int, interrupts: bool) -> None:
    if sys.platform != "win32":
        signal.siginterrupt(number, interrupts)


def _is_gevents(handler: int) -> bool:
    """Whether a handler's address lies in one of gevent's libraries."""
    info = (ctypes.c_char_p * 4)()  # a `Dl_info`, which begins with the library's path
    _libc().dladdr(ctypes.c_void_p(handler), info)
    return "gevent" in Path(os.fsdecode(info[0] or b"")).parts[-3:]


@cache
def _libc() -> ctypes.PyDLL:
    return ctypes.PyDLL(None)


@cache
def _tap_handler() -> int:
    """Return the address of `faulthandler`'s handler, by lending it a harmless signal."""
    reading, writing = _new_pipe()
    _register(_HARMLESS, writing, chain=True)
    handler = _Action.of(_HARMLESS).handler
    _unregister(_HARMLESS)
    os.close(reading)
    os.close(writing)
    return handler


def _new_pipe() -> tuple[int, int]:
    reading, writing = os.pipe()
    os.set_blocking(reading, False)
    os.set_blocking(writing, False)
    return reading, writing
