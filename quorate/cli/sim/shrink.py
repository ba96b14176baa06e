"""`quorate sim shrink`: find the smallest run that still shows the same violation."""

from __future__ import annotations

import json
import os
from pathlib import Path
from typing import TYPE_CHECKING

import click

from quorate.cli.options import PathType

from .options import JSON, Positive, refuse

if TYPE_CHECKING:
    from rich.console import Console
    from rich.progress import Progress


@click.command("shrink")
@click.argument("trace", type=PathType())
@click.option("--output", "-o", type=PathType(dir_okay=False), required=True, help="The trace to write.")
@click.option(
    "--seconds",
    type=Positive(),
    default=120,
    show_default=True,
    help="Time limit. The smallest run found by then is written.",
)
@click.option("--jobs", type=click.IntRange(1, 256), help="Parallel runs.  [default: one per core]")
@JSON
def command(trace: Path, output: Path, seconds: float, jobs: int | None, as_json: bool) -> None:
    """Reduce the failing run in TRACE to the fewest members, faults and commands.

    Faults and commands are removed one after another, as long as the run still breaks the same promise. The smaller run
    is recorded; you can replay, explain or shrink it again. The output may be TRACE itself, which is replaced at the
    end.

    \b
      quorate sim run --seed 7 --trace run.ndjson
      quorate sim shrink run.ndjson --output small.ndjson
      quorate sim explain small.ndjson --output small.html

    Exit codes: 0 the smaller run was written, 2 the trace cannot be read, its run breaks no promise, or the output
    cannot be written, 130 interrupted; nothing is written then.
    """
    from rich.table import Table

    from quorate.cli.console import plain_console
    from quorate.transport_sim.replay.replaying import Recipe
    from quorate.transport_sim.replay.shrinking import NothingToShrink, shrink
    from quorate.transport_sim.traces.reading import TraceError, opened
    from quorate.transport_sim.traces.recording import UnwritableTrace, check_writable, trace_file

    console = plain_console(stderr=True)
    try:
        with opened(trace) as reading:
            recipe = Recipe.of(reading.header, str(trace))
            for _ in reading.events():
                pass  # read to the end: the header of a truncated trace may not match its run
        check_writable(output)
        with _progress(console) as progress:
            task = progress.add_task("running once", total=None)

            def show(runs: int, left: int) -> None:
                total = progress.tasks[task].total or left
                text = f"{runs:,} runs, {left:,} decisions left"
                progress.update(task, description=text, total=max(total, left), completed=max(total, left) - left)

            shrunk = shrink(recipe, jobs or os.cpu_count() or 1, seconds, show)
        with trace_file(output) as write:
            shrunk.after.simulation(write).run()
    except (TraceError, UnwritableTrace, NothingToShrink) as error:
        refuse("shrink", error)
    table = Table("", "before", "after", title=f"{shrunk.promise} is still broken", min_width=46)
    rows = (
        ("members", shrunk.before.nodes, shrunk.after.nodes),
        ("kinds of faults", shrunk.kinds_before, shrunk.kinds_after),
        ("faults and commands", shrunk.decisions_before, shrunk.decisions_after),
        ("seconds of faults", shrunk.before.seconds, shrunk.after.seconds),
        ("events", shrunk.events_before, shrunk.events_after),
    )
    for name, before, after in rows:
        table.add_row(name, f"{before:,}", f"{after:,}")
    console.print(table)
    if not shrunk.complete:
        console.print(f"Time limit of {seconds:g} s reached. To continue, shrink {output}.")
    if as_json:
        click.echo(
            json.dumps(
                {
                    "promise": shrunk.promise,
                    "runs": shrunk.runs,
                    "complete": shrunk.complete,
                    **{name.replace(" ", "_"): {"before": before, "after": after} for name, before, after in rows},
                    "output": str(output),
                }
            )
        )


def _progress(console: Console) -> Progress:
    """Return a progress bar that fills as decisions are removed; drawn only on a terminal."""
    from rich.progress import BarColumn, Progress, TextColumn, TimeElapsedColumn

    columns = (TextColumn("shrinking"), BarColumn(bar_width=20), TextColumn("{task.description}"), TimeElapsedColumn())
    return Progress(*columns, console=console, transient=True)
