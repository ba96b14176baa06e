"""A board's entry point: runs the member that `board.json` describes.

A board starts it from its own `main.py`:

    import micro.main
    micro.main.run()

The LED is steady on the leader, blinks briefly on a follower, and blinks fast while there is no leader. The button
stores this board's id under the key `button`. The prompt offers `status()`, `await put("key", "value")`,
`await get("key")` and `await delete("key")`.
"""

import asyncio
import json
import os
import sys
import time

from raft import const
from raft.config import Config
from raft.errors import InvalidConfig, PortableError
from raft.membership import Configuration

from .board import Board
from .flash import MAX_ENTRY_BYTES, Flash, fitting
from .map import Map

TYPE_CHECKING = const(False)
if TYPE_CHECKING:
    from .transport import DatagramTransport

_WATCHDOG_MS = const(8000)  # the board resets unless the watchdog is fed within this time


class Clock:
    """A millisecond clock that counts from startup and, unlike the board's tick counter, never wraps around."""

    def __init__(self) -> None:
        self._last: int = time.ticks_ms()  # type: ignore[attr-defined]  # MicroPython only
        self._now = 0

    def now_ms(self) -> int:
        read: int = time.ticks_ms()  # type: ignore[attr-defined]
        self._now += int(time.ticks_diff(read, self._last))  # type: ignore[attr-defined]
        self._last = read
        return self._now


def make_board(settings, transport, now_ms, machine=None) -> Board:
    """Create the member that the settings describe, without starting it. The default state machine is a `Map`."""
    id = settings["id"]
    peers = settings["peers"]
    capacity_bytes = settings.get("capacity_bytes", 16384)
    is_witness = settings.get("witness", False)
    configured = fitting(capacity_bytes, is_witness, list(peers) + [id])
    configured.update(settings.get("config", {}))
    config = Config(**configured)
    if config.max_entry_bytes > MAX_ENTRY_BYTES:
        raise InvalidConfig("max_entry_bytes", config.max_entry_bytes, f"at most {MAX_ENTRY_BYTES}")
    initial_members = None
    if not settings.get("join"):
        members = tuple(sorted([peer for peer in peers if not peers[peer].get("join")] + [id]))
        witnesses = [peer for peer in members if (peers[peer].get("witness") if peer != id else is_witness)]
        initial_members = Configuration(members, witnesses=tuple(witnesses))

    def make_storage(tell) -> Flash:
        return Flash(settings.get("files", "data"), capacity_bytes, tell, id, is_witness)

    if machine is None and not is_witness:
        machine = Map(settings.get("map_bytes", 4096))
    return Board(id, initial_members, config, make_storage, transport, machine, now_ms, os.urandom)


def make_transport(settings, now_ms) -> "DatagramTransport":
    """Create the transport for the link in the settings."""
    arguments = settings["id"], settings["link"], settings["peers"], os.urandom, now_ms
    if settings["link"].startswith("espnow:"):
        from .espnow import EspNowTransport

        return EspNowTransport(*arguments)
    from .udp import UdpTransport

    return UdpTransport(*arguments)


async def console(names: "dict[str, object]") -> None:
    """Run a REPL: MicroPython's `aiorepl` if it is installed, otherwise a minimal one."""
    try:
        import aiorepl  # type: ignore[import-not-found]
    except ImportError:
        pass
    else:
        await aiorepl.task(names)
        return
    reader = asyncio.StreamReader(sys.stdin)  # type: ignore[arg-type]  # MicroPython only
    line = ""
    while True:
        # Reading a whole line would block the event loop until Enter is pressed.
        key: str = await reader.read(1)  # type: ignore[assignment]  # text, on MicroPython
        if not key:
            return
        if key != "\n":
            line += key
            continue
        try:
            answer = eval(line[6:] if line.startswith("await ") else line or "None", names)
            if hasattr(answer, "send"):
                answer = await answer
            print(repr(answer))
        except Exception as error:
            print(type(error).__name__ + ":", error)
        line = ""


async def serve(settings) -> None:
    """Run the member until it fails."""
    now_ms = Clock().now_ms
    transport = make_transport(settings, now_ms)
    board = make_board(settings, transport, now_ms)
    transport.open(board)
    tasks = [asyncio.create_task(board.run())]
    if settings.get("pins"):
        from . import pins

        tasks += pins.serve(board, settings["pins"])
    names = {"board": board, "status": board.status, "put": board.put, "get": board.get, "delete": board.delete}
    names.update({"add": board.add, "remove": board.remove, "transfer": board.transfer})
    tasks.append(asyncio.create_task(console(names)))
    watchdog = None
    if settings.get("watchdog"):
        import machine  # type: ignore[import-not-found]

        watchdog = machine.WDT(timeout=_WATCHDOG_MS)
    while not board.is_stopped:
        if watchdog is not None:
            watchdog.feed()
        await asyncio.sleep(1)
    for task in tasks:
        task.cancel()
    if board.failure is not None:
        raise board.failure


def run(file: str = "board.json") -> None:
    """Run the member that a settings file describes. Errors in the settings or the flash are printed as one line."""
    try:
        with open(file) as opened:
            settings = json.load(opened)
        asyncio.run(serve(settings))
    except KeyError as error:
        print(f"{file}: {error} is missing")
        sys.exit(1)
    except (OSError, ValueError, PortableError) as error:
        print(file + ":", error)
        sys.exit(1)


if __name__ == "__main__":
    run(sys.argv[1] if len(sys.argv) > 1 else "board.json")
