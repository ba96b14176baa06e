"""`Machine`: a state machine whose commands are methods.

It implements the byte-oriented interface of `raft.machines.protocols`, with the encoding in `requests.py`, so it runs
wherever any other state machine does.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Collection, Iterable, Iterator
from typing import TYPE_CHECKING, Any, ClassVar, Self, TypeVarTuple, cast, overload

from quorate.actors.runtime.slices import holding
from quorate.raft.errors import ReadFailed
from quorate.raft.features import SCHEMA_LEVEL
from quorate.raft.members.releases import PROVISIONAL

from .alarms import MAX_ALARMS
from .checks.on_member import CHECK, answer_check
from .description import DESCRIBE, DESCRIBE_STATE, state_description_of
from .determinism import install
from .errors import UNDEFINED, InvalidMachine
from .hooks import Hooks
from .packing import pack
from .records import initial
from .replica import HELPERS, Replica, name_in
from .specification import Specification
from .transactions.journal import current
from .transactions.new_sets import sorted_if_new
from .transactions.sets import SORTED

if TYPE_CHECKING:
    from collections.abc import Sequence
    from datetime import datetime
    from uuid import UUID

    from quorate.client.async_client import AsyncClient
    from quorate.client.client import Client
    from quorate.cluster.local_cluster import LocalCluster

    from .calls import AsyncCalls
    from .declarations import Consistency

Args = TypeVarTuple("Args")

_NOTHING = pack(None)  # the answer to most commands
_NEVER_MS = 1 << 48  # thousands of years; much later times would be out of range for a timer
_SETTINGS = frozenset(("name", "version", "oldest", "comparable"))


class Machine:
    """The base class of a replicated state machine with typed commands.

        class Counters(Machine):
            counts: dict[str, int]

            @command
            def add(self, name: str, by: int = 1) -> int:
                self.counts[name] = self.counts.get(name, 0) + by
                return self.counts[name]

        with LocalCluster(3, machine=Counters) as cluster:
            Counters.on(cluster).add("visits")  # 1

    Every member runs an instance of your subclass, and applies the same commands in the same order. Mark the methods
    that change the state with `@command`, and those that only read it with `@query`.

    The annotated fields are the state. Each starts with its default, or else the empty value of its type. Snapshots
    contain exactly these fields, so setting any other attribute raises `AttributeError`.

    Commands must be deterministic. For the time and for random values, call `self.now()`, `self.uuid()` and
    `self.random()`, which give the same values on every member. A command that asks Python for them fails.

    The class statement takes two options:

    - `class Counters(Machine, stop_on_error=True)` makes an exception in a command or an alarm stop every member. By
      default, it fails only that call.
    - `class Shop(Machine, drops=["legacy", "Order.note"])` names the fields, commands, arguments and enum members that
      this release removes. Members refuse a release that would lose data without naming it, so a typo cannot erase a
      field. The data is discarded once every replica runs the release.

    Attributes:
        name: identifies the machine; a cluster's members and clients must agree on it. Defaults to the class name, so
            set it to the old name if you rename the class.
        version: starts at 1. Raise it when stored data must be converted by `migrate`. Editing a command needs no new
            version.
        oldest: the oldest version whose state this class still accepts.
        comparable: whether members periodically compare their states to detect divergence.

    Raises:
        InvalidMachine: the subclass is not a valid machine, for example because an argument has no annotation or a
            field's type cannot be stored. This is raised when the class is defined or, if it names a type that is
            defined further down, when it is first used.
    """

    name: ClassVar[str] = "Machine"
    version: ClassVar[int] = 1
    oldest: ClassVar[int] = 1
    comparable: ClassVar[bool] = True

    _is_named: ClassVar[bool] = False
    _typed: ClassVar[Specification]
    _stops_on_error: ClassVar[bool] = False
    __quorate_drops__: ClassVar[frozenset[str]] = frozenset()
    __quorate_is_deferred__: ClassVar[bool] = False
    __quorate_defined_ns__: ClassVar[int]  # see `releases.project.Project`
    _inside: Replica

    def __init_subclass__(cls, stop_on_error: bool | None = None, drops: Collection[str] = (), **kwargs: Any) -> None:
        super().__init_subclass__(**kwargs)
        given: object = drops  # callers may ignore the annotation
        if isinstance(given, str) or not isinstance(given, Collection) or not {str}.issuperset(map(type, drops)):
            raise InvalidMachine(f'{cls.__name__}: drops must be a list of names, such as ["legacy", "Order.note"]')
        cls.__quorate_defined_ns__ = time.time_ns()
        cls.__quorate_drops__ = cls.__quorate_drops__.union(drops)
        if stop_on_error is not None:
            cls._stops_on_error = stop_on_error
        if "name" in vars(cls):
            cls._is_named = True
        elif not cls._is_named:
            cls.name = cls.__name__
        install()
        _specify_or_defer(cls)

    def __new__(cls, *args: Any, **kwargs: Any) -> Self:
        """Create the state, so that a subclass needs no `super().__init__()`."""
        machine = super().__new__(cls)
        vars(machine)["_inside"] = inside = Replica(cls._typed)
        # Not methods of `Machine`, because users' own fields and methods, also those of mixins, take precedence.
        vars(machine).update((name, getattr(inside.wall, name)) for name in HELPERS if not hasattr(cls, name))
        vars(machine).update((name, initial(field)) for name, field in cls._typed.attributes.items())
        return machine

    # For commands

    @property
    def now_ms(self) -> int:
        """Log time in milliseconds since the cluster was created. Every member sees the same value for a command.

        Log time advances only with commands and alarms, so a query may see the time of the last command or alarm.
        """
        return self._inside.wall.now_ms

    @property
    def version_in_force(self) -> int:
        """The machine version that the cluster is at, which may be lower than this class's `version`.

        It rises once every member has a higher version, and `migrate` runs at that moment. During a deploy, a new
        command can check it to learn whether the data has been converted yet.
        """
        return self._inside.version

    def alarm(self, after_ms: int, method: Callable[[*Args], object], *args: *Args) -> None:
        """Schedule a call of one of this machine's methods on every member, after a delay in log time.

            self.alarm(lease_ms, self.lease_over, job.id)

        An alarm is identified by its method and arguments, so setting it again reschedules it.

        Args:
            after_ms: the delay in milliseconds, at least 1.
            method: the method to call; later releases must keep it while the alarm is pending.
            args: the method's arguments, of the types that commands take; only None, bool, int, float, str and
                bytes need no annotation.

        Raises:
            TypeError: the method does not take these arguments.
            OverflowError: a million alarms are already pending.
        """
        inside, alarm = self._inside, self._inside.alarm_of(self, method, args)
        # Check the arguments now. A later restore would mistake a mismatch for an edit, and refuse this very class.
        if inside.level >= SCHEMA_LEVEL:
            self._typed.check_call(method.__name__, len(args))
        due_ms = inside.wall.now_ms + max(1, int(after_ms))
        # Cancel before rescheduling: `set` would keep the old arguments, which may be equal but differ in snapshots (1
        # and 1.0).
        if not inside.is_first and not inside.alarms.cancel(alarm) and len(inside.alarms) >= MAX_ALARMS:
            raise OverflowError(f"{MAX_ALARMS:,} alarms are pending; cancel some, or use one alarm for many items")
        inside.alarms.set(alarm, due_ms)

    def cancel_alarm(self, method: Callable[[*Args], object], *args: *Args) -> bool:
        """Cancel the alarm that was set with this method and these arguments, and return whether it was pending."""
        return self._inside.alarms.cancel(self._inside.alarm_of(self, method, args))

    def migrate(self, before: int) -> None:
        """Override this to convert stored data when you raise `version`.

        Every member calls it at the same log index, once all of them have the new version. After that you cannot roll
        back. New fields need no migration: they start with their defaults.

        Members first try it on copies of the state, so it must change nothing but the machine, and must be
        deterministic. If it raises there, the version does not rise.

        Args:
            before: the version that produced the state. `self.version_in_force` is already the new one.
        """

    # For clients

    @classmethod
    def client(cls, endpoints: str | Sequence[str] | None = None, **options: Any) -> Self:
        """Connect to a cluster and return a client whose methods are this machine's commands and queries.

            with Counters.client("db1:7201,db2:7201") as counters:
                counters.add("visits", timeout=2.0)

        Each call takes the method's own arguments, plus `timeout` in seconds; a query also takes `consistency`. Type
        checkers treat the client as the machine; to get full type checking of a call with a timeout, write
        `counters.options(timeout=2.0).add("visits")`.

        Args:
            endpoints: the addresses of the members' client ports, as for `Client`.
            options: the other keyword arguments of `Client`.
        """
        from quorate.client.client import Client

        from .calls import Calls

        return cast("Self", Calls(cls, Client(endpoints, machine=cls, **options), is_own=True))

    @classmethod
    def async_client(cls, endpoints: str | Sequence[str] | None = None, **options: Any) -> AsyncCalls:
        """Like `client`, for asyncio: each command and query is a coroutine. Takes the arguments of `AsyncClient`."""
        from quorate.client.async_client import AsyncClient

        from .calls import AsyncCalls

        return AsyncCalls(cls, AsyncClient(endpoints, machine=cls, **options), is_own=True)

    @overload
    @classmethod
    def on(cls, client: LocalCluster | Client) -> Self: ...

    @overload
    @classmethod
    def on(cls, client: AsyncClient) -> AsyncCalls: ...

    @overload
    @classmethod
    def on(cls, client: object) -> Any: ...

    @classmethod
    def on(cls, client: object) -> Any:
        """Return an object whose methods call this machine's commands and queries through an existing client.

            Counters.on(cluster).add("visits")

        Closing that object leaves the client open.

        Args:
            client: a `LocalCluster`, or a `Client` or `AsyncClient` that was created with this class as its `machine`.
                With an `AsyncClient`, the methods are coroutines. In a simulation, pass the process's client, and yield
                each call.
        """
        from .calls import calls_on

        return calls_on(cls, client)

    if TYPE_CHECKING:

        def now(self) -> datetime:
            """Return the leader's wall clock as an aware UTC datetime. It never goes back, and it counts downtime."""

        def uuid(self) -> UUID:
            """Return a random UUID that is the same on every member."""

        def random(self) -> float:
            """Return a random number in [0, 1) that is the same on every member."""

        # Client methods, declared here because type checkers treat the client as the machine.

        def __enter__(self) -> Self: ...

        def __exit__(self, *_: object) -> None: ...

        def close(self) -> None:
            """Close the client."""

        def options(self, *, timeout: float | None = None, consistency: Consistency | None = None) -> Self:
            """Return a client with a different default timeout, in seconds, or query consistency."""

    else:

        def __setattr__(self, name: str, value: object) -> None:
            if name not in self._typed.attributes:
                raise AttributeError(
                    f"{type(self).__name__} has no field {name}: annotate it in the class, so that snapshots include it"
                )
            journal = current.get()
            if journal is None:
                self._inside.transactions.note_outside_change()
            else:
                journal.log((object.__setattr__, self, name, getattr(self, name, None)))
                if type(value) in SORTED:
                    value = sorted_if_new(value)
            super().__setattr__(name, value)

    # The state machine interface; see `raft.machines.protocols`

    def apply(self, command: bytes) -> bytes:
        """Apply an encoded command and return its encoded result."""
        return self._inside.apply(self, command)

    def read(self, query: bytes) -> bytes:
        """Answer an encoded query."""
        if query == DESCRIBE:
            return self._inside.schema.described.description(self._inside.version)
        if query.startswith(CHECK):
            return answer_check(self._typed, self._inside.schema.view, self._inside.version, query)
        if query == DESCRIBE_STATE:
            view = self._inside.schema.stored
            return state_description_of(view.machine.version, view.fields.values(), view.alarm_kinds)
        return self._inside.read(self, query)

    def watcher(self, query: bytes) -> Callable[[], bytes | None]:
        """Return the function that a blocking query polls. It returns the encoded result, or None if there is none."""

        def tell() -> bytes | None:
            release = self._inside.release
            if not (release.trust.is_certain or release.is_own_query(name_in(query))):
                raise ReadFailed(PROVISIONAL)  # the client asks another member
            answer = self._inside.read(self, query)
            return None if answer == _NOTHING else answer

        return tell

    def encode_result(self, result: bytes) -> bytes:
        """Return the result unchanged: it is already encoded."""
        return result

    decode_result = encode_result

    def pass_time(self, now_ms: int) -> None:
        """Advance log time and fire the alarms that are due."""
        inside = self._inside
        inside.wall.now_ms = now_ms
        inside.wall.entries += 1
        inside.digested = None
        alarms = inside.alarms
        while alarms.due_ms is not None and alarms.due_ms <= now_ms:
            inside.ring(self, alarms.take())

    def due_ms(self) -> int | None:
        """Return the log time of the next alarm, or None."""
        due_ms = self._inside.alarms.due_ms
        return None if due_ms is None or due_ms > _NEVER_MS else due_ms

    def use_version(self, version: int) -> None:
        """Switch to a version's behaviour, migrating the state if an older version produced it."""
        inside = self._inside
        before, inside.made_by, inside.version = inside.made_by, version, version
        if before is not None and before < version:
            with inside.guard:
                self.migrate(before)
            inside.transactions.note_outside_change()
            inside.prepare(self, may_pause=True)

    def snapshot(self) -> Iterator[bytes]:
        """Capture the state now, and return an iterator that encodes it incrementally."""
        self._inside.has_history = True
        if self._inside.digested is not None:
            return iter(self._inside.digested)
        with holding(self._inside.transactions.lock):
            return self._inside.snapshot(self)

    def restore(self, chunks: Iterable[bytes]) -> None:
        """Restore the state from a snapshot. Fields missing from the snapshot get their defaults."""
        self._inside.restore(self, chunks)

    @property
    def __quorate__(self) -> Hooks:
        return Hooks(self)

    def command_name(self, command: bytes) -> str:
        """Return the name of a command; "unknown" if this class has no such command."""
        return self._typed.commands.name(command) or "unknown"

    def describe(self, command: bytes) -> str:
        """Format a command or query as Python source."""
        shown = self._typed.commands.shown(command) or self._typed.queries.shown(command)
        return shown or f"unknown ({len(command)} bytes)"

    def decode_answer(self, command: bytes, answer: bytes) -> object:
        """Return the result or error that the command's caller gets, for the simulator's failure reports."""
        return self._typed.commands.answered(command, answer)


def _specify_or_defer(cls: type[Machine]) -> None:
    """Read and check a new class now or, if it names types that are defined further down, at its first use."""
    # When a module or a notebook's cell runs again, such names are still bound to the classes of the last run.
    namespace = getattr(sys.modules.get(cls.__module__), "__dict__", {})
    if not getattr(namespace.get(cls.__qualname__), "__quorate_is_deferred__", False):
        try:
            cls._typed = _specification(cls)
            return
        except InvalidMachine as error:
            if not isinstance(error.__cause__, UNDEFINED):
                raise
    cls.__quorate_is_deferred__ = True
    cls._typed = cast("Specification", _Deferred())


def _specification(cls: type[Machine]) -> Specification:
    for base in cls.__bases__:
        getattr(base, "_typed", None)  # a deferred base class needs its own check
    return Specification(cls, cls.version, _RESERVED, _SETTINGS)


class _Deferred:
    """A class attribute that replaces itself with the class's `Specification` when it is first read."""

    def __init__(self) -> None:
        self._results: list[Specification] = []

    def __get__(self, instance: Machine | None, cls: type[Machine]) -> Specification:
        self._results.append(_specification(cls))
        cls._typed = self._results[0]  # racing threads must all get the same one
        return cls._typed


_RESERVED = frozenset(name for name in dir(Machine) if not name.startswith("_")) - _SETTINGS | {"close"}
Machine._typed = Specification(Machine, 1, frozenset(), _SETTINGS)
