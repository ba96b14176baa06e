"""The actor of a stand-in that has a typed machine: it serves the store, and never puts its code in force (J1).

A *stand-in* is a command that runs its host's member while no server does. Its code may be the next release, or any
edit. So it always reports that it is leaving, which keeps a leader from switching to that code. Unlike other leaders
without the code in force, it still takes the store's commands, since their results do not depend on the class.
That holds even if its replay has contradicted the records: the server that follows it reports that, with the remedies.
"""

from ..errors import TransferInProgress
from ..machines import session_commands as kinds
from .server import SharingActor, TypedActor, _part_of

_OF_STORE = bytes(
    [kinds.STORE, kinds.STORE_SESSION, kinds.TIME, kinds.STAMP, kinds.OPEN, kinds.REGISTER, kinds.CLOSE, kinds.LIMITS]
)
_OF_CLASS = bytes([kinds.MACHINE, kinds.SCHEMA, kinds.RELEASE])
_STORE_ONLY = (
    "no server is up, and the code of this command is not in force, so only the store is served; start the servers, "
    "and then repeat this call"
)


class StandInActor(TypedActor):
    """With the code in force it acts like any other member. Otherwise, only entries for the store pass."""

    __slots__ = ()

    def may_propose(self, data: bytes) -> bool:
        """Whether a duty may propose this entry."""
        if self._in_force.is_foreign:
            return _has_kind(data, _OF_STORE) and self._may_append() and not self.last_snapshot.is_stopping
        return bool(self._in_force.code or not _has_kind(data, _OF_CLASS)) and super().may_propose(data)

    def has_code_in_force(self) -> bool:
        """Whether a cluster that has stopped into its bucket may resume. The store does not wait for a switch."""
        return self._may_append()

    def _may_append(self) -> bool:
        return bool(self._rollout.may_append_for_store()) or super()._may_append()

    def _propose(self, proposal, now: int) -> None:
        is_store_only = self._in_force.is_foreign and self.node.leading is not None
        passes = [not is_store_only or _has_kind(each, _OF_STORE) for each in proposal.commands]
        if all(passes):
            super()._propose(proposal, now)
            return
        # A batch may mix the calls of several callers, so refuse only those of the machine.
        start = 0
        for stop in range(1, len(passes) + 1):
            if stop < len(passes) and passes[stop] == passes[start]:
                continue
            if passes[start]:
                super()._propose(_part_of(proposal, start, stop), now)
            else:
                # Clients retry this kind of refusal, and a server may lead by then.
                proposal.settle(TransferInProgress.received(_STORE_ONLY, {"target": self.node.id}), None, start, stop)
            start = stop

    def _settle(self, first: int, answers: "list[object]") -> None:
        if self._in_force.is_foreign:
            self._machine.recorder.flush()
            SharingActor._settle(self, first, answers)
        else:
            super()._settle(first, answers)


def _has_kind(command: bytes, allowed: bytes) -> bool:
    return bool(command) and command[0] in allowed
