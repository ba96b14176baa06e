"""`quorate sim soak`: run seeds until interrupted."""

from __future__ import annotations

import json
import math
import os
import signal
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from time import monotonic
from typing import TYPE_CHECKING

import click

from quorate.cli.console import figures_table, plain_console
from quorate.cli.options import PathType
from quorate.system import shells

from .options import JSON, Positive, fault_kinds, refuse, storage_option

if TYPE_CHECKING:
    from rich.console import Console
    from rich.table import Table

    from quorate.transport_sim.soaking.journal import Failure, Progress

INTERRUPTED = 130
TERMINATED = 143
SHOWN_FAULTS = 8


@click.command("soak")
@click.option("--minutes", type=Positive(), help="Time limit.  [default: until interrupted]")
@click.option("--jobs", type=click.IntRange(1, 256), help="Worker processes.  [default: one per core]")
@click.option("--nodes", type=click.IntRange(1, 9), default=5, show_default=True, help="Members of the cluster.")
@click.option("--faults", default="all", show_default=True, help="See `quorate sim run`.")
@click.option(
    "--climate",
    type=click.Choice(["calm", "lan", "wan", "flaky", "hostile"]),
    help="See `quorate sim run`.  [default: chosen at random for each seed]",
)
@storage_option
@click.option(
    "--seconds", type=Positive(600), default=20, show_default=True, help="Simulated seconds with faults in each run."
)
@click.option("--first-seed", type=click.IntRange(min=0), help="The first seed.  [default: 0]")
@click.option(
    "--state",
    type=PathType(file_okay=False),
    default=Path("soak"),
    show_default=True,
    help="Directory for progress and failures.",
)
@click.option(
    "--longest-run",
    type=Positive(),
    default=300,
    show_default=True,
    help="Wall-clock seconds after which a run is considered hung and fails.",
)
@JSON
def command(
    minutes: float | None,
    jobs: int | None,
    nodes: int,
    faults: str,
    climate: str | None,
    storage: str | None,
    seconds: float,
    first_seed: int | None,
    state: Path,
    longest_run: float,
    as_json: bool,
) -> None:
    """Run seed after seed under faults and keep the failures.

    Progress and failures are kept in a directory. You can interrupt the soak at any time: the same command resumes it,
    even after a crash, and keeps adding to the totals. For every run that breaks a promise, the directory holds a trace
    to replay, explain or shrink, and a file with the violation and the command to repeat it.

    \b
      quorate sim soak --minutes 60
      quorate sim replay soak/seed-123.ndjson
      quorate sim shrink soak/seed-123.ndjson --output small.ndjson

    Exit codes: 0 every promise held, 1 a promise was broken, in this or an earlier session of the same soak, 2 usage
    error or an unusable directory, 130 interrupted.
    """
    from quorate.transport_sim.soaking.journal import SoakError
    from quorate.transport_sim.soaking.runner import Plan
    from quorate.transport_sim.soaking.soak import MAX_FAILURES, soak

    kinds = fault_kinds(faults)
    console = plain_console(stderr=True)
    display = _Display(console, state)
    interrupted = False
    try:
        with _stop_on_sigterm(), display.shown():
            plan = Plan(nodes, kinds, seconds, climate, storage=storage)
            max_minutes = math.inf if minutes is None else minutes
            soak(state, plan, jobs or os.cpu_count() or 1, first_seed, max_minutes, longest_run, display.show)
    except SoakError as error:
        refuse("soak", error)
    except KeyboardInterrupt:
        interrupted = True
    progress = display.progress
    if progress is None:  # interrupted before the first seed
        sys.exit(INTERRUPTED)
    console.print(_table(progress, display.rate))
    if len(progress.failures) >= MAX_FAILURES:
        console.print(f"Stopped after {MAX_FAILURES} failures. Fix them, then start a new soak in another directory.")
    if as_json:
        click.echo(json.dumps(_as_object(progress, state, interrupted)))
    if interrupted:
        click.echo("quorate sim soak: interrupted; run the same command to resume", err=True)
        sys.exit(INTERRUPTED)
    sys.exit(1 if progress.failures else 0)


@contextmanager
def _stop_on_sigterm() -> Iterator[None]:
    """Make SIGTERM stop the soak like Ctrl-C, so that the results so far are saved."""
    before = signal.signal(signal.SIGTERM, lambda *_: sys.exit(TERMINATED))
    try:
        yield
    finally:
        signal.signal(signal.SIGTERM, before)


class _Display:
    """The output of a soak: prints every failure, and shows a live table on a terminal."""

    def __init__(self, console: Console, state: Path) -> None:
        self.progress: Progress | None = None
        self._console = console
        self._state = state
        self._begin = monotonic()
        self._first: Progress | None = None

    @contextmanager
    def shown(self) -> Iterator[None]:
        if not self._console.is_terminal:
            yield
            return
        from rich.live import Live

        with Live(console=self._console, get_renderable=self._renderable, refresh_per_second=4, transient=True):
            yield

    def show(self, progress: Progress) -> None:
        """Update the progress and print new failures. The first call also prints the number of earlier failures."""
        told = 0 if self.progress is None else len(self.progress.failures)
        if self._first is None:
            self._first = progress
            told = len(progress.failures)
            if progress.summary.runs:
                goes_on = f"resumes at seed {progress.next_seed}, with {told:,} violations so far"
                self._console.print(f"The soak in {self._state} {goes_on}.", soft_wrap=True)
        self.progress = progress
        for failure in progress.failures[told:]:
            self._print_failure(failure)

    def _print_failure(self, failure: Failure) -> None:
        from quorate.actors.text import lines

        violation = failure.violation
        self._console.print(f"seed {violation.seed} breaks {violation.invariant}:", style="bold red", end=" ")
        self._console.print(lines(violation.message))
        self._console.print(f"  repeat: {lines(failure.command)}", soft_wrap=True)
        if failure.trace is not None:
            trace = shells.quote(str(self._state / failure.trace))
            self._console.print(f"  replay: quorate sim replay {trace}", soft_wrap=True)
        if failure.note is not None:
            self._console.print(f"  note:   {lines(failure.note)}", soft_wrap=True)

    @property
    def rate(self) -> float:
        """Events per second of real time since this process began."""
        if self.progress is None or self._first is None:
            return 0.0
        return (self.progress.summary.events - self._first.summary.events) / (monotonic() - self._begin)

    def _renderable(self) -> Table | str:
        return "" if self.progress is None else _table(self.progress, self.rate, monotonic() - self._begin)


def _table(progress: Progress, rate: float, running_s: float | None = None) -> Table:
    summary = progress.summary
    plan = progress.plan
    table = figures_table(f"soak of {plan.nodes} nodes, faults: {plan.seconds:g} s each", "total")
    if running_s is not None:
        table.add_row("running for", _duration(running_s))
    table.add_row("elapsed", _duration(progress.elapsed_s))
    table.add_row("seeds", f"{summary.runs:,}")
    table.add_row("next seed", f"{progress.next_seed:,}")
    table.add_row("events", f"{summary.events:,}")
    table.add_row("events per second", f"{rate:,.0f}")
    table.add_section()
    for kind, number in summary.faults.most_common(SHOWN_FAULTS):
        table.add_row(f"fault: {kind}", f"{number:,}")
    rest = sum(summary.faults.values()) - sum(number for _, number in summary.faults.most_common(SHOWN_FAULTS))
    if rest:
        table.add_row("fault: others", f"{rest:,}")
    table.add_section()
    table.add_row("violations", f"{len(progress.failures):,}", style="bold red" if progress.failures else "green")
    return table


def _duration(seconds: float) -> str:
    minutes, seconds = divmod(int(seconds), 60)
    hours, minutes = divmod(minutes, 60)
    return f"{hours:,}:{minutes:02}:{seconds:02}"


def _as_object(progress: Progress, state: Path, interrupted: bool) -> dict[str, object]:
    from quorate.transport_sim.simulation import COUNTED

    summary = progress.summary
    return {
        "seeds": summary.runs,
        "first_seed": progress.first_seed,
        "next_seed": progress.next_seed,
        "minutes": round(progress.elapsed_s / 60, 3),
        "violations": [failure.as_json() for failure in progress.failures],
        **{name: getattr(summary, name) for name in COUNTED},
        "events_per_second": summary.events_per_second,
        "faults": dict(sorted(summary.faults.items())),
        "situations": dict(sorted(summary.situations.items())),
        "digest": summary.digest,
        "state": str(state),
        "interrupted": interrupted,
    }
