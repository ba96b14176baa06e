"""The actor as servers run it: with every optional feature. Boards build a bare `RaftActor` to save memory."""

from ..changes import REMOVED
from ..errors import NotLeader, OutcomeUnknown, ProposalRefused, ReadFailed, StateDiffers, TransferInProgress
from ..machines.kv_cache import may_touch
from ..machines.session_commands import COMPARE, WHOLE_STATE_KINDS
from ..members.checksum_comparison import ChecksumComparison
from ..members.leader_loss import FastFailover
from ..members.lease_holder import LeaseHolder, MarkingStorage
from ..members.machine_setup import MachineSetup
from ..members.machine_versions import MachineVersions
from ..members.read_leases import LeaseGrantor
from ..members.schema_changes import SchemaChanges
from ..members.state_comparison import StateComparison
from ..members.state_transfer import StateChunkRequest, StateFetch, StateSource
from ..members.timekeeper import AWAITED, STEP_MS, Timekeeper
from ..messages import Append
from ..node import Node
from ..quorum import majority
from .actor import RaftActor
from .backlog import REVIEW_S, Backlog
from .deferred_responses import can_defer
from .machine_reads import RESTORING
from .ports import Slicer
from .requests import STALE, Backup, ProposeAll, ReadAll
from .restoring import Restoration
from .shared_snapshots import SharedSnapshots
from .snapshot_schedule import SnapshotScheduler

TYPE_CHECKING = False
if TYPE_CHECKING:
    from .requests import Propose

NEVER_MS = 1 << 62
MAX_HELD = 10_000  # requests that wait for a switch of code or a slow start; the clients of any more try again
PAUSED = "writes are paused"
HELD = "the cluster has stopped, or has yet to learn from its bucket that it may serve"
_STUCK = "the feature level is too low to serve, and {} keeps it from rising, since {}; see its log"


class SharingActor(RaftActor):
    """An actor whose state machine other threads may read. It applies entries only while it holds `lock`, if any.

    It holds proposals until the log has the minimum feature level (see `features.py`) and the time (`timekeeper.py`).
    It serves nothing but backups and removals while its cluster yields (contract M19). While the node `is_held`, it
    serves no command and no read.

    Attributes:
        min_disks: how many voters must have a command before it is answered, even if fewer are a majority (M24).
        holder: takes read leases for this member's host (L6).
    """

    # See `TypedActor`.
    __slots__ = ("_backlog", "_exposed", "_grantor", "_readable_term", "holder", "min_disks", "shared", "timekeeper")
    starts_slowly = False  # see `backlog.py`

    def __init__(self, lock, *args, timekeeper: Timekeeper, store, duties, **features) -> None:
        super().__init__(*args, duties=duties + [timekeeper], **features)
        self._grantor = LeaseGrantor(self.node, self._clock, store)
        self.holder = LeaseHolder(self.node, self._grantor, timekeeper, store)
        self.timekeeper = timekeeper
        for kind in sorted(self._handlers, key=repr):
            self._handlers[kind] = timekeeper.wrap(self._handlers[kind])
        self._readable_term = 0  # the last term in which the store was found to know the time
        self._backlog = Backlog(self.node, features["snapshots"], self._clock)
        self.shared = SharedSnapshots(self.node, self._storage, features["snapshots"])
        self._reads.add_backup = self.shared.add_backup
        self._lock = lock
        self.min_disks = 1
        self._exposed: "list[tuple[int, list[object]]]" = []  # applied runs whose answers wait for `min_disks`
        self._held: "list[Propose | ProposeAll]" = []  # for the minimum level, a switch of code or a slow start

    def _propose(self, proposal: "Propose | ProposeAll", now: int) -> None:
        if self._proposals_term != self.node.term and not (self._held or self._must_hold(now)):
            self._prepare_term(now)  # it may begin a switch of code, so `_must_hold` is asked again below
        may_be_paused = self.min_disks > 1 or not self.node.is_cleared or self.node.configuration.stop_index
        if self.node.yield_reason:
            proposal.settle(ProposalRefused(self.node.yield_reason), None, 0, len(proposal.commands))
        elif may_be_paused and (pause := self.why_paused(now)):
            # Clients of every version retry this kind of refusal.
            refusal = TransferInProgress.received(pause, {"target": self.node.id})
            proposal.settle(refusal, None, 0, len(proposal.commands))
        elif self._held or self._must_hold(now):
            self._held.append(proposal)
        elif not self._has_time_for(proposal, now):
            return
        elif self.node.leading is None or (
            self.node.log.applied_index == self.node.log.last_index
            and (type(proposal) is not ProposeAll or len(proposal.commands) == 1)
        ):
            self._append(proposal, now)
        else:
            self._propose_what_fits(proposal, now)

    def _has_time_for(self, proposal: "Propose | ProposeAll", now: int) -> bool:
        """Return whether the log has the time, if a proposal needs it. If not, hold or refuse the proposal."""
        keeper = self.timekeeper
        if keeper.timed_term == self.node.term and abs(keeper.wall.wall_ms() - now - keeper.offset_ms) <= STEP_MS:
            return True
        try:
            if keeper.prepare(proposal.commands, now):
                return True
            self._held.append(proposal)
        except ProposalRefused as refusal:
            proposal.settle(refusal, None, 0, len(proposal.commands))
        return False

    def _propose_what_fits(self, proposal: "Propose | ProposeAll", now: int) -> None:
        commands = proposal.commands
        count, refusal = self._backlog.admit(commands)
        room = self._backlog.start_slowly(count) if self.starts_slowly else count
        if room < count:
            if room:
                self._append(_part_of(proposal, 0, room), now)
            self._held.append(_part_of(proposal, room, len(commands)))
            return
        if refusal is None:
            self._append(proposal, now)
            return
        passes = [place < count or self._backlog.is_exempt(each) for place, each in enumerate(commands)]
        start = 0
        for stop in range(1, len(commands) + 1):
            if stop < len(commands) and passes[stop] == passes[start]:
                continue
            if passes[start]:
                self._append(_part_of(proposal, start, stop), now)
            else:
                proposal.settle(refusal, None, start, stop)
            start = stop

    def _append(self, proposal, now: int) -> None:
        RaftActor._append(self, self._grantor.guard(proposal) if may_touch(proposal.commands) else proposal, now)

    def can_defer(self, message: object) -> bool:
        """Whether a message can wait for the next batch. A held reply may be waiting for any acknowledgement."""
        return not self._grantor.held and can_defer(self.node, message)

    def begin_marking(self) -> None:
        """Pass each write to the `holder` from now on. Only a host that reads the cache pays for that."""
        self._storage = MarkingStorage(self._storage, self.holder)

    def why_paused(self, now: int) -> str:
        """Return why this node leads and yet refuses commands, or ""."""
        leader = self.node.leading
        configuration = self.node.configuration
        if leader is None:
            return ""
        if self.node.is_held():
            return HELD + "; try again"
        if majority(len(configuration.voters)) >= self.min_disks:
            return ""
        followers = [leader.progress[id] for id in configuration.voters if id != self.node.id]
        present = int(self.node.id in configuration.voters)
        present += sum([now - each.heard_ms <= leader.grace_ms for each in followers])
        if present >= self.min_disks:
            return ""
        return f"{PAUSED} until {self.min_disks} replicas have a seat; start more replicas"

    def _settle(self, first: int, answers: "list[object]") -> None:
        if not (self._exposed or (self.min_disks > 1 and self._is_exposed(first, len(answers)))):
            super()._settle(first, answers)
        elif self._proposals and self._proposals[-1][1] > first:  # or nobody waits for these
            self._exposed.append((first, answers))

    def _is_exposed(self, first: int, count: int) -> bool:
        """Whether these committed entries, which are on this node's disk, may be on fewer than `min_disks`."""
        configurations = self.node.log.configurations.since(first)
        if min([majority(len(each.voters)) for each in configurations]) >= self.min_disks:
            return False
        leader = self.node.leading
        if leader is None:
            return True
        disks = 1
        for id in sorted(leader.progress):
            if leader.progress[id].match_index >= first + count - 1 and any(each.votes(id) for each in configurations):
                disks += 1
        return disks < self.min_disks

    def _abandon_proposals(self, reason: str) -> None:
        self._exposed = []
        super()._abandon_proposals(reason)

    def _must_hold(self, now: int) -> bool:
        node = self.node
        return node.configuration.feature_level < node.features.minimum and node.leading is not None

    def _may_release(self, now: int) -> bool:
        return not (self._must_hold(now) or self.timekeeper.is_polling(now))

    def _release(self, now: int) -> None:
        held, self._held = self._held, []
        for proposal in held:
            self._propose(proposal, now)
        if not self._held:
            self._backlog.held_index = None

    def on_drained(self) -> None:
        """End the batch. Held proposals are appended first if they may be, and refused if it ends the leadership."""
        if self._held and self._now is not None and self._may_release(self._now):
            self._release(self._now)
        renew_ms = self.holder.advance(self._now) if self.holder.is_active and self._now is not None else None
        super().on_drained()
        while self._exposed and not self._is_exposed(self._exposed[0][0], len(self._exposed[0][1])):
            RaftActor._settle(self, *self._exposed.pop(0))
        grantor = self._grantor
        if grantor.leader is not self.node.leading:
            grantor.follow_role()
        if grantor.held and (reply_ms := grantor.send_replies(self.node.now)) is not None:
            self._wake_by(reply_ms)
        if renew_ms is not None:
            self._wake_by(renew_ms)
        if self._held and self.node.leading is None:
            self._release(self.node.now)
        if not self.timekeeper.has_had_time:
            self.timekeeper.note_progress(self.node.now)
        if self.shared.waiting:
            due_ms = self.shared.advance(self.node.now)
            if due_ms is not None:
                self._wake_by(due_ms)

    def _wake_by(self, due_ms: int) -> None:
        if self.deadline is None or due_ms < self.deadline:
            self.deadline = due_ms
        if self._alarm is None or due_ms < self._alarm:
            self._alarm = due_ms
            self._timer.set(due_ms)

    def postpone_tick(self) -> bool:
        """Set a leader's timer again if it has fired for a deadline that has moved; return whether it did.

        Under load, each write moves the deadline of the commit notice, and a batch would find nothing to do.
        """
        if self.node.leading is None or self.deadline is None or self.deadline <= self._clock.now_ms():
            return False
        self._alarm = self.deadline
        self._timer.set(self.deadline)
        return True

    def abandon(self, reason: str) -> None:
        """Fail all pending requests when the node stops."""
        super().abandon(reason)
        self.shared.abandon(reason)
        self._grantor.abandon(OutcomeUnknown(reason))
        held, self._held = self._held, []
        for proposal in held:
            proposal.settle(OutcomeUnknown(reason), None, 0, len(proposal.commands))

    def _read(self, read, now: int) -> None:
        if self.node.yield_reason and not isinstance(read, Backup):
            read.reply(ProposalRefused(self.node.yield_reason), None)  # clients would retry a `ReadFailed`
        elif self.node.is_held() and not isinstance(read, Backup):
            read.reply(ReadFailed(HELD), None)
        elif not self.timekeeper.has_had_time and self._would_seem_current(read, now):
            read.reply(ReadFailed(AWAITED), None)
        else:
            super()._read(read, now)

    def _would_seem_current(self, read, now: int) -> bool:
        """Whether a stale read could return a key that expired before the start, and yet report a staleness."""
        if read.consistency != STALE or self.node.snapshots.restoring is not None:
            return False
        return self.node.staleness_ms(now) is not None and self.timekeeper.is_awaited(read.query)

    def _answer(self, answer) -> None:
        """A follower may learn of a stop only while it catches up for a read."""
        if answer.error is None and self.node.is_held():
            _, read = self._asked.get(answer.ticket, (None, None))
            if read is not None and not isinstance(read, Backup):
                answer.error = ReadFailed(HELD)
                answer.value = None
        elif answer.error is None and self._readable_term != self.node.term:
            self._refuse_if_untimed(answer)
        super()._answer(answer)

    def _refuse_if_untimed(self, answer) -> None:
        """Refuse a confirmed read that may return a key which expired without a leader."""
        _, read = self._asked.get(answer.ticket, (None, None))
        if read is None or isinstance(read, Backup):
            return
        queries = read.queries if isinstance(read, ReadAll) else [read.query]
        if not self.timekeeper.is_awaited():
            if self.node.log.term_at(self.node.log.applied_index) == self.node.term:
                self._readable_term = self.node.term
        elif any(query is not None and self.timekeeper.is_awaited(query) for query in queries):
            answer.error = ReadFailed(AWAITED)
            answer.value = None

    def _on_snapshot_saved(self, message, now: int) -> None:
        assert self.snapshots is not None
        self.snapshots.on_saved(message.snapshot, now)

    def _on_change_membership(self, message, now: int) -> None:
        if self.node.yield_reason and any(change.part != REMOVED for change in message.changes):
            message.reply(ProposalRefused(self.node.yield_reason), None)  # a new voter could end the cause
        else:
            super()._on_change_membership(message, now)

    def _apply(self, entries) -> None:
        lock = self._lock
        log = self.node.log
        if lock is not None and not lock.begin_change():
            log.put_back()  # as in a batch that has run out of time
            return
        backlog = self._backlog
        applied_index = log.applied_index
        began_s = backlog.seconds()
        is_complete = False
        try:
            if lock is not None and len(entries) > 1 and hasattr(self._machine, "apply_puts"):
                entries = self._apply_puts(entries)
            if entries:
                super()._apply(entries)
            is_complete = True
        finally:
            if lock is not None:
                lock.end_change(is_complete)
        backlog.spent_s += backlog.seconds() - began_s
        backlog.entries += log.applied_index - applied_index
        if applied_index < self.timekeeper.logged_index <= log.applied_index:
            backlog.entries -= 1  # it precedes a burst, and would make the first slow commands look faster
        if backlog.spent_s >= REVIEW_S:
            backlog.review()

    def _apply_puts(self, entries):
        """Apply the leading runs of puts at once, and return the other entries."""
        replies = self._machine.apply_puts(entries)
        if replies:
            if self._proposals:
                self._settle(entries[0].index, replies)
            self.node.applied(entries[len(replies) - 1].index)
        return entries[len(replies) :]


class TypedActor(SharingActor):
    """The actor of a typed machine, which must be wrapped in its `quorate.typed.guards.Guards`."""

    # CPython is slower at every attribute and method of an object whose dict has 30 keys or more.
    __slots__ = (
        "_audit",
        "_held_ms",
        "_in_force",
        "_rollout",
        "_source",
        "_wall_clock",
        "idle_snapshots",
        "last_snapshot",
        "meter",
        "work",
    )
    starts_slowly = True

    def __init__(self, lock, node: Node, *ports, snapshots: SnapshotScheduler, duties, **features) -> None:
        # A member without a typed machine loads none of these.
        from ..members.machine_addition import MachineAddition
        from ..members.wall_clock import WallClock
        from .certain_reads import CertainReads
        from .idle_snapshots import IdleSnapshots
        from .last_snapshot import LastSnapshot

        machine = ports[-2]
        sessions = machine.sessions
        assert snapshots.work is not None
        self.work = snapshots.work
        self.meter = sessions.typed.meter(node, self.work, sessions.typed)
        self._wall_clock = WallClock(node, machine.wall, sessions.typed.uses_clock)
        if hasattr(sessions, "store_only"):
            duties = [MachineAddition(node, sessions, duties[0], self._wall_clock)] + duties[1:]
        schemas = SchemaChanges(node, sessions, machine.may_report_schema, _may_raise(machine, ports[0]))
        comparison = ChecksumComparison(node, sessions)
        reads = CertainReads(node, machine, features["is_late"], sessions.typed)
        fetch = StateFetch(node, snapshots, self._restore_fetched)
        self._source = StateSource(node, ports[3], snapshots)
        self._in_force = sessions.typed.release
        machine.join(self.work, snapshots, fetch, reads, lambda: sessions.state.diverged, ports[3].read_snapshot)
        self._rollout = machine.rollout
        self._held_ms: "int | None" = None  # since when the held requests have waited
        self._audit = machine.audit
        node.gate = self
        if sessions.typed.migrates:
            duties.insert(1, machine.migration)
        guards = [machine, machine.recorder, machine.trials, self._rollout]
        duties = [self._wall_clock] + guards + [schemas] + duties + [self._audit, comparison]
        self.last_snapshot = LastSnapshot(node, snapshots, self._wake)
        self.idle_snapshots = IdleSnapshots(node, snapshots, sessions.typed)
        duties.append(self.idle_snapshots)
        super().__init__(lock, node, *ports, snapshots=snapshots, duties=duties, **features)
        self._reads: CertainReads = reads
        reads.add_backup = self.shared.add_backup

    @property
    def is_working(self) -> bool:
        """Whether entries wait for work on the whole state, here or in a switch of code."""
        return self.work.is_busy or bool(self._rollout.is_working)

    def hand_over_code(self) -> bool:
        """Announce that this member stops; return whether to wait, because it may be the last holder (contract T5)."""
        must_wait: bool = self._rollout.leave()
        if self._machine.recorder.others:
            self._wake()
        return must_wait

    def has_code_in_force(self) -> bool:
        """Whether this leader's release has taken the state over."""
        return bool(self._rollout.may_append())

    def take_last_snapshot(self) -> bool:
        """Take no more commands, and ask for a snapshot; return whether to wait, and call this again."""
        self._handlers[Append] = self.last_snapshot.on_append
        return self.last_snapshot.advance(self._clock.now_ms())

    def keep_saved(self, is_wanted: bool) -> None:
        """Whether to follow every command with a snapshot, since this member may be killed at any moment."""
        self.idle_snapshots.set_urgent(is_wanted)
        self._wake()

    def cancel_stop(self) -> None:
        """Keep running after `hand_over_code` or `take_last_snapshot`."""
        self._rollout.stay()
        self.last_snapshot.cancel()

    def may_propose(self, data: bytes) -> bool:
        """No last snapshot would cover an entry of the leader's own duties either, and any entry may fire an alarm."""
        is_stopping = self.last_snapshot.is_stopping and self.node.leading is not None
        return not is_stopping and bool(self._rollout.may_append())

    def _may_tick(self) -> bool:
        """An uncommitted entry may mean that the quorum has stopped, so that the next release would replay the alarm.

        If it has not, the tick waits for one commit.
        """
        log = self.node.log
        return log.commit_index == log.last_index

    def _wake(self) -> None:
        self._alarm = self.deadline = self.node.now
        self._timer.set(self._alarm)

    def _propose(self, proposal, now: int) -> None:
        is_full = self._held and len(self._held) >= MAX_HELD
        if is_full or (self.last_snapshot.is_stopping and self.node.leading is not None):
            proposal.settle(NotLeader(None), None, 0, len(proposal.commands))
            return
        if self.node.features.is_held and super()._must_hold(now) and self._machine.trials.level_problem:
            refusal = ProposalRefused(_STUCK.format(self.node.id, self._machine.trials.level_problem))
            proposal.settle(refusal, None, 0, len(proposal.commands))
            return
        self._wall_clock.settle(now)
        super()._propose(proposal, now)

    def _must_hold(self, now: int) -> bool:
        if self._held and self._backlog.held_index == self.node.log.applied_index:
            return True
        if self._rollout.open_term == self.node.term and self._in_force.trust.is_authoritative:
            return False
        if super()._must_hold(now):
            return not (self.node.features.is_held and self._machine.trials.level_problem)
        return bool(self._machine.awaits_first_switch) or not self._may_append()

    def _may_append(self) -> bool:
        return bool(self._rollout.may_append())

    def _apply(self, entries) -> None:
        """Apply the leading commands, or else one entry that may need the whole state. The others wait a batch."""
        begins_transactions = self._machine.sessions.begins_transactions
        may_convert = begins_transactions(entries[-1].index)
        count = 0
        for entry in entries:
            if entry.data[:1] in WHOLE_STATE_KINDS or (may_convert and begins_transactions(entry.index)):
                break
            count += 1
        if self.work.is_busy:  # a backup has begun since the entries were taken
            self.node.log.put_back()
        elif not count or self._machine.replay.is_replaying:
            self.work.begin(lambda: self._apply_in_slices(entries[: count or 1]), self._lock)
        else:
            super()._apply(entries[:count])
            if count < len(entries):
                self.node.log.put_back()

    def _apply_in_slices(self, entries) -> None:
        assert self.snapshots is not None
        if entries[0].data[:1] != bytes([COMPARE]) or not self.snapshots.is_worth_sharing():
            self._apply_pausing(entries)
            return
        sessions = self._machine.sessions
        with sessions.typed.one_capture():
            self._apply_pausing(entries)
            if sessions.state.index == entries[0].index:
                self.snapshots.take_along()

    def _apply_pausing(self, entries) -> None:
        assert self.snapshots is not None
        began_s = self._backlog.seconds()
        try:
            RaftActor._apply(self, entries)
        finally:
            self.node.log.put_back()
        if self._machine.replay.is_replaying:
            self.snapshots.replay_s += self._backlog.seconds() - began_s

    def _restore(self, snapshot) -> None:
        self.work.cancel()
        self.shared.abandon(RESTORING)  # a backup may have been announced
        super()._restore(snapshot)

    def abandon(self, reason: str) -> None:
        """Fail all pending requests when the node stops."""
        self.work.cancel()
        self._machine.migration.close()
        self._audit.close()
        super().abandon(reason)

    def _settle(self, first: int, answers: "list[object]") -> None:
        has_shared = self._machine.recorder.flush()
        if not self._in_force.trust.is_authoritative:
            self._abandon_proposals("the leader's state has turned out to differ from the majority's")
            return
        if has_shared:
            self._transport.send(self.node.outbox.take())  # the checksums must not die with this member
        super()._settle(first, answers)

    def _on_transfer_leadership(self, message, now: int) -> None:
        target = self._rollout.successor() if message.target is None else message.target
        self._ask(message.reply, self.node.transfer_leadership, target, now)

    def _on_change_membership(self, message, now: int) -> None:
        try:
            self._rollout.check_changes(message.changes, now)
        except ProposalRefused as refusal:
            message.reply(refusal, None)
        else:
            super()._on_change_membership(message, now)

    def _on_chunk_read(self, message, now: int) -> None:
        if isinstance(message.request, StateChunkRequest):
            self._source.on_chunk_read(message)
        else:
            super()._on_chunk_read(message, now)

    def _on_snapshot_saved(self, message, now: int) -> None:
        self._audit.keep_entries(message.snapshot)
        super()._on_snapshot_saved(message, now)
        self._source.on_saved(now)

    def _restore_fetched(self, snapshot) -> None:
        self._restore(snapshot)
        if self.node.snapshots.restoring is None:
            self.node.reads.applied(snapshot.index)
            self._reads.resume()
            if self._blocking_queries is not None:
                self._blocking_queries.settle(True)

    def _on_machine_restored(self, message, now: int) -> None:
        super()._on_machine_restored(message, now)
        assert self._log_timer is not None
        # The trials of this release must become due now, before the next entry can contradict the state.
        self._log_timer.deadline(now)

    def on_drained(self) -> None:
        """End the batch."""
        work = self.work
        meter = self.meter
        try:
            if work.is_busy and self._now is not None and work.due_ms <= self.node.pass_time(self._now):
                self._advance_work()
            elif self._now is not None and meter.due_ms <= self._now:
                self._measure(self._now)
            if self._reads.parked:
                self._reads.resume()  # before any entry makes the state provisional again
            super().on_drained()
        except StateDiffers:
            self._machine.forget()
            raise
        if self._held:
            self._refuse_held(self.node.now)
        else:
            self._held_ms = None
        if self._held and self._may_release(self.node.now):
            self._wake()
        elif work.is_busy:
            self._wake_by(work.due_ms)
        elif meter.settled_index != self.node.log.applied_index and meter.due_ms < (self.deadline or NEVER_MS):
            self._wake_by(meter.due_ms)

    def _refuse_held(self, now: int) -> None:
        """Tell the clients of the held requests why they wait, if a switch is slow or refused. They then try again."""
        if self._held_ms is None:
            self._held_ms = now
        guards = self._machine
        is_due = self._rollout.refusal or now - self._held_ms >= self.node.config.election_timeout_ms
        if not (is_due and guards.pending_switch):
            return
        # Clients of every version retry this kind of refusal.
        refusal = TransferInProgress.received(guards.pending_switch, {"target": self.node.id})
        held = self._held
        self._held = []
        self._held_ms = self._backlog.held_index = None
        for proposal in held:
            proposal.settle(refusal, None, 0, len(proposal.commands))

    def _measure(self, now: int) -> None:
        if self._machine.replay.is_replaying or self.last_snapshot.is_stopping:
            self.meter.due_ms = now + self.node.config.heartbeat_interval_ms
        elif self._rollout.is_working:  # a count would prolong the switch, or the change of leader that ends it
            self.meter.due_ms = now + self.node.config.election_timeout_ms
        elif not self.work.is_busy:
            self.meter.settle(self.node.pass_time(now))

    def _advance_work(self) -> None:
        applied_index = self.node.log.applied_index
        self.work.advance()
        if self._blocking_queries is not None and self.node.log.applied_index != applied_index:
            self._blocking_queries.settle(True)


class _ShiftedReply:
    """The reply for a part of a proposal, which may be divided again and again."""

    def __init__(self, settle, offset: int) -> None:
        self.settle = settle
        self.offset = offset
        if type(settle) is _ShiftedReply:
            self.settle = settle.settle
            self.offset += settle.offset

    def __call__(self, error, results, start: int, stop: int) -> None:
        self.settle(error, results, self.offset + start, self.offset + stop)


def _part_of(proposal: "Propose | ProposeAll", first: int, end: int) -> ProposeAll:
    """Return a proposal of some of the commands, whose replies go to their places in the whole."""
    return ProposeAll(proposal.commands[first:end], _ShiftedReply(proposal.settle, first))


def _may_raise(machine, clock):
    """Return the trial of a typed machine's `migrate`; see `MachineVersions`."""
    return lambda commands, now: machine.migration.allows(clock, commands, now)


def server_actor(
    node: Node,
    clock,
    timer,
    transport,
    storage,
    machine,
    observer,
    restorer,
    is_late,
    lock=None,
    slicer=None,
    *,
    wall,
    store=None,
    typed_actor: "type[TypedActor]" = TypedActor,
) -> SharingActor:
    """Return an actor that uses these ports (see `ports.py`).

    `is_late` is described in `RaftActor`. `lock` guards a state machine that other threads read; the restorer must
    hold it too. `wall` is described in `Timekeeper`; if it `is_movable`, see `movable_time.py`. `store` is the
    key-value store in or beside the machine.
    """
    duties: "list[object]" = []
    sessions = machine.sessions if hasattr(machine, "wall") else None  # see `TypedActor`
    work = None
    if sessions is not None:
        from .sliced_work import SlicedWork

        work = SlicedWork(node, slicer or Slicer())
    snapshots = SnapshotScheduler(node, machine, storage, clock, work)
    if hasattr(machine, "version"):
        limits = () if sessions is None else (sessions.max_version, _may_raise(machine, clock))
        duties.append(MachineVersions(node, machine.version, *limits))
    if getattr(machine, "setup", None) is not None:
        duties.append(MachineSetup(node, machine.setup))
    if hasattr(machine, "state"):
        duties.append(StateComparison(node, machine.state, snapshots.is_unobtrusive, sessions and sessions.digest_done))
    new_timekeeper = Timekeeper
    if getattr(wall, "is_movable", False):
        from .movable_time import MovableTimekeeper

        new_timekeeper = MovableTimekeeper
    return (SharingActor if sessions is None else typed_actor)(
        lock,
        node,
        clock,
        timer,
        transport,
        storage,
        machine,
        observer,
        restoration=Restoration(node, machine, storage, restorer, clock, snapshots),
        snapshots=snapshots,
        duties=duties,
        timekeeper=new_timekeeper(node, machine, clock, wall),
        store=store,
        failover=FastFailover(node),
        is_late=is_late,
    )
