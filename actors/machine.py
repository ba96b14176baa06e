"""Imports, creates and validates user state machines, and wraps them for the core.

A user's machine applies commands. The wrapper adapts it to the core, which delivers log entries and needs client
sessions and snapshots.
"""

from __future__ import annotations

import importlib
import inspect
import sys
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any, NoReturn, TypeGuard

from quorate.actors.errors import NotReadable
from quorate.raft.errors import InvalidConfig
from quorate.raft.machines.capabilities import Capabilities
from quorate.raft.machines.kv import KeyValue
from quorate.raft.machines.protocols import SnapshotMachine, StateMachine
from quorate.raft.machines.session_table import SessionLimits
from quorate.raft.machines.sessions import SessionMachine, SnapshotSessionMachine
from quorate.raft.machines.side_store import SideStore, new_store

_EXPECTED_CLASS = "a class with a method apply(command)"
_IN_PAIRS = (
    ("snapshot()", "restore(chunks)"),
    ("encode_result", "decode_result"),
    ("pass_time", "due_ms"),
)


def import_machine(name: str) -> Callable[[], Any]:
    """Import a state machine's class or factory function by name.

    Args:
        name: MODULE:NAME, as in `my_module:MyMachine`. The module may be installed or be in the working directory.

    Raises:
        InvalidConfig: there is no such class or function, or its module cannot be imported.
    """
    module_name, _, class_name = name.partition(":")
    is_path = module_name.startswith(".") or "/" in name or "\\" in name  # as a shell completes it
    if is_path or not (module_name and class_name):
        raise InvalidConfig("machine", name, "MODULE:NAME, as in quorate:KeyValue or my_module:MyMachine")
    folder = str(Path.cwd())
    if folder not in sys.path:
        sys.path.append(folder)  # appended last, so that a local file cannot shadow an installed module
    try:
        module = importlib.import_module(module_name)
        found = getattr(module, class_name, None)
        resolve_types(found)
    except Exception as error:
        problem = f"{module_name} cannot be imported ({type(error).__name__}: {error})"
        raise InvalidConfig("machine", name, f"an importable class, but {problem}") from error
    if not callable(found):
        problem = f"{module_name} has no {class_name}" if found is None else f"{class_name} is not callable"
        raise InvalidConfig("machine", name, f"a class or function, but {problem}")
    made: Callable[[], Any] = found
    return made


def resolve_types(factory: object) -> None:
    """Raise `InvalidMachine` if this is an invalid typed machine, whose forward references have delayed its check."""
    getattr(factory, "_typed", None)


def make_machine(factory: object) -> StateMachine:
    """Return a fresh state machine, after checking that it has the required methods.

    Raises:
        InvalidConfig: `factory` is not a class or function, or does not return a state machine.
    """
    if not callable(factory):
        given = type(factory).__name__
        raise InvalidConfig(
            "machine", factory, f"the class {given} itself" if _has(factory, "apply") else _EXPECTED_CLASS
        )
    machine: StateMachine = factory()
    if not _has(machine, "apply"):
        raise InvalidConfig("machine", factory, _EXPECTED_CLASS)
    if _is_async(machine, "apply"):
        raise InvalidConfig("machine", factory, f"{_EXPECTED_CLASS} that is not async, because Quorate never awaits it")
    for pair in _IN_PAIRS:
        there = [method for method in pair if _has(machine, method.partition("(")[0])]
        if len(there) == 1:
            (has,) = there
            lacks = pair[1 - pair.index(has)]
            raise InvalidConfig("machine", factory, f"a class that defines both {has} and {lacks}, or neither")
    if _is_async(machine, "read"):
        raise InvalidConfig("machine", factory, "a class whose read is not async, because Quorate never awaits it")
    if _is_async(machine, "snapshot") or _is_async(machine, "restore"):
        raise InvalidConfig(
            "machine",
            factory,
            "a class whose snapshot and restore methods are not async, because Quorate never awaits them",
        )
    return machine


def with_sessions(
    machine: StateMachine,
    limits: SessionLimits,
    wanted: SessionLimits | None = None,
    make_store: Callable[[], KeyValue] | None = new_store,
) -> SessionMachine:
    """Wrap a user's state machine with client sessions, the store and, if the machine supports them, snapshots.

    Args:
        limits: the session limits that apply until the log sets others.
        wanted: the limits that this member writes to the log when it leads; defaults to `limits`.
        make_store: creates the store beside a machine that is not the store itself; None for no such store.
    """
    side = None if make_store is None or is_store(machine) else SideStore(make_store())
    if takes_snapshots(machine):
        store: object = None if side is None else side.store  # the simulator wraps it
        if side is not None and isinstance(store, KeyValue) and can_be_added(machine):
            from quorate.raft.machines.first_machine import FirstMachine  # only typed machines need it

            return FirstMachine(machine, limits, wanted, side)
        return SnapshotSessionMachine(machine, limits, wanted, side)
    return SessionMachine(machine, limits, wanted, side)


class Reader:
    """The methods with which a local read queries a machine. They are looked up once, since each call shows in a read.

    Args:
        read: runs the queries in place of the machine's own method, if it has one.

    Attributes:
        read: runs a query; raises `NotReadable` if the machine has no such method.
    """

    def __init__(self, machine: StateMachine | None, read: Callable[[Any], Any] | None = None) -> None:
        can = Capabilities(machine)
        self.encode_result = can.encode_result
        self.decode_result = can.decode_result
        self.read: Callable[[Any], Any]
        if can.read is None:
            self.read = partial(_refuse_query, type(machine).__name__)
        else:
            self.read = can.read if read is None else read


def _refuse_query(machine: str, query: object) -> NoReturn:
    raise NotReadable(machine)


def store_beside(machine: StateMachine) -> KeyValue | None:
    """Return a new key-value store to run beside a machine; None if the machine is the store."""
    return None if is_store(machine) else new_store()


def is_store(machine: object) -> bool:
    """Whether a machine is the key-value store, a subclass, or a wrapper that clients accept under the store's name."""
    return isinstance(machine, KeyValue) or Capabilities(machine).is_named_as_store


def can_be_added(machine: StateMachine) -> bool:
    """Whether a store-only cluster can add a machine: its requests and name must differ from the store's."""
    return Capabilities(machine).typed is not None and declared_name(machine) != KeyValue.name


def takes_snapshots(machine: StateMachine) -> TypeGuard[SnapshotMachine]:
    """Whether a machine implements the snapshot methods."""
    return Capabilities(machine).snapshots is not None


def declared_name(machine: object) -> str:
    """Return the name that all versions of a machine share; empty if the machine is unversioned."""
    return str(Capabilities(machine).declared_name)


def _has(machine: object, method: str) -> bool:
    return Capabilities(machine).method(method) is not None


def _is_async(machine: StateMachine, method: str) -> bool:
    return inspect.iscoroutinefunction(Capabilities(machine).method(method))
