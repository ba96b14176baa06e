"""Measures what a bucket costs three replicas: in throughput, at their last stop, and at their next start.

python -m bench.bucket --help
"""

from __future__ import annotations

import json
import os
import secrets
import subprocess
import sys
import time
from collections import defaultdict
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from itertools import count
from statistics import median
from typing import Any, TextIO

import click

from quorate.daemon.local_daemons import free_ports, signals_as_exceptions
from quorate.transport_zmq.security.secret import generate

from .deploys import CHECKOUT
from .peers.system import home
from .probe import load_average

PROGRAM = (sys.executable, "-P", str(CHECKOUT / "bench" / "bucket_replica.py"))
REPLICAS = 3
STATES = ("typed", "store")
REQUIRED = ("AWS_ENDPOINT_URL", "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")
INTERRUPTED = 130


class Replicas:
    """The processes of one service, which run `bench/bucket_replica.py`.

    Args:
        state: one of `STATES`.
        bucket: an unused prefix, or None. With a bucket, each start has new names, addresses and directories.
        log: gets the replicas' logs.
    """

    def __init__(self, stack: ExitStack, state: str, records: int, bucket: str | None, log: TextIO) -> None:
        self._stack = stack
        self._records = records
        self._bucket = bucket
        self._log = log
        self._folder = stack.enter_context(home())
        [self._port] = free_ports(1)
        self._numbers = count(2 if bucket is None else 10)  # two clusters may draw the same port
        self._hosts: list[str] = []
        self._processes: list[subprocess.Popen[bytes]] = []
        self._writes = 0
        self._environment = {name: value for name, value in os.environ.items() if not name.startswith("QUORATE_")}
        self._environment |= {
            "PYTHONPATH": str(CHECKOUT),
            "AWS_EC2_METADATA_DISABLED": "true",
            "SHOP_STATE": state,
            "QUORATE_DISCOVER": f"shop.test:{self._port}",
            "QUORATE_REPLICAS": str(REPLICAS),
            "QUORATE_SECRET": generate(),
            **({"QUORATE_BUCKET": bucket} if bucket else {}),
        }

    def create(self) -> None:
        self._start(release=0)
        init = subprocess.run([*PROGRAM, "init"], env=self._environment, capture_output=True, text=True, check=False)
        if init.returncode:
            raise click.ClickException(f"the cluster has not started: {init.stderr.strip()}")
        self._ask_all("ready")
        self._ask(self._processes[0], f"fill {self._records}")
        _, self._writes = self._ask(self._processes[0], "totals")

    def load(self, seconds: int) -> tuple[float, int]:
        """Return the writes per second, and the number of backups that were taken meanwhile."""
        self._note("load")
        began_s = time.monotonic()
        writes, backups = zip(*self._ask_all(f"load {self._records} {seconds}"), strict=True)
        self._writes += sum(writes)
        return sum(writes) / (time.monotonic() - began_s), max(backups)

    def stop(self) -> float:
        """Send SIGTERM to all, and return the seconds until the last has exited."""
        self._note("SIGTERM")
        began_s = time.monotonic()
        for process in self._processes:
            process.terminate()
        codes = [process.wait() for process in self._processes]
        took_s = time.monotonic() - began_s
        self._note("all have exited")
        if any(codes):
            raise click.ClickException(f"the replicas have exited with {codes}")
        return took_s

    def restart(self, release: int) -> float:
        """Start all, and return the seconds until the first write is acknowledged."""
        began_s = time.monotonic()
        self._start(release)
        times_s, releases = zip(*self._ask_all("first_write"), strict=True)
        self._note("all have written")
        self._writes += REPLICAS
        if set(releases) != {release}:
            raise click.ClickException(f"release {release} runs everywhere, but releases {releases} answer")
        records, writes = self._ask(self._processes[0], "totals")
        if (records, writes) != (self._records, self._writes):
            raise click.ClickException(
                f"the state has {records} of {self._records} records, and {writes} of {self._writes} writes"
            )
        return float(min(times_s)) - began_s

    def _start(self, release: int) -> None:
        self._note(f"start of release {release}, {'with' if self._bucket else 'without'} a bucket")
        if self._bucket or not self._hosts:
            self._hosts = [f"127.0.0.{next(self._numbers)}" for _ in range(REPLICAS)]
        self._environment |= {"SHOP_HOSTS": " ".join(self._hosts), "SHOP_RELEASE": str(release)}
        self._processes = [self._spawn(host) for host in self._hosts]

    def _spawn(self, host: str) -> subprocess.Popen[bytes]:
        name = f"r{host.rpartition('.')[2]}"
        environment = self._environment | {
            "QUORATE_NAME": name,
            "QUORATE_LISTEN": f"{host}:{self._port}",
            "QUORATE_DATA_DIR": str(self._folder / name),
        }
        pipe = subprocess.PIPE
        process = subprocess.Popen(PROGRAM, bufsize=0, stdin=pipe, stdout=pipe, stderr=self._log, env=environment)
        self._stack.enter_context(process)
        self._stack.callback(process.kill)
        return process

    def _ask_all(self, request: str) -> list[Any]:
        for process in self._processes:
            self._send(process, request)
        return [self._answer(process) for process in self._processes]

    def _ask(self, process: subprocess.Popen[bytes], request: str) -> Any:
        self._send(process, request)
        return self._answer(process)

    def _send(self, process: subprocess.Popen[bytes], request: str) -> None:
        assert process.stdin is not None
        with suppress(BrokenPipeError):
            process.stdin.write(f"{request}\n".encode())

    def _answer(self, process: subprocess.Popen[bytes]) -> Any:
        assert process.stdout is not None
        if not (answer := process.stdout.readline()):
            raise click.ClickException("a replica has failed; --log shows why")
        return json.loads(answer)

    def _note(self, event: str) -> None:
        now_s = time.time()
        clock = time.strftime("%H:%M:%S", time.localtime(now_s))
        print(f"{clock}.{int(now_s % 1 * 1000):03} --- {event}", file=self._log, flush=True)


def trial(
    state: str, records: int, seconds: int, buckets: dict[str, str | None], log: TextIO
) -> Iterator[tuple[str, str, float]]:
    """Yield the figures of one new cluster for each side.

    Both are loaded at the same time, since a host's speed may drift by a third from one minute to the next.
    """
    with ThreadPoolExecutor() as threads, ExitStack() as stack:  # killing the replicas ends the threads
        sides = {side: Replicas(stack, state, records, bucket, log) for side, bucket in buckets.items()}
        for replicas in sides.values():
            replicas.create()
        loads = {side: threads.submit(replicas.load, seconds) for side, replicas in sides.items()}
        for side, load in loads.items():
            rate, backups = load.result()
            yield side, "writes_per_s", rate
            yield side, "backups", backups
        for side, replicas in sides.items():
            yield side, "stop_s", replicas.stop()
        for side, replicas in sides.items():
            yield side, "start_s", replicas.restart(release=0)
            replicas.stop()
            if state == "typed":
                yield side, "edited_start_s", replicas.restart(release=1)
                replicas.stop()


def measure(state: str, records: int, seconds: int, rounds: int, url: str, log: TextIO) -> dict[str, Any]:
    found: dict[str, dict[str, list[float]]] = {"without": defaultdict(list), "with": defaultdict(list)}
    for number in range(rounds):
        buckets = {"without": None, "with": f"{url.rstrip('/')}/{secrets.token_hex(4)}"}
        in_turn = {side: buckets[side] for side in sorted(buckets, reverse=number % 2 == 0)}
        for side, name, value in trial(state, records, seconds, in_turn, log):
            found[side][name].append(round(value, 2))
    without, with_bucket = found["without"], found["with"]
    del without["backups"]
    stops_s = zip(without["stop_s"], with_bucket["stop_s"], strict=True)
    rates = zip(without["writes_per_s"], with_bucket["writes_per_s"], strict=True)
    return {
        **{f"{name}_{side}": found[side][name] for name in with_bucket for side in found if name in found[side]},
        "added_stop_s": round(median(slow - fast for fast, slow in stops_s), 2),
        "start_s": median(with_bucket["start_s"]),
        **({"edited_start_s": median(with_bucket["edited_start_s"])} if state == "typed" else {}),
        # Without a backup in each window, the ratio would flatter.
        "throughput_ratio": round(median(ours / base for base, ours in rates), 3)
        if all(with_bucket["backups"])
        else None,
        "load_average": load_average(),
    }


@click.command(context_settings={"help_option_names": ["-h", "--help"]})
@click.argument("url")
@click.option("--state", "states", type=click.Choice(STATES), multiple=True, default=STATES, show_default=True,
              help="Keep the records in a typed machine, or in the store.")  # fmt: skip
@click.option(
    "--records", type=click.IntRange(min=1), default=100_000, show_default=True, help="The size of the state."
)
@click.option("--seconds", type=click.IntRange(min=1), default=55, show_default=True, help="The length of each load.")
@click.option("--rounds", type=click.IntRange(1, 100), default=5, show_default=True, help="Clusters of each kind.")
@click.option("--log", type=click.File("a"), default=os.devnull, help="Append the replicas' logs to this file.")
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object.")
@signals_as_exceptions()
def main(
    url: str, states: tuple[str, ...], records: int, seconds: int, rounds: int, log: TextIO, as_json: bool
) -> None:
    """Compare three replicas with a bucket, at a new prefix below URL, and three without one. Requires Linux.

    The two clusters are filled, and loaded side by side. Each is then stopped with SIGTERM, and started again: with a
    bucket as new, empty replicas, and without one from its disks. The throughput ratio is given only if each load has
    included a backup.

    Needs AWS_ENDPOINT_URL, AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and leaves its objects in the bucket. Exits
    with 1 if a replica has failed, or a write is lost.
    """
    if missing := [name for name in REQUIRED if not os.environ.get(name)]:
        raise click.UsageError(f"set {', '.join(missing)} for the store to measure against")
    try:
        figures = {state: measure(state, records, seconds, rounds, url, log) for state in states}
    except KeyboardInterrupt:
        click.echo("bench.bucket: interrupted", err=True)
        sys.exit(INTERRUPTED)
    lines = (f"{state:7}{name:24}{value}" for state in states for name, value in figures[state].items())
    click.echo(json.dumps(figures) if as_json else "\n".join(lines))


if __name__ == "__main__":
    main(prog_name="python -m bench.bucket")
