"""Builds the parts that guard a typed machine across restarts and deploys, and decides what several of them bear on.

The parts are in `safety/` and `releases/`, whose docstrings explain them.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from functools import partial
from typing import TYPE_CHECKING, Any, cast

from quorate.actors.accepted_changes import SCHEMA
from quorate.actors.log import logger
from quorate.actors.machine import with_sessions
from quorate.raft.driver.ports import MachineWrapper
from quorate.raft.errors import ReadFailed
from quorate.raft.features import RELEASE_LEVEL, SCHEMA_LEVEL
from quorate.raft.machines.session_commands import set_schema
from quorate.raft.members.releases import SWITCH_PENDING

from .releases.evidence import Evidence
from .releases.healing import Healing
from .releases.rollout import Rollout
from .safety import notebook
from .safety.audit import Audit
from .safety.foresight import Foresight
from .safety.migration import Migration
from .safety.notebook import Notebook
from .safety.recorder import Recorder
from .safety.replay_check import ReplayCheck
from .safety.trial_snapshots import TrialSnapshots
from .safety.unsaveable import Unsaveable

if TYPE_CHECKING:
    from quorate.actors.ports import Notes, Wall
    from quorate.raft.driver.certain_reads import CertainReads
    from quorate.raft.driver.sliced_work import SlicedWork
    from quorate.raft.driver.snapshot_schedule import SnapshotScheduler
    from quorate.raft.entries import Entry
    from quorate.raft.machines.sessions import SessionMachine, SnapshotSessionMachine
    from quorate.raft.members.state_transfer import StateFetch
    from quorate.raft.node import Node
    from quorate.raft.snapshot import Snapshot

_FIRST_SWITCH = "the first one waits until the replicas that are up have the same class; finish the deploy"


class CheckedMachine(MachineWrapper):
    """Wraps a typed machine's sessions, and checks their replay against the notes. Offline tools need no more.

    Args:
        machine: `sessions`, or a wrapper of it.
        notes: the storage for the notes; None to run without them.
        accepted: the losses that the user has accepted, from `actors.accepted_changes`.
        label: the user's name for this release, or ""; None in a tool, which does not know it.

    Raises:
        SchemaDiffers: the class does not fit the schema in the notes.
    """

    is_member = False

    def __init__(
        self,
        node: Node,
        machine: Any,
        sessions: SessionMachine,
        notes: Notes | None,
        accepted: Collection[str] = (),
        label: str | None = None,
    ) -> None:
        super().__init__(machine)
        assert sessions.typed is not None
        self.sessions = sessions
        self.typed = typed = sessions.typed
        typed.name_release(label)
        self._node = node
        self._machine = machine
        self._release = typed.release
        self._release.digest_policy = self
        typed.checksums.is_judged = self.is_member  # offline, a member that has diverged can be read too
        typed.checksums.outcomes = []
        if SCHEMA in accepted and len(node.configuration.members) == 1:
            typed.schema.accepts_any = True

        self.notebook = Notebook(notes)
        self.unsaveable = Unsaveable(node, self.notebook)
        self.evidence = Evidence(typed.release, self.notebook.found)
        self.foresight = Foresight(node, sessions, self.notebook.get(notebook.SCHEMA))
        self.replay = ReplayCheck(
            node,
            machine,
            typed,
            self.notebook,
            self.evidence,
            self.foresight,
            self.unsaveable,
            accepted,
            self.is_member,
        )

    def apply(self, entry: Entry) -> Any:
        """Apply an entry; see `ReplayCheck.apply`."""
        return self.replay.apply(entry) if self.replay.is_replaying else self._machine.apply(entry)

    def restore(self, chunks: Iterable[bytes]) -> None:
        """Restore the state from a snapshot."""
        self.replay.restore(chunks)

    def wants_digest(self, index: int) -> bool:
        """Whether to compute the digest for a `Mark`. The log's seals then check a replay by other code."""
        return not self._release.trust.is_certain


class Guards(CheckedMachine):
    """The top layer of a member's typed machine. Its actor completes it with `join`, before the node runs.

    Args:
        make_spare: returns another `sessions` in its initial state; by default, around a copy of the typed machine.
        wall: the source of a `raft.members.wall_clock.WallClock`.
        label: the user's name for this member's release, if any.

    Attributes:
        oversize: why the class's schema does not fit into an entry, or "".
    """

    is_member = True

    def __init__(
        self,
        node: Node,
        machine: Any,
        sessions: SessionMachine,
        notes: Notes | None,
        accepted: Collection[str] = (),
        make_spare: Callable[[], SessionMachine] | None = None,
        wall: Wall | None = None,
        label: str | None = None,
    ) -> None:
        super().__init__(node, machine, sessions, notes, accepted, label or "")
        typed = self.typed
        checksums = typed.checksums
        self._make_blank = self._make_initial = make_spare or (lambda: with_sessions(typed.blank(), sessions.limits))
        if make_spare is None and node.snapshots.newest is None:
            initial = typed.initial_copy().__quorate__
            self._make_initial = lambda: with_sessions(initial.initial_copy(), sessions.limits)
        self.wall = wall
        self.oversize = self._check_size()
        self.recorder = checksums.recorder = Recorder(node, self.typed, self.notebook, self.evidence, self.replay)
        self.healing = Healing(node, cast("SnapshotSessionMachine", sessions), notes, self.replay)
        checksums.healer = self.healing

    def join(
        self,
        work: SlicedWork,
        scheduler: SnapshotScheduler,
        fetch: StateFetch,
        reads: CertainReads,
        diverged: Callable[[], Collection[str]],
        read_snapshot: Callable[[Snapshot], Iterable[bytes]],
    ) -> None:
        """Build the parts that work with those of the actor, which runs them as its duties."""
        node = self._node
        sessions = self.sessions
        self.work = work
        self.migration = Migration(node, sessions, partial(self.foresight.spare, self._make_blank), work)
        self.rollout = Rollout(node, self, scheduler, fetch, reads, diverged)
        self.trials = TrialSnapshots(
            node, sessions, scheduler, work, self.replay, self.rollout, self.unsaveable, self.oversize
        )
        make_spare = partial(self.foresight.spare, self._make_initial)
        self.audit = Audit(node, sessions, make_spare, read_snapshot, work.slicer)

    def _check_size(self) -> str:
        config = self._node.config
        size = len(set_schema(self.typed.schema.adoption([]))) + 8  # its generation may take up to 8 more bytes
        size = max(size, len(self.typed.switch_command()))
        if size <= config.max_entry_bytes:
            return ""
        problem = (
            f"the schema of {self.typed.name} needs {size:,} bytes, but max_entry_bytes is "
            f"{config.max_entry_bytes:,}; raise it on every member"
        )
        logger.error("{}. Until then, the schema cannot change and the feature level cannot rise", problem)
        return problem

    # The end of the replay, as a duty

    def deadline(self, now: int) -> None:
        """End the replay, if it has passed all notes."""
        if self.replay.is_replaying and self.replay.is_verified() and not self.work.is_busy:
            self.work.begin(self._end_replay)

    def settle(self, now: int) -> None:
        """Nothing is ever due."""

    def _end_replay(self) -> None:
        self.replay.check_end()
        self.migration.check()
        self.sessions.state.wants_snapshot |= self.replay.end()
        self.trials.begin()

    def forget(self) -> None:
        """Drop the notes, because the member has diverged, and stops."""
        self.notebook.abandon()

    # Snapshots

    def restore(self, chunks: Iterable[bytes]) -> None:
        """Restore the state from a snapshot."""
        self.trials.abandon()
        super().restore(chunks)

    def snapshot(self) -> Iterable[bytes]:
        """Return a snapshot; raise `ReadFailed` if it would be incomplete, because the class lacks a part in force."""
        if not self._may_write_state():
            raise ReadFailed(
                "this member's release lacks a part of the schema that is still in force, so its snapshot would be "
                "incomplete until the deploy has finished"
            )
        chunks: Iterable[bytes] = self._machine.snapshot()
        return chunks

    def allows_snapshot(self, is_extra: bool) -> bool:
        """Whether it is safe to take a snapshot now.

        A snapshot replaces the log, and so makes this class's replay permanent. It must wait while the class may yet be
        refused, and while the state is provisional.
        """
        replay = self.replay
        if self.sessions.may_start_over(self.foresight.level_at(self._node.log.applied_index)):
            return False
        if not self._release.trust.is_certain:
            return False
        if replay.is_replaying and self.foresight.is_misled:
            return False
        return replay.is_verified() and self._may_write_state() and not (is_extra and replay.has_skipped)

    def _may_write_state(self) -> bool:
        """Whether this replica's snapshots are good enough to keep.

        A class that lacks a field carries its data along, but loses the references that the data shared with other
        fields. So it writes a snapshot only if a switch needs one, and no holder can provide it.
        """
        return not self.typed.schema.is_lacking or self.rollout.is_last_resort

    def wants_digest(self, index: int) -> bool:
        """See `Rollout.wants_digest`."""
        return self.rollout.wants_digest(index)

    # What the member tells others

    def is_verified(self) -> bool:
        """See `ReplayCheck.is_verified`."""
        return self.replay.is_verified()

    def may_report_class(self) -> bool:
        """Whether this member may offer its class to the leader, as the next schema or the next code in force.

        The class must have passed the replay and its trial of `migrate`. It must not have skipped a call either,
        because a first schema would make the loss of that call permanent.
        """
        if self.sessions.is_store_only:
            return False
        return self.replay.is_verified() and not self.replay.has_skipped and not self.migration.is_unchecked

    def may_report_schema(self) -> bool:
        """Like `may_report_class`, for the schema. That of a stand-in counts only if its code is in force."""
        is_in_force = bool(self._release.code) and not self._release.is_foreign
        return (is_in_force or not self._node.is_stand_in) and self.may_report_class()

    @property
    def awaits_first_switch(self) -> bool:
        """Whether this leader must hold its callers' commands, since the log does not yet say whose code runs them."""
        if self._release.code or self._node.leading is None or self._node.configuration.feature_level < RELEASE_LEVEL:
            return False
        return not (self.sessions.is_store_only or self.sessions.is_postponed or self.trials.level_problem)

    @property
    def is_replacing(self) -> bool:
        """Whether a member that was ready is fetching another's state."""
        return self._release.was_ready and self.rollout.is_replacing

    @property
    def refusal(self) -> str:
        """Why this member's release cannot get the state, or ""; see `Rollout.refusal`."""
        return self.replay.why_no_transfer() or self.rollout.refusal

    @property
    def obstacle(self) -> str:
        """What keeps this member from catching up: a refusal, or else a pending switch; or ""."""
        return self.refusal or self.pending_switch

    @property
    def pending_switch(self) -> str:
        """What to tell the callers that a switch keeps waiting, or "" if there is no such switch."""
        schema = self.typed.schema
        is_mixed = schema.schema is None and schema.generation > 0  # the log has only `AMEND` entries
        if is_mixed and self.awaits_first_switch:
            return f"{SWITCH_PENDING}: {_FIRST_SWITCH}"
        return self.rollout.pending_switch

    def release_status(self) -> dict[str, Any] | None:
        """Return what `NodeView.release` shows."""
        return self.rollout.status() | {"heals": self.healing.count} if self._release.code else None

    def why_not_ready(self) -> str:
        """Return why the machine keeps this member from being ready, or ""."""
        if where := self.typed.checksums.dispute:
            return f"it has diverged from the leader in {where}; see Diverged replicas in docs/runbook.md"
        why = self.refusal or ("" if self._release.was_ready else self._why_not_started())
        self._release.was_ready |= not why
        return why

    def _why_not_started(self) -> str:
        node = self._node
        schema = self.typed.schema
        is_alone = node.configuration.members == (node.id,)
        level = node.features.offered if is_alone else node.configuration.feature_level
        if not self.replay.is_verified() or (is_alone and (self.replay.is_replaying or self.trials.is_running)):
            return "it is replaying its log"
        if self.migration.is_unchecked:
            return "it is trying migrate on a copy of its state"
        if level >= SCHEMA_LEVEL and not schema.is_known and not self.sessions.is_postponed:
            return self.oversize or "it waits for the members to compare their classes"
        if schema.schema is not None and (why := self.rollout.why_not_started()):
            return self.oversize or why
        return ""
