"""`quorate sim convert`: translate a trace into another format."""

from __future__ import annotations

import json
import os
from pathlib import Path

import click

from quorate.cli.options import PathType

from .options import JSON, refuse


@click.command("convert")
@click.argument("trace", type=PathType())
@click.option("--to", "format", type=click.Choice(["etcd-tla"]), required=True, help="The target format.")
@click.option("--output", "-o", type=PathType(dir_okay=False), required=True, help="File to write.")
@JSON
def command(trace: Path, format: str, output: Path, as_json: bool) -> None:
    """Translate TRACE into the format of another tool.

    etcd-tla: the event names of etcd's raft library, for validation against its TLA+ specification
    (etcd-io/raft, tla/Traceetcdraft.tla). docs/trace.md lists the mapping and what is left out.

    \b
    Record and translate a run:
      quorate sim run --seed 7 --trace run.ndjson
      quorate sim convert run.ndjson --to etcd-tla --output etcd.ndjson

    Exit codes: 0 the translation was written, 2 the trace cannot be read or the output cannot be written.
    """
    from quorate.system.atomic_file import replacing
    from quorate.transport_sim.traces.etcd import translate
    from quorate.transport_sim.traces.reading import TraceError, opened

    if os.path.realpath(output) == os.path.realpath(trace):
        raise click.BadParameter("must not overwrite the input trace; choose another file", param_hint="--output")
    count = 0
    try:
        with opened(trace) as reader, replacing(output) as out:
            for line in translate(reader):
                out.write(line)
                count += 1
    except TraceError as error:
        refuse("convert", error)
    except OSError as error:
        refuse("convert", f"{output} cannot be written: {error.strerror or error}")
    click.echo(f"{output}: wrote {count:,} events in the format {format}", err=True)
    if as_json:
        click.echo(json.dumps({"output": str(output), "format": format, "events": count}))
