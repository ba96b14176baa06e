"""Compares the CPU time of a typed write with that of another release, on embedded members with data directories.

python -m bench.typed_writes --help

Each release runs this file in a process of its own. They take short turns, because the host's speed varies.
"""

from __future__ import annotations

import asyncio
import socket
import subprocess
import sys
import tempfile
import time
from contextlib import AsyncExitStack, ExitStack, suppress
from pathlib import Path
from statistics import median, quantiles

import click

from quorate import AsyncMember, Machine, TransferRefused, command

MAX_RATIO = 1.1
TIMEOUT_S = 60.0


class Counters(Machine):
    """A command that is so cheap that the library's share of the cost is as large as it gets."""

    counts: dict[str, int]

    @command
    def add(self, name: str, by: int = 1) -> int:
        self.counts[name] = self.counts.get(name, 0) + by
        return self.counts[name]


async def serve(folder: Path, members: int, commands: int, in_flight: int) -> None:
    """For each line of input, take a turn and print the CPU time per command, in microseconds."""
    with ExitStack() as ports:
        taken = [ports.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(members)]
        peers = {f"n{number}": f"127.0.0.1:{each.getsockname()[1]}" for number, each in enumerate(taken)}
    cluster = [
        AsyncMember(Counters, name=name, peers=peers, data_dir=folder / name, wait_ready=False) for name in peers
    ]

    async def write(member: AsyncMember[Counters]) -> None:
        for number in range(commands // in_flight):
            await member.calls.add(f"visits-{number % 100}", 1, timeout=TIMEOUT_S)

    async with AsyncExitStack() as stack:
        for member in cluster:
            await stack.enter_async_context(member)
        await cluster[0].wait_until_ready(TIMEOUT_S)
        with suppress(TransferRefused):  # it leads already
            await cluster[0].cluster.transfer_leadership("n0", timeout=TIMEOUT_S)
        for _ in sys.stdin:
            began_s = time.process_time()
            await asyncio.gather(*(write(cluster[0]) for _ in range(in_flight)))
            print((time.process_time() - began_s) * 1e6 / (commands // in_flight * in_flight), flush=True)


def turn(process: subprocess.Popen[str]) -> float:
    """Let a process that runs `serve` take a turn, and return its figure."""
    assert process.stdout is not None
    print(file=process.stdin, flush=True)
    if not (line := process.stdout.readline()):
        raise click.ClickException("a release has failed to run its members; it must be Quorate 0.2 or newer")
    return float(line)


@click.command(context_settings={"help_option_names": ["-h", "--help"], "show_default": True})
@click.argument("python", type=click.Path(exists=True, dir_okay=False))
@click.option("--members", type=click.IntRange(1, 7), default=3, help="Members in each cluster.")
@click.option("--rounds", type=click.IntRange(min=2), default=60, help="Turns of each release.")
@click.option("--commands", type=click.IntRange(min=100), default=2_000, help="Commands in a turn.")
@click.option("--in-flight", type=click.IntRange(1, 100), default=64, help="Number of commands at a time.")
@click.option("--serve-in", type=Path, hidden=True)
def main(python: str, members: int, rounds: int, commands: int, in_flight: int, serve_in: Path | None) -> None:
    """Compare a typed write with one in the release that is installed for the interpreter PYTHON.

    Exits with 1 if it takes over 10 % more CPU time here.
    """
    if serve_in is not None:
        asyncio.run(serve(serve_in, members, commands, in_flight))
        return
    with ExitStack() as stack:
        processes = []
        for each in (sys.executable, python):
            folder = stack.enter_context(tempfile.TemporaryDirectory())
            sizes = f"--members={members} --commands={commands} --in-flight={in_flight}".split()
            line = [each, "-P", __file__, python, *sizes, "--serve-in", folder]
            process = subprocess.Popen(line, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
            processes.append(stack.enter_context(process))
        turns = [[turn(each) for each in processes] for _ in range(rounds + 1)][1:]  # the first one warms up
    here_us, there_us = (median(column) for column in zip(*turns, strict=True))
    low, ratio, high = quantiles(here / there for here, there in turns)
    click.echo(f"A write takes {here_us:.1f} µs of CPU time here, and {there_us:.1f} µs in the other release.")
    click.echo(f"The median ratio is {ratio:.3f} (quartiles {low:.3f} and {high:.3f}). The bound is {MAX_RATIO}.")
    sys.exit(0 if ratio <= MAX_RATIO else 1)


if __name__ == "__main__":
    main(prog_name="python -m bench.typed_writes")
