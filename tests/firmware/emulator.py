"""Emulated boards on one network, in virtual time.

Each board is a QEMU process that runs until it waits, and then blocks until `Network` wakes it. One board runs at a
time, so a run depends on its seed alone, however busy the machine is. `board/host.h` is the other side of this file.
"""

import ctypes
import mmap
import os
import random
import select
import struct
import subprocess
import tempfile
from collections import defaultdict
from pathlib import PurePosixPath

from tests.support.timeouts import ScaledDeadline

KB = 1024
PICO_W_FLASH_BYTES = 848 * KB
PICO_W_STACK_BYTES = 8 * KB
STACK_MARGIN_BYTES = 256  # this close to the limit, a call raises RuntimeError
LATENCY_US = 2000
MAX_COMPUTE_S = 120  # real time for which a board may run without waiting

# As in board/memory.ld.
MEMORY_BYTES = 16 << 20
STACK = slice(4 * KB, 64 * KB)
FLASH_AT = 1 << 20
UPLOAD_AT = 8 << 20
PAINT = b"\xa5"

# As in board/host.h.
FRAME = struct.Struct("<QIIII")
WAIT, WAKE, CONSOLE, DATAGRAM, PIN, OUT_OF_MEMORY, TRACEBACK, HALT = range(8)
FOREVER = 0xFFFFFFFF
NEVER = float("inf")


class Shared(ctypes.LittleEndianStructure):
    _fields_ = [
        (name, ctypes.c_uint32)
        for name in (
            *("free_bytes", "stack_bytes", "flash_bytes", "upload_bytes", "seed", "writes_until_cut"),
            *("used_bytes", "peak_bytes", "smallest_gap_bytes"),
        )
    ]


class Emulator:
    """One board. Its flash and its records outlast power cuts.

    Attributes:
        console: all that it has printed.
        pins: the level of each output that it has changed, by the pin's name.
        memory_errors: a description of each allocation that failed, whether or not the program caught the error.
        is_cut_off: set this to drop its datagrams to and from other boards.
        halted: why it stopped by itself, or None.
    """

    def __init__(self, network, address, image, free_bytes, stack_bytes, flash_bytes):
        self.address = address
        self.console = ""
        self.pins = {}
        self.memory_errors = []
        self.is_cut_off = False
        self.halted = None
        self.inbox = []  # (arrival in µs, frame without the time, data)
        self._network = network
        self._image = image
        self._process = None
        self._now_us = self._deadline_us = 0
        self._unread = b""
        self._file = tempfile.NamedTemporaryFile(prefix="quorate-board-")  # noqa: SIM115
        self._file.truncate(MEMORY_BYTES)
        self._memory = mmap.mmap(self._file.fileno(), MEMORY_BYTES)
        self._memory[FLASH_AT : FLASH_AT + flash_bytes] = b"\xff" * flash_bytes
        self._paint_stack()
        self.shared = Shared.from_buffer(self._memory)
        self.shared.free_bytes = free_bytes
        self.shared.stack_bytes = stack_bytes
        self.shared.flash_bytes = flash_bytes

    @property
    def is_on(self):
        return self._process is not None

    @property
    def stack_peak_bytes(self):
        """The high-water mark of the C stack, over all starts."""
        return len(self._memory[STACK].lstrip(PAINT))

    @property
    def due_us(self):
        """When the board next has something to do."""
        if not self.is_on:
            return NEVER
        return max(self._now_us, min([self._deadline_us, *(arrival_us for arrival_us, _, _ in self.inbox)]))

    def install(self, files):
        """Copy files, given by path, to a new board."""
        folders = {f"{folder}/": b"" for path in files for folder in PurePosixPath(path).parents[:-1]}
        upload = b"".join(
            struct.pack("<II", len(path), len(content)) + path.encode() + content
            for path, content in sorted({**folders, **files}.items())
        )
        self._memory[UPLOAD_AT : UPLOAD_AT + len(upload)] = upload
        self.shared.upload_bytes = len(upload)
        self.power_on()
        self.run(self._now_us)
        assert self.halted == "installed", self.console
        self.shared.upload_bytes = 0
        self._paint_stack()

    def power_on(self):
        self.shared.seed = self._network.random.getrandbits(32)
        self.halted = None
        self.inbox.clear()
        self._unread = b""
        self._process = subprocess.Popen(
            [
                *("qemu-system-arm", "-machine", "mps2-an385,memory-backend=psram", "-kernel", self._image),
                *("-object", f"memory-backend-file,id=psram,size={MEMORY_BYTES},share=on,mem-path={self._file.name}"),
                *("-accel", "tcg,tb-size=64", "-semihosting", "-nodefaults", "-display", "none"),
            ],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            bufsize=0,
        )
        self._read_frame()  # the firmware begins by asking for the time
        self._now_us = self._deadline_us = self._network.now_us

    def power_off(self):
        if self.is_on:
            self._process.kill()
            self._process.communicate()
            self._process = None
            self.pins.clear()

    def cut_power_in_write(self, number):
        """Have the power fail halfway through the nth next erase or program of the flash."""
        self.shared.writes_until_cut = number

    def type(self, text):
        self.inbox.append((self._network.now_us, (CONSOLE, 0, 0), text.encode()))

    def run(self, now_us):
        """Wake the board with what has arrived, and let it run until it waits again."""
        frames = [FRAME.pack(now_us, *head, len(data)) + data for at_us, head, data in self.inbox if at_us <= now_us]
        self.inbox = [item for item in self.inbox if item[0] > now_us]
        self._process.stdin.write(b"".join([*frames, FRAME.pack(now_us, WAKE, 0, 0, 0)]))
        while True:
            self._now_us, kind, value, ports, data = self._read_frame()
            if kind == WAIT:
                self._deadline_us = NEVER if value == FOREVER else self._now_us + 1000 * value
                return
            if kind == HALT:
                self.halted = data.decode()
                self.power_off()
                return
            if kind == DATAGRAM:
                self._network.send(self._now_us, self.address, value.to_bytes(4, "little"), ports, data)
            elif kind == CONSOLE:
                self.console += data.decode(errors="replace").replace("\r", "")
            elif kind == PIN:
                self.pins[data.decode()] = value
            elif kind == OUT_OF_MEMORY:
                used = f"{self.shared.used_bytes} of {self.shared.free_bytes} bytes in use"
                self.memory_errors.append(f"at {self._now_us / 1e6:.1f} s, no block of {value} bytes with {used}")
            elif kind == TRACEBACK and data.startswith(b"MemoryError") and self.memory_errors:
                self.memory_errors[-1] += "\n  " + data.decode().removeprefix("MemoryError ")
            elif kind == TRACEBACK and self.stack_peak_bytes > self.shared.stack_bytes - STACK_MARGIN_BYTES:
                self.console += f"[{data.decode()}]\n"

    def close(self):
        self.power_off()
        self._file.close()

    def _paint_stack(self):
        self._memory[STACK] = PAINT * (STACK.stop - STACK.start)

    def _read_frame(self):
        *head, length = FRAME.unpack(self._read(FRAME.size))
        return *head, self._read(length)

    def _read(self, length):
        deadline = None
        while len(self._unread) < length:
            if select.select([self._process.stdout], [], [], 1)[0]:
                data = os.read(self._process.stdout.fileno(), 1 << 16)
                assert data, f"the emulator has ended: {self._process.stderr.read().decode()}\n{self.console}"
                self._unread += data
            else:
                deadline = deadline or ScaledDeadline(MAX_COMPUTE_S)
                assert not deadline.expired, f"the board hangs:\n{self.console}"
        data, self._unread = self._unread[:length], self._unread[length:]
        return data


class Network:
    """The boards, their common clock and the datagrams between them. Use it as a context manager.

    Attributes:
        loss: the share of datagrams between boards that is lost.
        received: the datagrams that boards have sent to `HOST`, with their senders, by port.
    """

    HOST = bytes(4)

    def __init__(self, seed=0):
        self.random = random.Random(seed)
        self.now_us = 0
        self.loss = 0.0
        self.received = defaultdict(list)
        self._boards = {}

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for board in self._boards.values():
            board.close()

    def add(self, image, files, free_bytes, stack_bytes=PICO_W_STACK_BYTES, flash_bytes=PICO_W_FLASH_BYTES):
        """Return a new board, switched off, with files on its flash. Addresses count from 192.168.1.11."""
        address = bytes((192, 168, 1, 11 + len(self._boards)))
        board = self._boards[address] = Emulator(self, address, image, free_bytes, stack_bytes, flash_bytes)
        board.install(files)
        return board

    def send(self, now_us, sender, receiver, ports, data):
        if receiver == self.HOST:
            self.received[ports & 0xFFFF].append((sender, data))
        elif receiver in self._boards and self._boards[receiver].is_on and not self._is_lost(sender, receiver):
            head = DATAGRAM, int.from_bytes(sender, "little"), ports
            self._boards[receiver].inbox.append((now_us + LATENCY_US, head, data))

    def _is_lost(self, sender, receiver):
        if sender == self.HOST:
            return False
        return self._boards[sender].is_cut_off or self._boards[receiver].is_cut_off or self.random.random() < self.loss

    def run(self, seconds, until=lambda: False):
        """Let the boards run for some virtual time, or until a condition holds. Return whether it does."""
        end_us = self.now_us + round(seconds * 1e6)
        while not until():
            board = min(self._boards.values(), key=lambda board: board.due_us)
            due_us = max(self.now_us, board.due_us)
            self.now_us = min(due_us, end_us)
            if due_us > end_us:
                return False
            board.run(due_us)
        return True
