"""`quorate demo --boards`: five MicroPython processes accept writes while two of them are killed."""

from __future__ import annotations

import asyncio
import shutil
import signal
import tempfile
import time
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any, TypeVar

from rich.console import Console

from quorate.system import signals

from .board_process import BoardProcess, NoResult, Refused, mesh
from .report import Report

IDS = "abcde"
MAP_BYTES = 64 * 1024  # enough for every write in the demo
WRITES = 60  # per phase: before the kill, while two boards are down, and after they restart
REST_S = 0.05  # pause between writes to the same board
POLL_S = 0.05
TIMEOUT_S = 30.0  # a step that takes longer has failed
BY_SIGNAL = 128  # shells report a signal as 128 plus its number

T = TypeVar("T")


def run(console: Console, interpreter: str, *, pace_s: float = 1.2) -> dict[str, Any]:
    """Demonstrate five boards: elect a leader, write, SIGKILL the leader and a follower, and restart both.

    Args:
        interpreter: the path of MicroPython, see `micropython.find`.
        pace_s: seconds to pause between the steps, so that the viewer can follow; 0 or more.

    Returns:
        The results as a JSON object; "passed" says whether all checks succeeded. Failures are shown, not raised.
    """
    report = Report(console)
    folder = Path(tempfile.mkdtemp(prefix="quorate-boards-"))
    try:
        found = asyncio.run(_until_signal(_run(report, folder, interpreter, pace_s)))
    finally:
        if report.passed:
            shutil.rmtree(folder, ignore_errors=True)
    report.end(folder)
    return {"passed": report.passed, **found, "checks": report.checks}


async def _until_signal(play: Coroutine[Any, Any, dict[str, Any]]) -> dict[str, Any]:
    """Run the demo, cancelling it on SIGTERM or SIGHUP so that the boards are not left running."""
    task = asyncio.create_task(play)
    received: list[signal.Signals] = []

    def end(number: signal.Signals) -> None:
        received.append(number)
        task.cancel()

    for number in (signal.SIGTERM, *signals.HANGUP):
        asyncio.get_running_loop().add_signal_handler(number, end, number)
    try:
        return await task
    except asyncio.CancelledError:
        if received:
            raise SystemExit(BY_SIGNAL + received[0]) from None
        raise


async def _run(report: Report, folder: Path, interpreter: str, pace_s: float) -> dict[str, Any]:
    boards = mesh(IDS, folder, interpreter, map_bytes=MAP_BYTES)
    play = _Play(report, boards, pace_s)
    try:
        await play.play()
    except _Failed as failure:
        report.check(False, str(failure))
    finally:
        for writer in play.writers:
            writer.cancel()
        for board in boards:
            await board.kill()
    return play.found


class _Failed(Exception):
    """A demo step timed out; the message names the check that failed."""


class _Play:
    """Runs the steps of the board demo. `found` collects results for `run`; `writers` are the writing tasks."""

    def __init__(self, report: Report, boards: list[BoardProcess], pace_s: float) -> None:
        self.found: dict[str, Any] = {}
        self.writers: list[asyncio.Task[None]] = []
        self._report = report
        self._console = report.console
        self._boards = boards
        self._pace_s = pace_s
        self._is_writing = True
        self._acknowledged: dict[str, str] = {}
        self._unknown: dict[str, str] = {}
        self._last = 0.0  # time of the last acknowledged write
        self._longest_gap_s = 0.0

    async def play(self) -> None:
        self._report.step("Five boards start", "Each is a MicroPython process that runs the same code as a real board:")
        for board in self._boards:
            await board.start()
            self._console.print(f"  {board.id}: process {board.pid}", style="dim")
        leader = await self._wait("The boards start and elect a leader", self._leader, "a leader is elected")
        self._report.check(True, f"{leader.id} is elected")
        await self._table()
        await self._pause()

        self.writers = [asyncio.create_task(self._keep_writing(board)) for board in self._boards]
        await self._write()
        self._report.step("All five take writes", "Followers forward them to the leader.")
        self._report.check(True, f"{len(self._acknowledged)} writes were acknowledged: a majority has them in flash")
        await self._pause()

        victims = [leader, next(board for board in self._boards if board is not leader)]
        await self._kill(victims)
        await self._restart_victims(victims)
        await self._read_back()

    # The steps

    async def _kill(self, victims: list[BoardProcess]) -> None:
        first, second = victims
        self._report.step(
            f"SIGKILL for the leader, {first.id}, and for {second.id}",
            f"kill -9 {first.pid} {second.pid}, while all take writes. Three of five are still a majority.",
        )
        self._longest_gap_s = 0.0
        for victim in victims:
            await victim.kill()
        leader = await self._wait("The others elect a leader", self._leader, "another board leads")
        await self._write()
        self.found["failover_ms"] = round(self._longest_gap_s * 1000)
        self._report.check(leader not in victims, f"{leader.id} leads")
        self._report.check(True, f"writes continue after a pause of {self._longest_gap_s:.2f} s")
        await self._table()
        await self._pause()

    async def _restart_victims(self, victims: list[BoardProcess]) -> None:
        names = " and ".join(victim.id for victim in victims)
        self._report.step(f"{names} return", "They restart from flash and catch up.")
        for victim in victims:
            await victim.start()
        await self._write()
        self._is_writing = False
        await asyncio.gather(*self.writers)
        await self._wait("They catch up", self._have_converged, "all five have applied the same entries")
        self._report.check(True, "all five have applied the same entries")
        await self._table()
        await self._pause()

    async def _read_back(self) -> None:
        self._report.step("Everything is read back", "Each read is linearizable: a majority confirms it.")
        wanted = self._acknowledged | self._unknown
        read = await self._read(list(wanted))
        lost = [key for key, value in self._acknowledged.items() if read[key] != value]
        took_effect = [key for key, value in self._unknown.items() if read[key] == value]
        count = len(self._acknowledged)
        self.found |= {"acknowledged": count, "lost": len(lost), "unknown": len(self._unknown)}
        self._report.check(
            not lost, f"all {count} acknowledged writes are present" if not lost else f"lost: {', '.join(lost)}"
        )
        if self._unknown:
            self._console.print(
                f"  The outcome of {len(self._unknown)} more was unknown, because a board was killed before it "
                f"answered or the leader changed: {len(took_effect)} of them took effect.",
            )

    # Helpers

    async def _pause(self) -> None:
        await asyncio.sleep(self._pace_s)

    async def _keep_writing(self, board: BoardProcess) -> None:
        number = 0
        while self._is_writing:
            key = f"{board.id}{number}"
            value = f"value {number} of {board.id}"
            try:
                await board.ask(f"put({key!r}, {value!r})")
            except Refused:
                pass  # no effect, so retry the same key
            except NoResult:
                self._unknown[key] = value
                number += 1
            else:
                self._acknowledged[key] = value
                number += 1
                now = time.monotonic()
                self._longest_gap_s = max(self._longest_gap_s, now - (self._last or now))
                self._last = now
            await asyncio.sleep(REST_S)

    async def _write(self) -> None:
        wanted = len(self._acknowledged) + WRITES

        async def are_written() -> bool:
            return len(self._acknowledged) >= wanted

        await self._wait("Writing", are_written, f"{WRITES} more writes are acknowledged")

    async def _read(self, keys: list[str]) -> dict[str, str | None]:
        """Read values from all boards concurrently."""
        found: dict[str, str | None] = {}

        async def read_some(board: BoardProcess, first: int) -> None:
            for key in keys[first :: len(self._boards)]:
                found[key] = await board.ask(f"get({key!r})")

        with self._console.status("Reading ..."):
            try:
                await asyncio.gather(*(read_some(board, first) for first, board in enumerate(self._boards)))
            except (Refused, NoResult) as error:
                raise _Failed(f"every value can be read: {error}") from error
        return found

    async def _wait(self, what: str, condition: Callable[[], Coroutine[Any, Any, T | None]], claim: str) -> T:
        """Wait until a condition is true, and return its result.

        Raises:
            _Failed: on timeout.
        """
        deadline = time.monotonic() + TIMEOUT_S
        with self._console.status(f"{what} ..."):
            while not (result := await condition()):
                if time.monotonic() > deadline:
                    raise _Failed(f"{claim} within {TIMEOUT_S:g} s")
                await asyncio.sleep(POLL_S)
        return result

    async def _nodes(self) -> dict[str, dict[str, Any] | None]:
        """Return each board's status; None for a board that is down."""

        async def status(board: BoardProcess) -> dict[str, Any] | None:
            try:
                answer: dict[str, Any] = await board.ask("status()")
            except Refused, NoResult:
                return None
            return answer

        return dict(zip(IDS, await asyncio.gather(*map(status, self._boards)), strict=True))

    async def _leader(self) -> BoardProcess | None:
        """Return the leader with the highest term."""
        leading = [
            (node["term"], id) for id, node in (await self._nodes()).items() if node and node["role"] == "leader"
        ]
        return self._boards[IDS.index(max(leading)[1])] if leading else None

    async def _have_converged(self) -> bool:
        nodes = (await self._nodes()).values()
        return None not in nodes and len({node["applied_index"] for node in nodes if node}) == 1

    async def _table(self) -> None:
        self._report.table({board.id: board.pid for board in self._boards}, await self._nodes())
