"""Random beginnings of a log, from which a typed replica must tell whether its cluster is the store (contract C12).

It must then answer as a replica that has only ever run the store, or only ever the machine.
"""

from __future__ import annotations

from typing import Any

from quorate.raft.entries import COMMAND, Entry
from quorate.raft.errors import MachineDiffers, ReadFailed
from quorate.raft.features import RELEASE_LEVEL
from quorate.raft.machines import kv_commands, kv_history, kv_quota, session_commands
from quorate.raft.machines.first_machine import FirstMachine
from quorate.raft.machines.kv import KeyValue, Result
from quorate.raft.machines.machine_version import MachineVersion
from quorate.raft.machines.session_commands import MACHINE_LEVEL, STORE_LEVEL, StoreBytes, in_session, plain
from quorate.raft.machines.session_table import SessionLimits
from quorate.raft.machines.sessions import SnapshotSessionMachine
from quorate.raft.machines.side_store import SideStore, new_store
from quorate.transport_sim.world.rng import RandomSource
from tests.transport_sim.drills.unwrapped.client import KEY, encoded
from tests.transport_sim.drills.unwrapped.machines import ADD, Visits

from .damage import check_equal, refusal

LOGS = 20
STEPS = 5

_PUT = kv_commands.put(KEY, b"value")
SETUP = plain(KeyValue().__quorate_setup__(1, True) or b""), plain(kv_quota.set_quota(kv_quota.DEFAULT_BYTES, True))
STORE_CALLS = plain(_PUT), in_session(1, 1, 1, _PUT)
TYPED_CALL = in_session(1, 2, 1, encoded("relax"))
SCHEMA = session_commands.set_schema(b"")
MACHINE_USES = TYPED_CALL, SCHEMA, plain(StoreBytes(_PUT))
STORE_AGREED = MachineVersion(KeyValue()).command(1)
MACHINE_AGREED = MachineVersion(Visits()).command(1)
SUBCLASS_CALL = plain(ADD)
NEUTRAL = b"", session_commands.register(), session_commands.compare()


class Beginning:
    """One log at one feature level, and what the contract concludes from it."""

    def __init__(self, rng: RandomSource) -> None:
        self._rng = rng
        self._level = rng.pick((3, 5, 6, 6, RELEASE_LEVEL))
        self._log: list[Entry] = []
        self._skipped: dict[int, int] = {}
        self._is_store: bool | None = None
        self._replica = self._new(FirstMachine)
        self._reference = self._new(SnapshotSessionMachine)

    def play(self) -> None:
        """Apply random entries, unless one must be refused."""
        rng = self._rng
        self._apply(session_commands.register())
        for data in SETUP[: rng.pick((0, 0, 1, 1 + (self._level >= STORE_LEVEL)))]:
            self._apply(data)
        for _ in range(rng.pick((0, 2, STEPS, STEPS, STEPS))):
            choices = [*NEUTRAL, *STORE_CALLS, *MACHINE_USES * 2, SUBCLASS_CALL]
            if self._level >= MACHINE_LEVEL and not self._has(STORE_AGREED, MACHINE_AGREED):
                choices += {None: [STORE_AGREED] * 6, True: [STORE_AGREED, MACHINE_AGREED], False: []}[self._is_store]
            if not self._apply(rng.pick(choices)):
                return
        self._check_queries()
        self._check_restart()
        self._check_snapshot()

    def _new(self, kind: Any, is_store: bool | None = False) -> Any:
        side = None if is_store else SideStore(new_store())
        if side is not None:
            side.active_level = lambda: self._level
        sessions = kind(KeyValue() if is_store else Visits(), SessionLimits(), None, side)
        sessions.follow_levels(lambda index: self._level)
        sessions.skipped = self._skipped
        return sessions

    def _has(self, *commands: bytes) -> bool:
        return any(entry.data in commands for entry in self._log)

    def _check(self, what: str, found: object, expected: object) -> None:
        if found != expected:
            log = [entry.data for entry in self._log]
            check_equal("C12", f"after {log} at feature level {self._level}, {what}", found, expected)

    def _origin_after(self, data: bytes) -> bool | None:
        if self._is_store is None:
            return None if data in NEUTRAL else data in (*SETUP, *STORE_CALLS, STORE_AGREED)
        is_open = self._level < RELEASE_LEVEL and not self._has(*STORE_CALLS, STORE_AGREED)
        return self._is_store and not (data == MACHINE_AGREED or (is_open and data in MACHINE_USES))

    def _is_impostor(self, entry: Entry) -> bool:
        """Whether an entry shows that a subclass or a typed machine has the store's name."""
        if not self._is_store or self._has(*SETUP):
            return False
        if entry.data == SUBCLASS_CALL:
            return entry.index not in self._skipped
        is_typed = entry.data == SCHEMA or (entry.data == TYPED_CALL and self._level < RELEASE_LEVEL)
        return is_typed and not self._has(*STORE_CALLS)

    def _apply(self, data: bytes) -> bool:
        """Return whether the replica still runs."""
        was_store = bool(self._is_store)
        self._is_store = self._origin_after(data)
        if bool(self._is_store) != was_store:
            self._reference = self._new(SnapshotSessionMachine, self._is_store)
            for entry in self._log:
                self._reference.apply(entry)
        entry = Entry(len(self._log) + 1, 1, COMMAND, data)
        self._log.append(entry)
        if data == SUBCLASS_CALL and self._rng.happens(0.5):
            self._skipped[entry.index] = entry.term
        if self._is_impostor(entry):
            refusal("C12", f"{data!r} in the store's log", MachineDiffers, self._replica.apply, entry)
            return False
        reply = self._replica.apply(entry)
        expected = self._reference.apply(entry)
        self._check("the reply", (reply.outcome, reply.value), (expected.outcome, _encoded(expected.value)))
        is_undoable = self._level >= MACHINE_LEVEL or not self._has(*STORE_CALLS)
        must_wait = bool(self._is_store) and is_undoable and not self._has(STORE_AGREED)
        self._check("whether snapshots wait", self._replica.may_start_over(self._level), must_wait)
        if data == session_commands.compare() and self._level >= MACHINE_LEVEL:
            is_comparable = not must_wait or self._level >= RELEASE_LEVEL  # else others may digest the machine
            self._check("whether a digest begins", self._replica.state.is_running, is_comparable)
        return True

    def _check_queries(self) -> None:
        for method, query in ("read", kv_commands.get(KEY)), ("watcher", kv_history.changes(KEY, False, 1)):
            for asked in query, StoreBytes(query):
                expected = _answer(self._reference, method, query if self._is_store else asked)
                if self._is_store is None and asked is query:
                    expected = ReadFailed
                self._check(f"the {method} of {type(asked)}", _answer(self._replica, method, asked), expected)

    def _check_restart(self) -> None:
        """A member knows the answer before its replay, or refuses a log that leaves it open."""
        restarted = self._new(FirstMachine)
        is_disputed = self._is_store and self._has(*MACHINE_USES) and not self._has(STORE_AGREED)
        if is_disputed and MACHINE_LEVEL <= self._level < RELEASE_LEVEL:
            error = refusal(
                "C12", "a log for both", MachineDiffers, restarted.foresee, self._log, lambda _: self._level
            )
            self._check("the refusal", (error.own_name, "for both" in str(error)), ("Visits", True))
        else:
            restarted.foresee(self._log, lambda _: self._level)
            self._check("the greeting before a replay", restarted.is_store_only, self._is_store or None)

    def _check_snapshot(self) -> None:
        replica = self._replica
        snapshot = b"".join(self._reference.snapshot())
        self._check("the snapshot", b"".join(replica.snapshot()), snapshot)
        if self._is_store:
            replica.restore([snapshot])
            self._check("whether snapshots wait after a restore", replica.may_start_over(self._level), False)
            return
        replica.restore(self._new(SnapshotSessionMachine).snapshot())
        for entry in self._log:
            replica.apply(entry)
        self._check("the snapshot after a second replay", b"".join(replica.snapshot()), snapshot)


def _encoded(result: object) -> object:
    return KeyValue().encode_result(result) if isinstance(result, Result) else result


def _answer(sessions: Any, method: str, query: bytes) -> object:
    try:
        return _encoded(sessions.read(query) if method == "read" else sessions.watcher(query)())
    except ReadFailed:
        return ReadFailed


def run(rng: RandomSource) -> None:
    """Run one burst."""
    for _ in range(LOGS):
        Beginning(rng).play()
