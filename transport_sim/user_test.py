"""The arguments of a simulation that tests a user's state machine."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Any

from quorate.actors.arguments import signature_of
from quorate.actors.storage.policy import NEVER
from quorate.raft.errors import InvalidConfig
from quorate.raft.machines.kv import KeyValue
from quorate.transport_sim.faults.fault_profile import CLIMATES
from quorate.transport_sim.faults.kinds import KINDS, parse_kinds
from quorate.transport_sim.workloads.processes import ClientProcess
from quorate.transport_sim.world.application import Application
from quorate.transport_sim.world.cluster_setting import STORAGES

MAX_NODES = 9
MAX_SECONDS = 600


@dataclass(frozen=True)
class UserTest:
    """A user's state machine, the clients that use it, and the conditions that must hold; see `Simulation`."""

    machine: Callable[[], Any] | Sequence[Callable[[], Any]] | None = None
    clients: tuple[ClientProcess, ...] = ()
    invariant: Callable[[Any], object] | None = None
    at_end: Callable[[Any], object] | None = None
    store_workload: bool = False
    while_leader: tuple[Callable[..., Any], ...] = ()

    def __bool__(self) -> bool:
        return self.machine is not None or bool(self.clients or self.while_leader)

    def application(self) -> Application:
        """Return the application that the cluster runs.

        Raises:
            InvalidConfig: `machine` creates no state machine, or a condition is not callable.
        """
        for name in ("invariant", "at_end"):
            condition = getattr(self, name)
            if condition is not None and not callable(condition):
                raise InvalidConfig(name, condition, "a function of one argument, the state machine, or None")
        make = KeyValue if self.machine is None else self.machine
        application = Application(make, self.invariant, self.at_end, of_users=True)
        if not application.examples:
            raise InvalidConfig("machine", self.machine, "a state machine, or a list with at least one version of it")
        self._check_versions(application.examples)
        return application

    def _check_versions(self, examples: Sequence[object]) -> None:
        """Check that each machine version has a higher number than its predecessor, if the versions are numbered."""
        if not any(callable(getattr(example, "use_version", None)) for example in examples):
            return
        for before, after in pairwise(examples):
            earlier, later = [getattr(example, "version", 1) for example in (before, after)]
            if later < earlier + (not hasattr(after, "__quorate__")):  # additions to a typed machine need no version
                raise InvalidConfig(
                    "machine",
                    self.machine,
                    f"in increasing version order, but {_qualified_name(type(after))} has version {later} "
                    f"and comes after version {earlier}; raise its `version`",
                )

    @property
    def machine_name(self) -> str:
        """The name of the class or function that creates the machine."""
        if self.machine is None:
            return "KeyValue"
        if isinstance(self.machine, Sequence):
            names = [_name(version) for version in self.machine]
            if len(set(names)) < len(names):
                names = [_qualified_name(version) for version in self.machine]
            return f"[{', '.join(names)}]"
        return _name(self.machine)

    def shown(self) -> str:
        """Return the test's `Simulation` arguments as Python source."""
        names = [getattr(client, "__name__", repr(client)) for client in self.clients]
        made = "" if self.machine is None else f", machine={self.machine_name}"
        conditions = [
            f", {name}={getattr(getattr(self, name), '__name__', '…')}"
            for name in ("invariant", "at_end")
            if getattr(self, name) is not None
        ]
        if self.while_leader:
            conditions.append(f", while_leader=[{', '.join(map(_name, self.while_leader))}]")
        if self.store_workload:
            conditions.append(", store_workload=True")
        return f"{made}, clients=[{', '.join(names)}]{''.join(conditions)}"


def _name(machine: Callable[[], Any]) -> str:
    return getattr(machine, "__name__", repr(machine))


def _qualified_name(machine: Callable[[], Any]) -> str:
    return f"{getattr(machine, '__module__', '')}.{_name(machine)}"


def checked_jobs(jobs: Any, sync: str | None) -> tuple[Callable[..., Any], ...]:
    """Validate the `while_leader` argument.

    Raises:
        InvalidConfig: it is not a list of generator functions with two arguments, or the disks never sync.
    """
    if not isinstance(jobs, (list, tuple)) or not all(map(_is_job, jobs)):
        raise InvalidConfig("while_leader", jobs, "a list of generator functions that each take a client and a lead")
    if jobs and sync == NEVER.text:
        raise InvalidConfig("sync", sync, "'always' or an interval, if there are `while_leader` jobs")
    return tuple(jobs)


def _is_job(function: Any) -> bool:
    try:
        signature_of(function).bind(None, None)
    except TypeError:
        return False
    return inspect.isgeneratorfunction(function)


def checked_kinds(faults: Sequence[str] | str) -> tuple[str, ...]:
    """Parse the `faults` argument into fault kinds.

    Raises:
        InvalidConfig: `faults` names an unknown kind.
    """
    try:
        return parse_kinds(faults if isinstance(faults, str) else ",".join(faults) or "none")
    except TypeError, ValueError:
        raise InvalidConfig("faults", faults, f"'all', 'none', or some of {', '.join(KINDS)}") from None


def checked_run(seed: object, nodes: object, seconds: object, climate: object, storage: object) -> None:
    """Validate the arguments of a simulation run.

    Raises:
        InvalidConfig: an argument is out of range.
    """
    if type(seed) is not int or seed < 0:
        raise InvalidConfig("seed", seed, "an integer, 0 or more")
    if type(nodes) is not int or not 1 <= nodes <= MAX_NODES:
        raise InvalidConfig("nodes", nodes, f"an integer from 1 to {MAX_NODES}")
    if not isinstance(seconds, (int, float)) or isinstance(seconds, bool) or not 0 < seconds <= MAX_SECONDS:
        raise InvalidConfig("seconds", seconds, f"a number above 0 and at most {MAX_SECONDS}")
    if climate is not None and climate not in tuple(CLIMATES):
        raise InvalidConfig("climate", climate, f"one of {', '.join(CLIMATES)}, or None")
    if storage is not None and storage not in STORAGES:
        raise InvalidConfig("storage", storage, f"one of {', '.join(STORAGES)}, or None")
