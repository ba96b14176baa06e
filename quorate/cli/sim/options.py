"""What the subcommands of `quorate sim` share: options, and the exit for input that they cannot use."""

from __future__ import annotations

from typing import NoReturn

import click

from quorate.cli.options import NumberRange
from quorate.cli.output import exit_with_error
from quorate.transport_sim.faults.kinds import parse_kinds

JSON = click.option("--json", "as_json", is_flag=True, help="Print one JSON object as the last line.")

UNUSABLE = 2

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


class Positive(NumberRange):
    """A click parameter type for a number above 0.

    Args:
        most: the upper bound, inclusive.
    """

    def __init__(self, most: float | None = None) -> None:
        super().__init__(min=0, min_open=True, max=most)


def refuse(command: str, problem: object) -> NoReturn:
    """Print the problem in one line on stderr and exit with code 2; control characters in it are escaped."""
    from quorate.actors.text import one_line  # imported lazily: it is slow to load

    exit_with_error(problem, UNUSABLE, f"quorate sim {command}: {one_line(problem)}")


def fault_kinds(text: str) -> tuple[str, ...]:
    """Parse the value of --faults."""
    try:
        return parse_kinds(text)
    except ValueError as error:
        raise click.BadParameter(str(error), param_hint="--faults") from None
