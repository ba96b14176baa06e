"""Local reads: queries that run in the caller's thread, on this member's own copy of the state.

A query takes the node's `StateLock`, and encodes its result before it releases the lock. The caller gets the decoded
copy, exactly as from a client, so it never holds a reference into the state.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Coroutine
from functools import partial
from typing import TYPE_CHECKING, Any, Protocol, TypeGuard

from quorate.actors.arguments import as_bytes
from quorate.actors.client.deadline import Deadline
from quorate.actors.machine import Reader
from quorate.actors.runtime import background
from quorate.actors.runtime.loop import run
from quorate.actors.supervision.state_lock import READER_WAIT_S, StateLock
from quorate.client.dispatch.background import BLOCKED, LATE_S
from quorate.raft.errors import ReadFailed, UsageError
from quorate.raft.machines import kv_commands
from quorate.raft.machines.kv import KeyValue
from quorate.raft.machines.session_commands import StoreBytes

if TYPE_CHECKING:
    from quorate.typed.machine import Machine
    from quorate.typed.requests import Declared

    from .sharing.cache_copy import LocalCache
    from .sharing.process import Process


class Replica(Protocol):
    """The state that a local read runs on: this process's node, its copy of the state, or an `OwnersState`.

    Attributes:
        reader: queries the user's state machine.
        store: the key-value store, if the node knows which part of the state that is.
        state_lock: keeps a read from seeing a half-applied command.
    """

    @property
    def reader(self) -> Reader: ...

    @property
    def store(self) -> _Readable | None: ...

    @property
    def state_lock(self) -> StateLock: ...


class _Readable(Protocol):
    def read(self, query: bytes, /) -> Any: ...


class LocalState:
    """Gives the host's threads access to a member's state machine.

    Args:
        running: returns the member's `Process`, or raises if the member is not started, is closed or has failed.
    """

    def __init__(self, running: Callable[[], Process]) -> None:
        self._running = running

    def node(self) -> Replica:
        """Return the `Replica` to read from, waiting for one if necessary. Raise an error if there is none."""
        process = self._running()
        replica: Replica | None = process.replica()
        if replica is None:
            replica = _in_background(process.find_replica)
        if replica is None:
            replica = OwnersState(process)
        return replica

    def cache(self) -> LocalCache:
        """Return this process's copy of Django's cache. It waits for nothing, once the member has started here.

        Raises:
            QuorateError: this process keeps no copy, or the member is not running.
        """
        process = self._running()
        if process.attachment.cache is not None:
            return process.attachment.cache  # type: ignore[return-value]  # `cast` would slow a read measurably
        # A command that reads a few keys should not fetch them all. A test may have moved the clock, which only a
        # request brings into the log.
        if process.settings.is_guest or process.settings.is_temporary:
            raise ReadFailed("this process keeps no copy of the cache")
        from .sharing.cache_copy import LocalCache  # only Django reads the cache

        return LocalCache(process)  # its first read makes it the attachment's


class OwnersState:
    """Stands in for the node in an attached process that has no copy: each query asks the owner."""

    def __init__(self, process: Process) -> None:
        self.reader = Reader(process.machine, read=partial(_ask_owner, process))
        self.store = _OwnersStore(process)
        self.state_lock = StateLock()  # never contended: the owner answers between two commands


class _OwnersStore:
    """Stands in for the key-value store in an attached process that has no copy."""

    def __init__(self, process: Process) -> None:
        self._process = process

    def read(self, query: bytes) -> Any:
        return _ask_owner(self._process, StoreBytes(query))


def _ask_owner(process: Process, query: Any) -> Any:
    return _in_background(partial(process.read_at_owner, query))


def _in_background(function: Callable[[Deadline], Coroutine[Any, Any, Any]]) -> Any:
    """Run a coroutine of `Process` on its loop, and wait for it for as long as a read may."""
    try:
        return background.call(lambda: run(function(Deadline(READER_WAIT_S))), READER_WAIT_S + LATE_S)
    except background.Late:
        raise ReadFailed(BLOCKED) from None


class LocalQuery:
    """One kind of local read, in three steps that `on_change` also uses separately."""

    def __init__(self, state: LocalState) -> None:
        self.state = state

    def __call__(self, /, *args: Any, **kwargs: Any) -> Any:
        request = self.encode(*args, **kwargs)
        node = self.state.node()
        answer = node.state_lock.read(self.answer, node, request)
        return self.decode(node, answer)  # outside the lock, which the node may be waiting for

    def encode(self, /, *args: Any, **kwargs: Any) -> Any:
        """Return the request for these arguments."""
        raise NotImplementedError

    def answer(self, node: Replica, request: Any) -> Any:
        """Run the request, with the lock held, and return an immutable answer."""
        raise NotImplementedError

    def decode(self, node: Replica, answer: Any) -> Any:
        """Return the caller's copy of an answer."""
        raise NotImplementedError


class _TypedQuery(LocalQuery):
    def __init__(self, state: LocalState, declared: Declared) -> None:
        super().__init__(state)
        self._declared = declared

    def __call__(self, /, *args: Any, **kwargs: Any) -> Any:
        if self._declared.checks:
            args, kwargs = self._declared.checked(args, kwargs)
        request = self._declared.encode(args, kwargs)  # not `self.encode`: an extra call slows a read measurably
        node = self.state.node()
        answer = node.state_lock.read(self.answer, node, request)
        return self._declared.answer(answer)

    def encode(self, /, *args: Any, **kwargs: Any) -> bytes:
        return self._declared.encode(*self._declared.checked(args, kwargs))

    def answer(self, node: Replica, request: bytes) -> Any:
        return node.reader.read(request)

    def decode(self, node: Replica, answer: bytes) -> Any:
        return self._declared.answer(answer)


class _Read(LocalQuery):
    def encode(self, query: Any) -> Any:
        return query

    def answer(self, node: Replica, request: Any) -> Any:
        result = node.reader.read(request)
        return node.reader.encode_result(result)

    def decode(self, node: Replica, answer: bytes) -> Any:
        return node.reader.decode_result(answer)


def _stored_value(node: Replica, request: bytes) -> bytes | None:
    """Answer a `kv_commands.get`. The caller holds the state lock."""
    store = node.store
    if store is None:  # the machine is a wrapper of the store
        store = node.reader
    value: bytes | None = store.read(request).value
    return value


class _Get(LocalQuery):
    def encode(self, key: bytes | str) -> bytes:
        return kv_commands.get(as_bytes("key", key))

    def answer(self, node: Replica, request: bytes) -> Any:
        return _stored_value(node, request)

    def decode(self, node: Replica, answer: bytes | None) -> bytes | None:
        return answer


class LocalStore:
    """Local reads of the key-value store.

    Attributes:
        get: takes a key, and returns its value on this member, or None.
    """

    # Range queries are left out: they sort the keys lazily, so they would race with the reads that the node serves.

    def __init__(self, state: LocalState) -> None:
        self.get: Callable[[bytes | str], bytes | None] = _Get(state)


class _LocalMachine:
    """Local reads of a state machine that is not typed."""

    def __init__(self, state: LocalState) -> None:
        self.read = _Read(state)


class _LocalQueries:
    """A typed machine's queries, as methods. It has no public names of its own, since any of them may be a query's."""

    def __init__(self, state: LocalState, machine: type[Machine]) -> None:
        self._machine = machine
        for name, declared in machine._typed.calls.items():
            if not declared.mark.is_command:
                setattr(self, name, _TypedQuery(state, declared))

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(name)
        machine = self._machine
        if name in machine._typed.calls:
            raise AttributeError(
                f"{machine.__name__}.{name} is a command, which must go through the log; use member.calls.{name}"
            )
        hint = "; for the key-value store, use member.local_store.get" if name == "get" else ""
        raise AttributeError(f"{machine.__name__} has no query {name!r}{hint}")


def is_typed(machine: object) -> TypeGuard[type[Machine]]:
    """Whether this is a subclass of `Machine`. A program that has none need not load that package."""
    module = sys.modules.get("quorate.typed.machine")
    return isinstance(machine, type) and issubclass(machine, getattr(module, "Machine", ()))


def local_reads(state: LocalState, machine: Callable[[], Any] | None) -> Any:
    """Return `member.local` for a member with this machine."""
    if machine is None or (isinstance(machine, type) and issubclass(machine, KeyValue)):
        return LocalStore(state)
    if is_typed(machine):
        return _LocalQueries(state, machine)
    return _LocalMachine(state)


def local_query(local: Any, state: LocalState, query: object) -> LocalQuery:
    """Return the local read for a query, given as a method of the machine's class or of `member.local`."""
    if isinstance(query, LocalQuery) and query.state is state:
        return query
    name = getattr(query, "__name__", "")
    if isinstance(local, _LocalQueries) and any(vars(base).get(name) is query for base in local._machine.__mro__):
        found = vars(local).get(name)
        if isinstance(found, LocalQuery):
            return found
    raise UsageError(
        f"{name or repr(query)} is not one of this member's queries; pass a query and its arguments, as in "
        '@member.on_change(Flags.get, "dark") or @member.on_change(member.local_store.get, "key")'
    )
