"""Deliberate bugs in what feature level 2 brings for client sessions (contract C5)."""

from __future__ import annotations

from .mutation import BURSTS, Mutation, in_core

RULES = "tests/machines/test_session_limits.py"


def _in_table(name: str, before: str, after: str) -> Mutation:
    return Mutation(name, (("raft/machines/session_table.py", before, after),), RULES)


SESSIONS = (
    in_core(
        "a release counts stored replies differently",
        "machines/session_table",
        "REPLY_OVERHEAD_BYTES = 64",
        "REPLY_OVERHEAD_BYTES = 48",
        BURSTS,
    ),
    _in_table(
        "command applied again after its reply was dropped",
        "        if session.dropped and session.has_dropped(sequence):\n",
        "        if False:\n",
    ),
    _in_table(
        "marks of dropped replies not in the snapshot",
        "                session.dropped = dropped\n",
        "                session.dropped = 0\n",
    ),
    _in_table(
        "marks of dropped replies not moved when the client has answers",
        "            session.dropped >>= min(lowest - session.lowest, _MAX_WINDOW)\n",
        "            pass\n",
    ),
    _in_table(
        "session in use pushed out",
        "            if session.used_ms == noted_ms:\n",
        "            if session.used_ms >= noted_ms:\n",
    ),
    _in_table(
        "limits in force lost in a snapshot",
        "        self._limits = table._limits\n",
        "",
    ),
    Mutation(
        "sessions pushed out by the settings of each member",
        (("raft/machines/sessions.py", "SessionLimits.decode(command.payload)", "SessionLimits.decode(self._wanted)"),),
        "tests/transport_sim/test_scenarios_sessions.py",
    ),
    Mutation(
        "sessions closed before all members understand it",
        (("raft/machines/sessions.py", "command.kind == CLOSE and table.is_agreed", "command.kind == CLOSE"),),
        RULES,
    ),
    Mutation(
        "limits taken from a client of an older member",
        (("raft/machines/sessions.py", "self._level_at(entry.index) < CLOSING_LEVEL", "False"),),
        "tests/transport_sim/test_scenarios_sessions.py",
    ),
    _in_table(
        "a session that others have reopened",
        "        if id in self._sessions:\n            return Reply(CROWDED",
        "        if False:\n            return Reply(CROWDED",
    ),
    Mutation(
        "sessions with ids that other clients can guess",
        (("transport_zmq/server/translation.py", "argument == _REGISTER", "False"),),
        "tests/transport_zmq/test_strange_clients.py",
    ),
    Mutation(
        "entries from before the first limits applied by those of today",
        (("quorate/cluster/local_cluster.py", "if node.limits is not None), limits)", "if False), limits)"),),
        RULES,
    ),
)
