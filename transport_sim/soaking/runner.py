"""Runs many seeds in parallel; the results are combined in seed order."""

from __future__ import annotations

import gc
import hashlib
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass, field
from pathlib import Path

from quorate.raft.errors import InvalidConfig, PortableError
from quorate.system.paths import exists, is_file
from quorate.transport_sim.checks.cost import Meter
from quorate.transport_sim.histories.files import write_history
from quorate.transport_sim.histories.operation import Operation
from quorate.transport_sim.result import COUNTED, Counters, Result, Violation
from quorate.transport_sim.simulation import Simulation
from quorate.transport_sim.traces.recording import Line, UnwritableTrace, check_writable, trace_file
from quorate.transport_sim.workers import NoAnswer, Workers
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.failures import as_violation, without_user


class UnwritableHistory(PortableError):
    """A history cannot be written to `path`; `problem` is the system's error message."""

    def __init__(self, path: Path, problem: str) -> None:
        super().__init__(f"{path}: cannot be written: {problem}; name another file, or free space")
        self.path = path
        self.problem = problem


@dataclass(frozen=True)
class Plan:
    """The common settings of a series of runs; see `Simulation`. `profile` measures the cost of the checks."""

    nodes: int
    faults: tuple[str, ...]
    seconds: float
    climate: str | None = None
    profile: bool = False
    storage: str | None = None

    def simulation(
        self, seed: int, trace: Callable[[Line], None] | None = None, meter: Meter | None = None
    ) -> Simulation:
        """Return the simulation of a seed, ready to run; see `Simulation` for the trace and the meter."""
        return Simulation(
            seed,
            self.nodes,
            self.faults,
            self.seconds,
            trace=trace,
            climate=self.climate,
            meter=meter,
            storage=self.storage,
        )


@dataclass
class Summary(Counters):
    """The totals of a series of runs, including the sums of their counters.

    Attributes:
        violations: the violations, in seed order.
        faults, situations, cost: totals over all runs; see `Result`.
        models: the models of the runs' histories, see `histories.MODELS`.
        busy_seconds: CPU time of the runs, over all processes.
        digest: for a single run, its digest; for several runs, a digest of their digests in seed order. It does not
            depend on the number of processes.
    """

    runs: int = 0
    violations: list[Violation] = field(default_factory=list)
    faults: Counter[str] = field(default_factory=Counter)
    situations: Counter[str] = field(default_factory=Counter)
    models: set[str] = field(default_factory=set)
    cost: dict[str, float] = field(default_factory=dict)
    busy_seconds: float = 0.0
    digest: str = ""

    def add(self, result: Result, busy_seconds: float) -> None:
        """Add the result of a run, except for its digest."""
        self.runs += 1
        for name in COUNTED:
            setattr(self, name, getattr(self, name) + getattr(result, name))
        self.faults.update(result.faults)
        self.situations.update(result.situations)
        for part, part_seconds in result.cost.items():
            self.cost[part] = self.cost.get(part, 0.0) + part_seconds
        self.busy_seconds += busy_seconds
        self.models.add(result.model)
        if result.violation is not None:
            self.violations.append(result.violation)

    @property
    def events_per_second(self) -> int:
        """Events per second of one CPU core, including all checks."""
        return int(self.events / self.busy_seconds) if self.busy_seconds else 0


def run_seeds(
    seeds: Sequence[int],
    plan: Plan,
    jobs: int,
    progress: Callable[[Summary], None],
    trace: Path | None = None,
    history: Path | None = None,
) -> Summary:
    """Run one simulation per seed.

    Args:
        seeds: the seeds.
        plan: the settings that all runs share.
        jobs: number of processes, 1 or more; with 1 everything runs in this process.
        progress: called after each run with the totals so far.
        trace: the file to write the trace to, or None. Requires a single seed.
        history: the file to write the clients' operations to, or None. Requires a single seed.

    Raises:
        UnwritableTrace: the trace cannot be written.
        UnwritableHistory: the history cannot be written.
    """
    summary = Summary()
    digest = hashlib.blake2b(digest_size=16)
    with _results(seeds, plan, min(jobs, len(seeds)), trace, history) as results:
        for seed, answer in zip(seeds, results, strict=True):
            result, busy_seconds = result_of(seed, answer)
            summary.add(result, busy_seconds)
            digest.update(result.digest.encode())
            progress(summary)
    summary.digest = result.digest if len(seeds) == 1 else digest.hexdigest()
    return summary


@contextmanager
def _results(
    seeds: Sequence[int], plan: Plan, jobs: int, trace: Path | None, history: Path | None
) -> Iterator[Iterator[tuple[Result, float] | NoAnswer]]:
    tasks = [(seed, plan, trace, history) for seed in seeds]
    if jobs <= 1:
        yield map(run_seed, tasks)
    else:
        with Workers(run_seed, jobs) as workers:
            yield workers.answers(tasks)


def result_of(seed: int, answer: tuple[Result, float] | NoAnswer) -> tuple[Result, float]:
    """Return the result of a seed's run and its CPU time in seconds.

    A run that hung or died counts as a violation and has no digest.
    """
    if not isinstance(answer, NoAnswer):
        return answer
    return without_outcome(seed, answer), 0.0


def without_outcome(seed: int, reason: NoAnswer | Exception) -> Result:
    """Return the result of a run that hung, whose process died, or that could not be constructed."""
    if isinstance(reason, NoAnswer):
        broken = InvariantError("S9", f"the run {'hangs' if reason.hangs else 'died'}: {reason.why}")
    else:
        broken = without_user(as_violation(reason))
    return Result(seed, violation=Violation(seed, broken.invariant, broken.message, place=broken.place))


def run_seed(task: tuple[int, Plan, Path | None, Path | None]) -> tuple[Result, float]:
    """Run one simulation. The task is a seed, the settings, and optional trace and history files.

    Returns:
        The result, and the CPU time in seconds.

    Raises:
        UnwritableTrace: the trace cannot be written.
        UnwritableHistory: the history cannot be written.
    """
    seed, plan, trace, history = task
    if history is not None:
        _check_history_path(history)
    # Almost everything that a run allocates lives until its end, so collecting garbage earlier finds nothing.
    gc.disable()
    try:
        begin = time.process_time()
        meter = Meter() if plan.profile else None
        with nullcontext() if trace is None else trace_file(trace) as write:
            try:
                simulation = plan.simulation(seed, write, meter)
            except InvalidConfig:
                raise
            except Exception as error:
                return without_outcome(seed, error), 0.0
            result = simulation.run()
        busy_seconds = time.process_time() - begin
        if history is not None and simulation.workload is not None:
            _save_history(history, simulation.workload.history.operations)
    finally:
        gc.enable()
        gc.collect()
    return result, busy_seconds


def _save_history(path: Path, operations: Iterable[Operation]) -> None:
    try:
        write_history(path, operations)
    except OSError as error:
        raise UnwritableHistory(path, error.strerror or str(error)) from error


def _check_history_path(history: Path) -> None:
    """Check before the run that the history can be written, without touching an existing file."""
    if exists(history) and not is_file(history):
        return  # a device or a pipe is written directly
    try:
        check_writable(history)
    except UnwritableTrace as error:
        raise UnwritableHistory(history, error.problem) from error
