"""The built-in state machine: a key-value store with put, get, delete, compare-and-set, transactions and leases.

A get can be sent as a query, which needs no log entry, or applied as a command like the others. Other queries ask for a
range of keys, or wait for changes.

The store starts counting revisions at the first command that needs them: a transaction or a lease command. Before that
its state and its snapshots are the same as in the earliest releases. A member that restores a snapshot from such a
release therefore has the same state as one that applied every command.
"""

from . import kv_history, kv_leases, kv_ranges, kv_snapshot, kv_transactions, result_codec
from .kv_commands import (
    CAS,
    CHANGES,
    DELETE,
    GET,
    GRANT,
    KEEP_ALIVE,
    RANGE,
    REVOKE,
    TRANSACTION,
    MalformedCommand,
    OutOfBounds,
    decode,
    decode_runs,
    encode_pairs,
    put_in,
)
from .kv_history import FIRST_REVISION, History
from .kv_leases import Leases
from .kv_ranges import Order
from .kv_view import UNCOUNTED, View, revision_in

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator
    from typing import Any

    from .kv_transactions import Condition, Operation

DONE = "done"
CONFLICT = "conflict"
INVALID = "invalid"
NO_LEASE = "no lease"
CROWDED = "crowded"
COMPACTED = "compacted"

_OUTCOMES = (DONE, CONFLICT, INVALID, NO_LEASE, CROWDED, COMPACTED)
_CODES = {outcome: bytes([code]) for code, outcome in enumerate(_OUTCOMES)}


class Result:
    """The result of a command or a query.

    Attributes:
        outcome: `DONE`; `CONFLICT`: a cas found an unexpected value, and changed nothing; `INVALID`: the bytes were not
            a command, and changed nothing; `NO_LEASE`: the lease does not exist, or has expired or been revoked;
            `CROWDED`: there are too many leases, and nothing was changed; `COMPACTED`: the requested changes are no
            longer kept.
        value: the value found by a get or a delete, or the current value after a failed cas; None if the key is absent.
            For other commands and queries, see `KeyValue.apply` and `read`. `result_codec` can always encode it.
        problem: why the command was invalid, else None.
    """

    __slots__ = ("outcome", "problem", "value")

    def __init__(self, outcome: str, value: "Any" = None, problem: "str | None" = None) -> None:
        self.outcome = outcome
        self.value = value
        self.problem = problem

    def __eq__(self, other: object) -> bool:
        return (
            isinstance(other, Result)
            and self.outcome == other.outcome
            and self.value == other.value
            and self.problem == other.problem
        )

    def __hash__(self) -> int:
        return len(self.outcome)

    def __repr__(self) -> str:
        return f"Result({self.outcome!r}, {self.value!r}, {self.problem!r})"


_DONE = Result(DONE)  # the result of every put
_ENCODED_DONE = _CODES[DONE]


class KeyValue:
    """A map from bytes to bytes. Its commands are encoded by `kv_commands` and the other `kv_*` modules.

    Attributes:
        revision: `FIRST_REVISION` plus the number of changes since the store started counting revisions; 0 until then.
    """

    name = "KeyValue"
    version = 1
    comparable = True

    def use_version(self, version: int) -> None:
        """Do nothing: the store has only one version."""

    def __init__(self) -> None:
        self.revision = 0
        # Each value is suffixed with the revision of its last change (see `kv_view`), because a second table would take
        # more memory.
        self._values: dict[bytes, bytes] = {}
        self._order = Order(self._values)
        self._leases = Leases()
        self._history = History(FIRST_REVISION + 1)
        self._views: list[View] = []  # snapshots that are being read
        self._now_ms = 0

    # Commands

    def apply(self, command: bytes) -> Result:
        """Apply a command and return its result. Never raises, whatever the bytes are.

        For a transaction, the result's value holds whether the conditions held, the store's revision, and a list of
        operation results. A put returns the revision, a get returns the item (as in `read`) or None, and a delete
        returns whether the key existed. For a grant or keep-alive, the value is the lease's id and TTL. For a revoke,
        it is whether the lease existed.
        """
        put = put_in(command)
        if put is not None:
            key, value = put
            # Until the store counts revisions it has no history or leases, so overwriting a key needs no bookkeeping.
            if self.revision or self._views or key not in self._values:
                self._put(key, value)
            else:
                self._values[key] = value + UNCOUNTED
            return _DONE
        try:
            if command and TRANSACTION <= command[0] <= REVOKE:
                return self._apply_counted(command)
            decoded = decode(command)
        except MalformedCommand as error:
            return Result(INVALID, None, str(error))
        operation, key = decoded.operation, decoded.key
        held = self._value_of(key)
        if operation == CAS and held != decoded.expected:
            return Result(CONFLICT, held)
        if operation == CAS:
            self._put(key, decoded.value)  # type: ignore[arg-type]
            return Result(DONE)
        if operation == DELETE and held is not None:
            self._delete(key)
        return Result(DONE, held)

    def pass_time(self, now_ms: int) -> None:
        """Remove the leases that have expired at this log time, and delete their keys."""
        self._now_ms = now_ms
        if self._leases.by_id:
            for key in self._leases.expire(now_ms):
                self._delete(key)

    def due_ms(self) -> "int | None":
        """Return the log time at which the next lease expires, or None if there is none."""
        return self._leases.due_ms

    def _apply_counted(self, command: bytes) -> Result:
        """Apply a command that needs revisions; the first such command starts revision counting."""
        operation = command[0]
        if operation == TRANSACTION:
            parts = kv_transactions.decode(command)
            self._count()
            return self._transact(*parts)
        number = kv_leases.decode(command)
        self._count()
        leases = self._leases
        if operation == GRANT:
            if len(leases) >= kv_leases.MAX_LEASES:
                return Result(CROWDED, kv_leases.MAX_LEASES)
            return Result(DONE, (leases.grant(number, self._now_ms), number))
        if operation == KEEP_ALIVE:
            ttl_ms = leases.keep_alive(number, self._now_ms)
            return Result(NO_LEASE, number) if ttl_ms is None else Result(DONE, (number, ttl_ms))
        keys = leases.end(number)
        for key in keys or ():
            self._delete(key)
        return Result(DONE, keys is not None)

    def _count(self) -> None:
        if not self.revision:
            self.revision = FIRST_REVISION

    def _transact(self, conditions: "list[Condition]", then: "list[Operation]", otherwise: "list[Operation]") -> Result:
        holds = all(self._holds(*condition) for condition in conditions)
        operations = then if holds else otherwise
        for _, _, _, lease in operations:
            if lease and lease not in self._leases:
                return Result(NO_LEASE, lease)
        size_bytes = self._answer_bytes(operations)
        if size_bytes > kv_transactions.MAX_ANSWER_BYTES:
            problem = (
                f"its gets would return {size_bytes} bytes; at most {kv_transactions.MAX_ANSWER_BYTES} are allowed"
            )
            return Result(INVALID, None, problem)
        done = [self._operate(*operation) for operation in operations]
        return Result(DONE, (holds, self.revision, done))

    def _holds(self, kind: int, key: bytes, operand: "bytes | int | None") -> bool:
        if kind == kv_transactions.REVISION:
            return self._revision_of(key) == operand
        if kind == kv_transactions.VALUE:
            return self._value_of(key) == operand
        return (key not in self._values) == (kind == kv_transactions.ABSENT)

    def _answer_bytes(self, operations: "list[Operation]") -> int:
        """Return the total size of the keys and values that the gets among these operations would return."""
        size_bytes = 0
        written: dict[bytes, bytes | None] = {}
        for operation, key, value, _ in operations:
            if operation != GET:
                written[key] = value
            else:
                stored = len(self._values.get(key, UNCOUNTED)) - 8
                size_bytes += len(key) + (len(written[key] or b"") if key in written else stored)
        return size_bytes

    def _operate(self, operation: int, key: bytes, value: "bytes | None", lease: int) -> object:
        if operation == GET:
            return self._item(key) if key in self._values else None
        if operation == DELETE:
            is_there = key in self._values
            if is_there:
                self._delete(key)
            return is_there
        assert value is not None
        self._put(key, value)
        if lease:
            self._leases.attach(key, lease)
        return self.revision

    def _put(self, key: bytes, value: bytes) -> None:
        if self._views:
            self._keep(key)
        if key not in self._values:
            self._order.add(key)
        if not self.revision:
            self._values[key] = value + UNCOUNTED
            return
        self.revision += 1
        self._values[key] = value + self.revision.to_bytes(8, "big")
        self._history.add(key, value)
        if key in self._leases.of:
            self._leases.detach(key)

    def _delete(self, key: bytes) -> None:
        if self._views:
            self._keep(key)
        del self._values[key]
        self._order.remove(key)
        if self.revision:
            self.revision += 1
            self._history.add(key, None)
            self._leases.detach(key)

    def _keep(self, key: bytes) -> None:
        """Copy on write: save a key's old state for the snapshots that are being read."""
        for view in self._views:
            view.keep(key)

    def _value_of(self, key: bytes) -> "bytes | None":
        held = self._values.get(key)
        return held and held[:-8]

    def _revision_of(self, key: bytes) -> int:
        held = self._values.get(key)
        return 0 if held is None or not self.revision else revision_in(held)

    def _item(self, key: bytes) -> "tuple[bytes, bytes, int, int]":
        return key, self._values[key][:-8], self._revision_of(key), self._leases.of.get(key, 0)

    # Queries

    def read(self, query: bytes) -> Result:
        """Answer a query encoded by `kv_commands.get` or `kv_ranges.between`. Never raises, whatever the bytes are.

        For a range query, the result's value holds the store's revision, a list of items, and the first key that was
        left out (None if there is none). Each item is a key, its value, the revision of its last change, and its lease
        (0 for none).
        """
        try:
            if query and query[0] == RANGE:
                return Result(DONE, self._range(*kv_ranges.decode(query)))
            decoded = decode(query)
        except MalformedCommand as error:
            return Result(INVALID, None, str(error))
        if decoded.operation != GET:
            return Result(INVALID, None, "only a get is a query; what changes the store is a command")
        held = self._values.get(decoded.key)
        return Result(DONE, held and held[:-8])

    def _range(self, start: bytes, end: "bytes | None", limit: int) -> "tuple[int, list[Any], bytes | None]":
        items: list[Any] = []
        size_bytes = 0
        for key in self._order.since(start):
            if end is not None and key >= end:
                break
            if len(items) == limit or size_bytes >= kv_ranges.MAX_ANSWER_BYTES:
                return self.revision, items, key
            items.append(self._item(key))
            size_bytes += len(key) + len(items[-1][1])
        return self.revision, items, None

    def watcher(self, query: bytes) -> "Callable[[], Result | None]":
        """Return a function that evaluates a query encoded by `kv_history.changes` each time it is called.

        The function returns None while there is nothing to report. Otherwise the result's value holds the revision to
        resume from and a list of changes, each with its revision, key and value (None for a deletion). An empty list
        means that so many other keys have changed that the client should advance its revision before it is compacted.
        If the requested changes are already compacted, the result is `COMPACTED` with the oldest revision still
        available.
        """
        try:
            if not query or query[0] != CHANGES:
                raise MalformedCommand("only changes can be waited for")
            key, is_prefix, revision = kv_history.decode(query)
        except MalformedCommand as error:
            refused = Result(INVALID, None, str(error))
            return lambda: refused
        return Watcher(self, key, is_prefix, revision)

    @property
    def history(self) -> History:
        """The latest changes; empty until the store counts revisions."""
        return self._history

    def items(self) -> "list[tuple[bytes, bytes]]":
        """Return all keys and values, sorted by key."""
        return [(key, held[:-8]) for key, held in sorted(self._values.items())]

    def __len__(self) -> int:
        return len(self._values)

    def __getstate__(self) -> "dict[str, Any]":
        return dict(self.__dict__, _views=[])  # a copy has no open snapshots

    # Encoding

    def encode_result(self, result: Result) -> bytes:
        """Return a result as bytes, so that it can be kept for a client that retries.

        The first byte is the outcome. It is followed by nothing, by 0 and the value, by 1 and the problem, or by 2 and
        a non-bytes value encoded by `result_codec`.
        """
        if result is _DONE:
            return _ENCODED_DONE
        code = _CODES[result.outcome]
        value = result.value
        if type(value) is bytes:
            return code + b"\x00" + value
        if value is not None:
            return code + b"\x02" + result_codec.encode(value)
        return code if result.problem is None else code + b"\x01" + result.problem.encode()

    def decode_result(self, data: bytes) -> Result:
        """Decode the output of `encode_result`."""
        if data == _ENCODED_DONE:
            return _DONE
        outcome = _OUTCOMES[data[0]]
        if len(data) == 1:
            return Result(outcome)
        if data[1] == 2:
            return Result(outcome, result_codec.decode(data[2:]))
        return Result(outcome, data[2:]) if data[1] == 0 else Result(outcome, None, data[2:].decode())

    def snapshot(self) -> "Iterable[bytes]":
        """Return the current contents as an iterable of bytes. Later commands do not affect it.

        Until the store counts revisions, the format is that of the earliest releases.
        """
        view = View(self._order, self._values, self._views)
        if not self.revision:
            return encode_pairs(view.pairs())
        leases, history = self._leases, self._history
        count, items = len(self._values), view.items(leases.of.copy())
        return kv_snapshot.encode(leases.last, leases.items(), history.first, history.items(), count, items)

    def restore(self, chunks: "Iterable[bytes]") -> None:
        """Replace the contents with a snapshot, which may be split into chunks anywhere.

        Raises:
            MalformedCommand: the bytes are not a snapshot; the contents are unchanged.
        """
        begin, chunks = _begin_of(chunks)
        leases, history = Leases(), History(FIRST_REVISION + 1)
        values: dict[bytes, bytes] = {}
        order = Order(values)
        # Work as the chunks are consumed and leave little for the end, so that the caller can do other work between
        # chunks.
        if begin == kv_snapshot.MARK[:2]:
            leases, history, runs = kv_snapshot.decode_runs(chunks)
            for keys, held in runs:
                order.add_next(keys)
                values.update(zip(keys, held))
            self.revision = history.next - 1
        else:
            for keys, found, _ in decode_runs(chunks, 0, 0):
                order.add_next(keys)
                values.update(zip(keys, [value + UNCOUNTED for value in found]))
            self.revision = 0
        self._values = values
        self._order.close()
        self._order = order
        self._leases = leases
        self._history = history
        self._views = []  # existing views keep the old contents, which no longer change

    def skip_numbers(self, count: int, floor: int = 0) -> None:
        """Skip revisions and lease ids, see `protocols.NumberingMachine`; all changes so far count as compacted.

        Raises:
            OutOfBounds: too few revisions or lease ids are left.
        """
        newest = max(self.revision, self._leases.last)
        if newest > kv_transactions.MAX_NUMBER - count:
            allowed = f"at most {kv_transactions.MAX_NUMBER - count}"
            raise OutOfBounds("newest revision or lease id", str(newest), allowed)
        self._count()
        self.revision = max(self.revision + count, floor)
        self._leases.last = max(self._leases.last + count, floor)
        self._history = History(self.revision + 1)


class Watcher:
    """Reports the changes since its last call.

    Args:
        key: the key, or the prefix of keys, to watch.
        is_prefix: whether `key` is a prefix.
        revision: the first revision of interest.
    """

    def __init__(self, store: KeyValue, key: bytes, is_prefix: bool, revision: int) -> None:
        self._store = store
        self._asked = revision
        self._at = max(revision, FIRST_REVISION + 1)  # earlier changes were reported, or not requested
        self._is_meant: Callable[[bytes], bool] = lambda found: found == key
        if is_prefix:
            self._is_meant = lambda found: found.startswith(key)

    def __call__(self) -> "Result | None":
        """Return the result described in `KeyValue.watcher`, or None if there is nothing to report."""
        history = self._store.history
        if self._at < history.first:
            return Result(COMPACTED, history.first)
        if self._at >= history.next:
            return None
        self._at, found = history.told(self._at, self._is_meant)
        if not found and self._asked - history.first >= (history.next - history.first) // 2:
            return None
        return Result(DONE, (self._at, found))


def _begin_of(chunks: "Iterable[bytes]") -> "tuple[bytes, Iterator[bytes]]":
    """Return the first two bytes (fewer if the data is shorter), and all the chunks, including those bytes."""
    rest = iter(chunks)
    begin = b""
    for chunk in rest:
        begin += chunk
        if len(begin) >= 2:
            break
    return begin[:2], _with(begin, rest)


def _with(begin: bytes, rest: "Iterator[bytes]") -> "Iterator[bytes]":
    yield begin
    yield from rest
