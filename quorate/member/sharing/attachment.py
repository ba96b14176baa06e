"""The attached process's end of the connection to the owner.

Calls and jobs use an `Attachment` just as they would use the node and its peer connections in the owner.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import closing
from enum import Enum, auto
from functools import partial
from typing import Any

from quorate.actors.client.deadline import Deadline
from quorate.actors.log import logger
from quorate.actors.runtime.alarm import Alarm
from quorate.actors.runtime.collector import COLLECTOR
from quorate.actors.runtime.gevent_actor import describe
from quorate.actors.runtime.loop import PendingResult, Stop, TimedOut
from quorate.actors.supervision.signals import NodeSignals
from quorate.client.links import ANSWER_S
from quorate.member.leadership import BaseJobs
from quorate.raft.errors import OutcomeUnknown
from quorate.raft.members.tenure import Tenure
from quorate.raft.membership import Configuration
from quorate.runtime.forwarding import MemberConnections
from quorate.runtime.settings import Settings
from quorate.transport_zmq.sockets.network import Network
from quorate.transport_zmq.wire.calls import Part
from quorate.transport_zmq.wire.client_answers import error_in
from quorate.transport_zmq.wire.client_codec import Answer
from quorate.transport_zmq.wire.limits import ClientLimits

from .copies import MAX_QUEUED_BYTES, NO_COPY, Copy, CopyInDoubt, Download
from .protocol import MAX_BACKLOG_BYTES, VERSION, CacheReceiver, Edition, Launcher, Message, Pipe, Receiver, View

REST_S = 0.001  # between two slices of work on the copy, for the loop and for the threads that read it
DISCARD_S = 1.0  # until a dropped copy is freed, since another thread may have been about to read it

_NO_COPY = (
    "member {}: local reads in this process now ask the process that runs the member, which is slower, because {}"
)

# The fields of `View` that still hold when an owner is gone. Local reads depend on them during a takeover.
_LASTING_FIELDS = ("current_ms", "has_state", "is_removed", "yield_reason", "parents", "cleared")


class Copying(Enum):
    """How far a process has got in keeping a copy of the state."""

    UNWANTED = auto()  # it has not read locally, so it spends no memory on a copy (contract H9)
    WANTED = auto()  # it waits for an owner that has replayed its log, and has the same code
    FOLLOWING = auto()  # it has asked the owner for its entries
    GIVEN_UP = auto()  # the copy has failed; it tries again with the next owner


class ReportedNode(View):
    """The `MemberNode` of an attached process: the node as the owner has last reported it.

    Attributes:
        applied_index: the highest that any owner has reported. No local read may show an earlier state.
    """

    def __init__(self, member: str) -> None:
        super().__init__()
        self.signals = NodeSignals()
        self.applied_index = 0
        self.configuration = Configuration((member,))

    @property
    def root(self) -> int:
        return self.cluster

    def has_applied(self, index: int) -> bool:
        return self.applied_index >= index

    def forget_owner(self) -> None:
        """Reset the fields that only a running owner can vouch for."""
        lasting = {name: getattr(self, name) for name in _LASTING_FIELDS}
        blank = View(**lasting)
        vars(self).update(vars(blank))  # in place, since the links and the subscriptions hold this object


class Attachment(MemberConnections, Receiver):
    """A process's connection to each successive owner, and its copy of the state, which outlives them.

    Args:
        code: the fingerprint of this process's machine. Only the owner's code may apply entries.
        check_cluster: called with each report's `cluster` and `replaces`, before anything else acts on the report.
        on_change: called after each report, and when the owner is gone.

    Attributes:
        refusal: if this process may not attach, a description of the owner for the `DirectoryInUse` error; else "".
        schema: the schema in force when it attached, if the machine is typed.
        copy: the copy, once it is restored.
        readable: the same, while local reads may use it. Any thread may read this.
        cache: gets the owner's messages about the cache, once this process has read that.
        served_queues: returns the names of the queues whose jobs the owner may leave to this process.
    """

    def __init__(
        self,
        settings: Settings,
        launcher: Launcher,
        code: bytes,
        jobs: BaseJobs,
        check_cluster: Callable[[int, Sequence[int]], object],
        on_change: Callable[[], object],
    ) -> None:
        network = Network(loop=launcher.loop)  # the frames travel through the pipe, so it opens nothing to close
        super().__init__(network, settings.name, ClientLimits.of(settings.config).frame_bytes)
        self.node = ReportedNode(settings.name)
        self.pipe: Pipe | None = None
        self.refusal = ""
        self.schema = b""
        self.readable: Copy | None = None
        self.cache: CacheReceiver | None = None
        self.served_queues: Callable[[], list[str]] = list
        self._launcher = launcher
        self._loop = launcher.loop
        self._code = code
        self._check_cluster = check_cluster
        self._on_change = on_change
        self._owner_index = 0  # the applied index that the present owner has reported
        self._hello: Message = ()  # sent once the owner's welcome has shown that the two can talk
        self._leaving: list[PendingResult] = []  # the calls of `leave` that await an answer, oldest first
        self._scrapes: list[PendingResult] = []  # the calls of `scrape` that await an answer

        self._jobs = jobs
        self._is_guest = settings.is_guest
        self._tenure: Tenure | None = None
        self._ran = 0  # the last token with which this process was allowed to run jobs
        self._was_candidate = False  # whether it has ever had jobs or queues; only then does it answer reports
        self._told_queues: list[str] = []  # as the present owner knows them

        self._copying = Copying.UNWANTED
        self.copy: Copy | None = None
        self._download: Download | None = None  # until it is restored
        self._is_throttled = False  # see `Feed`
        self._has_replay_failed = False  # whether the last copy has failed before it caught up
        self._stop_restoring: Stop | None = None
        self._advance_alarm = Alarm(REST_S, self._advance, self._loop)

    def attach(self, pipe: Pipe, edition: Edition, joined_ms: int) -> None:
        """Use a new connection to an owner, which speaks first."""
        self.pipe = pipe
        self._owner_index = 0
        self._told_queues = []
        self._hello = ("hello", edition, joined_ms)
        pipe.open(self)

    def tell(self, *message: object) -> bool:
        """Send the owner a message; return False if there is no owner, or it has stopped reading."""
        if self.pipe is None or self.pipe.backlog_bytes > MAX_BACKLOG_BYTES:
            return False
        self.pipe.send(message)
        return True

    def closed(self) -> None:
        """The owner is gone. Fail what waits for it, but keep the copy: it serves local reads during the takeover."""
        if self.pipe is not None:
            self.pipe.close()
        self.pipe = None
        self._is_throttled = False
        if self._copying is not Copying.UNWANTED:
            self._copying = Copying.WANTED  # the next owner knows nothing of this copy, and must be asked again
        self._cancel_restore()
        if self.node.is_restarting:
            self.drop_copy()  # another cluster may serve before the next owner reports
        self._tenure = None
        self._jobs.publish(None, is_granted=False)
        self.node.forget_owner()
        self.disconnect("the process that ran the member has ended")
        while self._leaving:
            outcome = self._leaving.pop()
            outcome.answer(OutcomeUnknown("the process that ran the member ended meanwhile"), None)
        self.node.signals.role.fire()
        self._on_change()

    def forget_cluster(self) -> None:
        """Drop the copy, the indexes and the tokens of a cluster that has been replaced."""
        self.answered_index = 0
        self.node.applied_index = 0 if self.pipe is None else self._owner_index
        self.node.current_ms = None
        self._ran = 0
        self._follow_afresh(0)
        if self.cache is not None:
            self.cache.forget_cluster()

    def on_welcome(self, version: int, name: str, schema: bytes, *_: object) -> None:
        """Handle an owner's first message. A later release may send more arguments, along with another version."""
        self.schema = schema
        if version != VERSION:
            self.on_refused("a release of Quorate that cannot share it with this one; stop that process first")
        elif name != self.member:
            self.on_refused(f"the member {name}; give each member a directory of its own")
        else:
            self.tell(*self._hello)

    def on_refused(self, refusal: str) -> None:
        self.refusal = refusal
        self.closed()

    def on_view(self, changes: dict[str, Any]) -> None:
        """Handle a report, which has the fields of `View` that have changed."""
        node = self.node
        if "current_ms" in changes and changes["current_ms"] is None:
            del changes["current_ms"]  # the copy is as current as it was under the last owner
        self._check_cluster(changes.get("cluster", node.cluster), changes.get("replaces", node.replaces))
        vars(node).update(changes)
        if changes.get("encoded_configuration"):
            node.configuration = Configuration.decode(node.encoded_configuration)
        self._follow_state()
        self._follow_tenure()
        if "pid" in changes and self.cache is not None:
            self.cache.on_new_owner()
        self._report_queues()
        self._report_jobs()
        self.follow_role()
        node.signals.role.fire()
        self._on_change()

    # Calls

    @property
    def actor(self) -> ReportedNode:
        return self.node

    def route(self, member: str) -> int:
        route, _, _ = self._reported(member)
        return int(route)

    def is_connected(self, member: str) -> bool:
        _, is_connected, _ = self._reported(member)
        return bool(is_connected)

    def address(self, member: str) -> str:
        _, _, address = self._reported(member)
        return str(address)

    def hello(self) -> dict[str, Any]:
        return self.node.hello

    def send(self, member: str, stream: int, frame: bytes) -> bool:
        return self.tell("calls", member, stream, frame)

    def on_results(self, member: str, part: Sequence[Any]) -> None:
        self.receive_results(member, Part(*part))

    async def leave(self, deadline: Deadline) -> None:
        """Have the owner remove the member from its cluster."""
        outcome = self._loop.future()
        self._leaving.append(outcome)  # it stays there after a timeout, or its answer would go to the next call
        self.tell("leave", deadline.left_s)
        try:
            await self._loop.outcome(outcome, deadline.left_s + ANSWER_S)
        except TimedOut:
            raise OutcomeUnknown("the process that runs the member did not answer in time") from None

    def on_left(self, error: Sequence[Any] | None) -> None:
        outcome = self._leaving.pop(0)
        failure = None if error is None else error_in(Answer(*error))
        outcome.answer(failure, None)

    async def scrape(self, timeout_s: float) -> str | None:
        """Return the owner's `metrics`, or None if it does not answer in time."""
        outcome = self._loop.future()
        self._scrapes.append(outcome)
        self.tell("scrape")
        try:
            return str(await self._loop.outcome(outcome, timeout_s))
        except TimedOut:
            return None
        finally:
            if outcome in self._scrapes:
                self._scrapes.remove(outcome)

    def on_metrics(self, text: str) -> None:
        while self._scrapes:
            self._scrapes.pop().answer(None, text)

    def _reported(self, member: str) -> Sequence[Any]:
        return self.node.routes.get(member, (0, False, ""))

    # Jobs

    def _follow_tenure(self) -> None:
        """Pass the reported tenure on to this process's jobs.

        A tenure can expire here while the owner extends it, because a report is late. It never resumes (contract H7),
        so each token is granted to the jobs only once.
        """
        token, expires_ms, is_runner = self.node.tenure or (0, 0, False)
        is_new_grant = is_runner and token > self._ran
        tenure = self._tenure
        is_same = tenure is not None and tenure.token == token and not is_new_grant
        if tenure is not None and is_same and tenure.holds(self._launcher.clock.now_ms()):
            tenure.expires_ms = expires_ms
            is_still_granted = is_runner and self._jobs.has_tenure
            self._jobs.publish(tenure, is_granted=is_still_granted)
            return
        self._tenure = Tenure(token, expires_ms) if token else None
        if is_new_grant:
            self._ran = token
        self._jobs.publish(self._tenure, is_granted=is_new_grant)

    def _report_queues(self) -> None:
        """Tell the owner which queues it may leave to this process (contract Q6). It cannot count on a guest."""
        queues = [] if self._is_guest else self.served_queues()
        if queues != self._told_queues and self.tell("queues", queues):
            self._told_queues = queues
            self._was_candidate = True

    def _report_jobs(self) -> None:
        """Answer a report. The owner gives the jobs only to a process that keeps answering (contract H12)."""
        jobs = self._jobs
        if (jobs.is_willing or jobs.is_busy) and not self._is_guest:
            self._was_candidate = True
        if self._was_candidate:
            # Report the last token with which no more jobs will start here. Until then, the owner must assume that one
            # is about to.
            done = 0 if jobs.has_tenure else self.node.granted
            self.tell("jobs", jobs.is_willing, jobs.is_busy, done)

    # The cache; see `cache_feed.py`

    def want_cache(self) -> None:
        if self.node.pid:  # otherwise the owner's first report has the next read ask again
            self.tell("cache_wanted")

    def on_cache_begin(self) -> None:
        assert self.cache is not None
        self.cache.on_cache_begin()

    def on_cache(self, *changes: Any) -> None:
        assert self.cache is not None
        self.cache.on_cache(*changes)

    # The copy

    def ask_for_copy(self) -> bool:
        """Keep a copy from now on, whenever that is possible; return whether the owner is sending one."""
        if self._copying is Copying.UNWANTED:
            self._copying = Copying.WANTED
            self._follow_state()
        return self._copying is Copying.FOLLOWING

    def drop_copy(self) -> None:
        """Do without the copy, and free its memory."""
        if self.copy is not None:
            self._loop.spawn(partial(self._discard, self.copy))
        self.close_copy()

    async def _discard(self, copy: Copy) -> None:
        await self._loop.sleep(DISCARD_S)
        with closing(self._launcher.slicer.steps(copy.discard)) as steps:
            for _ in steps:
                await self._loop.sleep(REST_S)

    def close_copy(self) -> None:
        """End all work on the copy, and leave it to the garbage collector."""
        self.readable = None
        if self.copy is not None:
            self.copy.close()
        self.copy = None
        self._advance_alarm.cancel()
        self._cancel_restore()

    def on_applied(self, index: int) -> None:
        self._owner_index = index
        self.node.applied_index = max(self.node.applied_index, index)  # a new owner's replay begins further back
        self._publish()

    def on_entries(self, rows: Sequence[Sequence[Any]]) -> None:
        self._advance(rows)

    def on_begin(
        self, number: int, index: int, skipped: dict[int, int], owner_index: int, expected: Sequence[Any]
    ) -> None:
        """Begin to restore a snapshot, whose chunks follow; see `Download`."""
        self.drop_copy()  # it is behind, or the owner's state has been replaced
        if self._copying is Copying.FOLLOWING:
            self._download = Download(self._loop, index, skipped, owner_index, expected)
            self._stop_restoring = self._loop.spawn(partial(self._restore, number, self._download))
            self._throttle(0)

    def on_chunk(self, chunk: bytes, *, is_last: bool = False) -> None:
        if self._download is not None:
            self._download.add(chunk, is_last=is_last)
            self._throttle(self._download.queued_bytes)

    def on_last_chunk(self, chunk: bytes) -> None:
        self.on_chunk(chunk, is_last=True)

    def on_no_snapshot(self, problem: str) -> None:
        self._give_up(f"the state cannot be saved: {problem}")

    async def _restore(self, number: int, download: Download) -> None:
        # A task that has been cancelled may still take one step, so check that the download is the current one.
        try:
            copy = await self._new_copy(download)
        except Exception as error:
            if self._download is download:
                self._stop_restoring = None  # or this very task would be cancelled
                self._retry_or_give_up(download.owner_index, f"the state cannot be restored: {describe(error)}")
            return
        if self._download is download:
            self._download = None
            self.copy = copy
            self.tell("restored", number)
            self._advance()

    async def _new_copy(self, download: Download) -> Copy:
        """Restore a snapshot. The user's own code runs in a thread, since this loop must go on renewing leases."""
        slicer = self._launcher.slicer
        machine, sessions = await self._loop.in_thread(self._launcher.new_state)
        copy = Copy(machine, sessions, download, slicer)
        restore = partial(copy.restore, iter(download))
        if copy.restores_in_slices:
            with closing(slicer.steps(restore)) as steps:
                for _ in steps:
                    self._throttle(download.queued_bytes)
                    with COLLECTOR.restoring(download.received_bytes):
                        await self._loop.sleep(self._rest_s())
                        await download.wait()
        else:
            download.keep_all()
            self._throttle(0)
            await download.wait()
            await self._loop.in_thread(restore)
        return copy

    def _rest_s(self) -> float:
        return max(REST_S, self._launcher.slicer.rest_ms() / 1000)

    def _throttle(self, queued_bytes: int) -> None:
        """Have the owner pause the feed while much is queued here. The pipe stays open for results and reports."""
        is_full = queued_bytes > (MAX_QUEUED_BYTES // 2 if self._is_throttled else MAX_QUEUED_BYTES)
        if is_full != self._is_throttled and self._copying is Copying.FOLLOWING and self.pipe is not None:
            self._is_throttled = is_full
            self.pipe.send(("throttle", is_full))  # `tell` may drop it, and the feed would then never resume

    def _cancel_restore(self) -> None:
        self._download = None
        stop = self._stop_restoring
        self._stop_restoring = None
        if stop is not None:
            stop()

    def _follow_state(self) -> None:
        """Begin to follow the owner's log if that is wanted and possible, and compare the copy with its report."""
        node = self.node
        if not node.has_replayed or not node.has_state:
            self._publish()
            return
        if Edition(*node.edition).code != self._code:
            self.drop_copy()  # other code could misread the commands (contract H11)
        elif self._copying is Copying.WANTED:
            copy = self.copy
            last_index = NO_COPY if copy is None else copy.index + len(copy.unapplied)
            was_sent = self.tell("follow", last_index)
            if was_sent:  # otherwise the next report tries again
                self._copying = Copying.FOLLOWING
        self._advance(checksums=node.checksums)

    def _advance(self, rows: Sequence[Sequence[Any]] = (), checksums: Sequence[Any] = ()) -> None:
        copy = self.copy
        if copy is not None:
            try:
                if checksums:
                    copy.expect(checksums)
                has_work_left = copy.advance(rows, is_owner_paused=self.node.is_paused)
            except CopyInDoubt:
                self._follow_afresh(copy.index)
            except Exception as error:
                reason = f"its copy of the state has diverged; make the machine deterministic: {describe(error)}"
                if copy.is_replaying:
                    self._retry_or_give_up(copy.owner_index, reason)
                else:
                    self._give_up(reason)
            else:
                if has_work_left:
                    self._advance_alarm.set(self._rest_s())
                if has_work_left or self._is_throttled:
                    self._throttle(copy.queued_bytes)
                if not copy.is_replaying:
                    self._has_replay_failed = False
        self._publish()

    def _retry_or_give_up(self, owner_index: int, reason: str) -> None:
        """Handle a copy that has failed before it caught up: try once more, from a newer snapshot, and then give up.

        The cause may be a command that ran long before this process started, and a newer snapshot skips it.
        """
        if self._has_replay_failed:
            self._give_up(reason)
        else:
            self._has_replay_failed = True
            self._follow_afresh(owner_index)

    def _follow_afresh(self, min_index: int) -> None:
        self.drop_copy()
        if self._copying is Copying.FOLLOWING:
            self.tell("follow", NO_COPY, min_index)
            self._throttle(0)

    def _give_up(self, reason: str) -> None:
        logger.error(_NO_COPY, self.member, reason)
        self._copying = Copying.GIVEN_UP
        self._has_replay_failed = False
        self.drop_copy()
        self.tell("follow", None)

    def _publish(self) -> None:
        """Let local reads use the copy, unless it lacks a write that may have returned (contract H4)."""
        node = self.node
        copy = self.copy
        is_current = copy is not None and not copy.is_replaying and copy.index >= node.applied_index
        if copy is not None and is_current:
            copy.note_current()
        is_serving = not node.is_removed and not node.yield_reason
        self.readable = copy if is_current and is_serving else None
        node.signals.batch.fire()  # last: this lets writes return, and their callers may then read locally
