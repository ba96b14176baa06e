"""The steps and checks of `quorate demo --processes`."""

from __future__ import annotations

import shutil
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import gevent
from gevent.pool import Pool
from rich.console import Console

from quorate.client.client import Client
from quorate.daemon.local_daemons import DaemonProcess, signals_as_exceptions, three
from quorate.raft.errors import RaftError
from quorate.system.detached import KILL_COMMAND, KILL_NAME, TERMINATE_NAME

from .report import Report

WRITES = 200  # before the crash, and again after the killed member has restarted
READERS = 32  # concurrent reads at the end
TIMEOUT_S = 30.0  # a step that takes longer has failed
STATUS_S = 1.0


@signals_as_exceptions()
def run(console: Console, *, pace_s: float = 1.2) -> dict[str, Any]:
    """Demonstrate three daemons: elect a leader, write, SIGKILL the leader, restart it, and shut down cleanly.

    Args:
        pace_s: seconds to pause between the steps, so that the viewer can follow; 0 or more.

    Returns:
        The results as a JSON object; "passed" says whether all checks succeeded. Failures are shown, not raised.
    """
    folder = Path(tempfile.mkdtemp(prefix="quorate-demo-"))
    daemons = three(folder)
    client = Client([daemon.client_address for daemon in daemons])
    report = Report(console)
    play = _Play(report, daemons, client, pace_s)
    try:
        play.play()
    except RaftError as error:
        report.check(False, f"failed: {error}")
    finally:
        play.writer.kill()
        client.close()
        for daemon in daemons:
            daemon.kill()
        if report.passed:
            shutil.rmtree(folder, ignore_errors=True)
    report.end(folder)
    return {"passed": report.passed, **play.found, "checks": report.checks}


class _Play:
    """Runs the steps of the daemon demo. `found` collects results for `run`; `writer` is the writing greenlet."""

    def __init__(self, report: Report, daemons: list[DaemonProcess], client: Client, pace_s: float) -> None:
        self.found: dict[str, Any] = {}
        self.writer: gevent.Greenlet[[], None] = gevent.Greenlet()
        self._report = report
        self._console = report.console
        self._daemons = daemons
        self._client = client
        self._pace_s = pace_s
        self._acknowledged: dict[str, str] = {}
        self._longest_gap_s = 0.0

    def play(self) -> None:
        for daemon in self._daemons:
            daemon.start()
        self._report.step("Three daemons start", "Each is a process with its own ports and data directory:")
        for daemon in self._daemons:
            self._console.print(
                f"  process {daemon.pid}: quorate {' '.join(daemon.arguments)}", style="dim", soft_wrap=True
            )
        self._console.print("  Watch them live; each page shows all three:")
        for daemon in self._daemons:
            self._console.print(f"    http://{daemon.http_address}/", soft_wrap=True)
        with self._console.status("The daemons start and elect a leader ..."):
            first = self._wait(self._leader)
        if first is None:
            self._report.check(False, f"a leader is elected within {TIMEOUT_S:g} s")
            return
        term = self._term(first)
        self._report.check(True, f"{first.id} is elected, in term {term}")
        self._table()
        self._pause()

        began = time.monotonic()
        self.writer = gevent.spawn(self._keep_writing)
        self._write(WRITES, "Writing")
        rate = len(self._acknowledged) / (time.monotonic() - began)
        self._report.step(f"A client writes {len(self._acknowledged)} values, one after the other",
                   "Each is acknowledged once two of the three daemons have synced it to disk.")  # fmt: skip
        self._report.check(True, f"{len(self._acknowledged)} writes were acknowledged, {rate:,.0f} per second")
        self._pause()

        self._kill(first, term)
        self._restart_member(first)
        self._read_back()
        self._end_all()

    # The steps

    def _kill(self, first: DaemonProcess, term: int) -> None:
        self._report.step(
            f"{KILL_NAME} for the leader, {first.id}",
            f"{KILL_COMMAND} {first.pid}, while the client continues to write.",
        )
        self._longest_gap_s = 0.0
        killed = time.monotonic()
        first.kill()
        before = len(self._acknowledged)
        with self._console.status("The others notice that the leader is gone ..."):
            second = self._wait(lambda: self._leader(later_than=term))
            self._wait(lambda: len(self._acknowledged) > before + 1 or self.writer.dead)
        if second is None:
            self._report.check(False, f"another member leads within {TIMEOUT_S:g} s")
            return
        took_s = time.monotonic() - killed
        self.found["failover_ms"] = round(self._longest_gap_s * 1000)
        self._report.check(second is not first, f"{second.id} leads, in term {self._term(second)}")
        self._report.check(
            len(self._acknowledged) > before + 1,
            f"writes continue after a pause of {self._longest_gap_s:.2f} s, and the client saw no error",
        )
        self._console.print(f"  (this took {took_s:.2f} s)", style="dim")
        self._table()
        self._pause()

    def _restart_member(self, first: DaemonProcess) -> None:
        first.start()
        self._report.step(f"{first.id} returns", "It restarts from its data directory and catches up.")
        self._write(WRITES, "Writing")
        self.writer.kill()
        with self._console.status(f"{first.id} catches up ..."):
            caught_up = self._wait(self._have_converged)
        self._report.check(bool(caught_up), f"{first.id} has caught up, and all three have applied the same entries")
        self._table()
        self._pause()

    def _read_back(self) -> None:
        wanted = self._acknowledged
        self._report.step("The client reads everything back", "Each read is linearizable: a majority confirms it.")
        read = Pool(READERS).map(lambda key: self._client.get(key, timeout=TIMEOUT_S), wanted)
        lost = [key for key, value in zip(wanted, read, strict=True) if value != wanted[key].encode()]
        self.found |= {"acknowledged": len(wanted), "lost": len(lost)}
        what = f"all {len(wanted)} acknowledged writes are present" if not lost else f"lost: {', '.join(lost)}"
        self._report.check(not lost, what)
        self._pause()

    def _end_all(self) -> None:
        self._report.step(
            "Clean shutdown", f"On {TERMINATE_NAME} the leader hands over; all three sync and exit with code 0."
        )
        codes = {daemon.id: daemon.stop(TIMEOUT_S) for daemon in self._daemons}
        shown = ", ".join(f"{id}: {code}" for id, code in codes.items())
        self._report.check(set(codes.values()) == {0}, f"exit codes {shown}")

    # Helpers

    def _pause(self) -> None:
        gevent.sleep(self._pace_s)

    def _keep_writing(self) -> None:
        """Write one value after another, until the greenlet is killed."""
        last = time.monotonic()
        while True:
            key = f"key {len(self._acknowledged):05}"
            try:
                self._client.put(key, f"value of {key}", timeout=TIMEOUT_S)
            except RaftError as error:
                self._report.check(False, f"the write of {key!r} failed: {error}")
                return
            now = time.monotonic()
            self._longest_gap_s = max(self._longest_gap_s, now - last)
            last = now
            self._acknowledged[key] = f"value of {key}"

    def _write(self, count: int, what: str) -> None:
        """Wait until the given number of additional writes are acknowledged."""
        wanted = len(self._acknowledged) + count
        with self._console.status(f"{what} ..."):
            self._wait(lambda: len(self._acknowledged) >= wanted or self.writer.dead)

    def _wait(self, condition: Callable[[], Any]) -> Any:
        """Wait until a condition is true or the timeout expires; return the condition's last result."""
        deadline = time.monotonic() + TIMEOUT_S
        while not (result := condition()) and time.monotonic() < deadline:
            gevent.sleep(0.02)
        return result

    def _nodes(self) -> dict[str, dict[str, Any] | None]:
        """Return each member's status; None for a member that does not answer."""
        found: dict[str, dict[str, Any] | None] = {daemon.id: None for daemon in self._daemons}
        for answer in self._client.status(timeout=STATUS_S):
            if answer.node is not None:
                found[answer.node["id"]] = answer.node
        return found

    def _leader(self, later_than: int = 0) -> DaemonProcess | None:
        """Return the leader, if its term is higher than the given term."""
        terms = {id: node["term"] for id, node in self._nodes().items() if node and node["role"] == "leader"}
        led = [(term, id) for id, term in terms.items() if term > later_than]
        return next((daemon for daemon in self._daemons if led and daemon.id == max(led)[1]), None)

    def _term(self, daemon: DaemonProcess) -> int:
        node = self._nodes()[daemon.id]
        return 0 if node is None else int(node["term"])

    def _have_converged(self) -> bool:
        nodes = self._nodes().values()
        return None not in nodes and len({node["applied_index"] for node in nodes if node}) == 1

    def _table(self) -> None:
        processes = {daemon.id: daemon.pid if daemon.runs else None for daemon in self._daemons}
        self._report.table(processes, self._nodes())
