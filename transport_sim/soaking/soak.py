"""A soak runs seeds until a time limit or an interrupt; it can be resumed at any time."""

from __future__ import annotations

import math
from collections.abc import Callable
from dataclasses import dataclass, replace
from itertools import count
from pathlib import Path
from time import monotonic

from quorate.transport_sim.simulation import Result
from quorate.transport_sim.traces.reading import MAX_EVENTS
from quorate.transport_sim.traces.recording import Line, UnwritableTrace, trace_file
from quorate.transport_sim.workers import NoAnswer, TimeIsUpError, Workers

from .journal import Failure, Journal, Progress, run_command
from .runner import Plan, result_of, run_seed

MAX_FAILURES = 100
"""A soak stops after this many failures: more would add little, and each one writes a trace."""

SAVE_EVERY_S = 1.0
"""Interval at which progress is saved, in seconds of real time; a failure is saved at once."""

RUN_TIMEOUT_S = 300.0
"""Default time limit of a run, in seconds of real time; most take about one. A longer run counts as hanging."""

RECORDING_TIMEOUT_FACTOR = 3
"""Time limit for the recording of a run, as a multiple of the limit for the run."""


def soak(
    directory: Path,
    plan: Plan,
    jobs: int,
    first_seed: int | None = None,
    minutes: float = math.inf,
    run_timeout_s: float = RUN_TIMEOUT_S,
    progress: Callable[[Progress], None] = lambda progress: None,
) -> Progress:
    """Run consecutive seeds, and keep the totals and the failures in a directory.

    If the directory holds an earlier soak, it is resumed. The totals depend neither on the number of interruptions nor
    on the number of processes.

    Args:
        directory: the directory for progress and failures.
        plan: the common settings of the runs.
        jobs: number of processes, 1 or more.
        first_seed: the seed to start from; defaults to the first seed saved in the directory, or to 0 for a new soak.
        minutes: time limit of the soak, in real time.
        run_timeout_s: time limit of a run, in seconds of real time.
        progress: called at the start and after each run. A final call passes the saved progress, even after an
            interrupt.

    Returns:
        The progress.

    Raises:
        SoakError: the directory is unusable, or holds something other than a soak with these settings.
        KeyboardInterrupt: re-raised after saving the progress.
    """
    begin = monotonic()
    with Journal(directory) as journal:
        now = journal.load(plan, first_seed)
        before_s = now.elapsed_s
        progress(now)
        saved = begin
        with Workers(run_seed, jobs, run_timeout_s) as workers:
            seeds = count(now.next_seed)
            answers = workers.answers(((seed, plan, None, None) for seed in seeds), begin + minutes * 60)
            try:
                while len(now.failures) < MAX_FAILURES:
                    result, busy_seconds = result_of(now.next_seed, next(answers))
                    failure = None if result.violation is None else _save_failure(result, plan, journal, run_timeout_s)
                    now = replace(now.after(result, busy_seconds, failure), elapsed_s=before_s + monotonic() - begin)
                    if failure is not None or monotonic() - saved > SAVE_EVERY_S:
                        journal.save(now)
                        saved = monotonic()
                    progress(now)
            except TimeIsUpError:
                pass
            finally:
                now = replace(now, elapsed_s=before_s + monotonic() - begin)
                journal.save(now)
                progress(now)
    return now


def _save_failure(result: Result, plan: Plan, journal: Journal, run_timeout_s: float) -> Failure:
    """Record a trace of the failing run, and save the failure's description."""
    assert result.violation is not None
    path = journal.trace(result.seed)
    if result.digest:
        with Workers(_record, 1, RECORDING_TIMEOUT_FACTOR * run_timeout_s) as workers:
            answer = next(workers.answers([(result, plan, path)]))
        recording = _Recording(False, answer.why) if isinstance(answer, NoAnswer) else answer
    else:
        recording = _Recording(False, "no trace: the run did not reach its end")
    trace = path.name if recording.is_complete else None
    failure = Failure(result.violation, run_command(result.seed, plan), trace, recording.note)
    journal.save_failure(failure)
    return failure


@dataclass(frozen=True)
class _Recording:
    is_complete: bool
    note: str | None


def _record(task: tuple[Result, Plan, Path]) -> _Recording:
    """Rerun a seed and record its trace."""
    result, plan, path = task
    lines = 0
    try:
        with trace_file(path) as write:

            def take(line: Line) -> None:
                nonlocal lines
                lines += 1
                if lines <= MAX_EVENTS:
                    write(line)

            again = plan.simulation(result.seed, take).run()
            if lines > MAX_EVENTS:
                raise _TooLong(f"the trace would have {lines:,} lines; the maximum is {MAX_EVENTS:,}")
    except (UnwritableTrace, _TooLong) as problem:
        return _Recording(False, str(problem))
    note = None if again == result else f"not deterministic: digest {result.digest}, but {again.digest} when recorded"
    return _Recording(True, note)


class _TooLong(Exception):
    """The run is too long for a trace."""
