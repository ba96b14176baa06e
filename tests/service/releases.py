"""The state machine of a service, whose processes each bring their own release of it."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, cast

from quorate.raft.machines.kv import KeyValue
from quorate.raft.machines.side_store import new_store
from quorate.transport_sim.workloads.vault_model import CheckedVault
from quorate.transport_sim.world.agreement import Answer
from quorate.transport_sim.world.application import Application
from quorate.transport_sim.world.captures import Captures
from quorate.transport_sim.world.machine import Machine, Query, RecordingStore, SnapshotMachine

TYPED_PADDING = 5  # before a snapshot has its machine's name, a lower first byte makes it the store's


class Releases(Application):
    """Builds the machines of a service. No class can run every release's entries, so the checker's has none.

    Attributes:
        is_store: whether the machine is the store itself, which records no commands.
        store_type: the class of the members' stores.
        model: the checker's machine, which knows the committed commands and the version in force.
        answers: by position, each command that a member has applied, and the first answer of the code in force to it,
            or else the latest provisional one.
    """

    def __init__(self, first: type[Any] | None) -> None:
        super().__init__(first, model=CheckedVault)
        self.is_store = first is KeyValue
        self.store_type = _BareStore if self.is_store else _UnrecordedStore
        self.follows_levels = True
        self.model = SnapshotMachine()
        self.answers: dict[int, tuple[bytes, int | Answer]] = {}
        self._certain: set[int] = set()

    def machine(self, owner: str = "", *, agrees: bool = True, version: int = 1, make: Any = None) -> Machine:
        if self.is_store:
            return cast(Machine, _BareStore())
        if owner:
            machine = super().machine(owner, agrees=False, version=1, make=make)
            machine.min_padding = TYPED_PADDING
            self._record_answers(machine)
            _accept_encoded_queries(machine)
        else:
            machine = self.model = SnapshotMachine()
            machine.has_versions("", 1, 1, None)
        machine.side = _UnrecordedStore(machine, new_store())
        return machine

    def _record_answers(self, machine: Machine) -> None:
        apply = machine.apply

        def record(command: bytes) -> int | Answer:
            answer = apply(command)
            position = len(machine.commands)
            if position not in self._certain:
                self.answers[position] = command, answer
            if not machine.is_provisional:
                self._certain.add(position)
            return answer

        machine.apply = record  # type: ignore[method-assign]


def _accept_encoded_queries(machine: Machine) -> None:
    """Let queries reach a typed machine as bytes, since a `Query` cannot travel between workers or members."""
    read = machine.read

    def read_encoded(query: Query | bytes | None) -> Any:
        if not isinstance(query, bytes):
            return read(query)
        encoded = read(Query(query))
        return Answer(len(machine.commands), encoded, encoded)

    machine.read = read_encoded  # type: ignore[method-assign]


class _BareStore(KeyValue):
    """The store as a member's machine, with the attributes that the checks expect of a `Machine`."""

    commands: Sequence[bytes] = []
    captures = Captures("")
    side = None
    typed = None
    violation = None
    oldest = 1
    in_force = 1
    is_changed = False
    is_provisional = False
    gave_provisional = False

    @property
    def store(self) -> KeyValue:
        return self


class _UnrecordedStore(RecordingStore):
    """The store as the shipped recipes call it: their commands carry no sender, so they cannot be recorded."""

    def apply(self, command: bytes) -> Any:
        self._machine.check_is_whole("gets a command for its store")
        self._machine.is_changed = True
        return self.inner.apply(command)
