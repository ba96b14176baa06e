"""`quorate init`: create the cluster of a service's replicas."""

from __future__ import annotations

from pathlib import Path

import click

from .live import require_replicas, start_cluster, with_live_options


@click.command("init", short_help="Create the cluster of a new service's replicas, once.")
@click.option("--start-over", is_flag=True, help="Give up an earlier cluster and all of its data, and start empty.")
@with_live_options
def command(start_over: bool, yes: bool, timeout: float, secret_file: Path | None, as_json: bool) -> None:
    """Create an empty cluster from the running replicas at QUORATE_DISCOVER or, with a bucket, QUORATE_PEERS.

    \b
      docker compose exec web quorate init

    Run it once for each cluster, with the replicas' variables, from any place that reaches their peer and guest ports.
    Never put it into a manifest or an entry point: there it would replace lost data with an empty cluster.

    It waits for as many replicas as they have seats, and for an answer from every address that the name has listed. It
    refuses if a replica has a cluster, or has heard of one. So a second init changes nothing.

    --start-over is for a cluster that is lost, and whose data you give up. It asks first, and never replaces a cluster
    that has a leader. To keep data, use quorate recover or quorate restore.

    \b
    Exit codes:
      0  the cluster runs
      2  usage error, or the confirmation was refused
      3  nothing was changed: the replicas did not allow it in time
      4  it did not finish; the message says whether a cluster was started
      5  nothing was changed: there is a cluster already
    """
    require_replicas()
    goal = "START_OVER" if start_over else "INIT"
    start_cluster(goal, yes=yes, timeout=timeout, secret_file=secret_file, as_json=as_json)
