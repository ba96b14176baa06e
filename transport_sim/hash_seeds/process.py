"""Worker processes with other hash seeds, which replay the steps of state machines.

Starting a process takes as long as a short run, so each process serves several runs, and loads the machine while the
run is in progress.
"""

from __future__ import annotations

import atexit
import os
import sys
import threading
from typing import Any

from transport_sim.workers import NoAnswer, Worker

from .replay import Replayer, Request, Step

TIMEOUT_S = 60  # for the replay of one run
HASH_SEEDS = range(1, 9)  # a set of two strings has the same order under all these seeds in 1 of 128 cases

# A process that took SLOW_START_S of CPU time to start serves SLOW_START_FACTOR times as many runs.
SLOW_START_S = 0.4
SLOW_START_FACTOR = 10


class ReplayFailed(Exception):
    """The second process cannot start or load the machine, has died, or has timed out."""


class SecondProcess:
    """A worker process that replays commands under a given PYTHONHASHSEED.

    Its methods take a state machine pickled by `by_value.dumps`.
    """

    def __init__(self, hash_seed: int) -> None:
        self.hash_seed = hash_seed
        self.runs = 0
        self.start_s = 0.0  # CPU time spent on start-up and on loading the first machine
        self._machine = b""
        try:
            self._worker = Worker(Replayer(), quiet=True, hash_seed=hash_seed, import_main=False)
        except Exception as error:  # there may be no interpreter to start, or a test may have patched `subprocess`
            raise ReplayFailed(f"cannot start a second process: {error}") from error

    def prepare(self, machine: bytes) -> None:
        """Start loading a machine in the background."""
        if machine != self._machine:
            self._machine = machine
            self._worker.submit(("load", (sys.path, machine)))

    def digests(self, machine: bytes, steps: list[Step], probes: list[int]) -> list[bytes]:
        """Replay a run in the worker, and return a digest of each result and snapshot (see `replay.outputs`)."""
        self.runs += 1
        return list(self._call(machine, ("digests", (steps, frozenset(probes)))))

    def output(self, machine: bytes, steps: list[Step], probes: list[int], index: int) -> bytes:
        """Replay a run in the worker, and return one result or snapshot in full (see `replay.outputs`)."""
        return bytes(self._call(machine, ("output", (steps, frozenset(probes), index))))

    def close(self) -> None:
        """Kill the process."""
        self._worker.kill()

    def _call(self, machine: bytes, request: Request) -> Any:
        self.prepare(machine)
        self._worker.submit(request, TIMEOUT_S)
        answer = self._worker.result()
        if isinstance(answer, NoAnswer):
            raise ReplayFailed(f"the replay in a second process failed: {answer.why}")
        value, problem, self.start_s = answer
        if problem:
            raise ReplayFailed(problem)
        return value


class Rotation(threading.local):
    """Provides each thread's replay process, rotating through the hash seeds.

    For each machine, the first process serves one run, the second two, and so on. So even a few runs cover several hash
    seeds, and many runs start few processes.
    """

    def __init__(self) -> None:
        self.process: SecondProcess | None = None
        self._owner = 0  # our pid; a fork needs a second process of its own
        self._started = 0
        self._machine = ""
        self._quota = 0  # runs that the current process should serve

    def current(self, machine: str) -> SecondProcess:
        """Return the process for the next run of the machine with this name."""
        if self._owner != os.getpid():
            self.process, self._owner = None, os.getpid()
        if machine != self._machine:
            self._machine, self._quota = machine, 0 if self.process is None else 1
            if self.process is not None:
                self.process.runs = 0
        process = self.process
        if process and process.runs < self._quota * (1 if process.start_s < SLOW_START_S else SLOW_START_FACTOR):
            return process
        self.close()
        others = [seed for seed in HASH_SEEDS if str(seed) != os.environ.get("PYTHONHASHSEED")]
        self.process = process = SecondProcess(others[self._started % len(others)])
        self._started += 1
        self._quota += 1
        return process

    def close(self) -> None:
        """Kill the current process; the next run gets a new one."""
        process, self.process = self.process, None
        if process is not None and self._owner == os.getpid():
            process.close()


PROCESSES = Rotation()
atexit.register(PROCESSES.close)
