"""The option `--storage`: which storage implementation runs on the simulated disks."""

from __future__ import annotations

import click

MIXED = "mixed"

storage_option = click.option(
    "--storage",
    type=click.Choice([MIXED, "model", "real"]),
    default=MIXED,
    show_default=True,
    callback=lambda context, option, value: None if value == MIXED else value,
    help="Storage on the simulated disks: a fast model, the real code byte by byte, or mixed: random for each seed.",
)
"""Its value is the argument `storage` of `Simulation`; None draws it from the seed."""
