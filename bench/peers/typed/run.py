"""Takes a cluster of each size through the phases, and compares snapshots with `pickle`."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from contextlib import ExitStack
from importlib.util import find_spec
from typing import Any

from bench.peers.comparison import Show
from quorate.cli.bench.run import BenchmarkFailed

from . import tables
from .figures import DATACLASS, PYDANTIC, Codecs, Life, Size
from .fleet import Fleet, Process
from .phases import IN_ORDER
from .targets import judge

PHASES = (*IN_ORDER, "pickle")
SIZES = (Size(DATACLASS, 10_000), Size(DATACLASS, 100_000), Size(DATACLASS, 1_000_000), Size(PYDANTIC, 100_000))
MIN_RECORDS = 1250  # one for each command of the fill


def sizes_of(records: Sequence[int], models: Sequence[int]) -> Sequence[Size]:
    return [Size(DATACLASS, each) for each in records] + [Size(PYDANTIC, each) for each in models] or SIZES


def measure(
    sizes: Sequence[Size], phases: Collection[str], rounds: int, show: Show, *, explains: bool
) -> Iterator[tuple[str, Any, Iterator[str]]]:
    """Run some of the `PHASES`, and yield the name, the JSON object and the lines of each table."""
    if any(size.kind == PYDANTIC for size in sizes) and not find_spec("pydantic"):
        raise BenchmarkFailed("pydantic is not installed; install it, or choose sizes with --records")
    lives = {}
    if names := _with_prerequisites(phases):
        for size in sizes:
            life, failure = _live(size, names, show, explains)
            lines = tables.of_phases(size, life, explains=explains)
            yield f"typed_{size.kind}_{size.records}", life.as_object(), lines
            if failure is not None:
                raise failure
            lives[size] = life
        steady = {str(size): life.steady_bytes for size, life in lives.items()}
        yield "typed_steady_bytes", steady, tables.of_sizes(lives)
    codecs = {}
    if "pickle" in phases:
        codecs = _beside_pickle(sizes, rounds, show, explains)
        yield "typed_pickle", {str(size): each._asdict() for size, each in codecs.items()}, tables.of_codecs(codecs)
    verdicts = list(judge(lives, codecs))
    yield "typed_targets", [each._asdict() for each in verdicts], tables.of_verdicts(verdicts)


def _with_prerequisites(phases: Collection[str]) -> list[str]:
    names = IN_ORDER.keys() & phases
    if names:
        names.add("fill")
    if "replacement" in names:
        names.add("snapshots")
    return [name for name in IN_ORDER if name in names]


def _live(size: Size, names: list[str], show: Show, explains: bool) -> tuple[Life, BenchmarkFailed | None]:
    """Run phases until one fails. Those before it may have taken minutes, so their figures are kept."""
    with ExitStack() as stack:
        fleet = Fleet(stack, size, explains=explains)
        for name in names:
            show(f"{size}: {name}")
            try:
                IN_ORDER[name](fleet)
            except BenchmarkFailed as error:
                return fleet.life, BenchmarkFailed(f"{name}: {error}; --explain shows the members' warnings")
        return fleet.life, None


def _beside_pickle(sizes: Sequence[Size], rounds: int, show: Show, explains: bool) -> dict[Size, Codecs]:
    """The sizes alternate too, because their times per record are compared."""
    found = {size: Codecs([], []) for size in sizes}
    order = list(Codecs._fields)
    with ExitStack() as stack:
        processes = {size: Process(stack, size, ["codec", size.records], explains=explains) for size in found}
        for number in range(rounds):
            for size, process in processes.items():
                show(f"{size}: pickle, round {number + 1} of {rounds}")
                for codec in order:
                    getattr(found[size], codec).append(process.ask(codec))
            order.reverse()
    return found
