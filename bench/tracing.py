"""Measures the overhead of tracing in a loaded cluster.

python -m bench.tracing --help

The overhead is smaller than the noise between two runs. So this measures the CPU time per command without tracing, and
then separately what tracing adds at the leader and at each follower, including encoding the spans for export.
"""

from __future__ import annotations

import shutil
import sys
import tempfile
import time
import timeit
from collections.abc import Sequence
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import click
from opentelemetry.exporter.otlp.proto.common.trace_encoder import encode_spans
from opentelemetry.sdk.trace import ReadableSpan, SpanProcessor

from actors.tracing.context import TraceContext
from actors.tracing.member import MemberTracing
from actors.tracing.ports import TracedMachine
from actors.tracing.spans import Spans
from quorate.cli.number_range import NumberRange
from quorate.client.client import Client
from quorate.daemon.local_daemons import DaemonProcess, three
from raft.driver.requests import Propose
from raft.entries import COMMAND, Entry
from raft.messages import Append

from .probe import processor_s
from .telemetry import TIMES, Report, Step

BATCH = 64  # commands per batch
FOLLOWERS = 2
# How often a command checks whether tracing is enabled, if it shares its batches with no other.
CHECKS = {"client": 3, "leader": 6, "follower": 4}
TIMEOUT_S = 60.0
PARENT = TraceContext(1 << 100, 1)


class Encoding(SpanProcessor):
    """Encodes spans in batches, as the exporter thread does."""

    def __init__(self) -> None:
        self._waiting: list[ReadableSpan] = []

    def on_end(self, span: ReadableSpan) -> None:
        self._waiting.append(span)
        if len(self._waiting) >= 512:
            self.finish()

    def finish(self) -> None:
        """Encode the buffered spans."""
        encode_spans(self._waiting).SerializeToString()
        self._waiting.clear()


class Member:
    """The tracing work of one member, in isolation."""

    def __init__(self, sampling: float) -> None:
        self._sampling = sampling
        self._encoding = Encoding()
        self._tracing = MemberTracing(Spans("n1", self._encoding), sampling)
        self._machine = TracedMachine(SimpleNamespace(apply=lambda entry: None), self._tracing)
        self._index = 0

    def lead(self, commands: int) -> float:
        """Return the CPU time per command at the leader, in microseconds."""
        took_s = 0.0
        for number in range(commands // BATCH):
            proposals = [Propose(b"%d" % (self._index + at), _ignore) for at in range(BATCH)]
            entries = self._entries([proposal.data for proposal in proposals])
            messages = [Append("n1", 1, entries[0].index - 1, 1, 0, entries)]
            began_s = time.process_time()
            for at in self._tracing.draw(range(BATCH)):
                self._tracing.trace(proposals[at], None)
            for _ in range(FOLLOWERS):
                self._tracing.contexts(messages)
            self._store_and_apply(number, entries)
            for proposal in proposals:
                proposal.reply(None, None)
            took_s += time.process_time() - began_s
        return self._per_command_us(took_s, commands)

    def follow(self, commands: int) -> float:
        """Return the CPU time per command at a follower, in microseconds."""
        took_s = 0.0
        every = round(1 / self._sampling)
        for number in range(commands // BATCH):
            entries = self._entries([b""] * BATCH)
            began_s = time.process_time()
            for entry in entries:
                if entry.index % every == 0:
                    self._tracing.follow(entry.index, 1, PARENT)
            self._store_and_apply(number, entries)
            took_s += time.process_time() - began_s
        return self._per_command_us(took_s, commands)

    def _entries(self, commands: Sequence[bytes]) -> tuple[Entry, ...]:
        first = self._index + 1
        self._index += len(commands)
        return tuple([Entry(first + at, 1, COMMAND, data, 0) for at, data in enumerate(commands)])

    def _store_and_apply(self, number: int, entries: tuple[Entry, ...]) -> None:
        self._tracing.write_begins(number, entries)
        self._tracing.write_ends(number)
        apply = self._machine.apply
        for entry in entries:
            apply(entry)

    def _per_command_us(self, took_s: float, commands: int) -> float:
        began_s = time.process_time()
        self._encoding.finish()
        return (took_s + time.process_time() - began_s) * 1e6 / commands


def _ignore(error: Exception | None, result: Any) -> None:
    pass


def command_us(commands: int) -> float:
    """Return the CPU time per command in three daemons and their client at full load, in microseconds."""
    home = Path(tempfile.mkdtemp(prefix="quorate-bench-"))
    daemons = three(home)
    try:
        for daemon in daemons:
            daemon.start()
        with Client([daemon.client_address for daemon in daemons]) as client:
            client.put("begin", "", TIMEOUT_S)
            before_s = _processor_s(daemons)
            with client.pipeline() as pipeline:
                for number in range(commands):
                    pipeline.put(b"%d" % (number % 1000), b"x" * 100, TIMEOUT_S)
            return (_processor_s(daemons) - before_s) * 1e6 / commands
    finally:
        for daemon in daemons:
            daemon.kill()
        shutil.rmtree(home, ignore_errors=True)


def _processor_s(daemons: Sequence[DaemonProcess]) -> float:
    """Return the CPU time used so far by this process and all daemons."""
    return time.process_time() + sum(processor_s(daemon.pid) for daemon in daemons)


def measure(commands: int, sampling: float) -> Report:
    """Measure the cost of a command, and what tracing adds at the client, the leader and the followers."""
    holder = SimpleNamespace(tracing=None)
    check = "holder.tracing is not None"
    check_us = min(timeit.repeat(check, globals={"holder": holder}, number=TIMES, repeat=5)) * 1e6 / TIMES
    member = Member(sampling)
    steps = [
        Step("client", 1, 0.0, CHECKS["client"] * check_us),
        Step("leader", 1, min(member.lead(commands) for _ in range(3)), CHECKS["leader"] * check_us),
        Step("follower", FOLLOWERS, min(member.follow(commands) for _ in range(3)), CHECKS["follower"] * check_us),
    ]
    return Report(command_us(commands), steps)


@click.command(context_settings={"help_option_names": ["-h", "--help"]})
@click.option("--commands", type=click.IntRange(min=BATCH), default=20_000, show_default=True, help="Commands.")
@click.option("--sampling", type=NumberRange(0.0001, 1), default=0.01, show_default=True, help="Part that is traced.")
def main(commands: int, sampling: float) -> None:
    """Measure the share of a loaded cluster's CPU time that is spent on tracing. Requires Linux.

    \b
    Exit codes:
      0  less than 5 %, and less than 1 % when disabled
      1  more
      2  wrong command line
    """
    report = measure(commands, sampling)
    click.echo(f"A command takes {report.command_us:.1f} µs of processor time at three members and the client.")
    for step in report.steps:
        click.echo(f"{step.name:>9}: {step.on_us:.2f} µs for traces, {step.off_us:.2f} µs when off")
    click.echo(f"Traces take {report.on_percent:.2f} %, and {report.off_percent:.2f} % while they are off.")
    sys.exit(0 if report.is_within_bounds else 1)


if __name__ == "__main__":
    main(prog_name="python -m bench.tracing")
