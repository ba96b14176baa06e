"""Keeps linearizable reads and backups away from a provisional state (contract T5)."""

from ..errors import ReadFailed
from ..machines.kv_commands import usage
from ..members.releases import PROVISIONAL
from .machine_reads import MachineReads, fail
from .requests import Read, ReadAll

TYPE_CHECKING = False
if TYPE_CHECKING:
    from ..machines.protocols import TypedMachine
    from ..node import Node

MAX_WAIT = 5  # in election timeouts


class CertainReads(MachineReads):
    """Refuses a read that another member can serve. A query that only this release has waits for a certain state.

    Attributes:
        parked: those that wait, each with its deadline.
        is_leaving: whether the member is stopping, and so will fetch no state for them.
    """

    def __init__(self, node: "Node", machine, is_late, typed: "TypedMachine") -> None:
        super().__init__(node, machine, is_late or (lambda: False))
        self.parked: "list[tuple[int, Read | ReadAll]]" = []
        self.is_leaving = False
        self._typed = typed

    def serve_some(self) -> None:
        """Serve the ready reads, if the state allows that."""
        if self._typed.release.trust.is_authoritative or self._can_serve() or self._can_serve_store():
            super().serve_some()
            return
        config = self._node.config
        due_ms = self._node.now + MAX_WAIT * config.election_timeout_ms
        ready = self.ready
        self.ready = []
        for read in ready:
            if self.needs_this_release(read) and len(self.parked) < config.max_pending_reads:
                self.parked.append((due_ms, read))
            else:
                fail(read, self._why_not_served())

    def capture(self):
        """Return the content of a backup. Further entries may have been applied since it was ready."""
        if not (self._typed.release.trust.is_authoritative or self._can_serve()):
            raise ReadFailed(self._why_not_served())
        return super().capture()

    def needs_this_release(self, read: object) -> bool:
        """Whether a read has a query that the code in force lacks, or has in another form."""
        if isinstance(read, ReadAll):
            return any(self._typed.is_own_query(query) for query in read.queries)
        return isinstance(read, Read) and self._typed.is_own_query(read.query)

    def resume(self) -> None:
        """Make the parked reads ready if the state is certain, and otherwise fail those that have waited too long."""
        if self._can_serve():
            self.ready = [read for _, read in self.parked] + self.ready
            self.parked = []
        while self.parked and (self.is_leaving or self.parked[0][0] <= self._node.now):
            _, read = self.parked.pop(0)
            fail(read, self._why_not_served())

    def abandon(self, reason: str) -> None:
        """Fail all reads, because the node stops."""
        self.ready += [read for _, read in self.parked]
        self.parked = []
        super().abandon(reason)

    def _why_not_served(self) -> str:
        pending_switch = self._machine.rollout.pending_switch
        return f"{PROVISIONAL}, and {pending_switch}" if pending_switch else PROVISIONAL

    def _can_serve_store(self) -> bool:
        """Whether this is a stand-in whose ready reads are all for the store; see `stand_in.py`."""
        release = self._typed.release
        if not self._node.is_stand_in or (release.trust.is_lost and not release.is_foreign):
            return False
        if not all(isinstance(read, (Read, ReadAll)) for read in self.ready):
            return False
        queries = [read.queries if isinstance(read, ReadAll) else [read.query] for read in self.ready]
        probe = usage()  # with which a client finds out where the store is; the machine rejects it in any state
        return all(query == probe or self._machine.sessions.is_for_store(query) for each in queries for query in each)

    def _can_serve(self) -> bool:
        if self._node.snapshots.restoring is not None:
            return False
        release = self._typed.release
        # No digest covers the fields that only this class has, and the switch resets them.
        return release.trust.is_certain and not (release.ran_index and self._typed.has_extra_state)
