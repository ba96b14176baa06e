"""The interface of users' state machines: one method is required, all others are optional.

Only type checkers read this module, so it may use `typing`, which MicroPython lacks.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, Protocol


class StateMachine(Protocol):
    """The replicated state machine: every member applies the same commands in the same order.

    Optional methods:

    - `snapshot()` and `restore(chunks)`, both or neither, see `SnapshotMachine`. Without them the log is never
      compacted, and each start applies all of it.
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

        Must be deterministic: no clock, no randomness, nothing from outside, or the members will diverge. Must not call
        the cluster that it is part of: the call would wait for this very node.

        The result of a command outside of a session is passed to the proposer as it is. Return no mutable object that
        the machine keeps, because the receiver could change the state of one member; return a copy.

        An exception stops the node, and restarting does not help: the command is in the log, so every start applies it
        again. Answer bad commands with a result that says so.
        """


class SnapshotMachine(StateMachine, Protocol):
    """A state machine whose state can be saved, so that the log before it can be removed."""

    def snapshot(self) -> bytes | Iterable[bytes]:
        """Return what `restore` needs to reproduce the current state, as bytes or an iterable of bytes.

        It may be read incrementally while more commands are applied, which must not change it: copy first what a
        generator will yield. If this raises, or reading it, the node logs why and tries again later; until that
        succeeds its log grows.
        """

    def restore(self, chunks: Iterable[bytes]) -> None:
        """Replace the state with the output of `snapshot`, which may come from another member.

        The chunks may be divided differently. An exception stops the node.
        """


class ReadableMachine(StateMachine, Protocol):
    """A state machine that answers queries, so that reads need no log entries."""

    def read(self, query: Any) -> Any:
        """Return the answer to a query, and change nothing.

        Any member may be asked, and answers from its own state. The answer is passed on as it is: return no mutable
        object that the machine keeps, but a copy. An exception is passed to the client too, and the node continues.
        """


class EncodingMachine(StateMachine, Protocol):
    """A state machine with results of its own types, which it encodes itself, so that they can be kept for retries."""

    def encode_result(self, result: Any) -> bytes:
        """Return a result of `apply` as bytes; called on every member, right after `apply`.

        Must be as deterministic as `apply`. Raise `result_codec.UnsupportedResult` if the result cannot be encoded; the
        proposer is informed. Any other exception stops the node.
        """

    def decode_result(self, data: bytes) -> Any:
        """Decode the output of `encode_result`, which may come from another member.

        Called for the proposer, never by the node.
        """


class WatchableMachine(StateMachine, Protocol):
    """A state machine that reports changes, so that clients need not poll."""

    def watcher(self, query: Any) -> Callable[[], Any]:
        """Return a function that returns the answer to a query, or None while there is none yet.

        It is called once at first, and again whenever commands were applied or a snapshot was restored, until it has
        returned an answer; then the client must ask again. So it must be fast, and the query should name the point from
        which changes are wanted: then none is lost or reported twice, whichever member is asked. It must change
        nothing. An exception is passed to the client. Answers are encoded like those of `read`.
        """


class TimedMachine(StateMachine, Protocol):
    """A state machine in which something expires, by log time.

    Log time is the time that the leaders' clocks have counted since the cluster began. It is the same on every member,
    because it is in the log. It runs no faster than those clocks, and pauses while there is no leader.
    """

    def pass_time(self, now_ms: int) -> None:
        """Advance time before the next command. Must be deterministic, like `apply`; time never decreases."""

    def due_ms(self) -> int | None:
        """Return the log time at which `pass_time` would change something, or None if none is known.

        The leader then advances log time even without commands. The call of `pass_time` at that time must have an
        effect, so that this method returns a different time afterwards.
        """


class VersionedMachine(StateMachine, Protocol):
    """A state machine that can change while the cluster runs.

    Attributes:
        name: the same for all versions; members with another name do not belong to the cluster.
        version: the newest version that this class supports, starting at 1. Raise it with each change of what a
            command, or the passage of time, does to the state or the result.
        oldest: the oldest version that it supports, usually 1. `docs/upgrade-machine.md` says when to raise it.
        comparable: whether equal states have equal snapshots, byte for byte; then members compare their states
            periodically. Optional.
    """

    name: str
    version: int
    oldest: int

    def use_version(self, version: int) -> None:
        """Behave like this version from now on.

        Called before the first command, before and after `restore`, and when another version comes into force. All
        members apply a command under the same version. It must not depend on the time of the call.
        """


class NumberingMachine(SnapshotMachine, Protocol):
    """A state machine that issues numbers which must never repeat, such as fencing tokens."""

    def skip_numbers(self, count: int, floor: int = 0) -> None:
        """Continue after `max(last + count, floor)`, where `last` is the last number that was issued.

        The lost cluster may have issued `count` numbers after the backup. `floor` is the wall clock in microseconds,
        below 2**52, and keeps this cluster ahead of those that were restored earlier. A method without a parameter
        named `floor` gets the greater of the two as `count`.

        `quorate restore` and `quorate recover` call it once, between `restore` and `snapshot`. Members never do.
        """


class Hooks(Protocol):
    """What a member needs from a typed machine beyond the interface above; its attribute `__quorate__`. Internal."""

    @property
    def failures(self) -> int:
        """The number of commands and alarms that raised an exception which the machine caught."""

    def use_level(self, level: int) -> bool:
        """Adopt the feature level of the next entry; return whether an existing state has changed its encoding."""

    def comparable(self) -> tuple[int, Iterable[bytes]]:
        """Return a checksum of the names of the fields, and the state in a form that is equal on equal replicas."""
