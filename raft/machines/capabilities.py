"""The adapter between a user's duck-typed state machine and the typed code around it.

`protocols.StateMachine` lists the optional methods. Ask this class for them, instead of probing the machine.
"""

from . import result_codec

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any

    from .protocols import ClockedStore, NumberingMachine, SnapshotMachine, TimedMachine, TypedMachine

WRAPPER_LEVEL = 8
"""The first feature level that a store learns although its wrapper does not pass attributes on."""


class Capabilities:
    """The optional parts of a state machine; each is None if the machine lacks it.

    Nothing is looked up before it is needed: a machine may use one of these names for a property of its own.
    """

    def __init__(self, machine: "Any") -> None:
        self._machine = machine

    def method(self, name: str) -> "Callable[..., Any] | None":
        """Return a method by its name. An attribute that is not callable does not count."""
        found = getattr(self._machine, name, None)
        return found if callable(found) else None

    @property
    def read(self) -> "Callable[[Any], Any] | None":
        """See `protocols.ReadableMachine`."""
        return self.method("read")

    @property
    def watcher(self) -> "Callable[[Any], Callable[[], Any]] | None":
        """See `protocols.WatchableMachine`."""
        return self.method("watcher")

    @property
    def command_name(self) -> "Callable[[bytes], object] | None":
        """Returns a short name for a command, for logs and metrics."""
        return self.method("command_name")

    @property
    def encode_result(self) -> "Callable[[Any], bytes]":
        """The machine's own encoder, or else the default."""
        return self.method("encode_result") or result_codec.encode

    @property
    def decode_result(self) -> "Callable[[bytes], Any]":
        """The machine's own decoder, or else the default."""
        return self.method("decode_result") or result_codec.decode

    @property
    def snapshots(self) -> "SnapshotMachine | None":
        """The machine, if it takes snapshots."""
        return self._machine if self.method("snapshot") and self.method("restore") else None

    @property
    def numbering(self) -> "NumberingMachine | None":
        """The machine, if a restore can make it skip numbers."""
        return self._machine if self.snapshots is not None and self.method("skip_numbers") else None

    @property
    def timed(self) -> "TimedMachine | None":
        """The machine, if it follows log time."""
        return self._machine if self.method("pass_time") else None

    @property
    def use_version(self) -> "Callable[[int], None] | None":
        """See `protocols.VersionedMachine`."""
        return self.method("use_version")

    @property
    def declared_name(self) -> str:
        """The name that all versions of the machine share; empty if it is unversioned."""
        return "" if self.use_version is None else getattr(self._machine, "name", "")

    @property
    def display_name(self) -> str:
        """The machine's name in messages: its own, or else that of its class."""
        return str(getattr(self._machine, "name", "") or type(self._machine).__name__)

    @property
    def versions(self) -> "tuple[int, int]":
        """The oldest and the newest version that the machine supports."""
        if self.use_version is None:
            return 1, 1
        return getattr(self._machine, "oldest", 1), getattr(self._machine, "version", 1)

    @property
    def is_comparable(self) -> bool:
        """Whether equal states have equal snapshots."""
        return getattr(self._machine, "comparable", False) is True

    @property
    def typed(self) -> "TypedMachine | None":
        """The internal interface of a typed machine."""
        return getattr(self._machine, "__quorate__", None)

    @property
    def use_level(self) -> "Callable[[int], bool | None] | None":
        """Adopts the next entry's feature level. Only the store and typed machines follow levels."""
        typed = self.typed
        if typed is not None:
            return typed.use_level
        return self.method("__quorate_level__") or (self._tell_inner_store if self.is_named_as_store else None)

    def _tell_inner_store(self, level: int) -> None:
        if level >= WRAPPER_LEVEL:
            for inner in self._inner_with("__quorate_level__"):
                inner.__quorate_level__(level)

    def _inner_with(self, name: str) -> "list[Any]":
        return [inner for inner in getattr(self._machine, "__dict__", {}).values() if hasattr(type(inner), name)]

    @property
    def clocked(self) -> "ClockedStore | None":
        """The machine if it is the store, or the store in a wrapper that does not pass attributes on."""
        if self.method("__quorate_time__"):
            store: ClockedStore = self._machine
            return store
        stores = self._inner_with("__quorate_time__") if self.is_named_as_store else []
        return stores[0] if stores else None

    @property
    def is_named_as_store(self) -> bool:
        """Whether clients take the machine for the store.

        The name is not enough: a user's own `KeyValue` would get the store's commands, and might raise on every member.
        """
        could_wrap = self.method("encode_result") is not None and self.typed is None
        return could_wrap and "KeyValue" in (self.declared_name, type(self._machine).__name__)

    @property
    def setup(self) -> "Callable[[int, bool], bytes | None] | None":
        """Returns the commands that set up a new cluster; see `members.machine_setup`."""
        # Ask the class: a wrapper that delegates with `__getattr__` may not expect commands that no client has sent.
        return self.method("__quorate_setup__") if hasattr(type(self._machine), "__quorate_setup__") else None
