"""An attached process's side: to its calls and its jobs, this takes the place of the node and its peer connections."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from types import SimpleNamespace
from typing import Any

from actors.client.deadline import Deadline
from actors.log import logger
from actors.runtime.gevent_actor import describe
from actors.runtime.loop import PendingResult, Stop, TimedOut
from actors.supervision.signals import NodeSignals
from quorate.client.links import ANSWER_S
from quorate.daemon.forwarding import MemberConnections
from quorate.daemon.settings import Settings
from quorate.member.leadership import BaseJobs
from raft.errors import OutcomeUnknown
from raft.members.tenure import Tenure
from raft.membership import Configuration
from transport_zmq.sockets.alarm import Alarm
from transport_zmq.statistics import Statistics
from transport_zmq.wire.calls import Part
from transport_zmq.wire.client_answers import error_in
from transport_zmq.wire.client_codec import Answer
from transport_zmq.wire.limits import ClientLimits

from .copies import NO_COPY, Copy
from .protocol import MAX_BACKLOG_BYTES, VERSION, Edition, Launcher, Message, Pipe, Receiver, View

ADVANCE_S = 0.001  # until a copy tries again to apply entries, or continues its digest
MAX_UNAPPLIED = 100_000  # entries that wait for a query to return

_NO_COPY = (
    "member {}: local reads in this process now ask the process that runs the member, which is slower, because {}"
)


class ReportedNode(View):
    """The member's node, as the owner has last reported it. It has what calls and local reads need of a `NodeView`.

    Attributes:
        applied_index: the highest that any owner has reported. No local read may show an earlier state.
    """

    def __init__(self, member: str) -> None:
        super().__init__()
        self.signals = NodeSignals()
        self.applied_index = 0
        self.configuration = Configuration((member,))

    def has_applied(self, index: int) -> bool:
        return self.applied_index >= index


class Attachment(MemberConnections, Receiver):
    """A process's connection to each successive owner, and its copy of the state, which outlives them.

    Args:
        code: the fingerprint of this process's machine. Only the owner's code may apply entries.
        on_change: called after each report, and when the owner is gone.

    Attributes:
        refusal: who uses the directory, if the owner is not one that this process may attach to.
        schema: the schema in force when it attached, if the machine is typed.
        readable: the copy, while local reads may use it. Any thread may read this.
    """

    def __init__(
        self, settings: Settings, launcher: Launcher, code: bytes, jobs: BaseJobs, on_change: Callable[[], object]
    ) -> None:
        network: Any = SimpleNamespace(loop=launcher.loop, statistics=Statistics(), security=None)
        super().__init__(network, settings.name, ClientLimits.of(settings.config).frame_bytes)
        self.node = ReportedNode(settings.name)
        self.pipe: Pipe | None = None
        self.refusal = ""
        self.schema = b""
        self.readable: Copy | None = None
        self._launcher, self._loop = launcher, launcher.loop
        self._code, self._jobs, self._on_change = code, jobs, on_change
        self._hello: Message = ()
        self._copy: Copy | None = None
        self._chunks: list[bytes] = []
        self._wants_copy = self._is_following = self._has_given_up = self._was_candidate = False
        self._stop_restoring: Stop = str
        self._advance_alarm = Alarm(ADVANCE_S, self._advance, self._loop)
        self._tenure: Tenure | None = None
        self._ran = 0  # the last token with which this process was allowed to run jobs
        self._leaving: list[PendingResult] = []

    def attach(self, pipe: Pipe, edition: Edition, joined_ms: int) -> None:
        self.pipe, self._hello = pipe, ("hello", edition, joined_ms)
        pipe.open(self)

    def tell(self, *message: Any) -> bool:
        if self.pipe is None or self.pipe.backlog_bytes > MAX_BACKLOG_BYTES:
            return False
        self.pipe.send(message)
        return True

    def closed(self) -> None:
        if self.pipe is not None:
            self.pipe.close()
        node = self.node
        self.pipe, self._chunks, self._tenure = None, [], None
        self._is_following = self._has_given_up = False
        self._stop_restoring()
        self._jobs.publish(None, False)
        kept = "current_ms", "has_state", "is_removed", "yield_reason"
        vars(node).update(vars(View(**{name: getattr(node, name) for name in kept})))
        self.disconnect("the process that ran the member has ended")
        while self._leaving:
            self._leaving.pop().answer(OutcomeUnknown("the process that ran the member ended meanwhile"), None)
        node.signals.role.fire()
        self._on_change()

    def on_welcome(self, version: int, name: str, schema: bytes, *_: object) -> None:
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
        node = self.node
        if changes.get("current_ms", 0) is None:
            del changes["current_ms"]  # the copy is as current as it was under the last owner
        vars(node).update(changes)
        if changes.get("encoded_configuration"):
            node.configuration = Configuration.decode(node.encoded_configuration)
        self._follow_state()
        self._follow_tenure()
        self.follow_role()
        node.signals.role.fire()
        self._on_change()

    # Calls

    @property
    def actor(self) -> Any:
        return self.node

    def route(self, member: str) -> int:
        return int(self._reported(member)[0])

    def is_connected(self, member: str) -> bool:
        return bool(self._reported(member)[1])

    def address(self, member: str) -> str:
        return str(self._reported(member)[2])

    def hello(self) -> dict[str, Any]:
        return self.node.hello

    def send(self, member: str, stream: int, frame: bytes) -> bool:
        return self.tell("calls", member, stream, frame)

    def on_results(self, member: str, part: Sequence[Any]) -> None:
        self.receive_results(member, Part(*part))

    async def leave(self, deadline: Deadline) -> None:
        """Have the owner remove the member from its cluster."""
        self._leaving.append(outcome := self._loop.future())
        self.tell("leave", deadline.left_s)
        try:
            await self._loop.outcome(outcome, deadline.left_s + ANSWER_S)
        except TimedOut:
            raise OutcomeUnknown("the process that runs the member did not answer in time") from None

    def on_left(self, error: Sequence[Any] | None) -> None:
        self._leaving.pop(0).answer(None if error is None else error_in(Answer(*error)), None)

    def _reported(self, member: str) -> Sequence[Any]:
        return self.node.routes.get(member, (0, False, ""))

    # Jobs

    def _follow_tenure(self) -> None:
        node, jobs, tenure = self.node, self._jobs, self._tenure
        token, expires_ms, is_runner = node.tenure or (0, 0, False)
        is_news = is_runner and token > self._ran
        if tenure is None or tenure.token != token or is_news or not tenure.holds(self._launcher.clock.now_ms()):
            tenure = self._tenure = Tenure(token, expires_ms) if token else None
            self._ran = token if is_news else self._ran  # a tenure that has ended here never resumes
            jobs.publish(tenure, is_news)
        else:
            tenure.expires_ms = expires_ms
            jobs.publish(tenure, is_runner and jobs.has_tenure)
        self._was_candidate |= jobs.is_willing or jobs.is_busy
        if self._was_candidate:
            done = 0 if jobs.has_tenure else node.granted
            self.tell("jobs", jobs.is_willing, jobs.is_busy, done)

    # The copy

    def ask_for_copy(self) -> bool:
        """Keep a copy from now on, whenever that is possible; return whether it is."""
        if not self._wants_copy:
            self._wants_copy = True
            self._follow_state()
        return self._is_following

    def drop_copy(self) -> None:
        self.readable = self._copy = None
        self._advance_alarm.cancel()
        self._stop_restoring()

    def on_applied(self, index: int) -> None:
        self.node.applied_index = max(self.node.applied_index, index)
        self._publish()

    def on_entries(self, rows: Sequence[Sequence[Any]]) -> None:
        if self._copy is not None:
            self._copy.unapplied += rows
            self._advance()

    def on_chunk(self, chunk: bytes) -> None:
        self._chunks.append(chunk)

    def on_snapshot(self, chunk: bytes, index: int, skipped: dict[int, int]) -> None:
        chunks, self._chunks = [*self._chunks, chunk], []
        if self._is_following:
            self.drop_copy()
            self._stop_restoring = self._loop.spawn(partial(self._restore, chunks, index, skipped))

    def on_no_snapshot(self, problem: str) -> None:
        self._give_up(f"the state cannot be saved: {problem}")

    async def _restore(self, chunks: list[bytes], index: int, skipped: dict[int, int]) -> None:
        pipe = self.pipe
        try:
            # In a thread, since this loop must go on renewing the process's leases.
            copy = await self._loop.in_thread(lambda: Copy(*self._launcher.new_state(), chunks, index, skipped))
        except Exception as error:
            self._stop_restoring = str
            self._give_up(f"the state cannot be restored: {describe(error)}")
        else:
            if self.pipe is pipe:
                self._copy = copy
                self.tell("follow", index)
                self._publish()
        chunks.clear()

    def _follow_state(self) -> None:
        node = self.node
        if not node.has_replayed or not node.has_state:
            self._publish()
            return
        if Edition(*node.edition).code != self._code:
            self.drop_copy()
        elif self._wants_copy and not (self._is_following or self._has_given_up):
            copy = self._copy
            self._is_following = self.tell("follow", NO_COPY if copy is None else copy.index + len(copy.unapplied))
        self._advance(node.checksums)

    def _advance(self, checksums: Sequence[Any] = ()) -> None:
        if (copy := self._copy) is not None:
            try:
                if copy.advance():
                    self._advance_alarm.set()
                if checksums:
                    copy.verify(*checksums)
            except Exception as error:
                self._give_up(f"its copy of the state has diverged; make the machine deterministic: {describe(error)}")
            if len(copy.unapplied) > MAX_UNAPPLIED:
                self._give_up("a query on its copy of the state does not return")
        self._publish()

    def _give_up(self, reason: str) -> None:
        logger.error(_NO_COPY, self.member, reason)
        self._is_following, self._has_given_up, self._chunks = False, True, []
        self.drop_copy()
        self.tell("follow", None)

    def _publish(self) -> None:
        node, copy = self.node, self._copy
        is_current = copy is not None and copy.index >= node.applied_index
        self.readable = copy if is_current and not (node.is_removed or node.yield_reason) else None
        node.signals.batch.fire()
