"""`quorate transfer`: transfer leadership to another member."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from .asking import asks, tell

if TYPE_CHECKING:
    from quorate.client.client import Client


@click.command("transfer")
@click.argument("target", required=False)
@asks
def command(client: Client, timeout: float, as_json: bool, target: str | None) -> None:
    """Transfer leadership to TARGET, or to the best successor.

    Writes pause for up to about one election timeout. If the cluster uses keys, this needs a key with the
    admin role.

    \b
      quorate transfer n2

    \b
    Exit codes:
      0  leadership was transferred
      2  usage error
      3  no leader was found in time
      4  outcome unknown
      5  refused, or the target did not take over
    """
    leader = client.cluster.transfer_leadership(target, timeout)
    tell(as_json, {"leader": leader}, f"{leader} leads")
