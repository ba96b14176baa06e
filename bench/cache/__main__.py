"""python -m bench.cache --help"""

from __future__ import annotations

import click

from quorate.daemon.local_daemons import signals_as_exceptions

from . import calls, gil, prices, site
from .servers import INSTALL, is_installed

PARTS = {
    "calls": calls.table,
    "site": site.table,
    "gil": gil.table,
    "threads": gil.cost_table,
    "pauses": prices.pause_table,
    "memory": prices.memory_table,
}
USUAL_PARTS = ("calls", "site", "gil")


@click.command(context_settings={"help_option_names": ["-h", "--help"]})
@click.argument("parts", nargs=-1, type=click.Choice(list(PARTS)))
@click.option("--rounds", type=click.IntRange(min=1), default=8, show_default=True, help="For each figure.")
@signals_as_exceptions()
def main(parts: tuple[str, ...], rounds: int) -> None:
    """Measure Django's cache on three members, all on the loopback. Requires Linux.

    \b
    Parts (by default, the first three):
      calls    one call at a time, interleaved with Redis
      site     a site under gunicorn, interleaved with the same site on Redis
      gil      a set beside computing threads, by switch interval
      threads  what each switch interval costs a program's own threads
      pauses   how long writes pause when a host stops or dies
      memory   what an attached process needs for its copy of a full cache
    """
    if not is_installed():
        raise click.ClickException(f"Redis, Django or a web server is missing: {INSTALL}")
    for part in parts or USUAL_PARTS:
        for number, row in enumerate(PARTS[part](rounds)):
            click.echo(f"| {' | '.join(row)} |")
            if number == 0:
                click.echo("|---|" + "---:|" * (len(row) - 1))
        click.echo()


if __name__ == "__main__":
    main(prog_name="python -m bench.cache")
