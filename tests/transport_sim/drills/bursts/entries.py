"""Bursts of log entries for the layer of sessions, whose every reply is compared with that of `SessionModel`.

One replica applies them in batches, as a member does. Now and then another restores its snapshot and takes over.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from typing import Any, cast

from quorate.raft.entries import COMMAND, Entry
from quorate.raft.errors import ReadFailed
from quorate.raft.features import FEATURE_LEVEL
from quorate.raft.machines import revocations, session_commands
from quorate.raft.machines.kv_commands import MAX_VALUE_BYTES
from quorate.raft.machines.session_commands import FIRST_CHOSEN, STORE_LEVEL, StoreBytes
from quorate.transport_sim.checks.session_model import SessionModel
from quorate.transport_sim.checks.session_tables import SessionTables
from quorate.transport_sim.workloads import malformed
from quorate.transport_sim.workloads.store import encode, small
from quorate.transport_sim.workloads.store_model import Command
from quorate.transport_sim.workloads.store_requests import EVICTABLE_KEYS, JUMPS_MS, KEYS
from quorate.transport_sim.workloads.store_requests import LIMITS as LIMIT_KEYS
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.rng import RandomSource

from . import session_refusals, user_machine
from .damage import check_comparison, check_equal, chunked, refusal
from .digests import Comparisons, check_healing, check_incomparable
from .footprint import check_footprint

STEPS = 60
LIMITS = {
    "timeout_ms": (150, 400, 10_000),
    "sessions": (1, 2, 3),
    "window": (3, 12, 12),
    "session_reply_bytes": (150, 1000, 1000),
    "reply_bytes": (200, 400, 2000),
    "idle_ms": (0, 60),
}
TOKENS = ("a", "b.c", "d@e", "F-1")


class EntryBurst(ABC):
    """The steps that are the same for any machine."""

    def __init__(self, rng: RandomSource) -> None:
        self._rng = rng
        self._limits = self._draw_limits()
        self._wanted = self._draw_limits()
        self._level = rng.pick((1, 4, 6, FEATURE_LEVEL, FEATURE_LEVEL))
        self._index = 0
        self._now_ms = 0
        self._skipped: dict[int, int] = {}
        self._reference = user_machine.Reference(*self._new_machines())
        self._model = SessionModel(self._limits, cast(Any, self._reference), small("revocations").MAX_REVOKED)
        self._tables = SessionTables(self._model)
        self._replica = self._new_replica()
        self._lagging = self._new_replica()
        self._comparisons = Comparisons(rng)
        self._last_reply = small("session_table").Reply("applied")
        self._highest: dict[int, int] = {}  # the sequence number that each session has reached

    @abstractmethod
    def _new_machines(self) -> tuple[Any, Any]:
        """Return a machine, and the store beside it or None."""

    @abstractmethod
    def _payload(self) -> bytes:
        """Return a command for either."""

    def _new_replica(self) -> Any:
        machine, store = self._new_machines()
        side = None
        if store is not None:
            side = small("side_store").SideStore(store)
            side.active_level = lambda: self._level
        replica = small("sessions").SnapshotSessionMachine(machine, self._limits, self._wanted, side)
        replica.follow_levels(lambda index: self._level)
        replica.skipped = self._skipped
        return replica

    def _draw_limits(self) -> Any:
        return small("session_table").SessionLimits(**{name: self._rng.pick(each) for name, each in LIMITS.items()})

    def step(self) -> None:
        rng = self._rng
        if rng.happens(0.06):
            self._level = min(self._level + rng.between(1, 3), FEATURE_LEVEL)
        self._now_ms += rng.pick((0, 1, 10, 10, 30, 30, 60, 160))
        kind = rng.unit()
        if kind < 0.55 and self._sessions:
            self._apply(self._session_commands())
        elif kind < 0.85:
            self._apply([self._other_command()])
        elif kind < 0.9:
            self._reject(rng.pick(malformed.ENTRIES))
        elif kind < 0.93:
            self._amend()
        elif kind < 0.97:
            self._hand_over()
        elif self._level >= session_commands.MACHINE_LEVEL:
            if rng.happens(0.3):  # as after a failed command
                self._replica.state.suspect(self._index)
            self._apply([self._replica.state.command()])
            self._comparisons.begin(self._replica, self._index)
        self._comparisons.advance(self._apply)

    def finish(self) -> None:
        """Check that short sessions leave nothing behind, and that bad input is refused."""
        if self._rng.happens(0.1):
            self._apply([session_commands.set_limits(self._limits.encode())])
            self._apply([session_commands.open_as(FIRST_CHOSEN), session_commands.close(FIRST_CHOSEN)] * 90)
        self._hand_over()
        check_footprint("C5", self._lagging._table, self._replica._table, {"_by_use": 75})
        for _ in range(2):
            session_refusals.check_arguments(self._rng)
            session_refusals.check_snapshots(self._rng, self._replica, self._lagging)

    @property
    def _sessions(self) -> dict[int, tuple[int, int, set[int]]]:
        return self._model.at(self._index).sessions

    def _session_commands(self) -> list[bytes]:
        """Return what a client sends at once: new commands or retries, which confirm any number of replies."""
        rng = self._rng
        id = rng.pick([*self._sessions] * 10 + [1])
        _, lowest, _ = self._sessions.get(id, (0, 1, None))
        highest = self._highest.get(id, 0)
        if rng.happens(0.02):
            highest += 2**40
        first = max(highest + rng.pick((1, 1, 1, 1, 3, 0, -1, -3)), 1)
        lowest = min(rng.pick((lowest, lowest, lowest + 1, lowest + 3, first, first)), first)
        sequences = range(first, first + rng.between(1, 3))
        self._highest[id] = max(highest, sequences[-1])
        commands = [session_commands.in_session(id, sequence, lowest, self._payload()) for sequence in sequences]
        if rng.happens(0.02):
            self._skipped[self._index + 1] = rng.pick((1, 1, 2))  # the term
        return commands + self._session_commands() if rng.happens(0.15) else commands

    def _other_command(self) -> bytes:
        rng = self._rng
        if not self._sessions or rng.happens(0.3):
            return rng.pick((session_commands.register(), session_commands.open_as(FIRST_CHOSEN + rng.between(0, 2))))
        if rng.happens(0.15):
            earliest_ms = rng.pick(JUMPS_MS)
            return session_commands.set_time(earliest_ms, earliest_ms + rng.pick((0, 30)))
        if rng.happens(0.45):
            operation = rng.pick((*[revocations.REVOKE] * 6, revocations.REINSTATE, revocations.LIST))
            return revocations.token_command(operation, "" if operation == revocations.LIST else rng.pick(TOKENS))
        limits = session_commands.set_limits(self._draw_limits().encode())
        close = session_commands.close(rng.pick([*self._sessions, 1]))
        plain = session_commands.plain(self._payload())
        return rng.pick((limits, limits, close, plain, session_commands.stamp(), session_commands.expect_state(0, 0)))

    def _store_command(self, put_share: float) -> bytes:
        rng = self._rng
        key = rng.pick((*KEYS[:3], EVICTABLE_KEYS[0], *LIMIT_KEYS[:2]))
        if rng.happens(put_share):
            return encode(("put", key, b"v" * rng.between(0, 9)))
        with_ttl = "transaction", (), (("put-ttl", key, b"", 100), ("put-ttl", b"t", b"", 100)), ()
        quota = "set-quota", rng.pick((400, None, None)), False
        others: tuple[Command, ...] = with_ttl, with_ttl, quota, ("set-budget", 700), ("delete", key), ("get", key)
        return encode(rng.pick(others))

    def _entry(self, data: bytes) -> Entry:
        self._index += 1
        self._now_ms += self._rng.happens(0.1)
        return Entry(self._index, 1, COMMAND, data, self._now_ms)

    def _apply(self, commands: list[bytes]) -> None:
        for data in commands:
            # The model shares the decoder, and would refuse them too.
            if data[0] not in (session_commands.TOKENS, session_commands.TIME):
                check_equal("C1", "the kind of a decoded command", session_commands.decode(data).kind, data[0])
        self._apply_entries([self._entry(data) for data in commands])

    def _apply_entries(self, entries: list[Entry]) -> int:
        """Return how many of the entries have taken the fast path."""
        replica = self._replica
        expected = [self._model.read(each, self._level, self._skipped.get(each.index) == 1) for each in entries]
        replies = replica.apply_puts(entries)
        fast = len(replies)
        replies += map(replica.apply, entries[fast:])
        for entry, reply, answer in zip(entries, replies, expected, strict=True):
            if (reply.outcome, None if reply.outcome == "invalid" else reply.value) != answer:
                raise InvariantError("C1", f"the entry {entry.data!r} gets {reply} instead of {answer}")
        check_comparison(replies[0], self._last_reply)
        self._last_reply = replies[0]
        for index, term in self._skipped.items():
            if term == 1 and (replica.version.raised_index < index or replica.state.suspect_index is None):
                raise InvariantError("T3", "a skipped command is not followed by a snapshot and a comparison")
        self._skipped.clear()
        self._check_replica()
        return fast

    def _check_replica(self) -> None:
        replica = self._replica
        self._tables.check("the replica", replica, self._index)
        used_ms = [used_ms for used_ms, _, _ in self._sessions.values()]
        found = replica.sessions, [replica.used_ms(id) for id in (0, *self._sessions)]
        check_equal("C5", "the number of sessions, with their last uses", found, (len(used_ms), [None, *used_ms]))
        machines = [each for each in (self._reference.machine, self._reference.side) if hasattr(each, "due_ms")]
        due_ms = min(filter(None, [each.due_ms() for each in machines]), default=None)
        check_equal("C6", "the entry that is due", replica.due(), due_ms and (due_ms, session_commands.stamp()))

    def _reject(self, data: bytes) -> None:
        entry = self._entry(data)
        self._model.read(entry, self._level)
        check_equal("A3", f"the outcome of the entry {data!r}", self._replica.apply(entry).outcome, "invalid")

    def _amend(self) -> None:
        """Let the replica put its own limits in force, as a new leader does."""
        if command := self._replica.amendment(self._level):
            self._apply([command])
        if command or self._level >= session_commands.CLOSING_LEVEL:
            check_equal("C5", "the limits", vars(self._replica.limits), vars(self._wanted))
            check_equal("C5", "a second amendment", self._replica.amendment(self._level), None)

    def _hand_over(self) -> None:
        """Read a snapshot while entries are applied, and let the other replica catch up."""
        self._comparisons.cancel()
        replica = self._replica
        successor = self._lagging
        late = replica.snapshot()
        data = b"".join(replica.snapshot())
        self._apply(self._session_commands())
        check_equal("N4", "a snapshot that was read late", b"".join(late), data)
        data = b"".join(replica.snapshot())
        successor.restore(chunked(self._rng, data))
        check_equal("N4", "the snapshot of a restored replica", b"".join(successor.snapshot()), data)
        check_equal("M16", "whether a restore calls for a comparison", successor.state.suspect_index is not None, True)
        self._replica = successor
        self._lagging = replica
        self._tables.check("the restored replica", successor, self._index)
        self._check_machines()

    @abstractmethod
    def _check_machines(self) -> None:
        """Compare the replica's machines with those of the model."""


class StoreEntries(EntryBurst):
    """The machine is the store, so runs of puts take their fast path."""

    def _new_machines(self) -> tuple[Any, Any]:
        return small("kv").KeyValue(), None

    def _payload(self) -> bytes:
        command = self._store_command(put_share=0.9)
        return StoreBytes(command) if self._rng.happens(0.02) else command

    def _check_machines(self) -> None:
        _check_store(self._replica._machine, self._reference.machine)

    def finish(self) -> None:
        super().finish()
        if self._rng.happens(0.4):
            StoreEntries(self._rng)._fill()

    def _fill(self) -> None:
        """Send runs of ever larger puts. They take the fast path, but not past the quota."""
        self._level = FEATURE_LEVEL
        quota = session_commands.plain(encode(("set-quota", MAX_VALUE_BYTES + 10_000, False)))
        limits = session_commands.set_limits(small("session_table").SessionLimits().encode())
        self._apply([session_commands.register(), limits, quota])
        for value in b"", b"v", bytes(MAX_VALUE_BYTES // 2):
            entries = []
            for key in KEYS[:3]:
                self._index += 1
                data = session_commands.in_session(1, self._index, 1, encode(("put", key, value)))
                entries.append(Entry(self._index, 1, COMMAND, data, self._now_ms))
            if self._apply_entries(entries) < len(entries) and len(value) <= 1:
                raise InvariantError("C6", "a run of small puts is applied one by one")


class MachineEntries(EntryBurst):
    """A user's machine with some of the optional methods, and the store beside it."""

    def __init__(self, rng: RandomSource) -> None:
        self._methods = user_machine.draw_methods(rng)
        super().__init__(rng)

    def _new_machines(self) -> tuple[Any, Any]:
        return user_machine.with_methods(self._methods), small("side_store").new_store()

    def _payload(self) -> bytes:
        if self._rng.happens(0.35):
            return StoreBytes(self._store_command(put_share=0.2))
        return bytes([self._rng.between(0, len(user_machine.RESULTS) - 1)])

    def _check_machines(self) -> None:
        replica = self._replica
        state = self._reference.tally.state
        store = self._reference.side
        check_equal("C1", "the machine's state", replica._machine.tally.state, state)
        _check_store(replica.side.store, store)
        check_equal("C12", "whether the store has a quota", bool(store._quota_bytes), True)
        usage = encode(("usage",))
        changes = encode(("changes", b"", True, 2))
        queries = [("read", usage, store.read(usage)), ("watcher", changes, store.watcher(changes)())]
        for method, query, result in queries:
            self._check_query(method, query, method in self._methods, state)
            for_store = small("session_commands").StoreBytes(query)
            self._check_query(method, for_store, self._level >= STORE_LEVEL, result and store.encode_result(result))

    def _check_query(self, method: str, query: bytes, is_supported: bool, expected: object) -> None:
        ask = getattr(self._replica, method)
        check_equal(
            "C12", "whether a query is for the store", self._replica.is_for_store(query), type(query) is not bytes
        )
        if is_supported:
            check_equal("C12", f"the answer to {query!r}", ask(query) if method == "read" else ask(query)(), expected)
        else:
            refusal("C12", f"an unsupported call of {method}", ReadFailed, ask, query)

    def finish(self) -> None:
        super().finish()
        # A replica that replays its log again returns to a snapshot without sections.
        initial = b"".join(self._new_replica().snapshot())
        self._replica.restore([initial])
        check_equal("N4", "the snapshot after a return to the start", b"".join(self._replica.snapshot()), initial)
        _check_store(self._replica.side.store, self._new_machines()[1])
        check_incomparable(self._rng)
        check_healing()
        user_machine.check_capabilities(self._rng)
        session_refusals.check_faulty_machine(self._rng, self._replica)


def _check_store(store: Any, expected: Any) -> None:
    check_equal("C6", "the store's snapshot", b"".join(store.snapshot()), b"".join(expected.snapshot()))


def run(kind: type[EntryBurst], rng: RandomSource) -> None:
    """Run one burst."""
    burst = kind(rng)
    for _ in range(STEPS):
        burst.step()
    burst.finish()
