"""The pytest plugin. `simulation` runs a state machine and its clients under many seeds; `quorate_cluster` is real.

    @pytest.mark.simulation(seeds=50, nodes=5)
    def test_account(simulation):
        simulation(machine=Account, clients=[spend, spend], invariant=never_negative)

    @pytest.mark.quorate_cluster(nodes=5, machine=Account)
    def test_deposit(quorate_cluster):
        with Account.client(quorate_cluster.endpoints) as account:
            assert account.deposit(5) == 5

pytest loads this module wherever Quorate is installed, so it imports the rest of Quorate only when a test uses it.
"""

from __future__ import annotations

import os
import re
import sys
import warnings
import zlib
from collections import Counter
from collections.abc import Callable, Generator
from contextlib import ExitStack, nullcontext
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from quorate.member import sandbox

if TYPE_CHECKING:
    from quorate import LocalCluster

    from .result import Result, SimulationFailed
    from .simulation import Simulation
    from .workloads.outliving import OutlivingVariables

MARKER = "simulation"
SECTION = "simulation"
CLUSTER_MARKER = "quorate_cluster"

ELECTION_S = 60.0  # an election takes half a second, but CI machines stall

SLOW_S = 10
"""The summary breaks down the time of tests that take at least this many seconds."""

MAX_NAME_LENGTH = 80
"""Characters of a test's id in the name of its trace. Windows limits a whole path to 260."""

_FAILURE = pytest.StashKey[str]()
_UNSAFE = re.compile(r"[^A-Za-z0-9_.-]+")


@dataclass(frozen=True)
class Settings:
    """The arguments of `@pytest.mark.simulation`.

    Attributes:
        seeds: the number of runs, 1 or more; their seeds are 0, 1, 2, …
        nodes, faults, seconds: see `transport_sim.Simulation`.
    """

    seeds: int = 20
    nodes: int = 3
    faults: Any = "all"
    seconds: float = 10


def pytest_addoption(parser: pytest.Parser) -> None:
    """Register the `--sim-*` options."""
    group = parser.getgroup("quorate", "simulation of replicated state machines")
    group.addoption(
        "--sim-seed",
        type=int,
        metavar="N",
        help="in tests that use the fixture `simulation`: run only this seed",
    )
    group.addoption(
        "--sim-trace",
        type=Path,
        metavar="DIR",
        help="in tests that use the fixture `simulation`: record failing runs in DIR, for `quorate sim explain`",
    )

    group.addoption(
        "--sim-shrink",
        action="store_true",
        help="in tests that use the fixture `simulation`: shrink a failing run to a minimal one, and print it",
    )


@pytest.hookimpl(tryfirst=True)
def pytest_load_initial_conftests(early_config: pytest.Config) -> None:
    """Let a `conftest.py` or a test's module import a service whose member has no settings."""
    patch = pytest.MonkeyPatch()
    patch.setattr(sandbox, "is_open", True)
    early_config.add_cleanup(patch.undo)


def pytest_configure(config: pytest.Config) -> None:
    """Register the markers."""
    config.addinivalue_line(
        "markers",
        f"{MARKER}(seeds=20, nodes=3, faults='all', seconds=10): the runs of the fixture `simulation`",
    )
    config.addinivalue_line(
        "markers",
        f"{CLUSTER_MARKER}(nodes=3, machine=KeyValue, ...): LocalCluster's arguments for the fixture `quorate_cluster`",
    )


@pytest.fixture
def quorate_cluster(request: pytest.FixtureRequest) -> Generator[LocalCluster]:
    """A new `LocalCluster` that has elected a leader; clients connect to its `endpoints`.

    It has three members and the key-value store, unless the marker `quorate_cluster` gives other arguments.
    """
    __tracebackhide__ = True
    from quorate import LocalCluster

    marker = request.node.get_closest_marker(CLUSTER_MARKER)
    args, kwargs = ((), {}) if marker is None else (marker.args, marker.kwargs)
    with LocalCluster(*args, **{"listen": True, **kwargs}) as cluster:
        cluster.wait_for_leader(ELECTION_S)
        yield cluster


@pytest.fixture
def quorate_member() -> Generator[Callable[[Any], Any]]:
    """A function that gives your program's `Member` or `AsyncMember` an empty state for this test, and returns it.

    The member becomes a cluster of one in a temporary directory, and keeps its callbacks and jobs. It is started if
    your program had started it, and closed after the test.
    """
    from quorate.member.fresh import fresh_state

    def refresh(member: Any) -> Any:
        stack.enter_context(fresh_state(member))
        return member

    with ExitStack() as stack:
        yield refresh


@pytest.fixture(autouse=True)
def _quorate_django() -> Generator[None]:
    """Give each test of a project that has loaded `quorate.django` an empty state."""
    module = sys.modules.get("quorate.django.isolation")
    with nullcontext() if module is None else module.isolation.test():
        yield


@pytest.fixture
def simulation(request: pytest.FixtureRequest) -> Callable[..., list[Result]]:
    """Run a state machine and its clients under the seeds and faults that the marker `simulation` sets.

    Call it with the arguments `machine`, `clients`, `while_leader`, `invariant` and `at_end` of `Simulation`; it
    returns the results of all runs. The test fails at the first run that violates the contract or a condition.
    """
    item = request.node
    settings = _settings(item)
    seed = request.config.getoption("--sim-seed")

    def run(**user_test: Any) -> list[Result]:
        __tracebackhide__ = True
        from .workloads.outliving import OutlivingVariables

        clients = user_test.get("clients", ())
        variables = OutlivingVariables(clients if isinstance(clients, (list, tuple)) else ())
        results: list[Result] = []
        for number in range(settings.seeds) if seed is None else [seed]:
            results.append(_run(item, settings, number, user_test, variables, is_first=not results))
        item.user_properties += [(SECTION, line) for line in _notes(item.nodeid, results)]
        return results

    return run


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item) -> Generator[None, object, object]:
    """Adapt Quorate to the fixtures of a test.

    With `caplog`, bypass the log's queue, so that the test sees each record at once. Without `quorate_member`, a new
    member needs its settings, as in production.
    """
    fixtures = getattr(item, "fixturenames", ())
    log = sys.modules.get("quorate.actors.log")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(sandbox, "is_open", "quorate_member" in fixtures)
        if "caplog" in fixtures and hasattr(log, "is_direct"):
            patch.setattr(log, "is_direct", True)
        return (yield)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Add the replay command to the report of a failure."""
    report = yield
    text = item.stash.get(_FAILURE, "")
    if text and report.when == "call" and report.failed:
        report.sections.append((SECTION, text))
    return report


def pytest_terminal_summary(terminalreporter: Any) -> None:
    """Report where slow tests spent their time, and which checks could not run."""
    reports = [report for group in terminalreporter.stats.values() for report in group]
    called = [report for report in reports if getattr(report, "when", "") == "call"]
    lines = [line for report in called for name, line in report.user_properties if name == SECTION]
    if lines:
        terminalreporter.section(SECTION)
        for line in lines:
            terminalreporter.write_line(line)


def _notes(test: str, results: list[Result]) -> Generator[str]:
    cost: Counter[str] = Counter()
    for result in results:
        cost.update(result.cost)
    whole_s = sum(cost.values())
    if whole_s >= SLOW_S:
        shares = ", ".join([f"{part} {seconds / whole_s:.0%}" for part, seconds in cost.most_common()])
        yield f"{test}: {whole_s:.1f} s for {len(results)} run{'s' * (len(results) > 1)}: {shares}"
    unchecked = {result.unchecked for result in results if result.unchecked}
    yield from [f"{test}: the order of sets was not varied: {why}" for why in sorted(unchecked)]


def _settings(item: pytest.Item) -> Settings:
    marker = item.get_closest_marker(MARKER)
    if marker is None:
        return Settings()
    try:
        settings = Settings(*marker.args, **marker.kwargs)
    except TypeError:
        raise pytest.UsageError(
            f"{item.nodeid}: the marker {MARKER} takes the arguments seeds, nodes, faults and seconds; "
            f"it was given {marker.args}, {marker.kwargs}"
        ) from None
    if type(settings.seeds) is not int or settings.seeds < 1:
        raise pytest.UsageError(f"{item.nodeid}: seeds is {settings.seeds!r}; it must be an integer, 1 or more")
    return settings


def _run(
    item: pytest.Item,
    settings: Settings,
    seed: int,
    user_test: dict[str, Any],
    variables: OutlivingVariables,
    is_first: bool,
) -> Result:
    __tracebackhide__ = True
    from quorate.transport_sim.traces.recording import trace_file

    from .result import NotVaried, SimulationFailed
    from .simulation import Simulation

    def simulation(**more: Any) -> Simulation:
        return Simulation(seed, settings.nodes, settings.faults, settings.seconds, **more, **user_test)

    item.stash[_FAILURE] = ""  # forget a failure that the test itself expected
    folder = item.config.getoption("--sim-trace")
    path = None
    if folder is not None:
        folder.mkdir(parents=True, exist_ok=True)
        path = folder / f"{_file_name(item.nodeid)}-{seed}.ndjson"
    with nullcontext() if path is None else trace_file(path) as write:
        result = simulation(trace=write).run()
    result.replay = _command(item, seed)
    try:
        with warnings.catch_warnings():
            warnings.simplefilter("ignore", NotVaried)  # the terminal summary reports it instead
            result.check()
    except SimulationFailed as failure:
        text = [_describe(failure, path)]
        changed = [] if is_first else variables.changed()
        with variables.initial_values():
            if changed and simulation().run().violation is None:
                text.append(
                    f"seed {seed} passes alone: earlier runs have changed {', '.join(changed)}, which clients use; "
                    "keep shared state in client.shared, which is reset for each run"
                )
            elif item.config.getoption("--sim-shrink"):
                text.append(_shrunk(simulation()))
        item.stash[_FAILURE] = "\n".join(text)
        raise
    if path is not None:
        path.unlink()
    return result


def _file_name(test: str) -> str:
    """Turn a test's id into a name that is valid on every file system, and distinct even where case is ignored."""
    name = _UNSAFE.sub("-", test).strip("-")
    parameters = test.partition("[")[2].removesuffix("]")
    is_ambiguous = _UNSAFE.search(parameters) or parameters != parameters.lower()
    if is_ambiguous or len(name) > MAX_NAME_LENGTH:
        return f"{name[:MAX_NAME_LENGTH]}-{zlib.crc32(ascii(test).encode()):08x}"
    return name


def _shrunk(simulation: Simulation) -> str:
    """Shrink a failing run, and describe the smallest run that fails in the same way."""
    from .replay.shrinking import NothingToShrink
    from .replay.users_runs import shrink

    try:
        return str(shrink(simulation))
    except NothingToShrink as error:
        return f"the run cannot be shrunk, because the failure does not reproduce: {error}"


def _command(item: pytest.Item, seed: int) -> str:
    """Return the shell command that repeats one seed of a test, from the directory in which pytest was started."""
    from quorate.system import shells

    try:
        path = Path(os.path.relpath(item.path, item.config.invocation_params.dir))
    except ValueError:  # it is on another drive
        path = item.path
    name = item.nodeid.partition("::")[2]
    if not shells.can_quote(name):
        name = name.partition("[")[0]  # the test then runs with all of its parameters
    test = shells.quote(f"{path.as_posix()}::{name}")
    hash_seed = _hash_seed()
    prefix = shells.variable_prefix("PYTHONHASHSEED", hash_seed) if hash_seed else ""
    return f"{prefix}pytest {test} --sim-seed {seed}"


def _hash_seed() -> str:
    """Return PYTHONHASHSEED if it is pinned, or else an empty string."""
    value = os.environ.get("PYTHONHASHSEED", "")
    return "" if value == "random" else value


def _describe(failure: SimulationFailed, path: Path | None) -> str:
    from quorate.system import shells

    result = failure.result
    violation = result.violation
    assert violation is not None
    lines = [f"replay: {result.replay}", f"seed {violation.seed}: {violation.invariant}: {violation.message}"]
    if _hash_seed() and not result.replay.startswith("PYTHONHASHSEED"):
        lines.append(f"to replay it, set the environment variable PYTHONHASHSEED to {_hash_seed()}, as in this run")
    if path is not None:
        lines.append(f"trace: {path}; quorate sim explain {shells.quote(str(path))} --output run.html draws it")
    if "is not deterministic:" in violation.message and "PYTHONHASHSEED" not in violation.message:
        lines.append(
            "nondeterministic code may not fail again; PYTHONHASHSEED=0 in the environment pins the order of sets"
        )
    return "\n".join(lines)
