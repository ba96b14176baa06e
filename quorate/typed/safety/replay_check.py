"""Guards a typed machine across restarts and deploys (contract T5).

A restarted member rebuilds its state by replaying its log. If the code, or something that it reads, has changed, the
replay may silently give another state than the one that callers saw. So a member keeps *notes* in its data directory: a
checksum of each result, its state digests, its schema and a fingerprint of its code. After a restart it checks the
replay against them. The notes are never synced: after a power failure some may be missing, and the entries that they
covered are then replayed unchecked.

What happens if the replay contradicts the notes depends on the member's code:

- The code in force is refused. An unchanged fingerprint is no excuse, because it misses data files, libraries and much
  else. The one exception is a command that merely returns the time or a random value; see `second_replay.py`.
- Other code is expected to differ. The replica gives its state up, and fetches one from its peers, if it has any; see
  `typed/releases/`.
"""

from __future__ import annotations

import binascii
import struct
from collections.abc import Callable, Collection, Iterable, Iterator
from functools import cached_property, partial
from typing import TYPE_CHECKING, Any, cast

from quorate.actors.accepted_changes import RESULTS, SCHEMA, SKIPPED
from quorate.actors.errors import ReplayDiffers
from quorate.actors.log import logger
from quorate.actors.machine import with_sessions
from quorate.raft.driver.ports import MachineWrapper
from quorate.raft.entries import COMMAND
from quorate.raft.errors import ReadFailed
from quorate.raft.features import RELEASE_LEVEL, SCHEMA_LEVEL
from quorate.raft.machines.session_commands import set_schema
from quorate.raft.members.machine_versions import other_replicas
from quorate.raft.members.releases import MAX_LABEL_BYTES

from ..releases.entries import Switch, backwards
from ..releases.evidence import MAX_KEPT, Evidence, Outcome
from ..releases.healing import Healing
from ..releases.rollout import Rollout
from .audit import Audit
from .migration import Migration
from .second_replay import SecondReplay
from .unsaveable import Unsaveable

if TYPE_CHECKING:
    from quorate.actors.ports import Notes, Wall
    from quorate.raft.driver.sliced_work import SlicedWork
    from quorate.raft.driver.snapshot_schedule import SnapshotScheduler
    from quorate.raft.entries import Entry
    from quorate.raft.machines.sessions import SessionMachine, SnapshotSessionMachine
    from quorate.raft.node import Node
    from quorate.raft.snapshot import Snapshot

FLUSH_MS = 50  # until a result that no caller waits for is written
TRIAL_MS = 2000  # from a write until the next trial snapshot, which only checks that the state can be saved
TRIAL_BYTES = 1 << 16  # the pause grows by `TRIAL_MS` for this much state, which keeps the cost near 0.1 % of a core

_CODE, _DIGEST, _RESULTS, _SCHEMA = b"c", b"d", b"o", b"s"
_OUTVOTED = b"x"  # see `Checksums.is_outvoted`
_UNSAVEABLE = b"u"
_FRAME = struct.Struct("<II")  # size and CRC-32
_RESULT = struct.Struct("<QQQ")  # index, term, checksum
_ENTRY = struct.Struct("<QQ")  # index, term


class ReplayCheck(MachineWrapper):
    """Keeps the notes, and checks a replay against them.

    It wraps a typed machine's `SessionMachine`, and is also a duty; see `raft.driver.log_timer`.

    Args:
        machine: `sessions`, or a wrapper of it.
        wall: the source of a `raft.members.wall_clock.WallClock`.
        notes: the storage for the notes; None to run without them.
        accepted: the losses that the user has accepted, from `actors.accepted_changes`.
        make_spare: returns another `sessions` in its initial state; by default, around a copy of the typed machine.

    Raises:
        SchemaDiffers: the class does not fit the schema in the notes.

    Attributes:
        label: the user's name for this member's release, if any. It is set before the node runs.
        work: runs jobs in slices. The actor owns it, and sets this attribute. Offline tools run no duties, and lack it.
        is_replaying: whether entries are still checked against the notes. Such a check may read the whole state.
    """

    label: str | None = None
    work: SlicedWork

    def __init__(
        self,
        node: Node,
        machine: Any,
        sessions: SessionMachine,
        wall: Wall | None,
        notes: Notes | None,
        accepted: Collection[str] = (),
        make_spare: Callable[[], SessionMachine] | None = None,
    ) -> None:
        super().__init__(machine)
        self.sessions, self.wall = sessions, wall
        if hasattr(machine, "snapshot"):
            self._snapshot, self.snapshot = machine.snapshot, self._whole_snapshot
            self._restore = machine.restore
            self.restore = self._recorded_restore
        self._node, self._apply, self._notes, self._accepted = node, machine.apply, notes, accepted
        assert sessions.typed is not None
        typed = sessions.typed
        self.typed = typed
        self._checksums = typed.checksums
        self._stored_index = node.log.last_index
        self._latest: dict[bytes, bytes] = {}  # the last note of each kind but results
        self._frames: list[tuple[int, bytes]] = []  # the results in the file, with the last index of each frame
        self._unwritten: list[int] = []  # see `Checksums.outcomes`
        self._checksums.outcomes = self._unwritten
        self._withheld: list[int] = []  # the same, from a replay that may yet be refused
        self._expected: dict[int, tuple[int, int]] = {}
        self._covered = 0  # the snapshot up to which the notes were trimmed
        self._generation = -1
        self._contradicted: set[str] = set()  # what the replay has changed, without being refused
        self._saw_skipped = False
        self._trial: Iterator[bytes] | None = None
        self._trial_ms: int | None = None
        self._flush_ms: int | None = None
        self._trial_bytes = self._tried_index = 0
        self._is_saveable = None if self._stored_index else True  # None until the first trial
        self._read()
        self.unsaveable = Unsaveable(node, self._latest.get(_UNSAVEABLE, b""), partial(self._note, _UNSAVEABLE))
        self._release = typed.release
        self._checksums.is_outvoted = _OUTVOTED in self._latest
        self.evidence = Evidence(typed.release)
        self.evidence.add_recorded((index, *self._expected[index]) for index in sorted(self._expected)[-MAX_KEPT:])
        self.rollout: Rollout | None = None
        self.healing = Healing(node, cast("SnapshotSessionMachine", sessions), notes, self._forget_outcomes)
        # After a power failure the notes may go further than the log, and the leader sends those entries again.
        lost = ((term, index) for index, term in self._noted() if index > self._stored_index and term <= node.term)
        self._last_lost = max(lost, default=None)
        self._last_noted = max((index for index, _ in self._noted()), default=0)
        if SCHEMA in accepted and len(node.configuration.members) == 1:
            typed.schema.accepts_any = True
        self._stored_schemas = self._foresee_schemas()
        self._expects_switch = typed.schema.expects_switch  # as at the start, where a spare replica begins too
        make_blank = make_spare or (lambda: with_sessions(typed.blank(), sessions.limits))
        self.migration = Migration(node, sessions, partial(self._spare, make_blank))
        self._second: SecondReplay | None = None
        newest = node.snapshots.newest
        self._make_initial = make_blank
        if make_spare is None and newest is None:
            initial = typed.initial_copy().__quorate__
            self._make_initial = lambda: with_sessions(initial.initial_copy(), sessions.limits)
        if max(self._expected, default=0) > (0 if newest is None else newest.index):
            self._second = SecondReplay(partial(self._spare, self._make_initial))
        self.is_replaying = True
        self.oversize = self._check_size()
        self.sessions.on_digest = self._note_digest
        self._hold_level()

    def begin_rollouts(self, scheduler: SnapshotScheduler, *parts: Any) -> Rollout:
        """Create the `Rollout` through which this member takes part in switches of code.

        `parts` are the remaining arguments of `Rollout`. Offline tools do not call this.
        """
        self._scheduler = scheduler
        self.rollout = Rollout(self._node, self, scheduler, *parts)
        self._checksums.heal = self.healing.begin
        return self.rollout

    def new_audit(self, read_snapshot: Callable[[Snapshot], Iterable[bytes]]) -> Audit:
        """Create the duty that checks this member's state against its log. Offline tools do not call this."""
        make_spare = partial(self._spare, self._make_initial)
        return Audit(self._node, self.sessions, make_spare, read_snapshot, self.work.slicer)

    def _foresee_schemas(self) -> list[Entry]:
        """Check the class against the noted schema, prepare it for those in the stored log, and return these."""
        typed = self.typed
        log = self._node.log
        stored = map(log.entry, range(log.base_index + 1, log.last_index + 1))
        changes = [each for each in stored if each.data[:1] == set_schema(b"") and each.kind == COMMAND]
        changes = [each for each in changes if self._level_at(each.index) >= SCHEMA_LEVEL]
        # A power failure may have left only a note from before the first switch, when fewer edits were allowed.
        if self._node.configuration.feature_level >= RELEASE_LEVEL:
            typed.schema.expects_switch |= any(isinstance(each, Switch) for _, each in backwards(log))
        if _SCHEMA in self._latest:
            typed.check_schema(self._latest[_SCHEMA])
        if changes and not log.base_index:  # the entries before the first schema follow the rules of its level
            typed.schema.expects_switch |= self._level_at(changes[0].index) >= RELEASE_LEVEL
        typed.foresee(_payloads(changes))
        return changes

    def _is_misled(self) -> bool:
        """Whether the replica may be acting on a schema that will never be in force.

        At its start it assumes the first schema in its stored log. That entry may have been uncommitted, and a leader
        may have truncated it since.
        """
        if not (self.is_replaying and self._stored_schemas) or self.typed.schema.schema is not None:
            return False
        last = self._stored_schemas[-1]
        return self._node.log.term_at(last.index) != last.term

    def _follow_truncation(self) -> None:
        if self._is_misled():
            log = self._node.log
            self._stored_schemas = [each for each in self._stored_schemas if log.term_at(each.index) == each.term]
            self.typed.foresee(_payloads(self._stored_schemas))

    def _level_at(self, index: int) -> int:
        return self._node.log.configurations.at(index).feature_level

    def _spare(self, make: Callable[[], Any]) -> Any:
        """Return a replica that reads the log as this member's does."""
        spare = make()
        spare.skipped = self.sessions.skipped
        spare.follow_levels(self._level_at)
        spare.typed.schema.expects_switch = self._expects_switch
        spare.typed.foresee(_payloads(self._stored_schemas))
        return spare

    def _check_size(self) -> str:
        """Log and return why the class's schema does not fit into an entry, or return ""."""
        config = self._node.config
        size = len(set_schema(self.typed.schema.adoption([]))) + 8  # its generation may take up to 8 more bytes
        size = max(size, len(self.typed.switch_command("")) + 2 + MAX_LABEL_BYTES)
        if size <= config.max_entry_bytes:
            return ""
        problem = (
            f"the schema of {self.typed.name} needs {size:,} bytes, but max_entry_bytes is "
            f"{config.max_entry_bytes:,}; raise it on every member"
        )
        logger.error("{}. Until then, the schema cannot change and the feature level cannot rise", problem)
        return problem

    # Applying entries

    def _recorded_restore(self, chunks: Iterable[bytes]) -> None:
        self._trial = None  # it may have been abandoned in its first step
        self._unwritten.clear()  # they may be provisional, and the snapshot covers them
        self._restore(chunks if self._second is None else self._second.record_snapshot(chunks))

    def apply(self, entry: Entry) -> Any:
        """Apply an entry during the replay, and check its result. Later entries bypass this method.

        Raises:
            ReplayDiffers: the result or the state contradicts the notes, and the user has not accepted that.
        """
        self._follow_truncation()
        count = len(self._unwritten)
        reply = self._apply(entry)
        outcomes = self._unwritten[count:]  # several, if `first_machine` starts over
        del self._unwritten[count:]  # a refused outcome must not be noted
        if self._second is not None:
            self._second.record(entry)
        if self._check(entry, (self._checksums.command, outcomes[-1]) if outcomes else None):
            self._withheld += outcomes
        if entry.index >= self._last_noted:
            self._compare_replays(entry.index)
            if entry.index >= self._stored_index:
                self._release_results()
        return reply

    def _release_results(self) -> None:
        """Queue the results that the replay has held back, so that they are written to the notes.

        They are held back until the class has passed the replay. The notes of a refused class would contradict the
        previous release, and keep that from starting too.
        """
        self._unwritten += self._withheld
        self._withheld.clear()

    def _check(self, entry: Entry, latest: tuple[str, int] | None) -> bool:
        """Check an entry that this member may have applied before; return whether its result must be noted."""
        digest = self._latest.get(_DIGEST, b"")
        if digest.startswith(_ENTRY.pack(entry.index, entry.term)):
            self._contradict(entry.index, self.typed.state_difference(digest[_ENTRY.size :]))
        skipped = self.typed.take_skipped()
        term, checksum = self._expected.pop(entry.index, (0, 0))
        if latest is not None and not self._release.is_certain:
            if term == entry.term and checksum != latest[1]:
                self._contradict(entry.index, self._what_differs(entry.index, latest[0]))
            self.evidence.add_replayed([(entry.index, entry.term, latest[1])])
            return False
        if latest is not None and term == entry.term:
            if checksum == latest[1]:
                return False
            if self._is_unrepeatable(latest[0], checksum, latest[1]):
                self._warn_of_unrepeatable(latest[0])
                return False
            self._contradict(entry.index, self._what_differs(entry.index, skipped or latest[0]))
        if skipped and entry.index <= self._stored_index and not (self._has_skipped or SKIPPED in self._accepted):
            self._saw_skipped = True
            logger.error(
                "{} has skipped entry {}, a call of {} that its class cannot run; if that call once worked, its effect "
                "is lost: start the release that wrote the log. Until you do, or set accept-changes to skipped, this "
                "member keeps the cluster's feature level from rising",
                self.typed.name,
                entry.index,
                skipped,
            )
        return self._release.is_certain

    def _what_differs(self, index: int, command: str) -> str:
        """Describe a result that contradicts its note. The replica may know which part its class lacks for the call."""
        known_index, what = self._release.contradiction or (0, "")
        if known_index == index:
            return what
        if not command:
            return "the result of a call that the class rejects"
        lacked = self.typed.schema.lacked_by(command)
        return f"the result of {command} (the class lacks {lacked})" if lacked else f"the result of {command}"

    @property
    def _has_skipped(self) -> bool:
        """Whether the replay has skipped a call, and that still matters.

        It stops mattering once a schema is in force, because all members have then accepted the entries before it.
        """
        return self._saw_skipped and self.typed.schema.schema is None

    @property
    def accepts_results(self) -> bool:
        """Whether the user has allowed a replay to contradict the notes."""
        return RESULTS in self._accepted or self.typed.schema.accepts_any

    @property
    def _has_code_changed(self) -> bool:
        if self._release.code:
            return not self._release.is_certain
        return self._latest.get(_CODE) != self._fingerprint

    @cached_property
    def _fingerprint(self) -> bytes:
        return self.typed.noted_fingerprint

    def _is_unrepeatable(self, command: str, noted: int, replayed: int) -> bool:
        """Whether the last command's result differs from its note only because it holds the time or a random value.

        To find out, this runs the command once more, on a spare replica; see `second_replay.py`.
        """
        if self._second is None or self.accepts_results:
            return False
        if self._has_code_changed:
            return False  # the time in a result could hide what the edit has changed
        # A call that succeeds in one run, and not in another, has changed more than its result.
        if self.typed.is_verdict(command, noted) or self.typed.is_verdict(command, replayed):
            return False
        second = self._second.last_outcome()
        if second.checksum is None or self.typed.is_verdict(command, second.checksum):
            return False
        # Two runs may agree by chance, as on today's date, so also accept a command that reads the clock or randomness.
        return second.checksum != replayed or second.reads_clock_or_randomness

    def _warn_of_unrepeatable(self, command: str) -> None:
        if command not in self._contradicted:
            self._contradicted.add(command)
            logger.bind(nondeterministic=command).warning(
                "the replay changes the result of {} in {}, because that command is not deterministic, so its effect "
                "cannot be checked; use self.now(), self.uuid() or self.random(), or take the value as an argument",
                command,
                self.typed.name,
            )

    def _compare_replays(self, index: int) -> None:
        """End the second replay, and compare its state with the first one's.

        If they differ, a command has not only returned the time or a random value, but also stored it. The replayed
        state is then not the one that callers saw, which counts as a contradiction.
        """
        second = self._second
        self._second = None
        if second is not None and second.has_run:
            table = second.fields_table()
            second.discard()
            self._contradict(index, self.typed.state_difference(table))

    def _contradict(self, index: int, what: str) -> None:
        if not what:
            return
        is_provisional = not self._release.is_certain or self._precedes_other_code()
        if is_provisional and self.rollout is not None and other_replicas(self._node):
            is_first = not self._release.is_contradicted
            self._release.contradict(index, what)
            if is_first and (why := self._why_no_transfer()):
                logger.error("{}", why)
            return
        if not self.accepts_results:
            cause = self._release.contradiction or (index, what)
            raise self._replay_differs(*cause)
        if what not in self._contradicted:
            self._contradicted.add(what)
            logger.error("replaying entry {} changes {} in {}; accept-changes allows it", index, what, self.typed.name)

    def _replay_differs(self, index: int, what: str) -> ReplayDiffers:
        unsaveable = self.unsaveable.problem
        return ReplayDiffers(
            self.typed.name, index, what, has_code_changed=self._has_code_changed, unsaveable=unsaveable
        )

    def _why_no_transfer(self) -> str:
        """Return the refusal of a new release that waits for a state which no replica can save, or ""."""
        release = self._release
        if release.contradiction is None or release.was_ready or not self.unsaveable.problem:
            return ""
        return str(self._replay_differs(*release.contradiction))

    def _precedes_other_code(self) -> bool:
        """Whether the replay has yet to reach the first switch, which names other code than this class."""
        if self._release.code or self.accepts_results:
            return False
        codes = [each.code for _, each in backwards(self._node.log) if isinstance(each, Switch)]
        return bool(codes) and codes[-1] != self._release.own_code

    def is_verified(self) -> bool:
        """Whether the class has replayed the stored log, and so has passed every note and every schema in it."""
        log = self._node.log
        self._stored_index = min(self._stored_index, log.last_index)  # entries after a truncation are not a replay
        if self._last_lost and (log.term_at(log.applied_index) or 0, log.applied_index) < self._last_lost:
            return False
        return log.applied_index >= self._stored_index and self._node.snapshots.restoring is None

    def may_report_class(self) -> bool:
        """Whether this member may offer its class to the leader, as the next schema or the next code in force.

        The class must have passed the replay and its trial of `migrate`. It must not have skipped a call either,
        because a first schema would make the loss of that call permanent.
        """
        if self.sessions.is_store_only:
            return False
        return self.is_verified() and not self._has_skipped and not self.migration.is_unchecked

    def allows_snapshot(self, is_extra: bool) -> bool:
        """Whether it is safe to take a snapshot now.

        A snapshot replaces the log, and so makes this class's replay permanent. It must wait while the class may yet be
        refused, and while the state is provisional.
        """
        if self.sessions.may_start_over(self._level_at(self._node.log.applied_index)):
            return False
        if not self._release.is_certain:
            return False
        if self._is_misled():
            return False
        return self.is_verified() and self._may_write_state() and not (is_extra and self._has_skipped)

    def _may_write_state(self) -> bool:
        """Whether this replica's snapshots are good enough to keep.

        A class that lacks a field carries its data along, but loses the references that the data shared with other
        fields. So it writes a snapshot only if a switch needs one, and no holder can provide it.
        """
        return not self.typed.schema.is_lacking or (self.rollout is not None and self.rollout.is_last_resort)

    def _whole_snapshot(self) -> Iterable[bytes]:
        """Return a snapshot; raise `ReadFailed` if it would be incomplete, because the class lacks a part in force."""
        if not self._may_write_state():
            raise ReadFailed(
                "this member's release lacks a part of the schema that is still in force, so its snapshot would be "
                "incomplete until the deploy has finished"
            )
        chunks: Iterable[bytes] = self._snapshot()
        return chunks

    @property
    def is_replacing(self) -> bool:
        """Whether a member that was ready is fetching another's state."""
        return self._release.was_ready and self.rollout is not None and self.rollout.is_replacing

    @property
    def refusal(self) -> str:
        """Why this member's release cannot get the state, or ""; see `Rollout.refusal`."""
        return "" if self.rollout is None else self._why_no_transfer() or self.rollout.refusal

    def release_status(self) -> dict[str, Any] | None:
        """Return what `NodeView.release` shows."""
        if self.rollout is None or not self._release.code:
            return None
        return self.rollout.status() | {"heals": self.healing.count}

    def why_not_ready(self) -> str:
        """Return why the machine keeps this member from being ready, or ""."""
        node, schema = self._node, self.typed.schema
        if where := next(filter(None, self._checksums.disputes.values()), ""):
            return f"it has diverged from the leader in {where}; see Diverged replicas in docs/runbook.md"
        if self.refusal:
            return self.refusal
        if not self._release.was_ready:
            is_alone = node.configuration.members == (node.id,)
            level = node.features.offered if is_alone else node.configuration.feature_level
            if not self.is_verified() or (is_alone and self.is_replaying) or (is_alone and self._trial is not None):
                return "it is replaying its log"
            if self.migration.is_unchecked:
                return "it is trying migrate on a copy of its state"
            if level >= SCHEMA_LEVEL and not schema.is_known and not self.sessions.is_postponed:
                return self.oversize or "it waits for the members to compare their classes"
            if self.rollout is not None and schema.schema is not None and (why := self.rollout.why_not_started()):
                return self.oversize or why
            self._release.was_ready = True
        return ""

    # The notes

    def _read(self) -> None:
        data, at = b"" if self._notes is None else self._notes.read(), 0
        while at + _FRAME.size < len(data):
            size, checksum = _FRAME.unpack_from(data, at)
            note = data[at + _FRAME.size : at + _FRAME.size + size]
            if not note or binascii.crc32(note) != checksum:
                break
            at += _FRAME.size + size
            if note[:1] != _RESULTS:
                self._latest[note[:1]] = note[1:]
                continue
            results = {index: (term, value) for index, term, value in _RESULT.iter_unpack(note[1:])}
            self._frames.append((max(results), _framed(note)))
            self._expected |= results
        if self._notes is not None and at < len(data):
            self._notes.replace(data[:at])

    def _noted(self) -> Iterator[tuple[int, int]]:
        """Yield the index and term of each entry that has a result or a digest to check."""
        for index, (term, _) in self._expected.items():
            yield index, term
        if _DIGEST in self._latest:
            yield _ENTRY.unpack_from(self._latest[_DIGEST])

    def flush(self) -> None:
        """Write the results so far. The leader does this before it answers their callers."""
        self._flush_ms = None
        if self.typed.schema.generation != self._generation and self.is_verified():
            self._generation = self.typed.schema.generation
            self._note(_CODE, self._fingerprint)
            self._note(_SCHEMA, self.typed.saved_schema())
        unwritten = self._unwritten
        if not self._release.is_certain:
            self._compare_provisional()
        if not unwritten:
            return
        results = struct.pack(f"<{len(unwritten)}Q", *unwritten)
        if self._notes is not None and not self._has_skipped:  # a note would vouch for the skipped entry
            frame = _framed(_RESULTS + results)
            self._frames.append((unwritten[-3], frame))
            self._notes.append(frame)
        if self.rollout is not None and self.rollout.is_mixed:
            self.rollout.share(results)
        unwritten.clear()

    def _compare_provisional(self) -> None:
        """Move the provisional results from the notes' queue to the `Evidence`. Only certain results may be noted."""
        flat = self._unwritten
        outcomes: list[Outcome] = list(zip(flat[::3], flat[1::3], flat[2::3], strict=True))
        base_index = self._release.base_index
        flat[:] = [number for each in outcomes if each[0] <= base_index for number in each]
        self.evidence.add_replayed(each for each in outcomes if each[0] > base_index)

    def add_notes(self, results: bytes) -> None:
        """Note the results that the leader has sent, and compare them with this replica's."""
        if not results or len(results) % _RESULT.size:
            raise ValueError("expected one or more (index, term, checksum) records")
        outcomes = list(_RESULT.iter_unpack(results))
        self.evidence.add_recorded(outcomes)
        if self._notes is not None:
            frame = _framed(_RESULTS + results)
            self._frames.append((outcomes[-1][0], frame))
            self._notes.append(frame)

    def _note_digest(self, index: int, table: bytes) -> None:
        term = self._node.log.term_at(index)
        if term is not None and self.is_verified() and not self._has_skipped:
            self._note(_DIGEST, _ENTRY.pack(index, term) + table)

    def _note(self, kind: bytes, content: bytes) -> None:
        if self._notes is not None and self._latest.get(kind) != content:
            self._latest[kind] = content
            self._notes.append(_framed(kind + content))

    def forget(self) -> None:
        """Drop the notes of a member that has diverged, so that they do not contradict the right class."""
        if self._notes is not None:
            # Keep `is_outvoted`: this run stopped rather than heal, and a restart must do the same.
            self._notes.replace(_framed(_OUTVOTED) if self._checksums.is_outvoted else b"")
        self._notes = None

    def _forget_outcomes(self) -> None:
        self._latest.pop(_DIGEST, None)
        self._frames = []
        self._withheld.clear()
        self._trim(self._covered)

    def _trim(self, index: int) -> None:
        self._covered = index
        self._frames = [each for each in self._frames if each[0] > index]
        if self._notes is not None:
            latest = [_framed(kind + content) for kind, content in self._latest.items()]
            self._notes.replace(b"".join(latest + [frame for _, frame in self._frames]))

    # As a duty

    def deadline(self, now: int) -> int | None:
        """Return when `settle` is next due, to write the notes or to take a trial snapshot.

        A trial snapshot is discarded. It shows early whether a real one would fail.
        """
        node = self._node
        if self.is_replaying and self.is_verified() and not self.work.is_busy:
            self.work.begin(self._end_replay)
        if self._flush_ms is None and self._unwritten:
            self._flush_ms = now + FLUSH_MS
        if self.is_replaying:
            return self._flush_ms
        if self._scheduler.failure is not None:
            self.unsaveable.record(self._scheduler.failure)
        newest = node.snapshots.newest
        if newest is not None and newest.index > self._covered:
            self._trim(newest.index)
        if self.typed.schema.generation != self._generation:
            self.flush()
        if self._trial_ms is None and node.log.applied_index != self._tried_index:
            size_bytes = max(self._trial_bytes, self._scheduler.size_bytes)
            self._trial_ms = now + TRIAL_MS * (1 + size_bytes // TRIAL_BYTES)
        if self._trial_ms is None or self.work.is_busy:
            return self._flush_ms
        return min(self._trial_ms, self._flush_ms or self._trial_ms)

    def _end_replay(self) -> None:
        if self._release.contradiction is not None and not self._release.code:  # the first switch was truncated
            raise ReplayDiffers(self.typed.name, *self._release.contradiction)
        self._follow_truncation()
        self.migration.check()
        if self._second is not None:
            self._second.discard()
        self.is_replaying = False
        self._expected = {}
        self._second = None
        self._release_results()
        vars(self)["apply"] = self._apply
        self._trial_ms = self._node.now if self._node.features.is_held else None
        self.sessions.state.wants_snapshot |= bool(self._contradicted)

    def settle(self, now: int) -> None:
        """Write the notes, or encode the next piece of the trial."""
        if self._flush_ms is not None and self._flush_ms <= now:
            self.flush()
        has_checks = self._trial_ms is not None or self.sessions.state.is_running
        if has_checks and self.rollout is not None and self.rollout.is_pressed and not self.work.is_busy:
            self.sessions.state.cancel()
            self._trial = self._trial_ms = None
            self._tried_index = 0
        if self._trial_ms is None or self._trial_ms > now or self.work.is_busy:
            return
        if self._trial is not None:
            self._advance_trial()
            return
        self._tried_index, self._trial_ms = self._node.log.applied_index, None
        if self._node.snapshots.restoring is None and self._release.is_certain:
            self._trial, self._trial_bytes, self._trial_ms = self.typed.trial(), 0, now
            self.work.begin(self._advance_trial)  # the first step captures the state

    def _advance_trial(self) -> None:
        assert self._trial is not None
        try:
            self._trial_bytes += len(next(self._trial))
            return
        except StopIteration:
            self._is_saveable = True
        except Exception as error:
            if self._is_saveable is not False:
                logger.error("the state cannot be saved, so backups fail and the feature level cannot rise: {}", error)
            self._is_saveable = False
            self.unsaveable.record(error)
        self._trial = self._trial_ms = None
        self._hold_level()

    def _hold_level(self) -> None:
        node = self._node
        can_rise = node.configuration.feature_level < node.config.feature_level
        node.features.is_held = can_rise and (bool(self.level_problem) or self._is_saveable is None)

    @property
    def level_problem(self) -> str:
        """What keeps the feature level from rising until the user acts, or ""."""
        if self._has_skipped:
            return f"the replay of {self.typed.name} has skipped a call that its class cannot run"
        if self._is_saveable is False:
            return self.unsaveable.problem or f"the state of {self.typed.name} cannot be saved"
        return self.oversize


def _payloads(entries: Iterable[Entry]) -> list[bytes]:
    return [each.data[1:] for each in entries]


def _framed(note: bytes) -> bytes:
    return _FRAME.pack(len(note), binascii.crc32(note)) + note
