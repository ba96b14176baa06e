"""`quorate bench`: measure the throughput and latency of a cluster."""

from __future__ import annotations

import json
from dataclasses import asdict
from functools import partial
from pathlib import Path

import click
from rich.box import SIMPLE
from rich.progress import BarColumn, Progress, TaskID, TextColumn, TimeRemainingColumn
from rich.table import Table

from quorate.actors.lists import parts
from quorate.cli.bench.run import BenchmarkFailed, Measured, cluster, measure
from quorate.cli.console import plain_console
from quorate.cli.options import JSON, NumberRange, PathType
from quorate.daemon.local_daemons import signals_as_exceptions
from quorate.system.support import require_unix
from quorate.transport_zmq.errors import InvalidAddress, TransportError
from quorate.transport_zmq.security.tokens import Token
from quorate.transport_zmq.sockets.address import Address

from .asking import NO, fail, given_token, with_token_options

MAX_PIPELINE_DEPTH = 100_000
_COLUMNS = ("outstanding", "operations/s", "p50 ms", "p99 ms", "failed")


def depths(context: click.Context, option: click.Parameter, text: str) -> list[int]:
    try:
        depths = [int(number) for number in parts(text)]
    except ValueError:
        depths = []
    if not depths or not all(1 <= depth <= MAX_PIPELINE_DEPTH for depth in depths):
        raise click.BadParameter(
            f"{text!r} must be numbers from 1 to {MAX_PIPELINE_DEPTH}, separated by commas, like 1,64,512"
        )
    return depths


@click.command("bench")
@click.option("--outstanding", callback=depths, default="1,64,512", show_default=True, metavar="N,...",
              help="Number of requests in flight; one measurement for each number.")  # fmt: skip
@click.option("--seconds", type=NumberRange(0.1, 3600), default=3.0, show_default=True, metavar="SECONDS",
              help="Duration of each measurement; the warm-up adds 20%.")  # fmt: skip
@click.option("--reads", is_flag=True, help="Measure linearizable reads instead of writes.")
@click.option("--value-bytes", type=click.IntRange(0, 1024 * 1024), default=128, show_default=True, metavar="BYTES",
              help="Size of each value.")  # fmt: skip
@click.option("--clients", type=click.IntRange(1, 64), default=1, show_default=True, metavar="N",
              help="Number of client processes that share the requests.")  # fmt: skip
@click.option("--endpoints", metavar="HOST:PORT,...",
              help="Measure a running cluster, with a token or without keys, instead of three local daemons. "
                   "This writes to it, under keys prefixed with the --outstanding value.")  # fmt: skip
@with_token_options
@click.option("--dir", "folder", type=PathType(exists=True, file_okay=False), metavar="DIR",
              help="Directory for the daemons' data, on the disk to measure.  "
                   "[default: the temporary directory]")  # fmt: skip
@JSON
@signals_as_exceptions()
def command(
    outstanding: list[int],
    seconds: float,
    reads: bool,
    value_bytes: int,
    clients: int,
    endpoints: str | None,
    folder: Path | None,
    as_json: bool,
) -> None:
    """Measure the throughput and latency of a cluster.

    Starts three daemons on this machine, which sync every write, and clients in processes of their own. A client sends
    the next request as soon as one is answered, so the given number is always in flight. Latencies are those that
    clients see. Results depend on the machine: only compare numbers from the same run.

    \b
      quorate bench
      quorate bench --reads --outstanding 64

    \b
    Exit codes:
      0  all measurements succeeded
      1  a measurement failed
      2  usage error
    """
    require_unix("the benchmark")
    found: list[Measured] = []
    console = plain_console(stderr=True)
    try:
        with Progress(TextColumn("{task.description}"), BarColumn(), TimeRemainingColumn(),
                      console=console, transient=True, disable=not console.is_terminal) as progress:  # fmt: skip

            def measure_all(where: str, token: Token | None = None) -> None:
                for depth in outstanding:
                    task = progress.add_task(f"{depth} outstanding", total=1.0)
                    found.append(
                        measure(
                            where,
                            depth,
                            clients=clients,
                            seconds=seconds,
                            value_bytes=value_bytes,
                            reads=reads,
                            token=token,
                            progress=partial(_show, progress, task),
                        )
                    )

            if endpoints is not None:
                _check(endpoints)
                measure_all(endpoints, given_token())
            else:
                with cluster(folder) as where:
                    measure_all(where)
    except TransportError as error:  # the token or the secret cannot be used
        fail(error, as_json)
    except BenchmarkFailed as error:
        fail(error, as_json, NO)
    if as_json:
        click.echo(json.dumps(_as_object(found, reads, value_bytes, clients, seconds)))
    else:
        plain_console().print(_table(found, reads, value_bytes))


def _check(endpoints: str) -> None:
    try:
        for endpoint in parts(endpoints) or [""]:
            Address.parse(endpoint)
    except InvalidAddress as error:
        raise click.BadParameter(str(error), param_hint="--endpoints") from None


def _show(progress: Progress, task: TaskID, part: float) -> None:
    progress.update(task, completed=part)


def _as_object(found: list[Measured], reads: bool, value_bytes: int, clients: int, seconds: float) -> dict[str, object]:
    depths = {}
    for measured in found:
        fields = asdict(measured)
        depths[str(fields.pop("outstanding"))] = fields
    about = {"reads": reads, "value_bytes": value_bytes, "clients": clients, "seconds": seconds}
    return {"ok": True, **about, "outstanding": depths}


def _table(found: list[Measured], reads: bool, value_bytes: int) -> Table:
    what = "linearizable reads" if reads else "replicated writes, synced on a majority"
    table = Table(*_COLUMNS, box=SIMPLE, title=f"{what}, {value_bytes}-byte values")
    for column in table.columns:
        column.justify = "right"
    for measured in found:
        failed = ", ".join(f"{count} {name}" for name, count in measured.failures.items())
        table.add_row(
            f"{measured.outstanding:,}",
            f"{measured.operations_per_second:,.0f}",
            f"{measured.p50_ms:.2f}",
            f"{measured.p99_ms:.2f}",
            failed or "0",
        )
    return table
