"""Builds the layers between a node and a user's state machine, for members and the simulator.

An entry passes through them from the top:

    Guards           for a typed machine: compares a replay with the results that it had the first time
    monitors         on a member: traces, and `MachineGuard`, which explains errors and slow calls
    SessionMachine   applies each command once, and keeps the store beside the machine
    monitors         on a member: the time of each kind of command
    the machine

A typed machine supplies its own `Guards`, from `quorate.typed.guards`.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Protocol, cast

from quorate.actors.machine import store_beside, with_sessions
from quorate.raft.machines.kv import KeyValue
from quorate.raft.members.witness import WitnessMachine

if TYPE_CHECKING:
    from quorate.actors.machine_guard import MachineGuard
    from quorate.actors.ports import Notes, Wall
    from quorate.raft.entries import Entry
    from quorate.raft.machines.protocols import EntryMachine, StateMachine, TypedMachine
    from quorate.raft.machines.session_table import SessionLimits
    from quorate.raft.machines.sessions import SessionMachine
    from quorate.raft.node import Node


class CheckedReplay(Protocol):
    """What an offline tool needs of a typed machine's `CheckedMachine`."""

    def apply(self, entry: Entry) -> object: ...

    def restore(self, chunks: Iterable[bytes]) -> None: ...


class ReplayGuard(CheckedReplay, Protocol):
    """What a member needs of a typed machine's `Guards`."""

    sessions: SessionMachine
    typed: TypedMachine

    @property
    def recorder(self) -> Any: ...

    def is_verified(self) -> bool: ...

    def allows_snapshot(self, is_extra: bool) -> bool: ...

    @property
    def is_replacing(self) -> bool: ...

    @property
    def obstacle(self) -> str: ...

    def why_not_ready(self) -> str: ...

    def release_status(self) -> dict[str, Any] | None: ...


class GuardedMachine(Protocol):
    """The rest of `TypedMachine`, which the core cannot declare, because it takes this package's ports."""

    def checked_machine(
        self, node: Node, machine: EntryMachine, sessions: SessionMachine, notes: Notes | None
    ) -> CheckedReplay:
        """Return the layer through which an offline tool replays a log."""

    def guards(
        self,
        node: Node,
        machine: EntryMachine,
        sessions: SessionMachine,
        notes: Notes | None,
        accepted: Collection[str],
        make_spare: Callable[[], SessionMachine] | None,
        wall: Wall | None,
        label: str | None,
    ) -> ReplayGuard:
        """Return the top layer of the stack, around `machine`."""


@dataclass(frozen=True)
class Monitors:
    """The layers that watch a member in real time. They change no result, and need gevent.

    Attributes:
        guard: wraps the sessions, given the node's id and the user's machine too.
        measure: wraps the user's machine, to time its commands.
        trace: wraps the guard, to trace the entries.
    """

    guard: Callable[[str, StateMachine, SessionMachine], MachineGuard]
    measure: Callable[[StateMachine], StateMachine] | None = None
    trace: Callable[[EntryMachine], EntryMachine] | None = None


@dataclass(frozen=True)
class MachineStack:
    """The layers around one state machine. A witness has only `top`.

    Attributes:
        top: the layer that the node's actor applies entries to.
        store: the key-value store: the machine itself, or the one beside it. None if the machine wraps a store.
    """

    top: EntryMachine
    sessions: SessionMachine | None = None
    store: KeyValue | None = None
    guard: MachineGuard | None = None
    replay: ReplayGuard | None = None


def build_stack(
    node: Node,
    machine: StateMachine | None,
    limits: SessionLimits,
    *,
    wanted_limits: SessionLimits | None = None,
    new_store: Callable[[StateMachine], KeyValue | None] = store_beside,
    skipped: dict[int, int] | None = None,
    monitors: Monitors | None = None,
    wall: Wall | None = None,
    notes: Notes | None = None,
    accepted: Collection[str] = (),
    make_spare: Callable[[], SessionMachine] | None = None,
    label: str | None = None,
) -> MachineStack:
    """Wrap a fresh state machine for a node; `machine` is None for a witness.

    Args:
        limits, wanted_limits: see `with_sessions`.
        new_store: returns the key-value store to keep beside the machine, if any.
        skipped: the term of each entry that an operator has skipped, by index.
        monitors: None where real time means nothing, as in the simulator.
        wall, notes, accepted, make_spare, label: for a typed machine; see `Guards`.

    Raises:
        SchemaDiffers: the class of a typed machine does not fit the schema in the notes.
    """
    if machine is None:
        return MachineStack(WitnessMachine())

    beside = new_store(machine)  # before a wrapper hides the machine's class
    make_store = None if beside is None else lambda: beside
    measured = machine
    if monitors is not None and monitors.measure is not None:
        measured = monitors.measure(machine)
    sessions = with_sessions(measured, limits, wanted_limits, make_store)
    sessions.skipped = {} if skipped is None else skipped

    store = machine if isinstance(machine, KeyValue) else None
    if sessions.side is not None:
        sessions.side.active_level = lambda: node.features.level
        store = sessions.side.store

    top: EntryMachine = sessions
    guard = None
    if monitors is not None:
        guard = monitors.guard(node.id, machine, sessions)
        top = guard if monitors.trace is None else monitors.trace(guard)

    replay = None
    if sessions.typed is not None:
        typed = cast(GuardedMachine, sessions.typed)
        top = replay = typed.guards(node, top, sessions, notes, accepted, make_spare, wall, label)
    return MachineStack(top, sessions, store, guard, replay)
