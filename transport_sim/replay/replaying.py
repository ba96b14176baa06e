"""Replays a recorded run and compares it with the trace, line by line."""

from __future__ import annotations

import json
import math
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from quorate.actors.storage.policy import InvalidPolicy, SyncPolicy
from quorate.transport_sim.explore import trace as exploration
from quorate.transport_sim.explore.bounds import InvalidBounds
from quorate.transport_sim.explore.path import InvalidPath
from quorate.transport_sim.faults.fault_profile import CLIMATES
from quorate.transport_sim.faults.kinds import KINDS
from quorate.transport_sim.simulation import Result, Simulation
from quorate.transport_sim.traces.reading import Header, MalformedTrace, Trace, TraceError, opened
from quorate.transport_sim.traces.recording import SIMULATOR_VERSION, Line
from quorate.transport_sim.world.cluster_setting import MODEL, STORAGES

MAX_NAME_LENGTH = 60
"""Maximum length of a machine's name in messages."""


@dataclass(frozen=True)
class Recipe:
    """The settings needed to reproduce a simulation run; see `Simulation`."""

    seed: int
    nodes: int
    faults: tuple[str, ...]
    seconds: float
    only: tuple[str, ...] | None = None
    climate: str | None = None
    sync: str | None = None
    storage: str | None = None

    @classmethod
    def of(cls, header: Header, file: str) -> Recipe:
        """Return the settings in the header of a trace.

        Raises:
            MalformedTrace: the trace is not of a random run, lacks a setting, or comes from another simulator version.
        """
        fields = header.fields
        only = fields.get("only")
        storage = fields.get("storage", MODEL)  # older traces lack this field
        if header.kind != "run":
            raise MalformedTrace(file, 1, f"a trace of kind {header.kind!r} has no seed to replay")
        if "machine" in fields:
            raise MalformedTrace(
                file,
                1,
                f"{_shown(fields['machine'])} is a custom state machine; rerun the test that recorded the trace",
            )
        checks = (
            ("seed", _is_count(fields.get("seed"), 0), "a non-negative integer"),
            ("nodes", _is_count(fields.get("nodes"), 1, 9), "an integer from 1 to 9"),
            ("faults", _are_among(fields.get("faults"), KINDS), f"a list of values from {', '.join(KINDS)}"),
            ("seconds", _is_seconds(fields.get("seconds")), "a number above 0 and at most 600"),
            ("climate", _are_among([fields.get("climate")], tuple(CLIMATES)), f"one of {', '.join(CLIMATES)}"),
            ("sync", _is_policy(fields.get("sync")), "always, never, or interval(ms)"),
            ("storage", _are_among([storage], STORAGES), f"one of {', '.join(STORAGES)}"),
            ("only", only is None or _are_strings(only), "null or a list of keys"),
        )
        for name, is_good, wanted in checks:
            if not is_good:
                raise MalformedTrace(file, 1, f"field {name!r} of the header must be {wanted}")
        if fields.get("simulator") != SIMULATOR_VERSION:
            raise MalformedTrace(
                file,
                1,
                "another release of Quorate recorded this trace, "
                "and its seed produces a different run in this release; "
                "replay or shrink it with the original release, or view it with `quorate sim explain`",
            )
        return cls(
            fields["seed"],
            fields["nodes"],
            tuple(fields["faults"]),
            float(fields["seconds"]),
            None if only is None else tuple(only),
            fields["climate"],
            fields.get("sync"),
            storage,
        )

    def simulation(self, trace: Callable[[Line], None] | None = None, **more: Any) -> Simulation:
        """Build the simulation, ready to run; `trace` is called with every line of its trace."""
        return Simulation(
            self.seed,
            self.nodes,
            self.faults,
            self.seconds,
            self.only,
            trace,
            climate=self.climate,
            sync=self.sync,
            storage=self.storage,
            **more,
        )


@dataclass(frozen=True)
class Divergence:
    """The first difference between a replay and its recording.

    Attributes:
        line: the line number in the file, starting with 1.
        recorded, replayed: the two versions of the line.
    """

    line: int
    recorded: Line
    replayed: Line


@dataclass(frozen=True)
class Replay:
    """The result of a replay.

    Attributes:
        digest: the digest of the replayed run, up to the point where the replay stopped.
        broken: the contract id and message of the run's violation, or None.
        recorded_digest: the digest at the end of the trace.
        lines: number of matching lines.
        divergence: the first difference, or None.
    """

    digest: str
    broken: tuple[str, str] | None
    recorded_digest: str
    lines: int
    divergence: Divergence | None


class _Comparison:
    """Compares the lines of a run with those of a trace, up to the first difference."""

    def __init__(self, recorded: Iterator[Line]) -> None:
        self._recorded = recorded
        self._has_diverged = False
        self._problem: TraceError | None = None
        self.lines = 0
        self.divergence: Divergence | None = None

    def take(self, line: Line) -> None:
        """Compare the run's next line with the trace. Never raises, since the error would be blamed on the run."""
        if self._has_diverged:
            return
        recorded = self._next()
        if recorded is not None and _text(recorded) == _text(line):
            self.lines += 1
            return
        self._has_diverged = True
        if recorded is not None:  # otherwise the trace cannot be read any further
            self.divergence = Divergence(self.lines + 1, recorded, json.loads(_text(line)))

    def finish(self) -> None:
        """Read the rest of the trace, which contains its digest.

        If all lines were equal, nothing is left to read: the run and the trace end with the same line.

        Raises:
            TraceError: the trace cannot be read.
        """
        while self._next() is not None:
            pass
        if self._problem is not None:
            raise self._problem

    def _next(self) -> Line | None:
        try:
            return next(self._recorded, None)
        except TraceError as problem:
            self._problem = problem
            return None


def replay(path: Path) -> Replay:
    """Replay a recorded run and compare it with the trace.

    Raises:
        TraceError: the trace cannot be read, or lacks the settings of the run.
    """
    with opened(path) as trace:
        comparison = _Comparison(_lines(trace))
        if trace.header.kind == "explore":
            digest, broken = _explore(trace.header, str(path), comparison)
        else:
            result = Recipe.of(trace.header, str(path)).simulation(comparison.take).run()
            digest, broken = result.digest, _broken(result)
        comparison.finish()
        assert trace.end is not None  # a trace without an end raises an error
        return Replay(digest, broken, str(trace.end.get("digest")), comparison.lines, comparison.divergence)


def replay_recipe(recipe: Recipe) -> Replay:
    """Run the same settings twice and compare the runs."""
    lines: list[Line] = []
    first = recipe.simulation(lines.append).run()
    comparison = _Comparison(iter(lines))
    result = recipe.simulation(comparison.take).run()
    comparison.finish()
    return Replay(result.digest, _broken(result), first.digest, comparison.lines, comparison.divergence)


def _broken(result: Result) -> tuple[str, str] | None:
    violation = result.violation
    return None if violation is None else (violation.invariant, violation.message)


def _explore(header: Header, file: str, comparison: _Comparison) -> tuple[str, tuple[str, str] | None]:
    """Replay the path in an exploration's trace; return the digest and the violation."""
    broken = None
    last: Line = {}
    comparison.take(header.fields)
    try:
        for last in exploration.events(header.fields):
            comparison.take(last)
            if last["event"] == "violation":
                broken = (str(last["promise"]), str(last["message"]))
    except (InvalidBounds, InvalidPath) as error:
        raise MalformedTrace(file, 1, f"the recorded path cannot be replayed: {error}") from error
    return str(last.get("digest", "")), broken


def _lines(trace: Trace) -> Iterator[Line]:
    yield trace.header.fields
    yield from trace.events()
    assert trace.end is not None
    yield trace.end


def _text(line: Line) -> str:
    """Return the canonical text of a line; comparing values would equate 1 and true."""
    return json.dumps(line, sort_keys=True)


def _shown(value: object) -> str:
    return value if isinstance(value, str) and len(value) <= MAX_NAME_LENGTH else "this"


def _is_count(value: object, minimum: int, maximum: float = math.inf) -> bool:
    return type(value) is int and minimum <= value <= maximum


def _is_seconds(value: object) -> bool:
    return type(value) in (int, float) and 0 < value <= 600  # type: ignore[operator]


def _is_policy(value: object) -> bool:
    try:
        return value is None or (isinstance(value, str) and bool(SyncPolicy.parse(value)))
    except InvalidPolicy:
        return False


def _are_strings(value: object) -> bool:
    return isinstance(value, list) and all(isinstance(item, str) for item in value)


def _are_among(value: object, known: tuple[str, ...]) -> bool:
    return isinstance(value, list) and all(item in known for item in value)
