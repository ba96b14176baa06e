"""`quorate sim explore`: check every order of events within small bounds."""

from __future__ import annotations

import json
import os
import signal
import sys
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from quorate.cli.console import figures_table, plain_console
from quorate.cli.options import PathType
from quorate.system.paths import exists

from .options import JSON, Positive, refuse

if TYPE_CHECKING:
    from quorate.transport_sim.explore.bounds import Bounds
    from quorate.transport_sim.explore.walk import Limits, Progress, Walk

VIOLATED = 1
INTERRUPTED = 130  # the shell's exit code for Ctrl-C
TERMINATED = 143  # the shell's exit code for SIGTERM


def _bound(flag: str, least: int, most: int, default: int, help: str) -> Callable[[Any], Any]:
    return click.option(flag, type=click.IntRange(least, most), default=default, show_default=True, help=help)


@click.command("explore")
@_bound("--nodes", 1, 4, default=3, help="Members of the cluster.")
@_bound("--max-terms", 1, 8, default=2, help="Maximum number of terms.")
@_bound("--max-timeouts", 0, 16, default=3, help="Election timeouts that may fire.")
@_bound("--max-heartbeats", 0, 16, default=1, help="Heartbeat timeouts of leaders.")
@_bound("--max-commands", 0, 8, default=1, help="Commands proposed.")
@_bound("--max-crashes", 0, 8, default=1, help="Crashes. A crashed node may restart from its durable state.")
@_bound(
    "--max-drops",
    0,
    8,
    default=0,
    help="Messages removed from the network. With 0, every loss is still covered, as a message that never arrives; "
    "a higher number only adds states.",
)
@_bound("--max-duplicates", 0, 8, default=1, help="Messages delivered twice.")
@_bound(
    "--past-terms",
    0,
    3,
    default=0,
    help="Besides empty disks, start from every disk state that this many earlier terms can produce.",
)
@_bound("--append-entries", 1, 8, default=2, help="Entries per append, at most.")
@click.option("--max-states", type=click.IntRange(min=1), help="Stop after this many states.  [default: no limit]")
@click.option("--seconds", type=Positive(), help="Stop after this time.  [default: no limit]")
@click.option(
    "--jobs", type=click.IntRange(1, 64), help="Worker processes.  [default: as in the checkpoint, or one per core]"
)
@click.option(
    "--checkpoint",
    "--resume",
    "checkpoint",
    type=PathType(dir_okay=False),
    help="Save the exploration in this file. If the file exists, resume from it.",
)
@click.option(
    "--output",
    type=PathType(dir_okay=False),
    help="The file for the trace of a violation.  [default: violation.ndjson]",
)
@JSON
@click.pass_context
def command(
    context: click.Context,
    /,
    max_states: int | None,
    seconds: float | None,
    jobs: int | None,
    checkpoint: Path | None,
    output: Path | None,
    as_json: bool,
    **bounds: int,
) -> None:
    """Visit every state that the real core can reach, in every order of events, within small bounds.

    Unlike any number of random runs, a complete exploration leaves nothing out: within its bounds, no order of
    messages, timeouts, disk writes and crashes breaks a promise. A violation comes with the shortest path to it, as a
    trace. The search is breadth-first: the wider the bounds, the longer it takes to reach a committed entry.
    "elections" and "committed" show how far it got. Narrower bounds let it search deeper.

    \b
    One minute:                quorate sim explore --max-states 5000000
    Two members, complete:     quorate sim explore --nodes 2 --max-timeouts 2 --max-heartbeats 0 --max-duplicates 0
    One election, complete,    quorate sim explore --max-terms 1 --max-timeouts 1 --max-heartbeats 0 --max-crashes 0
    from logs that diverged:       --max-duplicates 0 --max-commands 0 --past-terms 1
    Overnight:                 quorate sim explore --max-states 50000000 --checkpoint night.explore

    With --checkpoint, progress is saved every minute and at the end, however it ends; the same command resumes it.

    Exit codes: 0 no violation, 1 a promise was broken, 2 usage error or an unusable checkpoint, 130 interrupted.
    """
    from quorate.transport_sim.explore import checkpoint as checkpoints
    from quorate.transport_sim.explore import trace
    from quorate.transport_sim.explore.bounds import Bounds
    from quorate.transport_sim.explore.walk import Limits, ShareFailed, Walk

    ended_by: list[int] = []
    trace_file = output or Path("violation.ndjson")
    try:
        chosen, shares = _merge_with_checkpoint(context, checkpoint, bounds, jobs)
        walk = Walk(Bounds.of_object(chosen), shares, file=checkpoint)
        limits = Limits(max_states, seconds, lambda: bool(ended_by))
        progress = _run(walk, limits, ended_by)
        if progress.violations:
            trace.write(trace_file, walk.bounds, progress.violations[0])
    except (checkpoints.Unusable, ShareFailed) as error:
        refuse("explore", error)
    except OSError as error:
        refuse("explore", f"{error.filename} cannot be written: {error.strerror}")
    found = _as_object(walk.bounds, progress, trace_file)
    _print(found, checkpoint)
    if as_json:
        click.echo(json.dumps(found))
    if progress.violations:
        sys.exit(VIOLATED)
    if ended_by:
        sys.exit(TERMINATED if ended_by[0] == signal.SIGTERM else INTERRUPTED)


def _merge_with_checkpoint(
    context: click.Context, file: Path | None, bounds: dict[str, int], jobs: int | None
) -> tuple[dict[str, int], int]:
    """Return the bounds and the number of processes; options that were not given come from the checkpoint."""
    from quorate.transport_sim.explore import checkpoint as checkpoints

    if file is None or not exists(file):
        return bounds, jobs or os.cpu_count() or 1
    kept = checkpoints.read(file)
    by_default = click.core.ParameterSource.DEFAULT
    there = kept.bounds.as_object()
    chosen = {
        name: there[name] if context.get_parameter_source(name) == by_default else value
        for name, value in bounds.items()
    }
    return chosen, jobs or kept.jobs


def _run(walk: Walk, limits: Limits, ended_by: list[int]) -> Progress:
    """Explore with a progress bar; Ctrl-C or SIGTERM stops after the current round."""
    from rich.progress import BarColumn, TextColumn, TimeElapsedColumn
    from rich.progress import Progress as Bar

    def end(number: int, frame: object) -> None:
        if ended_by:
            raise KeyboardInterrupt  # the second signal: do not wait for the round
        ended_by.append(number)

    before = {number: signal.signal(number, end) for number in (signal.SIGINT, signal.SIGTERM)}
    columns = (TextColumn("exploring"), BarColumn(bar_width=20), TextColumn("{task.fields[seen]}"), TimeElapsedColumn())
    try:
        with Bar(*columns, console=plain_console(stderr=True), transient=True) as bar:
            task = bar.add_task("", total=limits.states, seen="")

            def show(progress: Progress) -> None:
                seen = (
                    f"{progress.states:,} states  {progress.frontier:,} in the queue  depth {progress.depth}  "
                    f"{_per_second(progress):,}/s"
                )
                bar.update(task, completed=progress.states, seen=seen)

            return walk.run(limits, show)
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)


def _per_second(progress: Progress) -> int:
    return int(progress.states / progress.seconds) if progress.seconds else 0


def _as_object(bounds: Bounds, progress: Progress, trace_file: Path) -> dict[str, Any]:
    violations = [
        {"promise": one.promise, "message": one.message, "steps": len(one.path) - 1} for one in progress.violations
    ]
    for one in violations[:1]:
        one["trace"] = str(trace_file)
    return {
        "states": progress.states,
        "transitions": progress.transitions,
        "depth": progress.depth,
        "frontier": progress.frontier,
        "elections": progress.elections,
        "committed": progress.committed,
        "complete": progress.complete,
        "violations": violations,
        "seconds": round(progress.seconds, 3),
        "states_per_second": _per_second(progress),
        "bounds": bounds.as_object(),
    }


def _print(found: dict[str, Any], checkpoint: Path | None) -> None:
    from quorate.actors.text import lines

    console = plain_console(stderr=True)
    table = figures_table("exploration", "total")
    for name in ("states", "transitions", "depth", "frontier", "elections", "committed", "states_per_second"):
        table.add_row(name.replace("_", " "), f"{found[name]:,}")
    table.add_row("complete", "yes" if found["complete"] else "no")
    console.print(table)
    for one in found["violations"]:
        console.print(f"{one['promise']} is broken", style="red", end=" ")
        console.print(f"after {one['steps']} steps: {lines(one['message'])}", soft_wrap=True)
        if "trace" in one:
            console.print(f"path to it: {one['trace']}", soft_wrap=True)
    if not found["complete"] and not found["violations"] and checkpoint is not None:
        console.print(f"saved in {checkpoint}; run the same command to resume", soft_wrap=True)
