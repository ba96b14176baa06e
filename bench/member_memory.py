"""Measures the peak memory of daemons that hold a large store.

python -m bench.member_memory --help
"""

from __future__ import annotations

import json
import os
import sys
import time
from collections import deque
from pathlib import Path

import click
import gevent

from quorate import RaftError
from quorate.cli.options import PathType
from quorate.client.client import Client
from quorate.daemon.local_daemons import DaemonProcess, signals_as_exceptions, three

from .peers.system import VALUE_BYTES, home
from .probe import peak_rss_bytes

MAX_IN_FLIGHT = 512  # as in `python -m bench.peers growth`
MAX_IN_FLIGHT_BYTES = 8 * 1024 * 1024
TIMEOUT_S = 300.0
POLL_S = 0.5
INTERRUPTED = 130


def measure(keys: int, value_bytes: int, churn: bool) -> dict[str, int]:
    """Return the highest peak RSS of any member, in MB, at the end of each phase."""
    with home() as folder:
        daemons = three(folder)
        try:
            for daemon in daemons:
                daemon.start()
            with Client([daemon.client_address for daemon in daemons]) as client:
                client.txn().put("begin", "").commit(TIMEOUT_S)  # makes version 0.1 count revisions too
                _write(client, keys, value_bytes)
                peaks = {"filled": _peak_mb(client, daemons)}
                if churn:
                    _write(client, keys, value_bytes)
                    peaks["overwritten"] = _peak_mb(client, daemons)
                    follower = _follower(client, daemons)
                    follower.kill()
                    _write(client, keys, value_bytes)
                    follower.start()
                    peaks["caught_up"] = _peak_mb(client, daemons)
                return peaks
        finally:
            for daemon in daemons:
                daemon.kill()


def _write(client: Client, keys: int, value_bytes: int) -> None:
    pipeline, value = client.pipeline(), b"x" * value_bytes
    window = min(MAX_IN_FLIGHT, MAX_IN_FLIGHT_BYTES // value_bytes)
    pending = deque([pipeline.put(b"key-0", value, timeout=TIMEOUT_S)])
    for number in range(1, keys):
        if len(pending) == window:
            pending.popleft().get()
        pending.append(pipeline.put(b"key-%d" % number, value, timeout=TIMEOUT_S))
    for write in pending:
        write.get()


def _follower(client: Client, daemons: list[DaemonProcess]) -> DaemonProcess:
    leaders = {found.node["id"] for found in client.status() if found.node and found.node["role"] == "leader"}
    return next(daemon for daemon in daemons if daemon.id not in leaders)


def _peak_mb(client: Client, daemons: list[DaemonProcess]) -> int:
    """Wait until all members have applied the same entries, and return their highest peak RSS."""
    deadline_s = time.monotonic() + TIMEOUT_S
    while True:
        applied = [found.node["applied_index"] for found in client.status() if found.node]
        if len(applied) == len(daemons) and len(set(applied)) == 1:
            return round(max(peak_rss_bytes(daemon.pid) for daemon in daemons) / 1e6)
        if time.monotonic() > deadline_s:
            raise click.ClickException(f"a member has not caught up within {TIMEOUT_S:g} s")
        gevent.sleep(POLL_S)


@click.command(context_settings={"help_option_names": ["-h", "--help"]})
@click.option("--keys", type=click.IntRange(min=1), default=1_000_000, show_default=True, help="Number of keys.")
@click.option("--value-bytes", type=click.IntRange(1, 1024 * 1024), default=VALUE_BYTES, show_default=True,
              help="Size of each value.")  # fmt: skip
@click.option("--churn", is_flag=True,
              help="Then overwrite all keys, and again while a follower is down, which has to catch up.")  # fmt: skip
@click.option("--tree", type=PathType(exists=True, file_okay=False), metavar="DIR",
              help="Run the daemons from another checkout.")  # fmt: skip
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object.")
@signals_as_exceptions()
def main(keys: int, value_bytes: int, churn: bool, tree: Path | None, as_json: bool) -> None:
    """Measure the peak memory of three daemons that store keys with revisions. Requires Linux.

    The keys must fit into the default quota.

    \b
    Exit codes:
      0    measured
      1    the cluster has failed
      2    wrong command line
      130  interrupted
    """
    if tree is not None:
        if not (tree / "quorate" / "__init__.py").exists():
            raise click.BadParameter("is not a checkout of Quorate", param_hint="--tree")
        os.environ["PYTHONPATH"] = str(tree.resolve())
    try:
        peaks = measure(keys, value_bytes, churn)
    except RaftError as error:
        raise click.ClickException(f"the cluster has failed: {error}") from None
    except KeyboardInterrupt:
        click.echo("bench.member_memory: interrupted", err=True)
        sys.exit(INTERRUPTED)
    if as_json:
        click.echo(json.dumps({"keys": keys, "value_bytes": value_bytes, "peak_mb": peaks}))
    else:
        click.echo("\n".join(f"{phase.replace('_', ' ')}: {peak_mb} MB" for phase, peak_mb in peaks.items()))


if __name__ == "__main__":
    main(prog_name="python -m bench.member_memory")
