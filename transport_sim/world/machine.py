"""A simulated node's state machine: it records all commands and wraps the machine under test.

The checkers use the list of recorded commands. Commands meant for the inner machine are tagged (see `addressed`) and
forwarded to it, and every snapshot includes the inner machine's own snapshot. The inner machine must meet the
requirements of `raft.machines.protocols.StateMachine`.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from itertools import chain
from types import SimpleNamespace
from typing import Any

from quorate.actors.errors import SchemaDiffers
from quorate.actors.runtime.slices import RUN_ITEMS
from quorate.raft.machines import result_codec
from quorate.raft.machines.capabilities import Capabilities
from quorate.raft.machines.snapshot_reader import Reader
from quorate.transport_sim.hash_seeds.replay import STORE_LEVEL, STORE_TIME, Journal, call, digest

from .agreement import OF_VERSION, Agreement, Answer, MachineVersions
from .captures import Captures, at_once, in_runs_of
from .checker_state import InvariantError
from .command_text import text_of
from .stopwatch import APPLY, COMPARISON, SNAPSHOT, TIME, Stopwatch
from .typed import Model, TypedHooks

_MARK = b"@"
_LENGTH_BYTES = 8
_ESCAPED = re.compile(rb"\\(.)")


def addressed(name: str, payload: bytes) -> bytes:
    """Wrap a payload for the state machine under test in a uniquely named command.

    Args:
        name: makes the command unique; must not contain a space.
        payload: any bytes. Line breaks are escaped, because a snapshot stores one command per line.
    """
    return b"%b%b %b" % (_MARK, name.encode(), payload.replace(b"\\", b"\\\\").replace(b"\n", b"\\n"))


def _payload(command: bytes) -> bytes | None:
    """Return a command's payload for the state machine under test, or None if it has none."""
    if not command.startswith(_MARK):
        return None
    written = command[command.index(b" ") + 1 :]
    return _ESCAPED.sub(lambda found: b"\n" if found[1] == b"n" else found[1], written)


def sender_and_payload(command: bytes) -> tuple[str, bytes] | None:
    """Split a command into its client's name and its payload; return None if it has no payload."""
    payload = _payload(command)
    return None if payload is None else (command[1 : command.index(b" ")].decode().rpartition("-")[0], payload)


class Query:
    """A query for the state machine under test, in that machine's format."""

    __slots__ = ("query",)

    def __init__(self, query: object) -> None:
        self.query = query

    def __repr__(self) -> str:
        return repr(self.query)


class Machine:
    """A state machine that records the commands a node applies, and forwards tagged ones to `inner`.

    Args:
        inner: the machine under test, or None.
        agreement: compares the replicas; None without an inner machine.
        journal: records the calls to the inner machine.

    Attributes:
        commands: all commands applied since the start of the log.
        is_changed: whether the inner machine has changed since this flag was last reset.
        is_restoring: whether a restore is in progress; using the machine is then an error.
        in_force: the active version; 0 for an unversioned machine.
        typed: the hooks of a typed machine, else None.
        model: predicts the calls of a typed machine, if it is the simulator's own.
        has_first_code: whether it has the class that applies the entries before the first switch of code.
        gave_provisional: whether its last snapshot was of a provisional state.
        violation: the last one in a query. The node passes it to the caller, and continues.
        side: the store beside `inner`; None if `inner` is the store, or there is no inner machine.
    """

    def __init__(
        self,
        inner: Any = None,
        owner: str = "",
        agreement: Agreement | None = None,
        stopwatch: Stopwatch | None = None,
        journal: Journal | None = None,
    ) -> None:
        self.commands: list[bytes] = []
        self.inner = inner
        self.is_changed = False
        self.is_restoring = False
        self.in_force = 0
        self.typed: TypedHooks | None = None
        self.model: Model | None = None
        self.captures = Captures(owner)
        self.has_first_code = True
        self.gave_provisional = False
        self.violation: InvariantError | None = None
        self.side: RecordingStore | None = None
        self._versions: MachineVersions | None = None
        self._has_setup = False
        self._owner = owner
        self._agreement = agreement
        self._journal = journal
        self._measure = (stopwatch or Stopwatch()).run
        can = Capabilities(inner)
        self._encode = can.encode_result
        self._moments = 0  # time updates and `RELEASE` entries, which may change the inner machine's state
        self.comparable = can.is_comparable
        if can.timed is not None:
            self.due_ms: Callable[[], int | None] = partial(self._measure, TIME, inner.due_ms)
            self.pass_time = self._pass_time
        if can.method("skip_numbers") is not None:
            self.skip_numbers: Callable[..., None] = inner.skip_numbers
        if can.watcher is not None:
            self.watcher = self._watcher
        if can.typed is None and can.use_level is not None:
            self.__quorate_level__ = self._use_level
        if can.timed is not None and can.clocked is not None:
            self.__quorate_time__ = self._set_time
            self.__quorate_awaits_time__ = self._awaits_time

    @property
    def store(self) -> Any:
        """The key-value store: the machine under test, or the store beside it."""
        return self.inner if self.side is None else self.side.inner

    @property
    def is_provisional(self) -> bool:
        """Whether the state may rightly differ, because other code than that in force has run on it (contract T5)."""
        if self.typed is None:
            return False
        release = self.typed.release
        return not (release.trust.is_certain if release.code else self.has_first_code)

    def has_versions(self, name: str, oldest: int, newest: int, versions: MachineVersions | None) -> None:
        """Enable versioning: set the machine's name and versions, and check the active version at each command."""
        self.name, self.oldest, self.version = name, oldest, newest
        self._versions = versions
        self.use_version = self._use_version

    def use_setup(self) -> None:
        """Let the inner machine set up a new cluster, see `raft.members.machine_setup`."""
        self._has_setup = True

    def __quorate_setup__(self, level: int, is_first: bool) -> bytes | None:
        payload = self.inner.__quorate_setup__(level, is_first) if self._has_setup else None
        return None if payload is None else addressed("setup-0", payload)

    def _use_level(self, level: int) -> None:
        call(self.inner, STORE_LEVEL, level)
        if self._journal is not None:
            self._journal.add(STORE_LEVEL, level, self._position + 1)  # part of the next entry's step

    def _set_time(self, term: int, earliest_ms: int, latest_ms: int) -> None:
        """Pass on a `TIME` entry. It keeps the position that its `pass_time` has reached."""
        self.check_is_whole("gets the time of day")
        self.is_changed = True
        self._measure(TIME, call, self.inner, STORE_TIME, (term, earliest_ms, latest_ms))
        if self._journal is not None:
            self._journal.add(STORE_TIME, (term, earliest_ms, latest_ms), self._position)

    def _awaits_time(self, term: int, query: bytes | None = None) -> bool:
        store = Capabilities(self.inner).clocked
        return store is not None and store.__quorate_awaits_time__(term, query)

    def _use_version(self, version: int) -> None:
        self.in_force = version
        if self.inner is not None:
            self.inner.use_version(version)
        if self._journal is not None:
            self._journal.add("use_version", version, self._position)

    @property
    def _position(self) -> int:
        """The step count of the state machine under test; replicas at the same count must have the same state."""
        return len(self.commands) + self._moments + self.in_force * OF_VERSION

    @property
    def _checked(self) -> Any:
        """The machine under test, behind its model if it has one."""
        return self.inner if self.model is None or self.typed is None else self.model(self.inner, self.typed.level)

    def _pass_time(self, now_ms: int) -> None:
        self.check_is_whole("gets the time")
        self._moments += 1
        due_ms = self.due_ms()
        if due_ms is not None and due_ms <= now_ms:
            self.is_changed = True
        failures = 0 if self.typed is None else self.typed.failures
        try:
            predicted = self._measure(TIME, self._checked.pass_time, now_ms)
        except Exception as error:
            raise self._raised(
                error, f"raises {format_error(error)} when log time advances, on every member"
            ) from error
        self._check_is_isolated()
        if self.model is not None:
            failures += predicted
        # No client would ever see this exception.
        if self.typed is not None and self.typed.failures > failures and not self.is_provisional:
            raise self._broken(f"raises {self.typed.inner.last_failure} when log time advances, on every member")
        if self._journal is not None:
            self._journal.add("pass_time", now_ms, self._position)

    def apply(self, command: bytes) -> int | Answer:
        """Apply a command; return its position, or the result from the state machine under test."""
        self.check_is_whole("gets a command")
        self.commands.append(command)
        if self._versions is not None:
            self._versions.applied(self._owner, len(self.commands), self.in_force)
        payload = None if self.inner is None else _payload(command)
        if payload is None:
            return len(self.commands)
        self.is_changed = True
        failures = 0 if self.typed is None else self.typed.failures
        try:
            value = self._measure(APPLY, self._checked.apply, payload)
        except Exception as error:
            command_text = text_of(self.inner, payload)
            raise self._raised(
                error, f"raises {format_error(error)} when it applies {command_text}, on every member"
            ) from error
        self._check_is_isolated()
        answer = self._answer(value)
        if self._journal is not None:
            encoded = answer.problem.encode() if answer.encoded is None else answer.encoded
            self._journal.add("apply", payload, self._position, encoded)
        if self._agreement is not None and not self.is_provisional:
            failure = ""
            if self.typed is not None and self.typed.failures > failures:
                failure = self._broken(f"raises {self.typed.inner.last_failure}").message
            self._agreement.applied(self._owner, self._position, payload, answer, failure)
        self._applied(payload)
        return answer

    def _applied(self, payload: bytes) -> None:
        """Check the inner machine after a command."""

    def _check_is_isolated(self) -> None:
        """Fail the run if the machine has asked the host for something: simulated members would all get the same."""
        if self.typed is not None and self.typed.inner.host_dependence:
            raise self._broken(self.typed.inner.host_dependence)

    def _answer(self, value: object) -> Answer:
        position = len(self.commands)
        try:
            encoded = self._encode(value)
        except result_codec.UnsupportedResult as error:
            return Answer(position, value, None, str(error))
        except Exception as error:
            raise self._raised(error, f"raises {format_error(error)} when it encodes a result") from error
        if type(encoded) is not bytes:
            return Answer(position, value, None, f"encode_result returned a {type(encoded).__name__}, not bytes")
        return Answer(position, value, encoded)

    def encode_result(self, result: int | Answer) -> bytes:
        """Encode a result for the session reply cache."""
        if isinstance(result, int):
            return result_codec.encode(result)
        if result.encoded is None:
            raise result_codec.UnsupportedResult(result.problem)
        return result_codec.encode((result.position, result.encoded))

    decode_result = staticmethod(result_codec.decode)

    def read(self, query: Query | bytes | None) -> Any:
        """Return the number of applied commands, or the query's result from the state machine under test."""
        self.check_is_whole("is read")
        if isinstance(query, bytes):  # an embedded member looks for schedules in its store
            return self.inner.read(query)
        if query is None:
            return len(self.commands)
        try:
            return self._checked.read(query.query)
        except InvariantError as error:
            self.violation = self._raised(error, "")
            raise

    def _watcher(self, query: Any) -> Watcher:
        self.check_is_whole("is watched")
        return Watcher(self, self.inner.watcher(query))

    def check_is_whole(self, what: str) -> None:
        """Raise `InvariantError` during a restore."""
        if self.is_restoring:
            raise InvariantError("N7", f"the state machine of {self._owner} {what} while it is being restored")

    def _raised(self, error: Exception, what: str) -> InvariantError:
        if isinstance(error, SchemaDiffers):
            raise error  # the host decides whether this refusal is right
        if isinstance(error, InvariantError):  # a self-checking machine has already named the invariant
            return InvariantError(error.invariant, f"on {self._owner}, {error.message}")
        return self._broken(what)

    def _broken(self, what: str) -> InvariantError:
        other = self.in_force and self.in_force != self.version
        running = f", which runs version {self.version} while version {self.in_force} is in force," if other else ""
        return InvariantError("machine", f"{type(self.inner).__name__} of {self._owner}{running} {what}")


class Watcher:
    """Wraps a blocking query's poll function, and records when the function was last called."""

    def __init__(self, machine: Machine, poll: Any) -> None:
        self._machine = machine
        self._poll = poll
        self._polled_at = -1
        self._is_woken_by_machine = hasattr(poll, "start_waking")
        if self._is_woken_by_machine:
            self.start_waking, self.stop_waking = poll.start_waking, poll.stop_waking

    def __call__(self) -> Any:
        """Poll the query; return its result, or None if there is none yet."""
        self._polled_at = self._machine._position
        return self._poll()

    def check_waiting(self, owner: str) -> None:
        """Raise `InvariantError` if the query should have been polled again."""
        if not self._is_woken_by_machine and self._polled_at != self._machine._position:
            raise InvariantError("C7", f"the state machine of {owner} has changed, but a blocking query was not woken")
        if hasattr(self._poll, "check_waiting"):
            self._poll.check_waiting()


class SnapshotError(Exception):
    """An injected snapshot failure."""


def failing_snapshot(content: Sequence[bytes], after: int) -> Iterator[bytes]:
    """Yield this many chunks, and then fail."""
    yield from content[:after]
    raise SnapshotError


class SnapshotMachine(Machine):
    """A `Machine` that supports snapshots. It is used unless the inner machine does not support them.

    A snapshot consists of length-prefixed padding, the size of the command list (8 bytes), the list with one command
    per line, the number of time updates (8 bytes, only if the machine has `pass_time`), and the inner machine's
    snapshot. The padding differs between some members, because users' machines may also encode equal states
    differently: a download must then restart when the leader changes (contract N2).

    Attributes:
        trouble: a fault injection hook that receives each snapshot's content. The hook either returns the content or
            makes the snapshot fail, immediately or partway through reading.
        min_padding: the padding's least length, which is also the snapshot's first byte.
    """

    trouble: Callable[[Sequence[bytes]], Iterable[bytes]] | None = None
    min_padding = 0
    _read_late: Iterator[bytes] | None = None  # a snapshot that is read only after the next command
    _was = b""  # the expected digest of `_read_late`

    def use_hooks(self, level_for: Callable[[int], int]) -> None:
        """Expose the hooks of the inner typed machine; see `TypedHooks`."""
        self.typed = self.__quorate__ = TypedHooks(
            self.inner.__quorate__,
            lambda: self.commands,
            level_for,
            self._record,
            self.change_release,
            self.captures,
        )

    def change_release(self, entry: tuple[bytes, int]) -> bool:
        """Apply a `RELEASE` entry, and compare the state if the entry has changed it or vouched for it."""
        assert self.typed is not None
        self._moments += 1
        release = self.typed.release
        before = release.code, release.trust.is_certain
        needs_snapshot: bool = self.typed.inner.change_release(entry)
        if before != (release.code, release.trust.is_certain):
            self.is_changed = True
            self.compare()
        return needs_snapshot

    def report_healing(self) -> None:
        """Treat it as a violation if the node gives up its state for the majority's, which would hide the cause."""
        if self.typed is None or (agreement := self._agreement) is None:
            return
        healer = self.typed.checksums.healer

        def begin(index: int, where: str) -> object:
            agreement.heals(self._owner, index, where)
            return healer.begin(index, where)

        self.typed.checksums.healer = SimpleNamespace(begin=begin)

    def _record(self, method: str, argument: object) -> None:
        if self._journal is not None:
            self._journal.add(method, argument, self._position + method.endswith("set_clock"))  # precedes `pass_time`

    def apply(self, command: bytes) -> int | Answer:
        """Apply a command, and check that doing so does not change an earlier snapshot."""
        answer = super().apply(command)
        if isinstance(answer, int):
            return answer  # it has not reached the inner machine
        late, self._read_late = self._read_late, None
        if late is not None and self.typed is not None:
            at_once(list, late)  # see `Captures.checked`
        elif late is not None and digest(self._contents(late)) != self._was:
            raise self._broken(
                "returned a snapshot that changed when the next command was applied; copy the state before a generator "
                "yields it"
            )
        return answer

    def snapshot(self) -> Iterable[bytes]:
        content = self._whole_snapshot()
        return content if self.trouble is None else self.trouble(content)

    def _whole_snapshot(self) -> Sequence[bytes]:
        self.check_is_whole("is asked for a snapshot")
        if self.inner is None:
            return self._head()
        contents = self._inner_snapshot()
        self.gave_provisional = self.typed is not None and not self.typed.release.trust.is_certain
        self._agree(contents)
        whole = [*self._head(), contents]
        if self.typed is None:
            self._was = self._measure(COMPARISON, digest, contents)
            self._read_late = iter(self._snapshot_of_inner())
        else:
            late = partial(in_runs_of, 2 if len(self.commands) % 2 else RUN_ITEMS, self.inner.snapshot)
            self._read_late = self.captures.checked("snapshot", late, contents)
            at_once(list, self.captures.checked("snapshot", self._capture, b"".join(whole)))
        return whole

    def _capture(self) -> Iterator[bytes]:
        """Capture the inner machine, which may pause, and then the rest, in the order of the session layer."""
        chunks = self.inner.snapshot()
        return chain(self._head(), chunks)

    def _head(self) -> list[bytes]:
        padding = ord(self._owner[-1]) % 3 if self._owner and self.inner is None else self.min_padding
        head = [bytes([padding] * (1 + padding)), *command_list(self.commands)]
        return head if self.inner is None else head + self._moments_as_bytes()

    def restore(self, chunks: Iterable[bytes]) -> None:
        reader = Reader(chunks)
        reader.take(reader.take(1)[0])
        size = int.from_bytes(reader.take(_LENGTH_BYTES), "big")
        self.commands = reader.take(size).split(b"\n")[:-1]
        self._read_late = None
        if self.inner is None:
            return
        if hasattr(self, "pass_time"):
            self._moments = int.from_bytes(reader.take(_LENGTH_BYTES), "big")
        if hasattr(self, "use_version"):
            self.in_force = int.from_bytes(reader.take(_LENGTH_BYTES), "big")
        contents = b"".join(reader.rest())
        try:
            self._measure(SNAPSHOT, self.inner.restore, _in_pieces(contents))
        except Exception as error:
            raise self._raised(error, f"raises {format_error(error)} when it restores a snapshot") from error
        self.is_changed = True
        if self._agreement is not None:
            self._agreement.restored_at.add(self._position)
        self._agree(self._inner_snapshot(), restored=True)

    def _moments_as_bytes(self) -> list[bytes]:
        moments = [self._moments.to_bytes(_LENGTH_BYTES, "big")] if hasattr(self, "pass_time") else []
        return moments + ([self.in_force.to_bytes(_LENGTH_BYTES, "big")] if hasattr(self, "use_version") else [])

    def compare(self) -> None:
        """Compare the current state with the other replicas."""
        if self.inner is not None and self._agreement is not None and not self.is_provisional:
            self._agree(self._inner_snapshot())

    def _agree(self, contents: bytes, restored: bool = False) -> None:
        if self._agreement is None:
            return
        fields = {}
        if self.typed is not None:
            if self.typed.schema.is_lacking or not self.typed.release.trust.is_certain:
                return
            if self.typed.schema.schema is None and not self.has_first_code:
                return  # a later class has its own fields until it meets the first schema, before any command
            contents, fields = self.typed.afresh(self._measure, SNAPSHOT, self.typed.by_field)
        state: bytes = self._measure(COMPARISON, digest, contents)
        self._agreement.reached(self._owner, self._position, len(self.commands), state, restored, fields)

    def _inner_snapshot(self) -> bytes:
        run = at_once if self.typed is None else self.typed.afresh
        return run(lambda: self._contents(self._snapshot_of_inner()))

    def _snapshot_of_inner(self) -> Iterable[bytes]:
        try:
            snapshot: bytes | Iterable[bytes] = self._measure(SNAPSHOT, self.inner.snapshot)
        except Exception as error:
            raise self._raised(error, f"cannot take a snapshot: it raises {format_error(error)}") from error
        return (snapshot,) if isinstance(snapshot, bytes) else snapshot

    def _contents(self, snapshot: Iterable[bytes]) -> bytes:
        chunks: Any = [snapshot]
        try:
            if hasattr(snapshot, "__iter__"):
                chunks = self._measure(SNAPSHOT, list, snapshot)
        except Exception as error:
            raise self._raised(error, f"cannot take a snapshot: it raises {format_error(error)}") from error
        try:
            return b"".join(chunks)
        except TypeError as error:
            raise self._broken(f"returns a snapshot that is not an iterable of bytes: {error}") from error


def command_list(commands: Sequence[bytes]) -> list[bytes]:
    """Return the chunks in which a snapshot holds these commands."""
    lines = b"\n".join([*commands, b""])
    return [len(lines).to_bytes(_LENGTH_BYTES, "big"), lines]


def _in_pieces(contents: bytes) -> Iterator[bytes]:
    """Split a snapshot into chunks of 1, 2, 4, … bytes, so that `restore` cannot rely on the original chunking."""
    at, size = 0, 1
    while at < len(contents):
        yield contents[at : at + size]
        at += size
        size *= 2


def format_error(error: Exception) -> str:
    """Return an exception's type and message."""
    return f"{type(error).__name__}: {error}"


class RecordingStore:
    """Wraps the store, and records its commands among those of the machine, so that the same checks cover both.

    Args:
        store: a fresh `KeyValue` or `CheckedStore`, see `raft.machines.side_store.new_store`.
    """

    def __init__(self, machine: Machine, store: Any) -> None:
        self.inner = store
        self.due_ms = store.due_ms
        self._machine = machine

    @property
    def used_bytes(self) -> Any:
        return self.inner.used_bytes

    @property
    def quota_bytes(self) -> Any:
        return self.inner.quota_bytes

    @property
    def _leases(self) -> Any:
        return self.inner._leases  # see `kv_cache.touched_by`

    def __quorate_level__(self, level: int) -> None:
        self.inner.__quorate_level__(level)

    def __quorate_time__(self, term: int, earliest_ms: int, latest_ms: int) -> None:
        self._machine.check_is_whole("gets the time of day")
        self._machine.is_changed = True
        self.inner.__quorate_time__(term, earliest_ms, latest_ms)

    def __quorate_awaits_time__(self, term: int, query: bytes | None = None) -> bool:
        return bool(self.inner.__quorate_awaits_time__(term, query))

    def apply(self, command: bytes) -> Answer:
        """Apply a command that `addressed` has wrapped."""
        machine, found = self._machine, sender_and_payload(command)
        assert found is not None, command
        machine.check_is_whole("gets a command for its store")
        machine.commands.append(command)
        machine.is_changed = True
        result = self.inner.apply(found[1])
        return Answer(len(machine.commands), result, self.inner.encode_result(result))

    def pass_time(self, now_ms: int) -> None:
        due_ms = self.due_ms()
        if due_ms is not None and due_ms <= now_ms:
            self._machine.is_changed = True
        self.inner.pass_time(now_ms)

    def encode_result(self, result: Any) -> bytes:
        """Encode the result of a query, or that of a command together with the command's position."""
        if isinstance(result, Answer):
            return result_codec.encode((result.position, result.encoded))
        encoded: bytes = self.inner.encode_result(result)
        return encoded

    def read(self, query: bytes) -> Any:
        self._machine.check_is_whole("is read")
        return self.inner.read(query)

    def watcher(self, query: bytes) -> Watcher:
        self._machine.check_is_whole("is watched")
        return Watcher(self._machine, self.inner.watcher(query))

    def snapshot(self) -> Iterable[bytes]:
        content: Iterable[bytes] = self.inner.snapshot()
        return content

    def restore(self, chunks: Iterable[bytes]) -> None:
        self.inner.restore(chunks)
