"""Checks the state machine under test: the user's conditions, and the blocking queries that wait on it."""

from collections.abc import Callable, Iterable
from typing import Any

from quorate.transport_sim.world.application import Application
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.host import Host
from quorate.transport_sim.world.machine import SnapshotMachine
from quorate.transport_sim.world.stopwatch import CONDITIONS


def check_machine(application: Application, host: Host) -> None:
    """After a batch, raise `InvariantError` if the invariant is violated or a blocking query missed a change."""
    machine = host.machine
    if machine.is_changed:
        machine.is_changed = False
        _check_queries_are_current(host)
        if application.invariant is not None:
            application.stopwatch.run(CONDITIONS, _hold, "invariant", application.invariant, host)


def check_final_states(application: Application, hosts: Iterable[Host]) -> None:
    """Raise `InvariantError` if hosts that applied the same commands have diverged, or `at_end` is violated."""
    if application.reference is not None:
        application.reference.compare()
        if not application.of_users:  # the second process replays a user's machine
            application.reference.check_snapshots()
    for host in hosts:
        if host.is_witness or not application.examples:
            continue
        if isinstance(host.machine, SnapshotMachine):
            host.machine.compare()
        if application.at_end is not None:
            application.stopwatch.run(CONDITIONS, _hold, "at_end", application.at_end, host)


def _check_queries_are_current(host: Host) -> None:
    queries = None if host.actor is None else host.actor.behaviour._blocking_queries
    if queries is None or queries.unchecked or not host.has_machine:
        return
    known = {*queries._waiting, *queries._numbers.values(), *queries._always}
    if len(known) > min(len(queries._waiting), host.node.config.max_pending_reads):
        raise InvariantError("C7", f"{host.id} keeps blocking queries that have ended, or more than its limit")
    for _, watcher in queries._waiting.values():
        watcher.check_waiting(host.id)


def _hold(what: str, condition: Callable[[Any], object], host: Host) -> None:
    name = getattr(condition, "__name__", what)
    try:
        holds = condition(host.machine.inner)
    except Exception as error:
        detail = str(error) if isinstance(error, AssertionError) else f"{type(error).__name__}: {error}"
        raise InvariantError(what, f"{name} does not hold on {host.id}" + (f": {detail}" if detail else "")) from error
    if holds is False:
        raise InvariantError(what, f"{name} does not hold on {host.id}")
