"""Checks that all replicas of a user's state machine agree: same commands, same results, same state."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from .checker_state import InvariantError
from .command_text import differing, text_of

OF_VERSION = 1 << 40  # position offset per version, larger than any step count; the version may be part of the state


def version_at(position: int) -> int:
    """Return the machine version that is active at a state machine position; 0 for an unversioned machine."""
    return position // OF_VERSION


class Answer:
    """A command's result from the state machine under test.

    Attributes:
        position: the number of applied commands, including this one.
        value: the value that the machine returned.
        encoded: the encoded value, or None if encoding failed.
        problem: why encoding failed, if it did.
    """

    __slots__ = ("encoded", "position", "problem", "value")

    def __init__(self, position: int, value: object, encoded: bytes | None = None, problem: str = "") -> None:
        self.position = position
        self.value = value
        self.encoded = encoded
        self.problem = problem

    def __repr__(self) -> str:
        return f"Answer({self.position}, {self.encoded!r})"


_ADVICE = "it must depend on the commands alone, not on clocks, random numbers, set order or shared data"


@dataclass(frozen=True)
class _Replica:
    """One replica between two restarts. `program` is the index of its state machine version."""

    name: str
    program: int
    is_restored: bool = False


class Agreement:
    """Compares each replica's results and state with the first replica to reach the same position (contract S5).

    `examples` holds an unused state machine of each version, oldest first. Divergence is an error only while
    `is_active` is true, and breaks `promise`. `restored_at` holds the positions at which replicas were restored.
    """

    def __init__(self, examples: Sequence[object], promise: str = "machine") -> None:
        self._promise = promise
        self.is_active = True
        self.restored_at: set[int] = set()
        self._examples = examples
        self._machine = type(examples[-1]).__name__ if examples else ""
        self._replicas: dict[str, _Replica] = {}
        self._results: dict[int, tuple[bytes | None, _Replica]] = {}  # by position: the result, and the replica
        self._states: dict[int, tuple[bytes, _Replica]] = {}  # by position: the snapshot's digest, and the replica
        self._failures: dict[int, str] = {}  # by position: an exception that a replica caught there
        self._fields: dict[int, Mapping[str, int]] = {}  # by position: the checksums of the fields in that snapshot

    @property
    def states(self) -> dict[int, bytes]:
        """The digests of all snapshots taken so far, by position."""
        return {position: digest for position, (digest, _) in self._states.items()}

    def started(self, owner: str, program: int) -> None:
        """Record that a replica starts empty; `program` is the index of its machine version."""
        self._replicas[owner] = _Replica(owner, min(program, len(self._examples) - 1))

    def heals(self, owner: str, index: int, where: str) -> None:
        """Raise `InvariantError`, because the members' own comparison has found a replica to differ."""
        if self.is_active:
            raise InvariantError(
                self._promise,
                f"{self._machine} is not deterministic: as of entry {index}, {owner} differs from the majority in "
                f"{where}; {_ADVICE}",
            )

    def applied(self, owner: str, position: int, command: bytes, answer: Answer, failure: str = "") -> None:
        """Raise `InvariantError` if another replica got a different result for this command.

        Args:
            position: the number of steps that the machine has taken: commands and time updates.
            failure: describes the exception that the machine caught; empty if there was none.
        """
        replica = self._replicas[owner]
        result, other = self._results.setdefault(position, (answer.encoded, replica))
        if failure:
            self._failures[position] = f"{failure}; "
        if result == answer.encoded or not self.is_active:
            return
        machines = self._examples[other.program], self._examples[replica.program]
        results = " and ".join(differing(command, machines, (result, answer.encoded)))
        raise InvariantError(
            self._promise,
            f"{self._problem(other, replica)}: command {answer.position}, {text_of(machines[1], command)}, has "
            f"different results on {other.name} and {owner} after the same commands: {results}; "
            f"{self._failures.get(position, '')}{self._cause(other, replica, position)}",
        )

    def reached(
        self, owner: str, position: int, commands: int, digest: bytes, restored: bool, fields: Mapping[str, int]
    ) -> None:
        """Raise `InvariantError` if another replica had a different snapshot after the same number of steps.

        Args:
            commands: the number of commands that the snapshot covers.
            restored: whether the replica was just restored from a snapshot.
            fields: a checksum of each field of a typed machine.
        """
        replica = self._replicas[owner]
        if restored:
            replica = self._replicas[owner] = replace(replica, is_restored=True)
        state, other = self._states.setdefault(position, (digest, replica))
        known = self._fields.setdefault(position, fields)
        if state == digest or not self.is_active:
            return
        are_alike = other.program == replica.program
        if restored:
            problem = (
                f"{self._machine}.restore does not restore what snapshot saved: {owner} was restored to the "
                f"state after {commands} commands, and its snapshot differs from the one that {other.name} took there"
            )
        else:
            problem = (
                f"{self._problem(other, replica)}: after the same {commands} commands the snapshots of {other.name} "
                f"and {owner} differ"
            )
        differing_fields = [name for name in sorted({*known, *fields}) if known.get(name) != fields.get(name)]
        if differing_fields:
            problem += f", first in the field {differing_fields[0] or 'of alarms'}"
        if not (restored and are_alike):
            problem += f"; {self._cause(other, replica, position)}"
        if are_alike and not fields:
            problem += "; equal states must have equal snapshots, byte for byte: sort unordered data"
        raise InvariantError(self._promise, problem)

    def _problem(self, one: _Replica, other: _Replica) -> str:
        if one.program == other.program:
            return f"{self._machine} is not deterministic"
        return f"two versions of {self._machine} behave differently"

    def _cause(self, one: _Replica, other: _Replica, position: int) -> str:
        """Explain why two replicas may have diverged."""
        if one.program == other.program:
            restored = one.is_restored or other.is_restored
            return f"{_ADVICE}, or on something that a snapshot lacks" if restored else _ADVICE
        older, newer = sorted((one, other), key=lambda replica: replica.program)
        running = f"{newer.name} runs {self._program(newer)} and {older.name} {self._program(older)}"
        if hasattr(self._examples[newer.program], "version_in_force"):
            return f"{running}, and no switch of code explains it: {_ADVICE}"
        in_force = version_at(position)
        if not in_force:
            return f"{running}: both must behave alike, or have versions, see use_version"
        return (
            f"{running}, while version {in_force} is in force: a new version must keep the old behaviour until it is "
            "in force itself, see use_version; if it does, it is not deterministic"
        )

    def _program(self, replica: _Replica) -> str:
        example = self._examples[replica.program]
        kind = type(example)
        return f"version {getattr(example, 'version', 1)} ({kind.__name__} in {kind.__module__})"


class MachineVersions:
    """The active version at each command, according to the first replica that applied it.

    A mismatch is an error only while `is_active` is true.
    """

    def __init__(self) -> None:
        self.is_active = True
        self._known: dict[int, tuple[int, str]] = {}  # by position: the version, and the replica

    def applied(self, owner: str, position: int, version: int) -> None:
        """Raise `InvariantError` if replicas disagree on this command's version, or the version went backwards."""
        if not self.is_active:
            return
        known, other = self._known.setdefault(position, (version, owner))
        if known != version:
            raise InvariantError(
                "M15",
                f"{owner} applies command {position} under state machine version {version}, "
                f"but {other} applied it under version {known}",
            )
        before, other = self._known.get(position - 1, (version, owner))
        if before > version:
            raise InvariantError(
                "M15",
                f"the state machine version went backwards: {owner} applies command {position} under version "
                f"{version}, but {other} applied the previous command under version {before}",
            )
