"""One process's part in a member, from `start` to `close`: it is the owner, is attached, or is about to be either."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Any

from actors.client.deadline import Deadline
from actors.errors import SchemaDiffers, Unavailable
from actors.log import logger
from actors.replay_check import SCHEMA
from actors.storage.real_disk import DirectoryInUse
from actors.supervision.signals import Signal
from quorate.client.core import Core
from quorate.daemon.forwarding import MemberConnections
from quorate.daemon.settings import Settings
from quorate.member.errors import MemberFailed, in_use
from quorate.member.leadership import BaseJobs
from quorate.member.links import MemberLinks
from raft.driver.requests import STALE
from raft.errors import MemberRemoved, ReadFailed, UsageError
from transport_zmq.errors import CannotListen

from .attachment import Attachment
from .owner import IDLE_POLL_S, Owner
from .protocol import Edition, Launcher, Rendezvous

if TYPE_CHECKING:
    from quorate.daemon.member import MemberRuntime

MIN_RETRY_S, MAX_RETRY_S = 0.005, 0.2
HEAD_START_S = 1.0  # that processes with the current edition get, when the owner is gone
RELEASE_S = 5.0  # how long a dying owner may keep its port or its files after it has lost the lock
COPY_WAIT_S = 0.5  # how long local reads wait for their copy, before they ask the owner
READ_POLL_S = 0.001
PREFERENCE_MS = 1 << 40  # a preferred process counts as this much older, which exceeds any uptime

NO_ANSWER = "this process has no copy of the state, and the one that runs the member does not answer"
OTHER_CLUSTER = "its data was lost at a takeover, and it now belongs to another cluster; restart this process"
NOT_REPLAYED = (
    "member {} has not caught up since it started, so its state may be older than before; it needs a majority of the "
    "members once"
)


class Process:
    """Keeps a process connected to its member. Its core, and so its session and its leases, outlive every takeover.

    It lives on the launcher's loop. Other threads may use the attributes, `replica`, `why_not_ready` and `staleness_s`.

    Args:
        machine: an instance of the state machine, which only decodes results and checks schemas.
        has_caught_up: whether local reads have worked before, so that they wait for a takeover instead of failing.
        is_preferred: whether it gets the jobs before processes that have run for longer.

    Attributes:
        node: the owner's `NodeActor`, or else the `ReportedNode`.
        moved: fires when `node` is replaced, and when the process `is_over`.
        has_started: whether it has run the member, or attached without having to take it over.
    """

    def __init__(
        self,
        settings: Settings,
        edition: Edition,
        machine: Any,
        jobs: BaseJobs,
        launcher: Launcher,
        rendezvous: Rendezvous,
        has_caught_up: bool = False,
        is_preferred: bool = False,
    ) -> None:
        self.edition, self.machine, self.has_caught_up = edition, machine, has_caught_up
        self.owner: Owner | None = None
        self.moved = Signal()
        self.has_started = self.is_over = False
        self._settings, self._jobs, self._launcher, self._rendezvous = settings, jobs, launcher, rendezvous
        self._loop, self._clock = launcher.loop, launcher.clock
        self._attachment = Attachment(settings, launcher, edition.code, jobs, self._follow_owner)
        self.node: Any = self._attachment.node
        self._links = MemberLinks(self._attachment, machine, lambda: self.failure)
        self.core = Core(self._links)
        self._failure: tuple[str, BaseException | None] | None = None
        self._current = self._newest = edition  # that of the last owner or its successor, and the latest of all
        self._may_own = True
        self._is_preferred = is_preferred
        self._is_outdated = False  # whether the last owner that worked had another edition
        self._cluster = 0
        self._joined_ms: int | None = None
        self._alone_s: float | None = None  # since when there has been no owner
        self._copy_asked_s = -math.inf
        self._stop_timeout_s: float | None = None
        self._woken = self._loop.event()

    @property
    def failure(self) -> MemberFailed | None:
        owner, failure = self.owner, self._failure
        if owner is not None and owner.runtime.failure is not None:
            failure = owner.runtime.why_failed(), owner.runtime.failure
        return None if failure is None else MemberFailed(self._settings.name, *failure)

    def why_not_ready(self) -> str:
        owner, node = self.owner, self.node
        reported = self._attachment.node
        checked_ms, reason = (reported.at_ms, reported.why_not_ready) if owner is None else owner.readiness
        limit_ms = 1000 * IDLE_POLL_S + 2 * self._settings.election_timeout_ms
        if checked_ms and self._clock.now_ms() - checked_ms > limit_ms:
            return f"{'its thread' if owner else 'the process that runs it'} has not run for two election timeouts"
        if not self.has_started:
            return "it waits for the process that runs the member; check that none is stopped"
        # These two are too urgent to wait for the next check.
        return node.yield_reason or reason or ("no leader is known" if node.leader is None else "")

    @property
    def staleness_s(self) -> float | None:
        # Computed by the caller, so that it keeps growing while any thread or process is stalled, or the node is down.
        node, before_ms = self.node, self._attachment.node.current_ms
        current_ms = node.current_ms if node.has_replayed or before_ms is None else None
        current_ms = before_ms if current_ms is None else current_ms
        return None if current_ms is None or not node.has_state else (self._clock.now_ms() - current_ms) / 1000

    # Owning and attaching

    def join(self, is_takeover: bool = False) -> None:
        """Try once to run the member or to attach to it. This raises what the launch does."""
        now_s = self._loop.now_s()
        alone_s = self._alone_s = now_s if self._alone_s is None else self._alone_s
        has_turn = not self._current.supersedes(self.edition) or now_s > alone_s + HEAD_START_S
        if self._may_own and has_turn and self._rendezvous.lock():
            try:
                # Changes were accepted for the deploy that brought this class, not for its return.
                runtime = self._launcher.launch(self._woken.set, not self._newest.supersedes(self.edition), is_takeover)
            except BaseException:
                self._rendezvous.unlock()
                raise
            self._rendezvous.listen(self.own(runtime).accept)
        elif pipe := self._rendezvous.connect():
            self._attachment.attach(pipe, self.edition, self._joined())

    def own(self, runtime: MemberRuntime) -> Owner:
        """Use a member that has just been launched in this process."""
        is_takeover = self._joined_ms is not None
        self.owner = Owner(runtime, self.edition, self._jobs, self._joined(), is_takeover, self._woken.set)
        self.has_started, self._current = True, self.edition
        self._move(runtime.forwarding)
        self.node.signals.role.add(self._check_cluster)
        return self.owner

    async def run(self) -> None:
        """Stay connected until `end`, or until the member has failed or left its cluster."""
        while self.owner is not None or not self.is_over:
            if self.owner is not None:
                await self._run_member(self.owner)
            elif self._attachment.pipe is not None:
                await self._sleep(None)
            else:
                await self._join_again()
        self._attachment.closed()
        self._attachment.drop_copy()

    def end(self, timeout_s: float | None = None) -> None:
        """Make `run` return. A timeout replaces `stop_timeout_ms`."""
        self._stop_timeout_s = timeout_s or self._stop_timeout_s
        self.is_over = True
        self._woken.set()
        self.moved.fire()

    async def leave(self, deadline: Deadline) -> None:
        """Remove the member from its cluster, and so close it in every process."""
        while self.owner is None and not self._attachment.node.edition:
            if not deadline.left_s:
                raise Unavailable("no process ran the member", deadline.timeout_s, {})
            await self._loop.sleep(MIN_RETRY_S)
        await (self.owner or self._attachment).leave(deadline)

    async def _join_again(self) -> None:
        waited_s = 0.0 if self._alone_s is None else self._loop.now_s() - self._alone_s
        try:
            self.join(is_takeover=True)
        except Exception as error:
            if waited_s > RELEASE_S or not isinstance(error, CannotListen | DirectoryInUse):
                self._fail(str(error), error)
        if self.owner is None:
            await self._sleep(min(max(MIN_RETRY_S, waited_s / 8), MAX_RETRY_S))

    async def _run_member(self, owner: Owner) -> None:
        runtime, reported, pause_s = owner.runtime, self._attachment.node, 0.0
        try:
            while runtime.actor is not None and not (self.is_over or owner.successor or owner.has_left):
                pause_s = owner.check(pause_s)
                self._drop_copy_after_replay(owner)
                pause_s *= not await self._sleep(pause_s)
            await self._launcher.shut_down(runtime, self._stop_timeout_s)
        finally:
            self._drop_copy_after_replay(owner)
            self._attachment.on_applied(owner.node.applied_index)
            if owner.node.has_replayed and owner.node.current_ms is not None:
                reported.current_ms = owner.node.current_ms
            reported.has_state = owner.node.has_state
            self._note(owner.edition, owner.successor or owner.edition)
            self._move(self._attachment)
            try:
                self._launcher.release(runtime)  # also after a failure: closed ports make the others fail over at once
            finally:
                if runtime.failure is not None:
                    self._fail(runtime.why_failed(), runtime.failure)
                self.owner = None
                self._rendezvous.unlock()
                owner.close()
        if owner.has_left:
            self._close()

    def _follow_owner(self) -> None:
        attachment, reported = self._attachment, self._attachment.node
        if attachment.pipe is None:
            self._woken.set()
        self._check_cluster()
        if self.is_over:
            return
        if attachment.refusal:
            error = in_use(self._settings.data_dir, attachment.refusal)
            self._fail(str(error), error)
            self._close()
        elif reported.edition:
            theirs = Edition(*reported.edition)
            self._note(theirs, Edition(*reported.successor or theirs))
            self.has_caught_up |= reported.has_replayed
            if reported.has_left:
                self._close()
            elif reported.failure:
                if theirs.matches(self.edition) and self._may_own:  # with another edition, it may do better
                    self._fail(reported.failure, None)
            elif self._may_own and self.edition.supersedes(theirs) and not self._current.supersedes(self.edition):
                self._claim()
            else:
                self.has_started, self._failure = True, None
                self._may_own |= theirs.matches(self.edition) and not reported.why_not_ready
                self._links.has_failed = False
                if reported.has_replayed:
                    self._is_outdated = not theirs.matches(self.edition)

    def _check_cluster(self) -> None:
        """Fail in another cluster, where this process's copy, indexes and leases would mean something else."""
        self._cluster = self._cluster or self.node.cluster
        if self.node.cluster not in (0, self._cluster) and not self.is_over:
            self._fail(OTHER_CLUSTER, None)
            self._close()

    def _claim(self) -> None:
        """Ask for the member, unless the class would be refused: the running processes are then not disturbed."""
        hooks, schema = getattr(self.machine, "__quorate__", None), self._attachment.schema
        if not self.edition.supersedes(self._current):
            return
        try:
            if hooks is not None and schema and SCHEMA not in self._settings.accept_changes:
                hooks.check_schema(schema)
        except SchemaDiffers as error:
            self._settings.add_remedy(error)
            self._fail(str(error), error)
        else:
            what = "settings" if self.edition.code == self._current.code else "code"
            logger.info("member {} moves to this process, which has other {}", self._settings.name, what)
            self._attachment.tell("claim", self.edition)

    def _note(self, running: Edition, current: Edition) -> None:
        self.edition = self.edition.renewed_by(running).renewed_by(current)
        self._current, self._newest, self._alone_s = current, max(self._newest, current), None

    def _fail(self, reason: str, cause: BaseException | None) -> None:
        """Record a failure. An outdated process still attaches, if one with a newer class turns up."""
        self._failure, self._may_own = (reason, cause), False
        self._links.has_failed = True
        if self.has_started and (self._is_outdated or self._newest.supersedes(self.edition)):
            logger.warning("member {} waits for a process with its latest code: {}", self._settings.name, reason)
            return
        if self.has_started:
            logger.error("{}", self.failure)
        self._close()

    def _close(self) -> None:
        self.core.close()
        self.end()

    def _joined(self) -> int:
        if self._joined_ms is None:
            self._joined_ms = self._clock.now_ms() - PREFERENCE_MS * self._is_preferred
        return self._joined_ms

    def _move(self, connections: MemberConnections) -> None:
        self.node = connections.actor
        self._links.move(connections)
        self.moved.fire()

    async def _sleep(self, seconds: float | None) -> bool:
        was_woken = await self._loop.wait(self._woken, seconds)
        self._woken.clear()
        return was_woken

    # Local reads

    def replica(self) -> Any:
        """Return the `NodeActor` or the `Copy` that a local read may use at once, or None; raise if there is none."""
        owner, copy = self.owner, self._attachment.readable
        if owner is None and copy is not None:
            return copy
        node, name = self._attachment.node if owner is None else owner.node, self._settings.name
        if not node.has_state:
            raise UsageError(f"member {name} is a witness, which has no state to read; query the cluster instead")
        if node.is_removed:
            raise MemberRemoved
        if node.yield_reason:
            raise ReadFailed(node.yield_reason)
        if node.has_replayed:
            return None if owner is None else node
        if owner is not None and copy is not None and copy.index >= owner.node.commit_index:
            return copy  # no write has returned that it lacks
        if not self.has_caught_up:
            raise ReadFailed(NOT_REPLAYED.format(name))
        return None

    async def find_replica(self, deadline: Deadline) -> Any:
        """Wait for a `replica`; return None if the read should ask the owner instead."""
        pause_s = READ_POLL_S
        while (replica := self.replica()) is None:
            self.core.check_open()
            if self.owner is None and self.node.has_replayed:
                if not self.has_caught_up:
                    raise ReadFailed(NO_ANSWER)
                now_s = self._loop.now_s()
                if now_s > self._copy_asked_s + 10 * COPY_WAIT_S:
                    self._copy_asked_s = now_s
                if not self._attachment.ask_for_copy() or now_s > self._copy_asked_s + COPY_WAIT_S:
                    break
            elif not deadline.left_s:
                self.has_caught_up = False  # later reads fail at once, so that they do not tie up the host
                continue
            await self._loop.sleep(pause_s)
            pause_s = min(1.5 * pause_s, 20 * READ_POLL_S)
        return replica

    async def read_at_owner(self, query: Any, deadline: Deadline) -> Any:
        """Run a query on the owner's state, which is at least as new as any that this process has seen."""
        while deadline.left_s:
            await self.find_replica(deadline)
            before = self.owner, self._attachment.pipe, self.node.has_replayed
            try:
                answer = await self.core.read(query, deadline, STALE, self._settings.name)
            except Unavailable:
                break
            if before == (self.owner, self._attachment.pipe, True):  # a new owner may still have been replaying
                return answer.value
        self.has_caught_up = False  # until the next report
        raise ReadFailed(NO_ANSWER)

    def _drop_copy_after_replay(self, owner: Owner) -> None:
        if owner.node.has_replayed:
            self.has_caught_up, self._is_outdated = True, False
            self._attachment.drop_copy()
