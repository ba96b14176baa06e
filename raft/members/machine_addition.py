"""How a leader adds a typed machine to a cluster that began as the store, once all replicas have it (contract C12).

Its poll takes the place of that in `machine_versions.py` until then. A leader without the machine has nothing to do,
since it is a replica too. See `raft.machines.first_machine` for what the entry does.
"""

from ..errors import ProposalRefused
from ..features import RELEASE_LEVEL
from .machine_setup import MachineSetup
from .machine_versions import MachineNote, MachineVersions
from .poll import Poll
from .schema_changes import ABSENT_GRACE

TYPE_CHECKING = False
if TYPE_CHECKING:
    from ..machines.first_machine import FirstMachine
    from ..node import Node
    from .wall_clock import WallClock


class MachineAddition:
    """Stands in for a typed machine's `versions` for as long as the cluster has only the store."""

    def __init__(self, node: "Node", machine: "FirstMachine", versions: MachineVersions, clock: "WallClock") -> None:
        self._node = node
        self._machine = machine
        self._versions = versions
        self._clock = clock
        self._name = machine.version.name.encode()
        self._store_duties: "tuple[MachineVersions, MachineSetup] | None" = None
        self._poll = Poll(node, max_pause_ms=node.config.election_timeout_ms // 2)
        self._proposed_term = 0
        self._postpone_ms: "int | None" = None
        log = node.log
        if log.base_index == 0:
            machine.foresee((log.entry(index) for index in range(1, log.last_index + 1)), self._level_at)

    def deadline(self, now: int) -> "int | None":
        """Return when to call `settle`; None if nothing is due."""
        if self._machine.store_only is None:
            return self._versions.deadline(now)
        if self._is_in_doubt():
            return None
        due = [duty.deadline(now) for duty in self._duties()]
        due.append(self._when_to_postpone(now))
        if self._may_add():
            due.append(max(now, self._poll.deadline(now)))
        times = [each for each in due if each is not None]
        return min(times) if times else None

    def settle(self, now: int) -> None:
        """Do what a member without a machine would, and poll the replicas if that is due."""
        if self._machine.store_only is None:
            self._versions.settle(now)
            return
        if self._is_in_doubt():
            return
        for duty in self._duties():
            duty.settle(now)
        postpone_ms = self._when_to_postpone(now)
        if postpone_ms is not None and postpone_ms <= now:
            self._machine.is_postponed = True
        if self._may_add() and self._poll.deadline(now) <= now:
            self._ask(now)

    def on_machine_note(self, note: MachineNote, now: int) -> None:
        """Respond to a poll, or record a response."""
        store = self._machine.store_only
        if store is not None and not store.version.is_agreed:
            # First the members must agree that they run the store. One that names the machine counts for neither: it
            # may be behind, or really run it.
            if not self._is_in_doubt() and (note.asks or note.name != self._name):
                self._duties()[0].on_machine_note(note, now)
        elif store is None or note.asks:
            self._versions.on_machine_note(note, now)
        elif self._may_add() and self._poll.has_begun and note.name == self._name:
            self._poll.record(note.sender, note)
            self._decide(now)

    def _duties(self) -> "tuple[MachineVersions, MachineSetup]":
        """Return the duties of a member without a machine."""
        if self._store_duties is None:
            store = self._machine.store_only
            assert store is not None
            self._store_duties = MachineVersions(self._node, store.version), MachineSetup(self._node, store.setup)
            self._node.extensions[MachineNote] = self
        return self._store_duties

    def _level_at(self, index: int) -> int:
        return self._node.log.configurations.at(index).feature_level

    def _is_in_doubt(self) -> bool:
        """Whether an entry that is not applied yet may show that the cluster has had the machine all along."""
        log = self._node.log
        return log.applied_index < log.last_index and self._machine.is_tentative(self._level_at(log.applied_index))

    def _is_current(self) -> bool:
        node = self._node
        return node.snapshots.restoring is None and node.log.term_at(node.log.applied_index) == node.term

    def _when_to_postpone(self, now: int) -> "int | None":
        """Return when to become ready without the machine. The others may be restarting with it, or waiting for us."""
        node = self._node
        needs_nobody = node.configuration.members == (node.id,) and node.features.offered >= RELEASE_LEVEL
        if self._machine.is_postponed or needs_nobody:
            return None
        if self._postpone_ms is None and node.role.leader is not None and self._is_current():
            self._postpone_ms = now + ABSENT_GRACE * node.config.election_timeout_ms
        return self._postpone_ms

    def _may_add(self) -> bool:
        node = self._node
        store = self._machine.store_only
        if node.leading is None or self._proposed_term == node.term or node.features.level < RELEASE_LEVEL:
            return False
        return store is not None and store.version.is_agreed and self._is_current()

    def _ask(self, now: int) -> None:
        node = self._node
        version = self._machine.version
        self._poll.back_off(now)
        self._poll.ask(MachineNote(node.id, node.term, self._name, version.oldest, version.newest, True), now)
        self._decide(now)

    def _decide(self, now: int) -> None:
        """Add the machine at the oldest version that all replicas support. It then rises as in any deploy."""
        node = self._node
        own = self._machine.version
        if self._poll.silent():
            return
        notes = self._poll.responses()
        version = max([own.oldest] + [note.oldest for note in notes])
        if version > min([own.newest] + [note.newest for note in notes]):
            return
        try:
            node.propose(own.addition(version), now)
        except ProposalRefused:
            return  # the next poll comes soon
        self._proposed_term = node.term
        self._clock.repeat(now)  # the store has ignored the clock so far
