"""The checker's replica of a typed machine, which always has the code in force (contract T5).

It goes by the committed log alone, and takes no member's state.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Sequence
from contextlib import suppress
from operator import itemgetter
from typing import Any

from quorate.actors.errors import SchemaDiffers
from quorate.transport_sim.hash_seeds.replay import (
    RESTART,
    USE_LEVEL,
    Journal,
    Restart,
    digest,
    origins,
    outputs,
    restarted,
)
from quorate.typed.releases.entries import Seal, Switch, decode
from quorate.typed.releases.in_force import Digest

from .agreement import Agreement
from .checker_state import InvariantError
from .command_text import text_of
from .machine import SnapshotMachine, format_error
from .stopwatch import SNAPSHOT
from .typed import TypedHooks


def sealed_fence(payload: bytes) -> int | None:
    """Return the index of the fence that a `RELEASE` entry seals, if any."""
    content = decode(payload)
    return content.mark_index if isinstance(content, Seal) and content.is_fence else None


class KnownReleases:
    """The releases of a typed machine that a run has had, numbered from 0."""

    def __init__(self, makes: Sequence[Callable[[], Any]], examples: Sequence[Any]) -> None:
        self.makes = list(makes)
        self._examples = list(examples)

    def add(self, make: Callable[[], Any]) -> None:
        if make not in self.makes:
            self.makes.append(make)
            self._examples.append(make())

    def number_of(self, code: bytes) -> int:
        """Return the first release with a code."""
        for number, example in enumerate(self._examples):
            if example.__quorate__.release.own.matches(code):
                return number
        raise InvariantError("T5", f"the log names the code {code.hex()}, which no member has had")


class ReferenceMachine(SnapshotMachine):
    """Changes its class at each switch, and repeats each replay that a seal adopts. It also checks restores."""

    typed: TypedHooks
    _agreement: Agreement
    _journal: Journal

    def __init__(self, releases: KnownReleases, number: int, *others: Any) -> None:
        super().__init__(*others)
        self._releases = releases
        self._entries: list[tuple[int, int]] = []  # the index of each, and the position before it
        self._journal.add(RESTART, Restart(number, None, ()), 0)

    @property
    def is_provisional(self) -> bool:
        return False

    @property
    def release_in_force(self) -> Callable[[], Any]:
        """The factory of the code in force, or of the code that is about to be."""
        release = self.typed.release
        return self._releases.makes[self._releases.number_of(release.code or release.own_code)]

    def begin_entry(self, index: int, level: int, is_release: bool) -> None:
        """Prepare for the next command in the log."""
        self._entries.append((index, self._position))
        if self.typed.release.is_foreign and not is_release:  # no switch has followed an adopted replay
            self._hand_over(self.typed.release.code, self._position + 1)
        if self.typed.level_for(level) != self.typed.level:
            self.typed.use_level(level)
            self._journal.add(USE_LEVEL, self.typed.level, self._position + 1)

    def change_release(self, entry: tuple[bytes, int]) -> bool:
        self._moments += 1
        payload, index = entry
        content = decode(payload)
        if isinstance(content, Switch):
            self._hand_over(content.code, self._position)
            self.typed.change("change_release", entry)
        elif isinstance(content, Seal) and content.replayed_by:
            self._repeat_replay(content, index)
        if isinstance(content, Seal | Switch):
            self.compare()
        return False

    def check_snapshots(self) -> None:
        """Replay the run, and compare each snapshot that a member has taken with this replica's state at its entry."""
        steps = self._journal.steps
        probes = self._journal.probes(self._agreement.states)
        replayed = outputs(self._releases.makes, steps, probes)
        for (number, is_state), output in zip(origins(steps, probes), replayed, strict=True):
            if is_state and digest(output) != probes[number]:
                raise InvariantError("N11", f"a snapshot differs from the state of {self._owner} after step {number}")

    def _hand_over(self, code: bytes, position: int) -> None:
        if self.typed.release.own.matches(code):
            return
        restart = Restart(self._releases.number_of(code), self._inner_snapshot(), [(USE_LEVEL, self.typed.level)])
        try:
            successor = restarted(self._releases.makes, restart)
        except SchemaDiffers as error:
            raise InvariantError("T4", f"a release is put in force that cannot take the state: {error}") from error
        self._become(successor, restart, position)

    def _repeat_replay(self, seal: Seal, index: int) -> None:
        """Run the entries after a seal's base again, with the class that it names."""
        number = self._releases.number_of(seal.replayed_by)
        _, base = self._entries[bisect_right(self._entries, seal.base_index, key=itemgetter(0))]
        # No digest covers a field that only that class has, so the outcome may depend on where its replica started.
        earlier = sorted((each for each in {0, *self._agreement.restored_at} if each < base), reverse=True)
        for start in (base, *earlier):
            restart = Restart(number, self._snapshot_at(start), self._journal.calls_after(start))
            with suppress(SchemaDiffers, ValueError):  # the class cannot start there
                replica = restarted(self._releases.makes, restart)
                if Digest(replica.__quorate__, seal.mark_index).finish() == seal.state:
                    self._become(replica, restart, self._position)
                    return
        if self._agreement.is_active:
            raise InvariantError(
                "machine",
                f"{self.inner.name} is not deterministic: entry {index} adopts a replay of the entries after "
                f"{seal.base_index}, but the same class computes another state from them on {self._owner}",
            )

    def _snapshot_at(self, position: int) -> bytes | None:
        if not position:
            return None
        return b"".join(restarted(self._releases.makes, self._journal.up_to(position)).snapshot())

    def _become(self, inner: Any, restart: Restart, position: int) -> None:
        self.inner = inner
        self.due_ms = inner.due_ms
        self.version = inner.version
        self.typed.wrap(inner.__quorate__)
        self._journal.add(RESTART, restart, position)
        self._agreement.started(self._owner, restart.release)

    def _applied(self, payload: bytes) -> None:
        try:
            lost = self._measure(SNAPSHOT, self.typed.lost_by_restore)
        except Exception as error:
            raise self._raised(error, f"cannot take a snapshot: it raises {format_error(error)}") from error
        if lost:
            raise self._broken(f"differs from its restored copy after {text_of(self.inner, payload)}: {lost}")
