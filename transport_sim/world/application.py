"""The state machine under test, and its invariants."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from quorate.actors.machine import is_store, make_machine
from quorate.raft.features import FEATURE_LEVEL
from quorate.raft.machines.capabilities import Capabilities
from quorate.raft.machines.machine_version import MachineVersion
from quorate.raft.machines.session_commands import STORE_KINDS, decode
from quorate.raft.machines.side_store import new_store
from quorate.transport_sim.hash_seeds.replay import Journal

from .agreement import Agreement, MachineVersions
from .command_text import shortened, text_of
from .machine import Machine, RecordingStore, SnapshotMachine, sender_and_payload
from .programs import MACHINES
from .reference import KnownReleases, ReferenceMachine
from .stopwatch import Stopwatch
from .typed import Model

_MODEL = "an undisturbed replica"
"""Name of the reference replica, which applies each command as soon as it is committed and suffers no faults."""


class Application:
    """The state machine that every node of a run replicates.

    Args:
        make: the state machine's factory; None to replicate only the list of commands. A sequence of factories gives
            successive versions of one machine, oldest first: members start with the first, and are upgraded one by one.
        invariant: called with a node's machine after each batch that changed it; raises or returns False if violated.
        at_end: like `invariant`, but called for every member once all faults are healed and all logs are equal.
        of_users: whether a user wrote the machine or the clients.
        sets_up: whether leaders propose the machine's setup commands, if their release has that feature.
        model: predicts the calls of a typed machine.
        min_level: the feature level that a typed machine gets while the cluster's is lower.

    Raises:
        InvalidConfig: `make` does not return a state machine.

    Attributes:
        stopwatch: times the machine, the invariants and the clients.
        examples: a fresh instance of each state machine version, kept only to inspect its methods.
        example: the newest of `examples`, or None.
        has_side_store: whether the key-value store runs beside the machine.
        make_store: creates that store.
        journal: optionally records the calls to the reference replica.
        follows_levels: whether a typed machine follows the cluster's feature level even below `min_level`.
        reference: the reference replica, if the machine is typed.
    """

    def __init__(
        self,
        make: Callable[[], Any] | Sequence[Callable[[], Any]] | None = None,
        invariant: Callable[[Any], object] | None = None,
        at_end: Callable[[Any], object] | None = None,
        of_users: bool = False,
        sets_up: bool = False,
        model: Model | None = None,
        min_level: int = FEATURE_LEVEL,
    ) -> None:
        self._model = model
        self._min_level = min_level
        self.of_users = of_users
        self.sets_up = sets_up
        self.stopwatch = Stopwatch()
        self.journal: Journal | None = None
        self.follows_levels = False
        self.reference: ReferenceMachine | None = None
        self._makes = () if make is None else tuple(make) if isinstance(make, (list, tuple)) else (make,)
        self.invariant = invariant
        self.at_end = at_end
        self.examples = [make_machine(make) for make in self._makes]
        self.example = self.examples[-1] if self.examples else None
        self.has_side_store = self.example is not None and not is_store(self.example)
        self.make_store: Callable[[], Any] = new_store
        self._releases = KnownReleases(self._makes, self.examples)
        self._versions = MachineVersions()
        # Our own releases are deterministic, so a difference is the fault of the deploy.
        self._agreement = Agreement(self.examples, "T5" if self.waits_for_schema and not of_users else "machine")
        # Without these methods, nodes take no snapshots, as in production.
        kept_as_log = self._makes != () and not (self._can("snapshot") and self._can("restore"))
        self._machine = Machine if kept_as_log else SnapshotMachine

    def fresh_copy(self) -> Application:
        """Return a copy of the application for another cluster. Replicas are not compared across clusters."""
        return Application(self._makes or None, model=self._model, min_level=self._min_level)

    def stop_comparing(self) -> None:
        """Allow replicas to diverge from now on, because they may apply different logs."""
        self._agreement.is_active = self._versions.is_active = False

    @property
    def versions(self) -> int:
        return len(self._makes) or MACHINES

    @property
    def waits_for_schema(self) -> bool:
        """Whether a member gets a later class only once the log names the first, as docs/upgrading.md requires."""
        return len(self._makes) > 1 and not self.follows_levels and all(hasattr(e, "_typed") for e in self.examples)

    @property
    def bootstrap_command(self) -> bytes | None:
        """The command that bootstraps a new cluster, if the machine's first version needs one."""
        version = MachineVersion(self.machine(agrees=False, version=1))
        return version.command(version.newest) if version.newest > 1 else None

    @property
    def name(self) -> str:
        return type(self.example).__name__

    @property
    def states(self) -> dict[int, bytes]:
        """The digests of all snapshots so far, by state machine position; see `Machine`."""
        return self._agreement.states

    @property
    def is_readable(self) -> bool:
        """Whether the machine answers queries."""
        return self._can("read")

    @property
    def is_watchable(self) -> bool:
        """Whether the state machine supports blocking queries."""
        return self._can("watcher")

    def is_outdated(self, machine: Machine) -> bool:
        """Whether a node's machine has an earlier class than the newest."""
        return any(type(machine.inner) is type(each) is not type(self.example) for each in self.examples)

    def release_with(self, version: int | None) -> int:
        """Return the number of the first release that has a machine version, or of the last release."""
        versions = [getattr(each, "version", 1) for each in self.examples] or range(1, MACHINES + 1)
        return next((number for number, each in enumerate(versions, 1) if each == version), self.versions)

    def last_failure(self) -> str:
        """Return the last exception that a typed machine caught, as a string."""
        return "" if self.reference is None else str(self.reference.typed.last_failure)

    def text_of(self, command: bytes) -> str:
        return text_of(self.example, command)

    def in_words(self, proposal: object) -> tuple[str, str] | None:
        """Return (client name, command text) for a user's command; None for any other proposal."""
        if not self.of_users or not isinstance(proposal, bytes):
            return None
        found = sender_and_payload(decode(proposal).payload)
        if found is None:
            return None
        sender, command = found
        return sender, f"store {shortened(repr(command))}" if proposal[:1] in STORE_KINDS else self.text_of(command)

    def _level_for(self, level: int) -> int:
        return level if self.follows_levels else max(level, self._min_level)

    def _can(self, method: str) -> bool:
        return Capabilities(self.example).method(method) is not None

    def machine(
        self, owner: str = _MODEL, *, agrees: bool = True, version: int = MACHINES, make: Any = None
    ) -> Machine:
        """Return a new state machine for a node or for the checker's model.

        If `agrees` is true, the machine is compared with the other replicas. Versions start at 1. `make` replaces
        that version's factory.
        """
        journal = self.journal if owner == _MODEL else None
        versions = self._versions if agrees else None
        if not self._makes:
            machine: Machine = SnapshotMachine(owner=owner)
            machine.has_versions("commands", 1, version, versions)
            return machine
        is_reference = agrees and owner == _MODEL
        program = 0 if is_reference and self.waits_for_schema else min(version, len(self._makes)) - 1
        inner = (make or self._makes[program])()
        can = Capabilities(inner)
        if agrees:
            self._agreement.started(owner, program)
            self._releases.add(make or self._makes[program])
        parts = inner, owner, self._agreement if agrees else None, self.stopwatch
        if is_reference and can.typed is not None:
            machine = self.reference = ReferenceMachine(self._releases, program, *parts, journal or Journal())
        else:
            machine = self._machine(*parts, journal)
        machine.has_first_code = not (self.waits_for_schema and (program or make))
        if self.has_side_store:
            machine.side = RecordingStore(machine, self.make_store())
        if can.typed is not None and isinstance(machine, SnapshotMachine):
            machine.use_hooks(self._level_for)
            machine.model = self._model
            if is_reference and self.waits_for_schema and machine.typed is not None:
                # For the journal: a later class that replays the whole log finds this schema in it.
                machine.typed.change("assume", inner._typed.extraction.schema.plain())
        if can.use_version is not None:
            oldest, newest = can.versions
            machine.has_versions(can.declared_name, oldest, newest, versions)
        return machine
