"""A Raft node wrapped as an actor. All I/O goes through ports, so the same code runs under every runtime.

A runtime passes each mailbox message to `on_receive`, and calls `on_drained` when the mailbox is empty. That makes one
*batch*: the clock is read once, all messages are handled, and then there is at most one write, one send and one run of
applied entries. Draining the mailbox is the only batching mechanism. If the write completes synchronously, the same
batch also does the work that was waiting for it.
"""

from ..entries import COMMAND
from ..errors import OutcomeUnknown, ProposalRefused, ReadFailed, StorageFailed, TransferRefused
from ..node import Node
from ..ready import Answer, Ready
from ..snapshot import ChunkRequest, Snapshot
from .machine_reads import RESTORING, MachineReads
from .requests import LEASE, STALE, Backup, ChangeMembership, Propose, ProposeAll, Read, ReadAll, TransferLeadership

TYPE_CHECKING = False
if TYPE_CHECKING:
    from ..members.leader_loss import FastFailover
    from .blocking_queries import BlockingQueries
    from .log_timer import LogTimer
    from .restoring import MachineRestored, Restoration
    from .snapshot_schedule import SnapshotScheduler


class Persisted:
    """Message from the storage: the write with this sequence number is durable."""

    __slots__ = ("number",)

    def __init__(self, number: int) -> None:
        self.number = number


class StorageBroke:
    """Message from the storage: a write has failed, and no later write will be attempted."""

    __slots__ = ("reason",)

    def __init__(self, reason: str) -> None:
        self.reason = reason


class SpaceLeft:
    """Message from the storage: how many bytes of entries it guarantees to accept (contract D2).

    Args:
        limit_bytes: the total size of entries (see `Entry.size_bytes`) that the storage can accept, counted from
            startup.
        is_full: whether the disk is full, so that the limit will not rise soon.
    """

    __slots__ = ("is_full", "limit_bytes")

    def __init__(self, limit_bytes: int, is_full: bool) -> None:
        self.limit_bytes = limit_bytes
        self.is_full = is_full


class SnapshotSaved:
    """Message from the storage: this snapshot is durable.

    A board's storage drops a snapshot that does not fit, and sends None once there is space for another.
    """

    __slots__ = ("snapshot",)

    def __init__(self, snapshot: "Snapshot | None") -> None:
        self.snapshot = snapshot


class ChunkRead:
    """Message from the storage that carries a requested snapshot chunk.

    Args:
        request: the `ChunkRequest`.
        fingerprint: the fingerprint of the whole snapshot, see `Storage.receive_chunk`.
        data: the chunk, or None if the snapshot has been deleted.
        last: whether this is the snapshot's last chunk.
    """

    __slots__ = ("data", "fingerprint", "last", "request")

    def __init__(self, request: ChunkRequest, fingerprint: int, data: "bytes | None", last: bool) -> None:
        self.request = request
        self.fingerprint = fingerprint
        self.data = data
        self.last = last


class DownloadChecked:
    """Message from the storage: the download of a leader's snapshot is complete, or has failed.

    Args:
        fits: whether the content matches the fingerprint in its chunks. If not, or if the disk had no space for a
            chunk, the storage has dropped the download.
    """

    __slots__ = ("fits", "snapshot")

    def __init__(self, snapshot: Snapshot, fits: bool) -> None:
        self.snapshot = snapshot
        self.fits = fits


class Tick:
    """Message from the timer: the node's deadline has passed."""

    __slots__ = ()


class RaftActor:
    """Runs one `Node`: feeds it mailbox messages, executes its effects, and replies to requests.

    An exception from `on_receive` or `on_drained` means that the node must stop (crash-stop). The runtime then calls
    `abandon`, and may start another actor from the same storage.

    The keyword arguments are optional features. A board has none of them; `server.py` builds them all.

    Args:
        node: the node, owned exclusively by this actor.
        clock, timer, transport, storage, machine, observer: the ports (see `ports.py`). The observer's level is read
            only here.
        restoration: restores the state machine while the node keeps running. Without it, a restore blocks the node.
        snapshots: staggers snapshots across members and retries failed ones. Without it, a snapshot is taken as soon
            as it is due, and one that fails stops the node.
        duties: periodic work on behalf of the state machine; see `LogTimer`.
        failover: shortens the election timeout when the transport reports that the leader's process has exited.
        is_late: returns whether the batch has used up its time budget, so that remaining work (entries to apply, reads,
            blocking queries) should wait for the next batch. None if batches are never cut short.

    Raises:
        InvalidConfig: the observer's level is invalid.
    """

    def __init__(
        self,
        node: Node,
        clock,
        timer,
        transport,
        storage,
        machine,
        observer,
        *,
        restoration: "Restoration | None" = None,
        snapshots: "SnapshotScheduler | None" = None,
        duties=(),
        failover: "FastFailover | None" = None,
        is_late=None,
    ) -> None:
        self.node = node
        self.snapshots = snapshots
        self._restoration = restoration
        self._clock = clock
        self._timer = timer
        self._transport = transport
        self._storage = storage
        self._machine = machine
        self._observer = observer
        self._now: "int | None" = None  # the time of the current batch
        self._alarm: "int | None" = None  # the deadline that the timer is set to
        self.deadline: "int | None" = None  # when the next batch is due, which may be later
        # Pending proposals in log order, as (first index, index after the last, request, position of the first command
        # within the request).
        self._proposals: "list[tuple[int, int, Propose | ProposeAll, int]]" = []
        self._proposals_term = 0  # the term in which those entries were proposed
        self._asked = {}  # type: ignore[var-annotated]  # pending replies by ticket, and the query of a read
        self._takes_snapshots = hasattr(machine, "snapshot")
        self._serves_reads = hasattr(machine, "read")
        self._saving = False  # whether the storage is saving a snapshot
        self._is_late = _never if is_late is None else is_late
        self._reads = MachineReads(node, machine, self._is_late)
        self._handlers = {
            Propose: self._propose,
            ProposeAll: self._propose,
            Persisted: self._on_persisted,
            Tick: self._on_tick,
            Read: self._read,
            ReadAll: self._read,
            Backup: self._read,
            TransferLeadership: self._on_transfer_leadership,
            ChangeMembership: self._on_change_membership,
            ChunkRead: self._on_chunk_read,
            DownloadChecked: self._on_download_checked,
            SnapshotSaved: self._on_snapshot_saved,
            SpaceLeft: self._on_space_left,
            StorageBroke: self._on_storage_broke,
        }
        if restoration is not None:
            self._handlers[restoration.report] = self._on_machine_restored
        for feature in (snapshots, failover):
            if feature is not None:
                self._handlers.update(feature.handlers)  # type: ignore[arg-type]  # as in `on_receive`
        # Imported only if the state machine needs them, which is rare on boards.
        self._log_timer: "LogTimer | None" = None
        if duties or hasattr(machine, "due") or hasattr(machine, "amendment"):
            from .log_timer import LogTimer

            self._log_timer = LogTimer(node, machine, duties, self._may_tick)
        self._blocking_queries: "BlockingQueries | None" = None
        if hasattr(machine, "watcher"):
            from .blocking_queries import BlockingQueries, StopWaiting, WaitFor

            self._blocking_queries = BlockingQueries(node, machine, self._is_late)
            self._handlers[WaitFor] = self._blocking_queries.add
            self._handlers[StopWaiting] = self._blocking_queries.remove
        node.tracer.listen(observer.level)

    def on_start(self) -> None:
        """Start restoring the state machine from the stored snapshot, if there is one, and set the timer."""
        newest = self.node.snapshots.newest
        if newest is not None:
            self._restore(newest)
        self._now = self._clock.now_ms()
        self.on_drained()

    def _may_tick(self) -> bool:
        return True

    def on_receive(self, message: object) -> None:
        """Handle one mailbox message; its effects are deferred until `on_drained`."""
        now = self._now
        if now is None:
            now = self._now = self._clock.now_ms()
        handler = self._handlers.get(type(message))
        if handler is not None:
            handler(message, now)  # type: ignore[operator]  # each takes messages of its own type
        elif hasattr(message, "reply"):
            message.reply(ReadFailed("this node does not support blocking queries"), None)
        else:
            self.node.step(message, now)  # type: ignore[arg-type]  # it drops whatever is not a message

    def on_drained(self) -> None:
        """End the batch: advance time, carry out the node's effects, set the timer."""
        now = self._now
        if now is None:
            return
        node = self.node
        node.tick(now)
        if self._log_timer is not None:
            self._log_timer.settle(now)
        if self._reads.ready:
            self._reads.serve_some()
        has_changed = False  # whether the state machine has changed
        goes_on = True
        while goes_on:
            goes_on = False
            ready = node.ready()
            if ready is not None:
                goes_on = self._carry_out(ready, now) and node.has_more
                has_changed = has_changed or bool(ready.committed or ready.restore)
            if self._proposals and not node.leads(self._proposals_term):
                # Fail them now: the next iteration may apply entries that have overwritten these proposals.
                self._abandon_proposals("leadership was lost before the command was known to be committed")
        if self._blocking_queries is not None:
            self._blocking_queries.settle(has_changed)
        if self._takes_snapshots and not self._saving and node.snapshots.is_due:
            if self.snapshots is not None:
                self.snapshots.begin(now)
            else:
                self._saving = True
                self._storage.save_snapshot(node.snapshots.describe(), self._machine.snapshot())
        if node.tracer.events:
            self._show(node.tracer.take())  # events caused by carrying out the effects
        self._set_alarm(now)
        self._now = None

    def _carry_out(self, ready: Ready, now: int) -> bool:
        """Execute the node's effects; return whether they included a write that completed synchronously."""
        node = self.node
        for chunk in ready.chunks:
            self._storage.receive_chunk(chunk)
        if ready.messages:
            self._transport.send(ready.messages)  # before the write, so that the other members write in parallel
        is_durable = False
        if ready.write is not None and self._storage.write(ready.write):
            is_durable = True
            node.persisted(ready.write.number, now)
            acknowledgements = node.outbox.take()
            if acknowledgements:
                self._transport.send(acknowledgements)
        for request in ready.chunk_requests:
            self._storage.read_chunk(request)
        for answer in ready.answers:
            self._answer(answer)
        if self._reads.ready and not self._is_late():
            self._reads.serve_some()
        if ready.committed:
            self._apply(ready.committed)
        if ready.restore is not None:
            self._restore(ready.restore)
        if ready.events:
            self._show(ready.events)
        return is_durable

    def abandon(self, reason: str) -> None:
        """Fail all pending requests when the node stops. Pending proposals may still take effect."""
        self._abandon_proposals(reason)
        if self._blocking_queries is not None:
            self._blocking_queries.abandon(reason)
        self._reads.abandon(reason)
        asked = self._asked
        self._asked = {}
        for ticket in sorted(asked):
            reply, read = asked[ticket]
            reply(OutcomeUnknown(reason) if read is None else ReadFailed(reason), None)

    def _abandon_proposals(self, reason: str) -> None:
        proposals = self._proposals
        self._proposals = []
        error = OutcomeUnknown(reason)
        for first, end, proposal, place in proposals:
            proposal.settle(error, None, place, place + end - first)

    def _restore(self, snapshot: Snapshot) -> None:
        """Restore the state machine from a stored snapshot: via the `Restoration` if there is one, else inline."""
        if self._restoration is not None:
            self._restoration.begin(snapshot)
            return
        self._machine.restore(self._storage.read_snapshot(snapshot))
        if self.node.snapshots.installing is not None:
            self.node.snapshots.restored(snapshot)

    # Messages from users, the timer and the storage

    def _on_persisted(self, message: Persisted, now: int) -> None:
        self.node.persisted(message.number, now)

    def _on_tick(self, message: Tick, now: int) -> None:
        self._alarm = None

    def _on_transfer_leadership(self, message: TransferLeadership, now: int) -> None:
        self._ask(message.reply, self.node.transfer_leadership, message.target, now)

    def _on_change_membership(self, message: ChangeMembership, now: int) -> None:
        self._ask(message.reply, self.node.change_membership, message.changes, now)

    def _on_chunk_read(self, message: ChunkRead, now: int) -> None:
        self.node.snapshots.chunk_read(message.request, message.fingerprint, message.data, message.last)

    def _on_download_checked(self, message: DownloadChecked, now: int) -> None:
        self.node.snapshots.checked(message.snapshot, message.fits)

    def _on_snapshot_saved(self, message: SnapshotSaved, now: int) -> None:
        self._saving = False
        if message.snapshot is None:
            self.node.snapshots.goal = self.node.log.applied_index
        else:
            self.node.snapshots.saved(message.snapshot)

    def _on_machine_restored(self, message: "MachineRestored", now: int) -> None:
        assert self._restoration is not None
        self._restoration.end(message)
        if self._blocking_queries is not None:
            self._blocking_queries.settle(True)

    def _on_space_left(self, message: SpaceLeft, now: int) -> None:
        self.node.disk_space.note(message.limit_bytes, message.is_full)

    def _on_storage_broke(self, message: StorageBroke, now: int) -> None:
        self.node.tracer.storage_failed(message.reason)
        self._show(self.node.tracer.take())
        raise StorageFailed(message.reason)

    def _propose(self, proposal: "Propose | ProposeAll", now: int) -> None:
        if self._proposals_term != self.node.term:
            self._prepare_term(now)
        self._append(proposal, now)

    def _prepare_term(self, now: int) -> None:
        """Propose anything that must precede the term's first command."""
        if self._log_timer is not None and self.node.leading is not None:
            self._log_timer.deadline(now)
            self._log_timer.settle(now)

    def _append(self, proposal: "Propose | ProposeAll", now: int) -> None:
        commands = list(proposal.commands)
        place = 0
        while place < len(commands):
            first, accepted, refusal = self.node.propose_all(commands[place:], now)
            if accepted:
                if self._proposals_term != self.node.term:
                    self._abandon_proposals("another term began before the command was known to be committed")
                    self._proposals_term = self.node.term
                self._proposals.append((first, first + accepted, proposal, place))
                place += accepted
            if refusal is not None:
                proposal.settle(refusal, None, place, place + 1)
                place += 1

    def _read(self, read: "Read | ReadAll | Backup", now: int) -> None:
        if not (self._takes_snapshots if isinstance(read, Backup) else self._serves_reads):
            read.reply(ReadFailed("this node has no state machine to read"), None)
            return
        if self.node.snapshots.restoring is not None:
            read.reply(ReadFailed(RESTORING), None)
            return
        if read.consistency == STALE:
            self._reads.serve(read, now)  # type: ignore[arg-type]  # a `Read`
            return
        try:
            ticket = self.node.read(now, read.consistency == LEASE)
        except ReadFailed as failure:
            read.reply(failure, None)
            return
        self._asked[ticket] = (read.reply, read)

    def _ask(self, reply, ask, request, now: int) -> None:
        try:
            ticket = ask(request, now)
        except (ProposalRefused, TransferRefused) as refusal:
            reply(refusal, None)
            return
        self._asked[ticket] = (reply, None)

    def _answer(self, answer: Answer) -> None:
        asked = self._asked.pop(answer.ticket, None)
        if asked is None:
            return
        reply, read = asked
        if read is not None and answer.error is None:
            self._reads.ready.append(read)
        else:
            reply(answer.error, answer.value)

    def _apply(self, entries) -> None:
        answers: "list[object]" = []
        apply = self._machine.apply
        is_late = self._is_late
        try:
            for entry in entries:
                if entry.kind != COMMAND:
                    answers.append(None)
                    continue
                answers.append(apply(entry))
                if is_late():
                    break
        finally:
            if self._proposals:
                self._settle(entries[0].index, answers)
        self.node.applied(entries[0].index + len(answers) - 1)
        if len(answers) < len(entries):
            self.node.log.put_back()

    def _settle(self, first: int, answers: "list[object]") -> None:
        """Deliver the results of consecutive entries, starting at `first`, to their proposers.

        These are still the entries proposed by this node, even if it lost leadership in this batch: an entry that
        overwrote a proposal cannot be on the local disk yet, and the proposers are answered before it gets there.
        """
        end = first + len(answers)
        proposals = self._proposals
        done = 0
        while done < len(proposals) and proposals[done][0] < end:
            done += 1
        answered = proposals[:done]
        del proposals[:done]
        for begin, stop, proposal, place in answered:
            count = min(stop, end) - begin
            if stop > end:
                proposals.insert(0, (end, stop, proposal, place + count))
            proposal.settle(None, answers[begin - first : begin - first + count], place, place + count)

    def _show(self, events) -> None:
        for event in events:
            self._observer.observe(event)

    def _set_alarm(self, now: int) -> None:
        # If the deadline has moved later, leave the timer alone: the early tick finds nothing due and re-arms it. That
        # costs one wake-up per timeout, rather than one timer reset per message.
        due = None if self._log_timer is None else self._log_timer.deadline(now)  # first: a duty may queue a message
        queries = self._blocking_queries
        has_work = self.node.has_work or self._reads.ready or (queries is not None and queries.unchecked)
        deadline = now if has_work else self.node.deadline
        if due is not None and (deadline is None or due < deadline):
            deadline = due
        self.deadline = deadline
        if deadline is not None and (self._alarm is None or deadline < self._alarm):
            self._alarm = deadline
            self._timer.set(deadline)


def _never() -> bool:
    return False
