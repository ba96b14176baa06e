"""Measures rolling deploys of edited code, on three processes under load.

python -m bench.deploys --help
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import time
from contextlib import ExitStack, suppress
from itertools import pairwise
from pathlib import Path
from statistics import median
from typing import Any

import click

from quorate.daemon.local_daemons import free_ports, signals_as_exceptions

from .peers.system import home
from .probe import load_average

CHECKOUT = Path(__file__).resolve().parents[1]
NAMES = ("n1", "n2", "n3")
EDITS = ("limit", "fee", "field")


class Fleet:
    """Three processes that run `bench/deployed.py`, and what the drained ones have reported.

    Args:
        edit: what each release changes; one of `EDITS`.

    Attributes:
        payments: when each write was acknowledged, by the host's clock, and the fee that it returned.
        switches_s: for each deploy, when the second member started and was ready. The switch lies in between.
    """

    def __init__(self, stack: ExitStack, edit: str) -> None:
        self.payments: list[tuple[float, int]] = []
        self.switches_s: list[tuple[float, float]] = []
        self.failures: list[str] = []
        self.slowest_s = 0.0
        self._stack = stack
        self._edit = edit
        self._folder = stack.enter_context(home())
        self._peers = ",".join(f"{name}=127.0.0.1:{port}" for name, port in zip(NAMES, free_ports(3), strict=True))
        self._processes = {name: self._start(name, release=0) for name in NAMES}

    def ask(self, name: str, request: str) -> Any:
        process = self._processes[name]
        assert process.stdin is not None and process.stdout is not None
        with suppress(BrokenPipeError):
            process.stdin.write(f"{request}\n".encode())
        if not (answer := process.stdout.readline()):
            raise click.ClickException(f"{name} has failed")
        return json.loads(answer)

    def deploy(self, release: int) -> None:
        """Replace each process once the one before is ready."""
        for name in NAMES:
            self.drain(name)
            self._processes[name].communicate()  # at the end of its input, it closes its member
            began_s = time.monotonic()
            self._processes[name] = self._start(name, release)
            charged = self.ask(name, "serve")
            if name == NAMES[1]:
                self.switches_s.append((began_s, time.monotonic()))
        if self._edit == "fee" and charged != release:
            raise click.ClickException(f"release {release} is ready everywhere, but release {charged} answers")
        if (switches := self.ask(NAMES[-1], "switches")) != release:
            raise click.ClickException(f"{release} deploys have caused {switches} switches")

    def drain(self, name: str) -> None:
        payments, failures, slowest_s = self.ask(name, "drain")
        self.payments += payments
        self.failures += failures
        self.slowest_s = max(self.slowest_s, slowest_s)

    def longest_pause_s(self, began_s: float, ended_s: float) -> float:
        """Return the longest time without an acknowledged write, of those that end in this period."""
        times_s = sorted(at_s for at_s, _ in self.payments)
        return max(after - before for before, after in pairwise(times_s) if began_s < after <= ended_s)

    def _start(self, name: str, release: int) -> subprocess.Popen[bytes]:
        program = CHECKOUT / "bench" / "deployed.py"
        command = [sys.executable, "-P", str(program), name, self._peers, str(self._folder / name)]
        environment = os.environ | {"PYTHONPATH": str(CHECKOUT), f"SHOP_{self._edit.upper()}": str(release)}
        process = subprocess.Popen(command, bufsize=0, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=environment)
        self._stack.enter_context(process)
        self._stack.callback(process.kill)
        return process


def measure(deploys: int, records: int, edit: str) -> dict[str, Any]:
    with ExitStack() as stack:
        fleet = Fleet(stack, edit)
        fleet.ask(NAMES[0], f"fill {records}")
        for name in NAMES:
            fleet.ask(name, "serve")
        times_s = [time.monotonic()]
        for release in range(1, deploys + 1):
            fleet.deploy(release)
            times_s.append(time.monotonic())
        for name in NAMES:
            fleet.drain(name)
        states = {tuple(fleet.ask(name, "summary")) for name in NAMES}
    acknowledged = len(fleet.payments), sum(fee for _, fee in fleet.payments)
    pauses_ms = [round(1000 * fleet.longest_pause_s(*period)) for period in pairwise(times_s)]
    return {
        "writes": len(fleet.payments),
        "failed_requests": len(fleet.failures),
        "errors": sorted(set(fleet.failures)),
        "replicas_are_equal": len(states) == 1,
        "state_matches_results": all(state[:2] == acknowledged for state in states),
        "switch_pauses_ms": [round(1000 * fleet.longest_pause_s(*period)) for period in fleet.switches_s],
        "pauses_ms": pauses_ms,
        "median_pause_ms": median(pauses_ms),
        "longest_pause_ms": max(pauses_ms),
        "slowest_request_ms": round(1000 * fleet.slowest_s),
        "load_average": load_average(),
    }


@click.command(context_settings={"help_option_names": ["-h", "--help"]})
@click.argument("deploys", type=click.IntRange(min=1), default=20)
@click.option("--records", type=click.IntRange(min=1), default=10_000, show_default=True, help="The size of the state.")
@click.option("--edit", type=click.Choice(EDITS), default="fee", show_default=True, help="What each release changes.")
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object.")
@signals_as_exceptions()
def main(deploys: int, records: int, edit: str, as_json: bool) -> None:
    """Roll out DEPLOYS releases (default: 20) to three members with default settings.

    Each release raises a limit, which changes no result; or raises a fee, which changes every result; or adds a field
    to the records.

    A deploy's pause is its longest time without an acknowledged write, so it covers the switch, the restarts, and the
    comparisons that follow them. A switch's pause is the longest while the second member starts.

    Exits with 1 if a request has failed, or the replicas differ from each other or from the results.
    """
    figures = measure(deploys, records, edit)
    click.echo(json.dumps(figures) if as_json else "\n".join(f"{name:23}{value}" for name, value in figures.items()))
    if figures["failed_requests"] or not (figures["replicas_are_equal"] and figures["state_matches_results"]):
        sys.exit(1)


if __name__ == "__main__":
    main(prog_name="python -m bench.deploys")
