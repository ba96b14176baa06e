"""The interface of users' state machines: one method is required, all others are optional.

Boards never load this module, so it may use `typing`, which MicroPython lacks.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager
from typing import Any, ClassVar, Protocol

from ..entries import Entry


class StateMachine(Protocol):
    """The replicated state machine: every member applies the same commands in the same order.

    Optional methods:

    - `snapshot()` and `restore(chunks)`, both or neither, see `SnapshotMachine`. Without them the log is never
      compacted, and each start replays the whole log.
    - `encode_result(result)` and `decode_result(data)`, both or neither, see `EncodingMachine`. Without them the
      results of commands in a session must be of types that `result_codec.py` can encode: None, bool, int, float, str,
      bytes, and tuples, lists and dicts of these.
    - `read(query)`, see `ReadableMachine`. Without it the state can only be read by commands.
    - `watcher(query)`, see `WatchableMachine`. Without it clients cannot wait for changes.
    - `pass_time(now_ms)` and `due_ms()`, both or neither, see `TimedMachine`. Without them the machine has no notion of
      time.
    - `command_name(command)`, a short name for each kind of command, without its arguments, for logs and metrics.
    - `describe(command)` returns a command with its arguments as text, for the simulator's traces and failures only.
    - `use_version(version)`, see `VersionedMachine`. Without it the machine must never change its behaviour.
    - `skip_numbers(count, floor)`, see `NumberingMachine`. Without it a restored cluster may issue a number twice.
    """

    def apply(self, command: bytes) -> Any:
        """Apply one committed command and return the result for the proposer.

        Must be deterministic, or replicas diverge: use no clock, randomness or external state. Must not call its own
        cluster, because the call would deadlock waiting for this node.

        The result of a command outside a session is passed to the proposer without copying. Do not return a mutable
        object that the machine keeps, because the caller could then change one member's state; return a copy.

        An exception stops the node, and restarting does not help: the command is in the log, so every start applies it
        again. Return an error result for an invalid command instead of raising.
        """


class SnapshotMachine(StateMachine, Protocol):
    """A state machine whose state can be saved in a snapshot, so that the log can be compacted."""

    def snapshot(self) -> bytes | Iterable[bytes]:
        """Serialize the current state for `restore`, as bytes or an iterable of bytes.

        The result may be read incrementally while later commands are applied, and they must not affect it: a generator
        must copy its data before the first yield. If this method or the iteration raises, the node logs the error and
        retries later. The log grows until a snapshot succeeds.
        """

    def restore(self, chunks: Iterable[bytes]) -> None:
        """Replace the state with the output of `snapshot`, which may come from another member.

        The chunk boundaries may differ from those that `snapshot` produced. An exception stops the node.
        """


class ReadableMachine(StateMachine, Protocol):
    """A state machine that answers queries, so that reads need no log entries."""

    def read(self, query: Any) -> Any:
        """Return the answer to a query, without changing the state.

        Any member may receive the query, and answers from its own state. The answer is not copied, so return a copy of
        any mutable object that the machine keeps. An exception is passed to the client, and the node continues.
        """


class EncodingMachine(StateMachine, Protocol):
    """A state machine that encodes its own result types, so that results can be kept for retries."""

    def encode_result(self, result: Any) -> bytes:
        """Return a result of `apply` as bytes; called on every member, right after `apply`.

        Must be as deterministic as `apply`. Raise `result_codec.UnsupportedResult` if the result cannot be encoded; the
        proposer is informed. Any other exception stops the node.
        """

    def decode_result(self, data: bytes) -> Any:
        """Decode the output of `encode_result`, which may come from another member.

        Called only on the proposer's side, never by the node.
        """


class WatchableMachine(StateMachine, Protocol):
    """A state machine that reports changes, so that clients need not poll."""

    def watcher(self, query: Any) -> Callable[[], Any]:
        """Return a poll function for a blocking query: it returns the answer, or None until there is one.

        The function is called immediately, and again after commands are applied or a snapshot is restored, until it
        returns an answer; the client must then send a new query. It must therefore be fast, and must not change the
        state. The query should say where to resume, so that no change is lost or reported twice, whichever member
        receives it. An exception is passed to the client. Answers are encoded like those of `read`.
        """


class TimedMachine(StateMachine, Protocol):
    """A state machine with timeouts, which are measured in log time.

    Log time is the time that the leaders' clocks have counted since the cluster began. It is the same on every member,
    because it is in the log. It runs no faster than those clocks, and pauses while there is no leader.
    """

    def pass_time(self, now_ms: int) -> None:
        """Advance the machine's log time before the next command. Must be deterministic; time never decreases."""

    def due_ms(self) -> int | None:
        """Return the log time at which `pass_time` would next change the state, or None if no such time is known.

        At that time the leader advances log time even if there are no commands. The resulting `pass_time` call must
        have an effect, so that this method returns a different time afterwards.
        """


class VersionedMachine(StateMachine, Protocol):
    """A state machine that can be upgraded while the cluster runs.

    Attributes:
        name: the same for all versions; members with another name do not belong to the cluster.
        version: the newest version that this class supports, starting at 1. Increment it whenever you change how a
            command, or the passage of time, affects the state or the result.
        oldest: the oldest version that it supports, usually 1. `docs/machine-reference.md` says when to raise it.
        comparable: whether equal states have equal snapshots, byte for byte. If so, members compare their states
            periodically. Optional.
    """

    name: str
    version: int
    oldest: int

    def use_version(self, version: int) -> None:
        """Switch to the behaviour of the given machine version.

        Called before the first command, before and after `restore`, and when another version becomes active. All
        members apply a given command under the same version. The effect must not depend on when this method is called.
        """


class NumberingMachine(SnapshotMachine, Protocol):
    """A state machine that issues numbers which must never repeat, such as fencing tokens."""

    def skip_numbers(self, count: int, floor: int = 0) -> None:
        """Skip ahead: issue only numbers above `max(last + count, floor)`, where `last` is the last one issued.

        The lost cluster may have issued up to `count` numbers after the backup was taken. `floor` is the wall-clock
        time in microseconds since 2020, below 2**52; it keeps this cluster's numbers above those of clusters restored
        earlier. If the method has no `floor` parameter, `count` is the greater of the two values; if the machine then
        raises an exception, the call is repeated on a fresh machine with the original `count`, and a warning is logged.

        `quorate restore` and `quorate recover` call this between `restore` and `snapshot`. Members never call it.
        """


class Section(Protocol):
    """Replicated state that is saved in a named section of the snapshot; see `sections.py`."""

    def snapshot(self) -> Iterable[bytes] | None:
        """Return the content, which later entries must not affect; None to leave the section out."""

    def restore(self, chunks: Iterable[bytes] | None) -> None:
        """Replace the state with a section's content, or with the initial state if the snapshot has no such section."""


class EntryMachine(Protocol):
    """A layer around the sessions. `raft.driver.ports.StateMachine` describes it, and its optional methods."""

    def apply(self, entry: Entry) -> object: ...


Steps = Generator[None, None, None]  # see `raft.driver.ports.Slicer`


class ChangeLock(Protocol):
    """What the driver needs of `quorate.actors.supervision.state_lock.StateLock`."""

    def begin_change(self) -> bool: ...

    def end_change(self, is_complete: bool) -> None: ...


class ReplicatedSchema(Protocol):
    """What the layers around a typed machine need of `quorate.typed.safety.in_force.SchemaInForce`."""

    generation: int
    accepts_any: bool
    expects_switch: bool

    @property
    def schema(self) -> object | None: ...

    @property
    def max_version(self) -> int: ...

    @property
    def is_known(self) -> bool: ...

    @property
    def is_lacking(self) -> bool: ...

    @property
    def is_settled(self) -> bool: ...

    def lacked_by(self, name: str) -> str: ...

    def undeclared_rename(self) -> str: ...

    def wish(self) -> bytes: ...

    def decide(self, wishes: Sequence[bytes], is_complete: bool, may_wait: bool) -> tuple[bytes, bool] | None: ...

    def adoption(self, used: list[Any]) -> bytes: ...


class Healer(Protocol):
    """See `quorate.typed.releases.healing.Healing`."""

    def begin(self, index: int, where: str) -> bool: ...


class DigestRecorder(Protocol):
    """See `quorate.typed.safety.recorder.Recorder`."""

    def note_digest(self, index: int, table: bytes) -> None: ...


class DigestPolicy(Protocol):
    """Decides whether a replica computes the digest for a `Mark`."""

    def wants_digest(self, index: int) -> bool: ...


class StateTrust(Protocol):
    """See `quorate.typed.releases.trust.Trust`."""

    is_certain: ClassVar[bool]
    is_authoritative: ClassVar[bool]
    is_lost: ClassVar[bool]
    base_index: int

    @property
    def contradiction(self) -> tuple[int, str] | None: ...


class ResultChecksums(Protocol):
    """What the layers around a typed machine need of `quorate.typed.safety.checksums.Checksums`."""

    entry: Entry
    command: str
    results: dict[str, int]
    outcomes: list[int] | None
    has_run: bool
    tables: dict[int, tuple[int, bytes]]
    unreported: list[int]
    dispute: str | None
    audited: tuple[int, bytes] | None
    is_judged: bool
    healer: Healer | None
    recorder: DigestRecorder | None
    sessions: Any

    def judge(self, kind: int, index: int, has_majority: bool, table: bytes) -> bool: ...

    def report_replay(self, index: int, table: bytes) -> None: ...

    def report(self, members: Iterable[str], one: bytes, other: bytes) -> None: ...


class ReplicatedRelease(Protocol):
    """What the layers around a typed machine need of `quorate.typed.releases.in_force.ReleaseInForce`."""

    code: bytes
    is_foreign: bool
    was_ready: bool
    ran_index: int
    restores: int
    digest_policy: DigestPolicy | None

    @property
    def own_code(self) -> bytes: ...

    @property
    def trust(self) -> StateTrust: ...

    def own_queries(self) -> list[str]: ...

    def ran(self, index: int) -> None: ...

    def contradict(self, index: int, what: str) -> None: ...

    def veto(self, index: int, what: str) -> None: ...

    @property
    def title(self) -> str: ...

    def diverge(self, index: int, what: str) -> None: ...


class TypedMachine(Protocol):
    """The internal interface of a typed machine, in its `__quorate__` attribute; see `quorate.typed.hooks`."""

    @property
    def name(self) -> str: ...

    @property
    def schema(self) -> ReplicatedSchema: ...

    @property
    def checksums(self) -> ResultChecksums: ...

    @property
    def release(self) -> ReplicatedRelease: ...

    def name_release(self, label: str | None) -> None: ...

    @property
    def uses_clock(self) -> bool: ...

    @property
    def failures(self) -> int: ...

    # Entries

    def check(self, command: bytes) -> None: ...

    def use_level(self, level: int) -> bool: ...

    def set_clock(self, entry: tuple[bytes, int]) -> None: ...

    def foresee(self, payloads: Iterable[bytes]) -> None: ...

    def change_schema(self, payload: bytes) -> bool: ...

    def change_quota(self, payload: bytes) -> None: ...

    def offer(self) -> bytes: ...

    def switch(self, offer: bytes) -> None: ...

    def objection(self) -> str: ...

    @property
    def has_extra_state(self) -> bool: ...

    def change_release(self, entry: tuple[bytes, int]) -> bool: ...

    def switch_command(self) -> bytes: ...

    def is_own_query(self, query: object) -> bool: ...

    def silence(self) -> None: ...

    def keep_dropped_data(self) -> None: ...

    def discard(self) -> None: ...

    # Comparing replicas

    def comparable(self) -> tuple[int, Iterable[bytes]]: ...

    def one_capture(self) -> AbstractContextManager[object]: ...

    def finish_digest(self, index: int, digest: int) -> None: ...

    # Checking a replay

    def saved_schema(self) -> bytes: ...

    def check_schema(self, saved: bytes) -> None: ...

    def state_difference(self, table: bytes) -> str: ...

    def fields_table(self) -> bytes: ...

    @property
    def migrates(self) -> bool: ...

    def blank(self) -> Any: ...

    def initial_copy(self) -> Any: ...

    def take_skipped(self) -> str: ...

    def trial(self) -> Iterator[bytes]: ...


class IndexedWatcher(Protocol):
    """What the store's history needs of a `kv_watchers.Watcher`."""

    key: bytes
    is_prefix: bool

    def on_change(self, record: Any) -> None: ...

    def on_checkpoint(self, history: Any) -> None: ...

    def on_reset(self) -> None: ...


class ClockedStore(Protocol):
    """How a `SessionMachine` tells the store the time of day; see `kv_deadlines`."""

    def __quorate_time__(self, term: int, earliest_ms: int, latest_ms: int) -> None: ...

    def __quorate_awaits_time__(self, term: int, query: bytes | None = None) -> bool: ...


class UpdatedStore(Protocol):
    """What `kv_updates` and `kv_windows` need of the store. The names are private, since users subclass the store."""

    _leases: Any
    _now_ms: int

    def _value_of(self, key: bytes) -> bytes | None: ...

    def _live_value_of(self, key: bytes) -> bytes | None: ...

    def _range(self, start: bytes, end: bytes | None, limit: int) -> tuple[int, list[Any], bytes | None]: ...

    def _refusal_of(self, operations: list[Any]) -> Any: ...

    def _are_limits_full(self) -> bool: ...

    def _use(self, key: bytes) -> None: ...


class WatchedStore(Protocol):
    """What a `kv_watchers.Watcher` needs of the store."""

    @property
    def history(self) -> Any: ...

    @property
    def has_uncounted_changes(self) -> bool: ...


class QueueStore(Protocol):
    """What `kv_queues` needs of the store. The names are private, since users subclass the store."""

    revision: int

    def _get_queues(self) -> Any: ...

    def _value_of(self, key: bytes) -> bytes | None: ...

    def _refusal(self, growth_bytes: int) -> Any: ...

    def _operate(self, operation: int, key: bytes, value: bytes | None, lease: int) -> object: ...

    def _put(self, key: bytes, value: bytes) -> None: ...

    def _delete(self, key: bytes) -> None: ...

    def _renew_lease_of(self, key: bytes) -> bool: ...

    def _is_level_8(self) -> bool: ...


class Marks(Protocol):
    """The memory that a member shares with the processes that read its cache; see `raft.members.lease_holder`.

    Attributes:
        everything: a mark for all keys.
    """

    epoch: int
    everything: int

    @property
    def is_in_place(self) -> bool:
        """Whether the member's next run would find these marks."""

    def mark(self, key: bytes, index: int) -> None:
        """Keep readers from a copy of this key that has not reached this index."""
