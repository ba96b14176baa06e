"""Exactly-once semantics for any state machine: a wrapper that applies each command of a session only once.

A client that received no reply sends the command again, with the same session and sequence number. If it was applied
before, under any leader, the wrapper returns the original reply, and the state machine does not see the command again
(thesis section 6.3). The decision depends only on replicated state, so it is the same on every member.
"""

from ..entries import COMMAND
from ..errors import ReadFailed
from ..features import BASE_LEVEL, FEATURE_LEVEL, RELEASE_LEVEL, SCHEMA_LEVEL, TIME_LEVEL, TRANSACTION_LEVEL
from . import result_codec, revocations, sections
from .capabilities import Capabilities
from .chunks import chunks_of
from .kv import DONE, KeyValue, Result
from .kv_commands import put_in
from .machine_version import MachineVersion
from .session_commands import (
    CLOCK,
    CLOSE,
    CLOSING_LEVEL,
    COMPARE,
    EXPECT,
    HEADER_BYTES,
    LIMITS,
    MACHINE,
    MACHINE_LEVEL,
    OPEN,
    PLAIN,
    QUOTA,
    REGISTER,
    RELEASE,
    SCHEMA,
    STAMP,
    STORE,
    STORE_KINDS,
    STORE_LEVEL,
    STORE_SESSION,
    TYPED_KINDS,
    VERDICT,
    StoreBytes,
    bounds_in,
    decode,
    numbers_in,
    plain,
    set_limits,
    stamp,
)
from .session_table import APPLIED, EXPIRED, INVALID, UNSUPPORTED, Reply, SessionLimits, SessionTable
from .side_store import SECTION, NoSideStore, SideStore
from .snapshot_reader import MalformedSnapshot, Reader
from .state_digest import PROMPT_LEVEL, StateDigest

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Sequence
    from typing import Any

    from ..entries import Entry
    from .protocols import Section, SnapshotMachine, StateMachine
    from .session_commands import Command


class SessionMachine:
    """Wraps a user's state machine with client sessions, so that a retried command is applied only once.

    This class has no `snapshot`, so the core keeps the whole log. It has `read` and `watcher` if the machine does,
    or if there is a store beside it: queries change nothing and need no session. A machine with `pass_time` receives
    the log time before each entry.

    The result of a command in a session is kept as bytes, encoded by the machine's own `encode_result(result)` if it
    has one, else by `result_codec.encode`. If the result cannot be encoded, the command is still applied, but every
    member replies `UNSUPPORTED` to the first request and to all retries.

    Args:
        limits: the session limits until the log sets others. Must be the same on every member, and must never change.
        wanted: the limits that this member proposes as leader, once all members support changing them; None to use
            `limits`.
        side: the store beside the machine; None if the machine is the store.

    Attributes:
        revocations: the names of the revoked client tokens.
        sections: the replicated state that has a section in the snapshot, by name.
        version: the version of the state machine.
        state: the digest of the state, for comparison with other members.
        typed: the internal interface of a typed machine; None for another machine.
        skipped: the term of each entry that an operator has skipped, by index.
        has_failed_in_time: whether `pass_time` has raised; if so, the failure was not caused by a command.
        is_postponed: whether the member serves the store alone, because others lack its machine; see `first_machine`.
    """

    def __init__(
        self,
        machine: "StateMachine",
        limits: SessionLimits,
        wanted: "SessionLimits | None" = None,
        side: "SideStore | None" = None,
    ) -> None:
        can = Capabilities(machine)
        self._machine = machine
        self.side = side
        self.sections: dict[str, Section] = {SECTION: NoSideStore() if side is None else side}
        self.revocations = self.sections[revocations.REVOCATIONS_SECTION] = revocations.Revocations()
        self.version = MachineVersion(machine)
        self.state = StateDigest(None)
        self._table = SessionTable(limits)
        self._wanted = (limits if wanted is None else wanted).encode()
        self._level_at: Callable[[int], int] = lambda index: FEATURE_LEVEL
        self.skipped: dict[int, int] = {}
        self.has_failed_in_time = False
        self.is_postponed = False
        self._divert: Callable[[Entry], Reply | None] | None = None  # may apply an entry in place of `apply`
        self.typed = can.typed
        if self.typed is not None:
            self.typed.checksums.sessions = self._table
        self._use_level = can.use_level
        self._level = FEATURE_LEVEL  # the level last passed to the machine and the store, if they follow levels
        if self._use_level is not None:
            self._use_level(BASE_LEVEL)
            self._level = BASE_LEVEL
        if can.setup is not None:
            self._setup_command = can.setup
            self.setup = self._setup
        self._usual = Reply(APPLIED, b"")  # the last reply: most commands have the same result
        self._encode = can.encode_result
        self._read: Callable[[Any], Any] = _no_reads
        self._watcher: Callable[[Any], Any] = _no_watches
        if can.read is not None:
            self.read = self._read = can.read
        if can.watcher is not None:
            self.watcher = self._watcher = can.watcher
        self._pass_time: Callable[[int], None] | None = None
        self._due_ms: Callable[[], int | None] = lambda: None
        timed = can.timed
        if timed is not None:
            self._pass_time = timed.pass_time
            self._due_ms = timed.due_ms
            self.due = self._due
        self._pass_machine_time = self._pass_time
        self._timed_store: KeyValue | None = None  # the store beside the machine, once it is in use
        if side is not None:
            self.read = lambda query: side.read(query) if type(query) is StoreBytes else self._read(query)
            self.watcher = lambda query: side.watcher(query) if type(query) is StoreBytes else self._watcher(query)
            self.due = self._due

    def apply(self, entry: "Entry") -> Reply:
        """Apply a committed entry and return its reply. Raises what the user's machine does, or a `FatalError`."""
        if self._divert is not None:
            diverted = self._divert(entry)
            if diverted is not None:
                return diverted
        table = self._table
        due_ms = table.due_ms
        if due_ms is not None and entry.stamp_ms > due_ms:
            table.expire(entry.stamp_ms)
        if self._level < FEATURE_LEVEL:
            self._follow_level(entry.index)
        numbers = numbers_in(entry.data)
        typed = self.typed
        if typed is not None:
            typed.checksums.entry = entry
            if numbers is None and entry.data:
                if entry.data[0] == CLOCK:  # first: alarms that are due read the clock
                    typed.set_clock((entry.data[1:], entry.stamp_ms))
                elif entry.data[0] == RELEASE and self._level_at(entry.index) >= RELEASE_LEVEL:
                    if typed.change_release((entry.data[1:], entry.index)):
                        self.version.raised_index = entry.index  # a new member may have other code
                    return Reply(APPLIED)
        if self._pass_time is not None:
            try:
                self._pass_time(entry.stamp_ms)
            except Exception:
                self.has_failed_in_time = True
                raise
        if entry.index in self.skipped and self.skipped[entry.index] == entry.term:
            return self._skip(entry)
        if numbers is None:
            return self._apply_to_store(entry) if entry.data[:1] in STORE_KINDS else self._apply_outside(entry)
        id, sequence, lowest = numbers
        session = table.use(id, lowest, entry.stamp_ms)
        if session is None:
            return Reply(EXPIRED)
        reply = table.answer(session, sequence)
        if reply is None:
            result = self._machine.apply(entry.data[HEADER_BYTES:])
            is_encoded = typed is not None and type(result) is bytes
            reply = Reply(APPLIED, result) if is_encoded else self._encoded(result)
            table.keep(session, sequence, reply)
        return reply

    def apply_puts(self, entries: "Sequence[Entry]") -> "list[Reply]":
        """Apply the runs of puts with which these entries begin, exactly as `apply` would; return their replies.

        The session and the limits are checked once per run. `apply` must get the next entry at once, if there is one.
        """
        store, table = self._machine, self._table
        replies: list[Reply] = []
        if type(store) is not KeyValue or self._level < SCHEMA_LEVEL or self.skipped or not store._can_put_all(0, 0):
            return replies
        while len(replies) < len(entries):
            first = entries[len(replies)]
            numbers = numbers_in(first.data)
            if numbers is None or (table.due_ms is not None and first.stamp_ms > table.due_ms):
                break
            id, sequence, lowest = numbers
            pairs, size_bytes = _run_of_puts(entries[len(replies) :], id, sequence, lowest)
            if len(pairs) < 2 or not store._can_put_all(len(pairs), size_bytes):
                break
            session, done = table.use(id, lowest, first.stamp_ms), self._encoded(Result(DONE))
            if session is None or not table.keep_all(session, range(sequence, sequence + len(pairs)), done):
                break
            self._follow_level(first.index)
            store.pass_time(first.stamp_ms)
            store._put_all(pairs)
            replies += [done] * len(pairs)
        return replies

    @property
    def limits(self) -> SessionLimits:
        """The active session limits."""
        return self._table.limits

    @property
    def sessions(self) -> int:
        """The number of sessions."""
        return len(self._table)

    @property
    def is_store_only(self) -> "bool | None":
        """Whether the cluster has yet to add this member's machine; see `first_machine`."""
        return False

    @property
    def began_as_store(self) -> bool:
        """Whether the cluster is older than this member's machine."""
        return False

    def may_start_over(self, level: int) -> bool:
        """Whether the log may yet be applied again, which a snapshot would prevent; see `first_machine`."""
        return False

    def is_for_store(self, query: object) -> bool:
        """Whether the store beside the machine answers a query."""
        return type(query) is StoreBytes

    def uses_store(self) -> bool:
        """Whether the cluster has a store in use, which needs `TIME` entries."""
        if self.side is None:
            return Capabilities(self._machine).clocked is not None
        return self.side.is_used or self.began_as_store

    def awaits_time(self, term: int, query: object = None) -> bool:
        """Whether the store, or its answer to a query, has keys with a TTL, but no `TIME` entry of this term."""
        is_for_store = self.side is None or self.began_as_store or self.is_for_store(query)
        if query is not None and not (is_for_store and isinstance(query, bytes)):
            return False
        store = Capabilities(self._machine if self.side is None else self.side.store).clocked
        return store is not None and store.__quorate_awaits_time__(term, query)

    def used_ms(self, id: int) -> "int | None":
        """Return the log time of a session's last use; None if it is unknown."""
        return self._table.used_ms(id)

    def follow_levels(self, level_at: "Callable[[int], int]") -> None:
        """Set the function that returns the feature level for an entry that is about to be applied."""
        self._level_at = level_at

    def amendment(self, feature_level: int) -> "bytes | None":
        """Return a command that sets this member's limits; None if the log has them or the feature level is too low."""
        table = self._table
        if feature_level < CLOSING_LEVEL or (table.is_agreed and table.limits.encode() == self._wanted):
            return None
        return set_limits(self._wanted)

    @property
    def failures(self) -> int:
        """The number of exceptions from commands and alarms that the machine has caught."""
        return 0 if self.typed is None else self.typed.failures

    def begins_transactions(self, index: int) -> bool:
        """Whether the entries up to an index may make a typed machine convert its whole state."""
        return self._level < TRANSACTION_LEVEL <= self._level_at(index)

    def _follow_level(self, index: int) -> None:
        level = self._level_at(index)
        if level != self._level:
            self._level = level
            if self._timed_store is not None:
                self._timed_store.__quorate_level__(level)
            if self._use_level is not None and self._use_level(level):
                self.state.wants_snapshot = True

    def _setup(self, feature_level: int, is_first: bool) -> "bytes | None":
        command = self._setup_command(feature_level, is_first)
        return None if command is None else plain(command)

    def _skip(self, entry: "Entry") -> Reply:
        """Skip a command and close its session, because a retry of the command may follow in the log."""
        numbers = numbers_in(entry.data) or numbers_in(entry.data, STORE_SESSION)
        if numbers is not None:
            self._table.close(numbers[0])
        self.version.raised_index = entry.index  # new members must get a snapshot instead of this entry
        self.state.suspect()
        return Reply(INVALID, "an operator has skipped this command")

    def _apply_to_store(self, entry: "Entry") -> Reply:
        """Apply a command for the store beside the machine. The result is encoded, also outside a session."""
        if self._level_at(entry.index) < STORE_LEVEL:
            return Reply(INVALID, f"there is no kind {entry.data[0]}")  # as in releases that accepted it from a client
        side, table = self.side, self._table
        if side is None:
            return Reply(INVALID, "the state machine is the store, so there is none beside it")
        try:
            command = decode(entry.data)
        except ValueError as error:
            return Reply(INVALID, str(error))
        if command.kind == STORE:
            return self._store_reply(side, command, entry)
        session = table.use(command.session, command.lowest, entry.stamp_ms)
        if session is None:
            return Reply(EXPIRED)
        known = table.answer(session, command.sequence)
        if known is not None:
            return known
        reply = self._store_reply(side, command, entry)
        table.keep(session, command.sequence, reply)
        return reply

    def _store_reply(self, side: SideStore, command: "Command", entry: "Entry") -> Reply:
        encoded = side.apply(command.payload, entry.stamp_ms, self._level_at(entry.index))
        if self._timed_store is None:
            self._follow_store()
        if encoded is not self._usual.value:
            self._usual = Reply(APPLIED, encoded)
        return self._usual

    def _set_time(self, entry: "Entry", bounds: "tuple[int, int]") -> Reply:
        side = self.side
        if side is not None:
            side.use(entry.stamp_ms, self._level_at(entry.index))
            if self._timed_store is None:
                self._follow_store()
        store = Capabilities(self._machine if side is None else side.store).clocked
        if store is not None:
            store.__quorate_time__(entry.term, *bounds)
        return Reply(APPLIED)

    def _follow_store(self) -> None:
        """Pass log time to the store only while it is in use, so that other clusters do not pay for it."""
        if self.side is not None and self.side.is_used:
            self._timed_store, self._pass_time = self.side.store, self._pass_time_to_both
            self._level = 0  # the store must learn the level before its next lease expires
        else:
            self._timed_store, self._pass_time = None, self._pass_machine_time

    def _pass_time_to_both(self, now_ms: int) -> None:
        assert self._timed_store is not None
        self._timed_store.pass_time(now_ms)
        if self._pass_machine_time is not None:
            self._pass_machine_time(now_ms)

    def _apply_outside(self, entry: "Entry") -> Reply:
        """Apply an entry that does not belong to a client session."""
        if entry.data[:1] == revocations.PREFIX and self._level_at(entry.index) >= revocations.REVOCATION_LEVEL:
            return self.revocations.apply(entry.data[1:])
        if self.typed is not None and entry.data[:1] in TYPED_KINDS:
            return self._apply_to_typed(entry.data[0], entry.data[1:], entry.index)
        if self.typed is not None and entry.data[:1] == bytes([QUOTA]) and self._level_at(entry.index) >= RELEASE_LEVEL:
            self.typed.change_quota(entry.data[1:])
            return Reply(APPLIED, b"")
        bounds = bounds_in(entry.data)
        if bounds is not None and self._level_at(entry.index) >= TIME_LEVEL:
            return self._set_time(entry, bounds)
        table = self._table
        has_version = False
        try:
            command = decode(entry.data)
            if command.kind in (LIMITS, OPEN) and self._level_at(entry.index) < CLOSING_LEVEL:
                # A member on an older release lets clients propose these commands, but ignores them when it applies the
                # log.
                return Reply(INVALID, "this needs feature level 2")
            if command.kind == LIMITS:
                table.agree(SessionLimits.decode(command.payload))
            if command.kind in (MACHINE, COMPARE, EXPECT):
                has_version = self._apply_to_machine(command, entry)
        except ValueError as error:
            return Reply(INVALID, str(error))
        if has_version:
            self._migrate(entry.index)
        if command.kind == REGISTER:
            return table.register(entry.index, entry.stamp_ms)
        if command.kind == OPEN:
            return table.register(command.session, entry.stamp_ms)
        if command.kind == CLOSE and table.is_agreed:  # until then, some members may not support `CLOSE`
            table.close(command.session)
        if command.kind in (STAMP, LIMITS, CLOSE, MACHINE, COMPARE, EXPECT):
            return Reply(APPLIED)
        assert command.kind == PLAIN, "A3: a command of unknown kind"
        return Reply(APPLIED, self._machine.apply(command.payload))

    def _migrate(self, index: int) -> None:
        """Run the user's migration. Its errors stop the member, unless the code in force has the result."""
        if self.typed is None or self.typed.release.trust.is_authoritative:
            self.version.tell()
            return
        self.typed.release.ran(index)
        try:
            self.version.tell()
        except Exception:  # the leader has tried only its own code and state
            self.typed.release.contradict(index, "the outcome of migrate")

    def _apply_to_machine(self, command: "Command", entry: "Entry") -> bool:
        """Apply a versioning or state comparison command; return whether it set the machine version.

        Raises:
            ValueError: the command is invalid; every member raises this.
            MachineDiffers, StateDiffers: this member must stop.
        """
        level = self._level_at(entry.index)
        if command.kind == MACHINE:
            if level < MACHINE_LEVEL:
                return self.version.begin(command.payload)
            if int.from_bytes(command.payload[:4], "big") > self.max_version(level):
                return False
            return self.version.agree(entry.index, command.payload)
        if level < MACHINE_LEVEL:
            raise ValueError(f"this needs feature level {MACHINE_LEVEL}")
        if command.kind == EXPECT:
            self.state.expect(int.from_bytes(command.payload[:8], "big"), int.from_bytes(command.payload[8:], "big"))
        elif self.state.is_outdated(entry.index, entry.stamp_ms):
            self.state.suspect()
        elif self.typed is not None and not self.typed.release.trust.is_certain:
            self.state.suspect()  # a provisional state may rightly differ
        elif self.typed is not None and level >= PROMPT_LEVEL:
            self.state.begin(entry.index, self._comparable)
        else:
            self.state.begin(entry.index)
        return False

    def max_version(self, level: int) -> int:
        """Return the highest machine version that may take effect: that of a typed machine must be in its schema."""
        if self.typed is None or level < SCHEMA_LEVEL:
            return 1 << 32
        return max(self.version.in_force, self.typed.schema.max_version)

    @property
    def compares_checksums(self) -> bool:
        """Whether replicas are compared as in `raft.members.checksum_comparison`."""
        return self.typed is not None and self.state.is_possible and self.typed.schema.schema is not None

    def digest_done(self) -> bool:
        """Handle a state digest that is complete; return whether `checksum_comparison` reports it."""
        if self.typed is not None:
            assert self.state.value is not None
            self.typed.finish_digest(self.state.index, self.state.value)
        return self.compares_checksums

    def _apply_to_typed(self, kind: int, payload: bytes, index: int) -> Reply:
        """Apply one of `TYPED_KINDS`. Raises `SchemaDiffers` or `StateDiffers` if this member must stop."""
        assert self.typed is not None
        if kind != CLOCK and self._level_at(index) < SCHEMA_LEVEL:
            return Reply(INVALID, f"there is no kind {kind}")
        needs_snapshot = False
        if kind == SCHEMA:
            needs_snapshot = self.typed.change_schema(payload)
            self.state.suspect(index)  # a comparison that spans the change proves nothing
        elif kind == VERDICT and len(payload) > 10:
            at = int.from_bytes(payload[1:9], "big")
            needs_snapshot = self.typed.checksums.judge(payload[0], at, payload[9] == 1, payload[10:])
        if needs_snapshot:
            self.version.raised_index = index  # new members must get a snapshot instead of the earlier entries
        return Reply(APPLIED)

    def _comparable(self) -> "tuple[int, Iterable[bytes]]":
        assert self.typed is not None
        layout, content = self.typed.comparable()
        return layout, _chain(content, sections.snapshot(self.sections))

    def _due(self) -> "tuple[int, bytes] | None":
        due_ms = self._due_ms()
        store_ms = None if self._timed_store is None else self._timed_store.due_ms()
        if store_ms is not None and (due_ms is None or store_ms < due_ms):
            due_ms = store_ms
        return None if due_ms is None else (due_ms, stamp())

    def _encoded(self, result: object) -> Reply:
        try:
            encoded = self._encode(result)
        except result_codec.UnsupportedResult as error:
            return Reply(UNSUPPORTED, str(error))
        if type(encoded) is not bytes:
            return Reply(UNSUPPORTED, f"encode_result returned a {type(encoded).__name__}, not bytes")
        if encoded is not self._usual.value:
            self._usual = Reply(APPLIED, encoded)
        return self._usual


class SnapshotSessionMachine(SessionMachine):
    """A `SessionMachine` with snapshots: a snapshot has the sections, the sessions and the machine's state."""

    def __init__(
        self,
        machine: "SnapshotMachine",
        limits: SessionLimits,
        wanted: "SessionLimits | None" = None,
        side: "SideStore | None" = None,
    ) -> None:
        SessionMachine.__init__(self, machine, limits, wanted, side)
        self._snapshots = machine
        self.snapshots_lazily = getattr(machine.snapshot, "__func__", None) is KeyValue.snapshot
        if Capabilities(machine).is_comparable:
            self.state = StateDigest(self.snapshot)
        self.state.typed = self.typed

    def snapshot(self) -> "Iterable[bytes]":
        """Serialize the current state for `restore`, as an iterable of bytes."""
        snapshot = chunks_of(self._snapshots.snapshot())
        return _chain(self.version.snapshot(), sections.snapshot(self.sections), self._table.snapshot(), snapshot)

    def restore(self, chunks: "Iterable[bytes]") -> None:
        """Restore the state from the output of `snapshot`.

        Raises:
            MalformedSnapshot: the bytes do not begin with a session table. Also raises whatever the user's machine
                raises.
            MachineDiffers: the snapshot is from a version that the machine does not support.
        """
        reader = Reader(chunks)
        self.version.restore(reader)
        sections.restore(self.sections, reader)
        self._follow_store()
        self._table.restore(reader)
        if self.typed is not None and self.version.name == KeyValue.name and reader.starts_with(b"\x00"):
            raise MalformedSnapshot("it is from the built-in store, which has this name; give the class another name")
        self._snapshots.restore(reader.rest())
        self.version.tell()
        if self.typed is not None:
            self.state.cancel()  # the state that it has captured may have been wrong
        self.state.suspect()
        if self._use_level is not None:
            self._level = 0  # unknown, since the snapshot has set the machine's level


def _run_of_puts(
    entries: "Sequence[Entry]", id: int, sequence: int, lowest: int
) -> "tuple[list[tuple[bytes, bytes]], int]":
    """Return the keys and values of the leading puts that one session sent together, and a bound of their size."""
    pairs, size_bytes, stamp_ms = [], 0, entries[0].stamp_ms
    for entry in entries:
        data = entry.data
        is_next = entry.kind == COMMAND and entry.stamp_ms == stamp_ms and numbers_in(data) == (id, sequence, lowest)
        pair = put_in(data[HEADER_BYTES:]) if is_next else None
        if pair is None:
            break
        pairs.append(pair)
        size_bytes += len(data)
        sequence += 1
    return pairs, size_bytes


def _no_reads(query: object) -> None:
    raise ReadFailed("this node has no state machine to read")


def _no_watches(query: object) -> None:
    raise ReadFailed("this node does not support blocking queries")


def _chain(*parts: "Iterable[bytes]") -> "Iterator[bytes]":
    for part in parts:
        yield from part
