"""Local boards: MicroPython processes that run `micro/main.py` and are driven through their prompts."""

from __future__ import annotations

import ast
import asyncio
import json
import os
import shutil
import socket
import subprocess
from pathlib import Path
from typing import Any

from quorate import layout
from quorate.raft.errors import PortableError
from quorate.transport_zmq.security.mesh import BOARD_FILE, Mesh, NewMember
from quorate.transport_zmq.sockets.address import BOARD

LOCALHOST = "127.0.0.1"
ANSWERS_WITHIN_S = 30.0
REFUSED = "Refused: "  # see `micro.board.Refused`

FETCHED = Path(layout.HOME) / ".micropython"  # where `tests/micropython/fetch` installs it
OLDEST = (1, 25)
ASK_VERSION = "import sys; print(sys.implementation.name, *sys.implementation.version[:2])"
PROBE_TIMEOUT_S = 20.0


class Refused(Exception):
    """The board refused the request; nothing was changed."""


class NoResult(Exception):
    """A request's outcome is unknown: the board reported an unknown outcome, or exited before answering."""


class BoardProcess:
    """A board, run as a MicroPython process on this host. Its files persist across restarts.

    Args:
        folder: the board's directory, which contains `board.json`.
        interpreter: the path of MicroPython.

    Attributes:
        pid: None while the board is down.
    """

    def __init__(self, id: str, folder: Path, interpreter: str) -> None:
        self.id = id
        self.pid: int | None = None
        self._folder = folder
        self._interpreter = interpreter
        self._process: asyncio.subprocess.Process | None = None
        self._request_lock = asyncio.Lock()  # the prompt handles one request at a time

    async def start(self) -> None:
        """Start the process in its own session, so that it gets no signals from this terminal."""
        with open(self._folder / "log", "ab") as log:
            self._process = await asyncio.create_subprocess_exec(
                *(self._interpreter, "-m", "micro.main", BOARD_FILE),
                cwd=self._folder,
                env={**os.environ, "MICROPYPATH": f".frozen:{layout.HOME}"},
                stdin=asyncio.subprocess.PIPE,
                stdout=asyncio.subprocess.PIPE,
                stderr=log,
                start_new_session=True,
            )
        self.pid = self._process.pid

    async def ask(self, question: str) -> Any:
        """Have the board evaluate an expression, and return the value.

        Raises:
            Refused, NoResult: the board returned no value.
        """
        async with self._request_lock:
            process = self._process
            if self.pid is None or process is None or process.stdin is None or process.stdout is None:
                raise Refused(f"{self.id} is down")
            process.stdin.write(f"{question}\n".encode())
            try:
                answer = (await asyncio.wait_for(process.stdout.readline(), ANSWERS_WITHIN_S)).decode().strip()
            except TimeoutError:
                await self.kill()  # a late answer would be mistaken for the next one
                raise NoResult(f"{self.id} has not answered within {ANSWERS_WITHIN_S:g} s") from None
            if not answer and self._process is process:
                self.pid = None  # the process exited
        try:
            return ast.literal_eval(answer)
        except ValueError, SyntaxError:
            if answer.startswith(REFUSED):
                raise Refused(answer.removeprefix(REFUSED)) from None
            raise NoResult(answer or f"{self.id} exited before it answered") from None

    async def kill(self) -> None:
        """Send SIGKILL if the process is running, and wait for it to exit."""
        self.pid = None
        if self._process is not None and self._process.returncode is None:
            self._process.kill()
            await self._process.wait()


def mesh(ids: str, folder: Path, interpreter: str, **settings: object) -> list[BoardProcess]:
    """Return a cluster of boards on free ports, not yet started; the settings go into each board's `board.json`."""
    links = [f"{BOARD}{LOCALHOST}:{port}" for port in _free_ports(len(ids))]
    Mesh(folder).add({id: NewMember(link, link) for id, link in zip(ids, links, strict=True)})
    for id in ids:
        file = folder / id / BOARD_FILE
        file.write_text(json.dumps(json.loads(file.read_text(encoding="utf-8")) | settings), encoding="utf-8")
    return [BoardProcess(id, folder / id, interpreter) for id in ids]


def _free_ports(count: int) -> list[int]:
    held = [socket.socket(socket.AF_INET, socket.SOCK_DGRAM) for _ in range(count)]
    for each in held:
        each.bind((LOCALHOST, 0))
    ports = [each.getsockname()[1] for each in held]
    for each in held:
        each.close()
    return ports


# Finds a MicroPython interpreter for the board demo.


class NoMicroPython(PortableError):
    """No suitable MicroPython interpreter was found; the message says how to install one."""


def find(given: str | None = None, fetched: Path = FETCHED) -> str:
    """Return the absolute path of an interpreter.

    Args:
        given: the interpreter's path, or its name on PATH; None to search for one.
        fetched: the checkout's own copy, used if there is none on PATH.

    Raises:
        NoMicroPython: the interpreter is missing, or cannot run boards.
    """
    found = shutil.which(given or "micropython")
    if found is None and given is None:
        found = next((str(run) for run in sorted(fetched.glob("*/run"))), None)
    oldest = ".".join(map(str, OLDEST))
    if found is None:
        missing = "MicroPython was not found" if given is None else f"{given} is not an executable"
        raise NoMicroPython(
            f"{missing}; install version {oldest} or newer (on Debian 13: apt install micropython), "
            "or give its path with --micropython PATH"
        )
    version = _version(found)
    if version is None or version < OLDEST:
        is_what = "not MicroPython" if version is None else f"MicroPython {'.'.join(map(str, version))}"
        raise NoMicroPython(f"{found} is {is_what}; select version {oldest} or newer with --micropython PATH")
    return os.path.abspath(found)  # each board has its own working directory


def _version(program: str) -> tuple[int, ...] | None:
    try:
        ran = subprocess.run(
            [program, "-c", ASK_VERSION],
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            errors="replace",
            timeout=PROBE_TIMEOUT_S,
            check=False,
        )
    except OSError, subprocess.TimeoutExpired:
        return None
    name, *version = ran.stdout.split() or [""]
    return tuple(map(int, version)) if ran.returncode == 0 and name == "micropython" else None
