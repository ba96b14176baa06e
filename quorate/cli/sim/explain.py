"""`quorate sim explain`: draw a trace as an interactive diagram."""

from __future__ import annotations

import json
import os
from pathlib import Path

import click

from quorate.cli.options import PathType

from .options import JSON, refuse


@click.command("explain")
@click.argument("trace", type=PathType())
@click.option(
    "--output",
    "-o",
    type=PathType(dir_okay=False),
    help="The page to write.  [default: beside the trace, ending in .html]",
)
@JSON
def command(trace: Path, output: Path | None, as_json: bool) -> None:
    """Draw TRACE as a space-time diagram, in one HTML file.

    The page has a lane for each node with its roles, and an arrow for every message. It shows lost messages,
    crashes, partitions, disk writes, and the state of every node at any moment. It opens at the violation if there is
    one, else at the first election. The file is self-contained and works offline.

    \b
    Record and draw a run:
      quorate sim run --seed 7 --trace run.ndjson
      quorate sim explain run.ndjson --output run.html

    Exit codes: 0 the page was written, 2 the trace cannot be read or the page cannot be written.
    """
    from quorate.transport_sim.traces.explain import UnwritablePage, explain
    from quorate.transport_sim.traces.reading import TraceError

    page = output or trace.with_suffix(".html")
    if os.path.realpath(page) == os.path.realpath(trace):
        raise click.BadParameter("must not overwrite the input trace; choose another file", param_hint="--output")
    try:
        count = explain(trace, page)
    except (TraceError, UnwritablePage) as error:
        refuse("explain", error)
    click.echo(f"{page} shows {count:,} events; open it in a browser", err=True)
    if as_json:
        click.echo(json.dumps({"page": str(page), "events": count, "bytes": page.stat().st_size}))
