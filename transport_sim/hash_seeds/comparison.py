"""Compares a machine across processes that differ only in their hash seeds.

A run is first compared with one other process. If the two differ, fresh processes are started to find out why. If the
fresh processes differ from each other, the hash seed is the cause. If they all agree, the machine depends on state that
only this process has, such as a name that a test has patched.
"""

from __future__ import annotations

import atexit
import os
import sys
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass
from itertools import zip_longest
from typing import Any

from quorate.transport_sim.workers import NoAnswer, Worker

from .replay import Journal, Replayer, Request, Step, origins

TIMEOUT_S = 60  # for the replay of one run
HASH_SEEDS = range(1, 9)  # a set of two strings has the same order under all these seeds in 1 of 128 cases

SLOW_START_FACTOR = 10  # a process that was slow to start serves this many times as many runs


@dataclass(frozen=True)
class Difference:
    """The first step after which a state machine's output differs between two hash seeds.

    Attributes:
        step: the number of the step in the journal.
        is_state: True if the snapshots differ, False if the command results differ.
        outputs: the two results or snapshots, or the text of an exception.
    """

    step: int
    is_state: bool
    hash_seeds: tuple[int, int]
    outputs: tuple[bytes, bytes]


class Comparison:
    """Compares a state machine's outputs under different hash seeds.

    `makes` create the releases of the machine. `problem` says why it cannot be compared, or is empty.
    """

    def __init__(self, makes: Sequence[Callable[[], Any]]) -> None:
        from .by_value import dumps  # only runs with a user's machine need cloudpickle

        self.problem = ""
        self._name = f"{getattr(makes[-1], '__module__', '')}.{getattr(makes[-1], '__qualname__', '')}"
        self._machine = b""
        try:
            self._machine = dumps(tuple(makes))
        except Exception as error:  # pickling a user's objects can raise anything
            self.problem = (
                f"the machine cannot be sent to a second process ({type(error).__name__}: {error}); define it in "
                "an importable module, or pass second_process=False"
            )
            return
        self.problem = _skipped.get(self._machine, "")
        if not self.problem:
            with self._recording_problems():
                PROCESSES.current(self._name).prepare(self._machine)

    def difference(self, journal: Journal, states: Mapping[int, bytes]) -> Difference | None:
        """Replay a run, and return the first difference between two hash seeds, or None.

        Args:
            journal: the steps of the run.
            states: digests of the snapshots taken during the run, by the machine's position.
        """
        if self.problem:
            return None
        with self._recording_problems():
            probes = journal.probes(states)
            expected = journal.digests(probes)
            process = PROCESSES.current(self._name)
            if process.digests(self._machine, journal.steps, list(probes)) != expected:
                PROCESSES.close()  # its environment may be out of date
                with closing(SecondProcess(process.hash_seed)) as fresh:
                    return self._explained(fresh, expected, journal, list(probes))
        return None

    def _explained(
        self, one: SecondProcess, expected: list[bytes], journal: Journal, probes: list[int]
    ) -> Difference | None:
        """Find a hash seed whose outputs differ from process `one`'s; return None if `one`'s are as expected."""
        found = one.digests(self._machine, journal.steps, probes)
        if found == expected:
            return None
        for hash_seed in HASH_SEEDS:
            with closing(SecondProcess(hash_seed)) as other:
                theirs = other.digests(self._machine, journal.steps, probes)
                if theirs != found:
                    return self._first(one, other, journal, probes, _first_mismatch(found, theirs))
        self.problem = _skipped[self._machine] = (
            "the machine behaves differently in a second process under every hash seed, so it depends on state that "
            "only this process has, such as a name that a test has patched; pass second_process=False"
        )
        return None

    def _first(
        self, one: SecondProcess, other: SecondProcess, journal: Journal, probes: list[int], mismatch: int
    ) -> Difference:
        """Find the first step after which two processes differ, given the index of the first differing output."""
        step, is_state = origins(journal.steps, probes)[mismatch]
        steps = journal.steps[: step + 1]
        if is_state:
            before = max([probe for probe in probes if probe < step], default=-1)
            probes = list(range(before + 1, step + 1))
            mismatch = _first_mismatch(*[process.digests(self._machine, steps, probes) for process in (one, other)])
            step, is_state = origins(steps, probes)[mismatch]
        outputs = [process.output(self._machine, steps, probes, mismatch) for process in (one, other)]
        return Difference(step, is_state, (one.hash_seed, other.hash_seed), (outputs[0], outputs[1]))

    @contextmanager
    def _recording_problems(self) -> Iterator[None]:
        try:
            yield
        except ReplayFailed as failure:
            self.problem = str(failure)
            PROCESSES.close()
        except BaseException:  # such as an interrupt: the process may be left in the middle of a message
            PROCESSES.close()
            raise


def _first_mismatch(one: Sequence[bytes], other: Sequence[bytes]) -> int:
    """Return the index of the first differing digest, or the last index if the difference did not recur."""
    pairs = enumerate(zip_longest(one, other))
    return next((number for number, (mine, theirs) in pairs if mine != theirs), len(one) - 1)


_skipped: dict[bytes, str] = {}  # machines that are no longer compared, with the reason


# Worker processes with other hash seeds, which replay the steps of state machines.
#
# Starting a process takes as long as a short run, so each process serves several runs, and loads the machine while the
# run is in progress.


class ReplayFailed(Exception):
    """The second process cannot start or load the machine, has died, or has timed out."""


class SecondProcess:
    """A worker process that replays commands under a given PYTHONHASHSEED.

    Its methods take a state machine pickled by `by_value.dumps`.
    """

    def __init__(self, hash_seed: int) -> None:
        self.hash_seed = hash_seed
        self.runs = 0
        self.started_slowly = False
        self._machine = b""
        self._is_loading = False
        try:
            self._worker = Worker(Replayer(), quiet=True, hash_seed=hash_seed, import_main=False)
        except Exception as error:  # there may be no interpreter to start, or a test may have patched `subprocess`
            raise ReplayFailed(f"cannot start a second process: {error}") from error

    def prepare(self, machine: bytes) -> None:
        """Start loading a machine in the background."""
        if machine != self._machine:
            self._machine = machine
            self._worker.submit(("load", (sys.path, machine)), TIMEOUT_S)
            self._is_loading = True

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
        if self._is_loading:  # if that hangs, sending a request that exceeds the pipe's buffer would hang too
            self._result()
        self._worker.submit(request, TIMEOUT_S)
        return self._result()

    def _result(self) -> Any:
        self._is_loading = False
        answer = self._worker.result()
        if isinstance(answer, NoAnswer):
            raise ReplayFailed(f"the replay in a second process failed: {answer.why}")
        value, problem, self.started_slowly = answer
        if problem:
            raise ReplayFailed(problem)
        return value


class Rotation(threading.local):
    """Provides each thread's replay process, rotating through the hash seeds.

    For each machine, the first process serves one run, the second two, and so on. So even a few runs cover several hash
    seeds, and many runs start few processes.

    Attributes:
        is_paused: keep to one hash seed, so that a run's verdict does not depend on the runs before it.
    """

    def __init__(self) -> None:
        self.process: SecondProcess | None = None
        self.is_paused = False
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
        if process and process.runs < self._quota * (SLOW_START_FACTOR if process.started_slowly else 1):
            return process
        self.close()
        others = [seed for seed in HASH_SEEDS if str(seed) != os.environ.get("PYTHONHASHSEED")]
        self.process = process = SecondProcess(others[self._started % len(others)])
        if not self.is_paused:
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
