"""`quorate sim run`: simulate clusters under faults."""

from __future__ import annotations

import json
import os
import signal
import sys
from pathlib import Path

import click
from rich.console import Console
from rich.progress import BarColumn, MofNCompleteColumn, Progress, TextColumn, TimeRemainingColumn

from quorate.actors.text import lines
from quorate.cli.console import figures_table, plain_console
from quorate.cli.options import PathType
from quorate.system import shells
from quorate.transport_sim.checks.cost import WHOLE
from quorate.transport_sim.checks.situations import SITUATIONS
from quorate.transport_sim.faults.kinds import format_kinds
from quorate.transport_sim.simulation import COUNTED
from quorate.transport_sim.soaking.runner import Plan, Summary, UnwritableHistory, run_seeds
from quorate.transport_sim.traces.recording import UnwritableTrace

from .options import JSON, Positive, fault_kinds, refuse, storage_option

TERMINATED = 143  # the shell's exit code for SIGTERM
MIN_WIDTH_FOR_TOTALS = 100  # minimum terminal width for totals in the progress bar

SHOWN_VIOLATIONS = 10


@click.command("run")
@click.option("--seed", type=click.IntRange(min=0), help="Run only this seed.")
@click.option("--seeds", type=click.IntRange(min=1), help="Number of seeds to run.  [default: 100]")
@click.option("--first-seed", type=click.IntRange(min=0), help="The first seed.  [default: 0]")
@click.option("--nodes", type=click.IntRange(1, 9), default=5, show_default=True, help="Members of the cluster.")
@click.option(
    "--faults",
    default="all",
    show_default=True,
    help="Faults to inject: all, none, or a comma-separated list of latency, drop, duplicate, reorder, partition, "
    "one-way, bridge, ring, crash, rolling-restart, busy, pause, worst-moment, drift, clock-jump, slow-disk, "
    "disk-error, disk-full, torn-write, bit-rot, lasting, membership, transfer, usurper.",
)
@click.option(
    "--climate",
    type=click.Choice(["calm", "lan", "wan", "flaky", "hostile"]),
    help="Fault profile: how frequent and severe the faults are, from almost none to worse than in any real cluster.  "
    "[default: chosen at random for each seed]",
)
@storage_option
@click.option(
    "--seconds",
    type=Positive(600),
    default=20,
    show_default=True,
    help="Simulated seconds with faults. After them all faults are healed, and the cluster must recover.",
)
@click.option("--jobs", type=click.IntRange(1, 256), help="Worker processes.  [default: one per core]")
@click.option(
    "--trace",
    type=PathType(dir_okay=False),
    help="With --seed: record every event in this file, for `replay`, `shrink` and `explain`.",
)
@click.option(
    "--history",
    type=PathType(dir_okay=False),
    help="With --seed: record the operations of the clients in this file, for `check`.",
)
@click.option("--profile", is_flag=True, help="Measure the cost of each check. The runs are the same, but slower.")
@JSON
def command(
    seed: int | None,
    seeds: int | None,
    first_seed: int | None,
    nodes: int,
    faults: str,
    climate: str | None,
    storage: str | None,
    seconds: float,
    jobs: int | None,
    trace: Path | None,
    history: Path | None,
    profile: bool,
    as_json: bool,
) -> None:
    """Simulate clusters under faults and check every promise after every event.

    The seed and these options determine a run completely: a seed that fails once fails again, on any machine.

    Exit codes: 0 every promise held, 1 a promise was broken, 2 usage error, 130 interrupted.
    """
    kinds = fault_kinds(faults)
    if seed is not None and (seeds is not None or first_seed is not None):
        raise click.UsageError("--seed runs one seed; leave out --seeds and --first-seed, or use them without --seed")
    if trace is not None and seed is None:
        raise click.UsageError("--trace records one run; choose it with --seed")
    if history is not None and seed is None:
        raise click.UsageError("--history records one run; choose it with --seed")
    first = first_seed or 0
    chosen = [seed] if seed is not None else list(range(first, first + (seeds or 100)))
    plan = Plan(nodes, kinds, seconds, climate, profile, storage)
    # SIGTERM ends the run like Ctrl-C, so that the worker processes end, too.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(TERMINATED))
    with _Progress(len(chosen)) as progress:
        try:
            summary = run_seeds(chosen, plan, jobs or os.cpu_count() or 1, progress.show, trace, history)
        except (UnwritableTrace, UnwritableHistory) as error:
            refuse("run", error)
    given = "".join(f" --{name} {value}" for name, value in (("climate", climate), ("storage", storage)) if value)
    replays = [
        f"quorate sim run --seed {violation.seed} --nodes {nodes} --faults {shells.quote(format_kinds(kinds))} "
        f"--seconds {seconds!r}{given}"
        for violation in summary.violations
    ]
    print_summary(summary, plan, replays)
    if history is not None:
        file = shells.quote(str(history))
        click.echo(f"check it: quorate sim check {file} --model {' '.join(summary.models)}", err=True)
    if as_json:
        click.echo(json.dumps(as_object(summary, replays)))
    sys.exit(1 if summary.violations else 0)


class _Progress:
    """A progress bar on stderr, drawn only on a terminal."""

    def __init__(self, total: int) -> None:
        console = plain_console(stderr=True)
        sums = [TextColumn("{task.fields[seen]}")] if console.width >= MIN_WIDTH_FOR_TOTALS else []
        self._bar = Progress(
            TextColumn("simulating"),
            BarColumn(bar_width=20),
            MofNCompleteColumn(),
            *sums,
            TimeRemainingColumn(),
            console=console,
            transient=True,
        )
        self._task = self._bar.add_task("", total=total, seen="")

    def __enter__(self) -> _Progress:
        self._bar.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._bar.stop()

    def show(self, summary: Summary) -> None:
        seen = (
            f"{sum(summary.faults.values()):,} faults  {summary.elections:,} elections  {summary.commits:,} commits  "
            f"{len(summary.violations)} violations"
        )
        self._bar.update(self._task, completed=summary.runs, seen=seen)


# The summary that `quorate sim run` prints.


def print_summary(summary: Summary, plan: Plan, replays: list[str]) -> None:
    """Print a human-readable summary of all runs on stderr.

    Args:
        replays: for each violation, the command that reproduces it.
    """
    console = plain_console(stderr=True)
    table = figures_table(f"seeds run: {summary.runs}, nodes: {plan.nodes}, faults: {plan.seconds:g} s each", "total")
    table.add_row("events per second and core", f"{summary.events_per_second:,}")
    for name in COUNTED:
        table.add_row(name.replace("_", " "), f"{getattr(summary, name):,}")
    table.add_section()
    for kind, count in sorted(summary.faults.items()):
        table.add_row(f"fault: {kind}", f"{count:,}")
    table.add_section()
    reached = [name for name in SITUATIONS if summary.situations[name]]
    for name in reached:
        table.add_row(f"situation: {name}", f"{summary.situations[name]:,}")
    table.add_row("situations not reached (see --json)", str(len(SITUATIONS) - len(reached)))
    table.add_section()
    table.add_row("violations", f"{len(summary.violations):,}", style="bold red" if summary.violations else "green")
    console.print(table)
    if plan.profile:
        _print_cost(summary, console)
    console.print(f"digest {summary.digest}", style="dim")
    for violation, replay in zip(summary.violations[:SHOWN_VIOLATIONS], replays, strict=False):
        console.print(f"{violation.invariant} is broken with seed {violation.seed}:", style="bold red", end=" ")
        console.print(lines(violation.message))
        console.print(f"  replay: {replay}", soft_wrap=True)
    if len(replays) > SHOWN_VIOLATIONS:
        console.print(f"and {len(replays) - SHOWN_VIOLATIONS} more; --json lists them all")


def _print_cost(summary: Summary, console: Console) -> None:
    table = figures_table("cost of each check", "seconds", "share")
    for part, cost in _costs(summary).items():
        table.add_row(part, f"{cost['seconds']:.2f}", f"{cost['share']:.1%}")
    console.print(table)


def _costs(summary: Summary) -> dict[str, dict[str, float]]:
    """Return the CPU seconds and share of each measured component, most expensive first."""
    whole = summary.cost.get(WHOLE, 0.0)
    parts = sorted(summary.cost.items(), key=lambda item: -item[1])
    shares = {part: seconds / whole for part, seconds in parts}
    return {
        part: {"seconds": round(share * summary.busy_seconds, 3), "share": round(share, 4)}
        for part, share in shares.items()
    }


def as_object(summary: Summary, replays: list[str]) -> dict[str, object]:
    """Return the totals of all simulation runs as a JSON object."""
    return {
        "runs": summary.runs,
        "violations": [
            {"seed": v.seed, "invariant": v.invariant, "message": v.message, "replay": replay}
            for v, replay in zip(summary.violations, replays, strict=True)
        ],
        "events_per_second": summary.events_per_second,
        **{name: getattr(summary, name) for name in COUNTED},
        "faults": dict(sorted(summary.faults.items())),
        "situations": {name: summary.situations[name] for name in SITUATIONS},
        **({"cost": _costs(summary)} if summary.cost else {}),
        "digest": summary.digest,
    }
