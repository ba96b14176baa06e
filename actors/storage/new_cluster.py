"""The initial state of a cluster that is restored from a backup. There is no I/O here, so the simulator runs it too.

A restored cluster must not reuse a number that the old cluster issued after the backup: a revision, a fencing token or
a lease id. Only the state machine knows these numbers, so the machine is restored here, told to skip ahead, and saved
again. All members of the new cluster start from that snapshot and need not know about the gap.

A restored cluster must not reuse the numbers of an earlier restore either, which may have used a newer backup. Two
restores share nothing but the wall clock, so the numbers also skip ahead to the current time.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import TypeGuard

from quorate.actors.arguments import signature_of
from quorate.actors.errors import ReplayDiffers
from quorate.actors.log import logger
from quorate.actors.machine import can_be_added, is_store, make_machine, with_sessions
from quorate.actors.runtime.gevent_actor import describe
from quorate.raft.errors import FatalError, InvalidConfig, MachineDiffers
from quorate.raft.features import FEATURE_LEVEL
from quorate.raft.machines import sections
from quorate.raft.machines.capabilities import Capabilities
from quorate.raft.machines.first_machine import is_store_snapshot
from quorate.raft.machines.kv import KeyValue
from quorate.raft.machines.kv_commands import MalformedCommand, OutOfBounds
from quorate.raft.machines.kv_history import FIRST_REVISION
from quorate.raft.machines.machine_version import take_header
from quorate.raft.machines.protocols import NumberingMachine, SnapshotMachine, StateMachine
from quorate.raft.machines.session_commands import STORE_LEVEL
from quorate.raft.machines.session_table import SessionLimits
from quorate.raft.machines.sessions import SnapshotSessionMachine
from quorate.raft.machines.side_store import SECTION, new_store
from quorate.raft.machines.snapshot_reader import MalformedSnapshot, Reader
from quorate.raft.members.recovery import found_new_cluster_with_a_backup
from quorate.raft.members.tenure import restored_cluster_id
from quorate.raft.snapshot import Snapshot
from quorate.raft.storage.errors import DamagedStorage, StorageError
from quorate.raft.storage.identity import Identity

EPOCH_S = 1_577_836_800  # 2020-01-01 UTC
MAX_FLOOR = 1 << 52  # reached in 2162; leaves room below 2**53, where JSON readers and floats begin to round

Saved = Callable[[], Iterable[bytes]]
"""Returns the content of a snapshot; may be called more than once."""


class MachineFailed(StorageError):
    """The state machine raised an error while restoring or applying commands.

    Either the cluster runs a different state machine, or the same error also occurs on the cluster's nodes.

    Attributes:
        problem: what a member would report.
    """

    def __init__(self, error: Exception) -> None:
        self.problem = str(error) if isinstance(error, FatalError) else describe(error)
        # The remedies for a member do not apply to a tool.
        cause = self.problem.partition(";")[0] if isinstance(error, ReplayDiffers) else describe(error)
        super().__init__(
            f"the state machine has failed: {cause}; specify the state machine that the cluster runs, in the "
            "version that applied these commands"
        )


class NewCluster:
    """What the members of a restored cluster start from; see `bootstrap.restore` for the arguments and errors.

    Args:
        draw: returns a random incarnation.

    Attributes:
        snapshot: the snapshot that every member starts from.
        identities: the identity of each member's storage, sorted by id.
    """

    def __init__(
        self,
        backup: Snapshot,
        members: Mapping[str, str],
        gap: int,
        unix_time_s: float,
        draw: Callable[[], int],
        supported_level: int = FEATURE_LEVEL,
    ) -> None:
        self._gap = gap
        self._floor = floor_at(unix_time_s)
        incarnations = {node: draw() for node in sorted(members)}
        addresses = {node: address for node, address in members.items() if address}
        cluster = restored_cluster_id(backup, gap, self._floor, draw())
        self.snapshot = found_new_cluster_with_a_backup(backup, incarnations, addresses, cluster, supported_level, gap)
        first = self.snapshot.configuration.encode()
        self.identities = [Identity(node, incarnation, False, first) for node, incarnation in incarnations.items()]

    def content(self, saved: Saved, machine: Callable[[], StateMachine] | None) -> Saved:
        """Return the backup's content after its state machine, and the store beside it, have skipped their numbers."""
        count, floor = self._gap, self._floor
        try:
            name, has_store = outline(saved)
            if machine is not None and is_store_snapshot(saved()) and _is_first_machine(machine):
                machine = KeyValue
        except ValueError:
            return with_numbers_skipped(saved, count, machine, floor)
        content = saved if machine is None and has_store else with_numbers_skipped(saved, count, machine, floor)
        if not has_store:
            if self.snapshot.configuration.feature_level < STORE_LEVEL:
                return content  # snapshots of that level have no section for the store
            looks_like_store = name == KeyValue.name or content is not saved
            if looks_like_store if machine is None else is_store(machine()):
                return content
        try:
            return with_store_skipped(content, count, floor)
        except ValueError as error:
            raise MachineFailed(error) from error


def _is_first_machine(machine: Callable[[], StateMachine]) -> bool:
    """Whether members with this machine would take a backup of the store for what it is."""
    try:
        return can_be_added(machine())
    except Exception:
        return False  # `with_numbers_skipped` reports it


def floor_at(unix_time_s: float) -> int:
    """Return the minimum number from which a cluster restored at this time continues.

    The unit is microseconds because no cluster sustains a million changes a second, so the clock stays ahead.

    Raises:
        InvalidConfig: the clock is so far ahead that the numbers could never be brought back below 2**53.
    """
    floor = max(0, int((unix_time_s - EPOCH_S) * 1_000_000))
    if floor >= MAX_FLOOR:
        raise InvalidConfig("clock", time.ctime(unix_time_s), "the current time; set this host's clock and try again")
    return floor


def with_numbers_skipped(saved: Saved, count: int, machine: Callable[[], StateMachine] | None, floor: int) -> Saved:
    """Return the content of a backup after its state machine has skipped some numbers.

    Args:
        machine: creates a fresh state machine of the kind that the cluster runs. If None, a non-empty key-value store
            is detected by its snapshot format, and any other content is returned unchanged.
        floor: the minimum value from which the state machine's counters continue; see `floor_at`.

    Raises:
        MachineFailed: the state machine raised an error.
        DamagedStorage: the backup is damaged.
    """
    if machine is None:
        store = KeyValue()
        try:
            core = load(store, saved)
            if store.revision <= FIRST_REVISION and not len(store):
                return saved
            store.skip_numbers(count, floor)
        except MalformedCommand, MalformedSnapshot, MachineDiffers:
            return saved
        except OutOfBounds as error:
            raise MachineFailed(error) from error
        return lambda: _content(core)
    try:
        made = make_machine(machine)
        if _can_skip_numbers(made) and "floor" not in signature_of(made.skip_numbers).parameters:
            return _skipped_without_floor(machine, saved, count, floor)
        return skipped_by(made, saved, count, floor)
    except DamagedStorage, InvalidConfig:
        raise
    except Exception as error:
        raise MachineFailed(error) from error


def _skipped_without_floor(machine: Callable[[], StateMachine], saved: Saved, count: int, floor: int) -> Saved:
    """Skip at least `floor` numbers, or just the gap if the machine cannot hold numbers that large."""
    try:
        skipped = skipped_by(make_machine(machine), saved, max(count, floor))
        for _ in skipped():  # a narrow counter overflows only when it is saved
            pass
    except Exception as error:
        skipped = skipped_by(make_machine(machine), saved, count)
        logger.warning(
            "the state machine cannot skip {} numbers ({}), so it skips {}; if you have restored this cluster before, "
            "use a larger gap than last time, or numbers will repeat",
            floor,
            describe(error.__cause__ or error),
            count,
        )
    return skipped


def skipped_by(machine: StateMachine, saved: Saved, count: int, floor: int | None = None) -> Saved:
    """Return the content after a fresh machine has skipped some numbers; unchanged if it issues no numbers."""
    if not _can_skip_numbers(machine):
        return saved
    core = load(machine, saved)
    if floor is None:
        machine.skip_numbers(count)
    else:
        machine.skip_numbers(count, floor=floor)
    return lambda: _content(core)


def _content(core: SnapshotSessionMachine) -> Iterator[bytes]:
    try:
        yield from core.snapshot()
    except Exception as error:
        raise MachineFailed(error) from error


def load(machine: NumberingMachine | SnapshotMachine, saved: Saved) -> SnapshotSessionMachine:
    """Restore a fresh machine from a backup, and return it with its sessions."""
    # Limits matter only when applying commands. No commands are applied here, so sessions are saved unchanged.
    core = with_sessions(machine, SessionLimits())
    assert isinstance(core, SnapshotSessionMachine), "it has `snapshot` and `restore`"
    core.restore(saved())
    return core


def _can_skip_numbers(machine: StateMachine) -> TypeGuard[NumberingMachine]:
    return Capabilities(machine).numbering is not None


# Advances the revisions and lease ids of the store beside a state machine, in a snapshot and without that machine.


def outline(saved: Saved) -> tuple[str, bool]:
    """Return the name of a snapshot's state machine, empty if it has none, and whether a store is saved beside it.

    Raises:
        ValueError: the content is not a snapshot.
    """
    reader = Reader(saved())
    _, machine = take_header(reader)
    return machine, any(name == SECTION for name, _ in sections.decode(reader))


def with_store_skipped(saved: Saved, count: int, floor: int) -> Saved:
    """Return the content after its store has skipped some numbers; the rest is copied as it is.

    A snapshot without a store gets an empty one, because the lost cluster may have begun to use it after the backup.

    Raises:
        ValueError: a section is malformed, or the store has too few numbers left.
    """
    reader = Reader(saved())
    header, _ = take_header(reader)
    store = new_store()
    others = {}
    for name, chunks in sections.decode(reader):
        if name == SECTION:
            store.restore(chunks)
        else:
            others[name] = list(chunks)
    store.skip_numbers(count, floor)

    def content() -> Iterator[bytes]:
        if header:
            yield header
        yield from sections.encode({**others, SECTION: store.snapshot()})
        reader = Reader(saved())
        take_header(reader)
        for _ in sections.decode(reader):
            pass
        yield from reader.rest()

    return content
