"""`quorate incr`: add to the integer under a key."""

from __future__ import annotations

import re
import sys
from typing import TYPE_CHECKING

import click

from quorate.client.store.as_json import as_key

from .asking import NO, asks, tell, with_key

if TYPE_CHECKING:
    from quorate.client.client import Client


class _WithNegativeNumbers(click.Command):
    """Takes -5 for an argument. `ignore_unknown_options` alone would also take a mistyped option for KEY."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        unsigned = [re.sub(r"^-(?=\d+$)", "", each) for each in args]
        self.make_parser(ctx).parse_args(unsigned)  # rejects all other unknown options
        ctx.ignore_unknown_options = True
        return super().parse_args(ctx, args)


@click.command("incr", cls=_WithNegativeNumbers)
@with_key
@click.argument("amount", type=int, default=1)
@click.option("--ttl", type=float, metavar="SECONDS",
              help="If this creates the key, delete it after this time.  [default: never]")  # fmt: skip
@click.option("--maximum", type=int, metavar="NUMBER", help="Change nothing if the sum would be larger.")
@asks
def command(
    client: Client, timeout: float, as_json: bool, key: bytes, amount: int, ttl: float | None, maximum: int | None
) -> None:
    """Add AMOUNT, or 1, to the integer under KEY, and print the sum.

    The addition is atomic. A missing key counts as 0, and an existing one keeps its TTL or lease.

    \b
      quorate incr visits
      quorate incr stock -3
      quorate incr alerts --ttl 3600 --maximum 5

    \b
    Exit codes:
      0  added
      1  the sum would exceed --maximum; nothing was changed
      2  usage error
      3  timed out; nothing was changed
      4  outcome unknown: it may have been added, or may still be
      5  refused, for example because KEY holds no integer; a retry would be refused too
    """
    value = client.incr(key, amount, ttl=ttl, maximum=maximum, timeout=timeout)
    if value is None:
        tell(as_json, {**as_key(key), "stored": False}, f"not stored: the sum would exceed {maximum}")
        sys.exit(NO)
    tell(as_json, {**as_key(key), "stored": True, "value": value}, str(value))
