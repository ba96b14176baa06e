"""Compares each member's sessions and revoked tokens with the model after every batch (contract C1, C5, N4, A9)."""

from __future__ import annotations

from operator import itemgetter

from quorate.raft.machines.revocations import Revocations, names_in
from quorate.raft.machines.session_table import SessionTable
from quorate.raft.machines.sessions import SessionMachine
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.exemptions import Exemption
from quorate.transport_sim.world.host import Host

from .session_model import REPLY_OVERHEAD_BYTES, SessionModel


class SessionTables:
    """Finds a wrong table at once. A client would notice only if it retried just the right command."""

    def __init__(self, model: SessionModel) -> None:
        self._model = model
        self._checked: dict[str, tuple[int, int]] = {}  # by host: its start count and applied index
        self._announced: dict[Revocations, set[str]] = {}  # the tokens whose connections a member would have closed

    def turn_ended(self, host: Host) -> None:
        index = host.node.log.applied_index
        if self._checked.get(host.id) == (host.starts, index) or host.sessions is None or not host.has_machine:
            return
        if host.node.log.is_paused:
            return  # the next entry may have expired sessions already
        if Exemption.PROVISIONAL_STATE.covers(host.machine.is_provisional):
            return  # its replies may have other sizes
        self._checked[host.id] = host.starts, index
        self.check(host.id, host.sessions, index)

    def check(self, owner: str, sessions: SessionMachine, index: int) -> None:
        """Check a replica that has applied the log up to an index."""
        where = f"at entry {index}, {owner}"
        expected = self._model.at(index)
        table = sessions._table
        found: dict[int, object] = {
            id: (each.used_ms, each.lowest, each.replies.keys()) for id, each in table._sessions.items()
        }
        if found != expected.sessions:
            id = min(id for id in {*found, *expected.sessions} if found.get(id) != expected.sessions.get(id))
            raise InvariantError(
                "C1",
                f"{where} has {found.get(id)} instead of {expected.sessions.get(id)} "
                f"as the last use, lowest sequence number and kept replies of session {id}",
            )
        _check_bookkeeping(where, table)
        self._check_revocations(where, sessions.revocations, expected.revoked)

    def _check_revocations(self, where: str, revocations: Revocations, expected: frozenset[str]) -> None:
        found = set(names_in(revocations.encode()))
        if found != expected or not all(name in revocations for name in expected):
            raise InvariantError("A9", f"{where} has revoked {sorted(found)} instead of {sorted(expected)}")
        if missed := found - self._announced.get(revocations, found):
            raise InvariantError("A9", f"{where} leaves the connections of the revoked tokens {sorted(missed)} open")
        self._announced[revocations] = found
        revocations.on_revoked = lambda: found.update(names_in(revocations.encode()))


def _check_bookkeeping(where: str, table: SessionTable) -> None:
    """Check what a table derives from its sessions, and must derive again after a restore."""
    total = 0
    for id, session in table._sessions.items():
        kept = 0
        for reply in session.replies.values():
            kept += REPLY_OVERHEAD_BYTES + len(reply.value)  # type: ignore[arg-type]
        if session.reply_bytes != kept:
            raise InvariantError("C5", f"{where} keeps {kept} reply bytes of {id}, but counts {session.reply_bytes}")
        total += kept
    if table.reply_bytes != total:
        raise InvariantError("C5", f"{where} keeps {total} reply bytes, but counts {table.reply_bytes}")
    if immortal := set(table._sessions).difference(map(itemgetter(1), table._by_use)):
        raise InvariantError("C5", f"{where} would never expire session {min(immortal)}")
