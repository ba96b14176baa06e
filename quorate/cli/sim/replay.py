"""`quorate sim replay`: repeat a recorded run and compare."""

from __future__ import annotations

import json
import sys
from collections.abc import Mapping
from pathlib import Path

import click

from quorate.cli.options import PathType
from quorate.transport_sim.faults.fault_profile import CLIMATES

from .options import JSON, Positive, fault_kinds, refuse, storage_option


@click.command("replay")
@click.argument("trace", required=False, type=PathType())
@click.option("--seed", type=click.IntRange(min=0), help="Instead of a trace: run this seed twice and compare.")
@click.option("--nodes", type=click.IntRange(1, 9), default=5, show_default=True, help="With --seed: members.")
@click.option("--faults", default="all", show_default=True, help="With --seed: see `quorate sim run`.")
@click.option("--climate", type=click.Choice(tuple(CLIMATES)), help="With --seed: see `quorate sim run`.")
@storage_option
@click.option(
    "--seconds",
    type=Positive(600),
    default=20,
    show_default=True,
    help="With --seed: see `quorate sim run`.",
)
@JSON
def command(
    trace: Path | None,
    seed: int | None,
    nodes: int,
    faults: str,
    climate: str | None,
    storage: str | None,
    seconds: float,
    as_json: bool,
) -> None:
    """Repeat the run recorded in TRACE and compare it line by line.

    The header of the trace holds the settings of the run, or the path of an exploration. The same code produces the
    same digest. Changed code may not: then this prints the first line that differs, as recorded and as replayed.

    \b
      quorate sim run --seed 7 --trace run.ndjson
      quorate sim replay run.ndjson
      quorate sim replay --seed 7

    Exit codes: 0 the runs are equal, 1 they differ, 2 the trace cannot be read.
    """
    from quorate.actors.text import lines, one_line
    from quorate.transport_sim.replay.replaying import Recipe, replay, replay_recipe
    from quorate.transport_sim.traces.reading import TraceError

    if (trace is None) == (seed is None):
        raise click.UsageError("give either a trace or --seed")
    try:
        if trace is not None:
            replayed = replay(trace)
        else:
            assert seed is not None
            kinds = fault_kinds(faults)
            replayed = replay_recipe(Recipe(seed, nodes, kinds, seconds, climate=climate, storage=storage))
    except TraceError as error:
        refuse("replay", error)
    divergence = replayed.divergence
    if divergence is None:
        click.echo(f"equal: {replayed.lines:,} lines, digest {replayed.digest}", err=True)
    else:
        click.echo(f"first difference at line {divergence.line:,}", err=True)
        click.echo(f"  recorded: {_shown(divergence.recorded)}", err=True)
        click.echo(f"  replayed: {_shown(divergence.replayed)}", err=True)
        differ = _differing(divergence.recorded, divergence.replayed)
        if differ:
            click.echo(f"  fields that differ: {one_line(', '.join(differ))}", err=True)
    if replayed.broken is not None:
        promise, message = replayed.broken
        click.echo(lines(f"{promise} is broken: {message}"), err=True)
    if as_json:
        click.echo(
            json.dumps(
                {
                    "same": divergence is None,
                    "lines": replayed.lines,
                    "digest": replayed.digest,
                    "recorded_digest": replayed.recorded_digest,
                    "parts_at_line": None if divergence is None else divergence.line,
                    "recorded": None if divergence is None else divergence.recorded,
                    "replayed": None if divergence is None else divergence.replayed,
                    "violation": None if replayed.broken is None else replayed.broken[0],
                }
            )
        )
    sys.exit(0 if divergence is None else 1)


def _shown(line: object) -> str:
    return json.dumps(line, sort_keys=True)


def _differing(recorded: object, replayed: object) -> list[str]:
    if not isinstance(recorded, Mapping) or not isinstance(replayed, Mapping):
        return []
    names = sorted({*recorded, *replayed})
    return [name for name in names if (name in recorded, recorded.get(name)) != (name in replayed, replayed.get(name))]
