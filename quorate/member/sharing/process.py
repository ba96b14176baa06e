"""One process's part in a member, from `start` to `close`.

`Process` holds what outlives a takeover. What it does at the moment is up to its `State`, which it replaces at each
transition, as a node replaces its role. Whether it may run the member depends on its health, in `health.py`, and on its
edition, in `editions.py`. A guest only attaches, unless it is alone in dev mode, or stands in.

| from      | when                                       | to        |
|-----------|--------------------------------------------|-----------|
| Seeking   | it gets the lock, and launches the member  | Owning    |
| Seeking   | it connects to an owner                    | Attaching |
| Attaching | the owner's first report arrives           | Attached  |
| Attaching | the owner is gone, or refuses it           | Seeking   |
| Attached  | the owner is gone                          | Seeking   |
| Owning    | it has released the member                 | Seeking   |
| any other | the process `is_over`                      | Ended     |

An owner that `is_over` first shuts the member down and releases it, so it ends by way of `Seeking`. A member that
`is_restarting` takes that way too, and the next process to get the lock launches it again.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Any

from quorate.actors.accepted_changes import SCHEMA
from quorate.actors.client.deadline import Deadline
from quorate.actors.errors import SchemaDiffers, Unavailable
from quorate.actors.log import logger
from quorate.actors.storage.real_disk import DirectoryInUse
from quorate.actors.supervision.signals import Signal
from quorate.client.core import Core
from quorate.member.errors import NO_ANSWER, NOT_REPLAYED, MemberFailed, in_use
from quorate.member.leadership import BaseJobs
from quorate.member.links import MemberLinks
from quorate.raft.driver.requests import STALE
from quorate.raft.errors import MemberRemoved, NoEffect, ReadFailed, UsageError
from quorate.raft.machines.capabilities import Capabilities
from quorate.runtime.forwarding import MemberConnections, MemberNode
from quorate.runtime.settings import Settings
from quorate.transport_zmq.errors import CannotListen

from .attachment import Attachment
from .clusters import FollowedCluster
from .delays import Delays, held_by, silent, unreachable
from .editions import Editions
from .health import Failed, Health, Starting, Working
from .owner import IDLE_POLL_S, Owner
from .protocol import Edition, Launcher, Rendezvous, Role

if TYPE_CHECKING:
    from quorate.actors.supervision.node import NodeActor
    from quorate.runtime.member import MemberRuntime

    from .copies import Copy

MIN_RETRY_S = 0.005
MAX_RETRY_S = 0.2
RELEASE_S = 5.0  # how long a dying owner may keep its port or its files after it has lost the lock
COPY_WAIT_S = 0.5  # how long local reads wait for their copy, before they ask the owner
READ_POLL_S = 0.001
PREFERENCE_MS = 1 << 40  # a preferred process counts as this much older, which exceeds any uptime


class Process:
    """Keeps a process connected to its member. Its core, and so its session and its leases, outlive every takeover.

    It lives on the launcher's loop. Other threads may read the attributes and properties, and call `replica` and
    `why_not_ready`.

    Args:
        machine: an instance of the state machine, which only decodes results and checks schemas.
        has_caught_up: whether local reads have worked before, so that they wait for a takeover instead of failing.
        is_preferred: whether it gets the jobs before processes that have run for longer.

    Attributes:
        node: the owner's `NodeActor`, or else the `ReportedNode`.
        role: how it is entered in the roster; None if it is not, as a guest never is.
        moved: fires when `node` is replaced, and when the process `is_over`.
        is_over: whether it has been asked to `end`. An owner then still has to shut the member down.
        stop_timeout_s: the time limit for that; None stands for `stop_timeout_ms`.
    """

    attachment_type: type[Attachment] = Attachment
    links_type: type[MemberLinks] = MemberLinks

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
        self.settings = settings
        self.machine = machine
        self.launcher = launcher
        self.rendezvous = rendezvous
        self._jobs = jobs

        self.editions = Editions(edition, rendezvous.roster, launcher.loop.now_s)
        self.state: State = Seeking(self)
        self.health: Health = Starting()
        self.role: Role | None = None
        self.is_over = False
        self.stop_timeout_s: float | None = None
        self._woken = launcher.loop.event()

        self._cluster = FollowedCluster(self._forget_cluster, self._fail_for_good)
        self.attachment = self.attachment_type(
            settings, launcher, edition.code, jobs, self._cluster.check, self._follow_owner
        )
        self.node: MemberNode = self.attachment.node
        self.moved = Signal()
        self._links = self.links_type(self.attachment, machine, lambda: self.failure)
        self.core = Core(self._links)
        self.delays = Delays(settings.name, launcher.loop, self.obstacle, self.core.check_open)
        self._links.delays = self.delays
        self._links.silence = lambda: self.state.silence()

        self._is_preferred = is_preferred
        self._joined_ms: int | None = None

        self.has_caught_up = has_caught_up
        self._copy_asked_s = -math.inf

    @property
    def owner(self) -> Owner | None:
        """What serves the member's processes, while this process runs the member."""
        return self.state.owner

    @property
    def edition(self) -> Edition:
        return self.editions.own

    @property
    def has_started(self) -> bool:
        """Whether it has run the member, or attached without having to take it over."""
        return self.health.has_started

    @property
    def failure(self) -> MemberFailed | None:
        # In this order: an owner records its node's failure in `health` before it leaves its state.
        owner = self.state.owner
        health = self.health
        if owner is not None and owner.runtime.failure is not None:
            return MemberFailed.of(owner.runtime)
        if isinstance(health, Failed):
            return MemberFailed(self.settings.name, health.reason, health.cause)
        return None

    @property
    def term(self) -> int:
        owner = self.owner
        return self.attachment.node.term if owner is None else owner.node.term

    @property
    def leases_ticks(self) -> bool:
        """See `Owner.leases_ticks`."""
        return (self.owner or self.attachment.node).leases_ticks

    @property
    def has_serving_child(self) -> bool:
        """Whether this is a master or a reloader, one of whose children takes part in the member."""
        own, _ = self.rendezvous.roster.lineage()
        return own in (self.owner or self.attachment.node).parents

    @property
    def has_code_in_force(self) -> bool:
        theirs = self.attachment.node.edition
        return self.owner is not None or (bool(theirs) and Edition(*theirs).code == self.edition.code)

    def obstacle(self) -> str:
        """Describe the processes that keep this one from reaching the member or from deploying its code, or ""."""
        return self.state.silence() or ("" if self.editions.was_replaced else held_by(self.editions.holders))

    def why_not_ready(self) -> str:
        """Return why the member is not ready, or "". This uses the owner's last check, so it never waits."""
        owner = self.state.owner
        node = self.node
        if owner is None:
            checker = f"the process that runs it (pid {self.state.owner_pid or 'unknown'})"
            checked_ms = self.attachment.node.at_ms
            reason = self.attachment.node.why_not_ready
            if not checked_ms:
                reason = self.state.silence() or reason
        else:
            checker = "its thread"
            checked_ms, reason = owner.readiness
        # If the owner's thread is blocked or stopped, its last result would stand for ever, so that result expires.
        limit_ms = 1000 * IDLE_POLL_S + 2 * self.settings.election_timeout_ms
        if checked_ms and self.launcher.clock.now_ms() - checked_ms > limit_ms:
            return f"{checker} has not run for two election timeouts"
        if not self.health.has_started:
            return self.state.silence() or "it waits for the process that runs the member; check that none is stopped"
        # A yield and a lost leader are too urgent to wait for the next check.
        reason = node.yield_reason or reason
        if not reason and node.leader is None:
            return "no leader is known"
        return reason

    @property
    def staleness_s(self) -> float | None:
        # Computed by the caller, so that it keeps growing while any thread or process is stalled, or the node is down.
        node = self.node
        reported_ms = self.attachment.node.current_ms
        current_ms = None
        if node.has_replayed or reported_ms is None:
            current_ms = node.current_ms
        if current_ms is None:
            current_ms = reported_ms  # during a takeover, the last owner's report still holds
        if current_ms is None or not node.has_state:
            return None
        return (self.launcher.clock.now_ms() - current_ms) / 1000

    # From start to close

    def join(self, is_takeover: bool = False) -> None:
        """Try once, before `run`, to run the member or to attach to it. This raises what the launch does."""
        assert isinstance(self.state, Seeking)
        self.state.join(is_takeover=is_takeover)

    def own(self, runtime: MemberRuntime) -> Owner:
        """Use a member that has just been launched in this process."""
        is_takeover = self._joined_ms is not None  # before `note_joined` sets it
        joined_ms = self.note_joined()
        owner = Owner(
            runtime,
            self.edition,
            self._jobs,
            joined_ms,
            core=self.core,
            roster=self.rendezvous.roster,
            is_takeover=is_takeover,
            cleared=self.attachment.node.cleared,
            wake=self.wake,
        )
        self.state = Owning(self, owner)
        self.health = Working()
        self.editions.note_owner(self.edition)

        def check_cluster() -> None:
            self._cluster.check(runtime.node.root, runtime.membership.replaces)

        check_cluster()  # before any call can reach the node
        runtime.node.signals.role.add(check_cluster)
        self.move(runtime.forwarding)
        return owner

    async def run(self) -> None:
        """Stay connected until `end`, or until the member has failed or left its cluster."""
        # An owner takes its step even if it is over already: only that step releases the ports and the lock.
        while isinstance(self.state, Owning) or not self.is_over:
            await self.state.step()
            self.update_role()
            self.delays.watch()
        self.state = Ended(self)
        self.attachment.closed()
        self.attachment.close_copy()

    def end(self, timeout_s: float | None = None) -> None:
        """Make `run` return. A timeout replaces `stop_timeout_ms`."""
        if timeout_s:
            self.stop_timeout_s = timeout_s
        self.is_over = True
        self.wake()
        self.moved.fire()

    async def leave(self, deadline: Deadline) -> None:
        """Remove the member from its cluster, and so close it in every process."""
        has_left = False
        while not has_left:
            has_left = await self.state.leave(deadline)

    # For the states

    async def sleep(self, seconds: float | None) -> bool:
        """Sleep until `wake`, or for at most this long; return whether it was woken."""
        was_woken = await self.launcher.loop.wait(self._woken, seconds)
        self._woken.clear()
        return was_woken

    def wake(self) -> None:
        self._woken.set()

    def move(self, connections: MemberConnections) -> None:
        """Send calls through this process's own node from now on, or through its attachment."""
        self.node = connections.actor
        self._links.move(connections)
        self.moved.fire()

    def note_joined(self) -> int:
        """Return when the process first ran the member or attached to it. The earliest one runs the jobs (H12)."""
        if self._joined_ms is None:
            self._joined_ms = self.launcher.clock.now_ms()
            if self._is_preferred:
                self._joined_ms -= PREFERENCE_MS
        return self._joined_ms

    def update_role(self) -> None:
        """Keep this process in the roster for as long as it runs the member, or would take it over."""
        roster = self.rendezvous.roster
        is_candidate = self.health.may_own and not self.is_over
        role = None
        if (is_candidate or self.owner is not None) and not self.settings.is_guest:
            role = self.editions.role()
        if role is self.role:
            return
        self.role = role
        if role is None:
            roster.withdraw()
        else:
            roster.enter(self.edition, role)

    def _forget_cluster(self) -> None:
        self.core.forget_cluster()
        self._links.forget_cluster()
        self.attachment.forget_cluster()

    def _fail_for_good(self, reason: str) -> None:
        if not self.is_over:
            self.fail(reason, None)
            self.close()

    def set_health(self, health: Health) -> None:
        self.health = health
        self._links.has_failed = isinstance(health, Failed)  # every call checks it, and a flag is cheaper to ask
        self.update_role()

    def fail(self, reason: str, cause: BaseException | None) -> None:
        """Record a failure, and end. Only an outdated process carries on, to attach when newer code turns up."""
        self.set_health(Failed(reason, cause, has_started=self.has_started))
        if not self.has_started:
            self.close()  # `start` raises the failure, so it is not logged
        elif self.editions.was_replaced:
            logger.warning("member {} waits for a process with its latest code: {}", self.settings.name, reason)
        else:
            logger.error("{}", self.failure)
            if not self.editions.is_outdated:
                self.close()

    def close(self) -> None:
        """Fail the calls in flight, and end."""
        self.core.close()
        self.end()

    def _follow_owner(self) -> None:
        if self.attachment.pipe is None:
            self.state.on_disconnected()
        else:
            self.state.on_report()

    # Local reads

    def replica(self) -> NodeActor | Copy | None:
        """Return the node or the copy that a local read may use at once, or None if it must wait; else raise why not.

        Every local read begins here, and each extra call slows it measurably. So this does not delegate to the state.
        """
        owner = self.state.owner
        copy = self.attachment.readable
        if owner is None and copy is not None:
            return copy
        node = self.attachment.node if owner is None else owner.node
        if not node.has_state:
            name = self.settings.name
            raise UsageError(f"member {name} is a witness, which has no state to read; query the cluster instead")
        if node.is_removed:
            raise MemberRemoved
        if node.yield_reason:
            raise ReadFailed(node.yield_reason)
        if node.has_replayed:
            return None if owner is None else owner.node
        if owner is not None and copy is not None and copy.index >= owner.node.commit_index:
            return copy  # no write has returned that it lacks
        if not self.has_caught_up:
            raise ReadFailed(NOT_REPLAYED.format(self.settings.name))
        return None

    async def find_replica(self, deadline: Deadline) -> NodeActor | Copy | None:
        """Wait for a `replica`; return None if the read should ask the owner instead."""
        pause_s = READ_POLL_S
        while True:
            replica = self.replica()
            if replica is not None:
                return replica
            self.core.check_open()
            could_ask_owner = self.state.owner is None and self.node.has_replayed
            if could_ask_owner:
                if not self.has_caught_up:
                    raise self._no_answer()
                if not self._expects_copy():
                    return None
            elif not deadline.left_s:
                self.has_caught_up = False  # later reads fail at once, so that they do not tie up the host
                continue  # `replica` now raises
            await self.launcher.loop.sleep(pause_s)
            pause_s = min(1.5 * pause_s, 20 * READ_POLL_S)

    async def read_at_owner(self, query: Any, deadline: Deadline) -> Any:
        """Run a query on the owner's state, which is at least as new as any that this process has seen."""
        typed = getattr(self.machine, "_typed", None)
        if typed is None or type(query) is not bytes:
            return await self._ask_owner(query, deadline)
        from quorate.typed.calls import needs_code  # a program without a machine need not load that package

        declared = typed.calls[typed.queries.name(query)]
        while True:
            sent_s = self.launcher.loop.now_s()
            try:
                answer = await self._ask_owner(query, deadline)
                if self.delays.was_early(sent_s):
                    declared.answer(answer)  # only to see whether the previous code could answer
                return answer
            except NoEffect as refusal:
                if not (self.delays.was_early(sent_s) and needs_code(refusal)):
                    raise
                await self.delays.wait_for_code(declared.place, refusal, deadline)

    async def _ask_owner(self, query: Any, deadline: Deadline) -> Any:
        while deadline.left_s:
            await self.find_replica(deadline)  # only to wait out a takeover, or to raise why nothing may be read
            asked = self.state
            had_replayed = self.node.has_replayed
            try:
                answer = await self.core.read(query, deadline, STALE, self.attachment.member)
            except Unavailable:
                break
            if had_replayed and self.state is asked:  # a new owner may still have been replaying
                return answer.value
            await self.launcher.loop.sleep(10 * READ_POLL_S)  # or the questions would slow that replay down
        self.has_caught_up = False  # until the next report
        raise self._no_answer()

    def _no_answer(self) -> ReadFailed:
        return ReadFailed(NO_ANSWER.format(self.state.owner_pid or "unknown"))

    def _expects_copy(self) -> bool:
        """Ask the owner for a copy; return whether it is worth waiting for.

        All reads share one wait, so a copy that is slow to come delays them for at most a tenth of the time.
        """
        now_s = self.launcher.loop.now_s()
        if now_s > self._copy_asked_s + 10 * COPY_WAIT_S:
            self._copy_asked_s = now_s
        is_coming = self.attachment.ask_for_copy()
        return is_coming and now_s <= self._copy_asked_s + COPY_WAIT_S


class State:
    """Base of the five states. It ignores the events that cannot happen in a state.

    Attributes:
        owner: what serves the member's processes, if this process runs the member.
        owner_pid: the id of the other process that does, or 0.
    """

    owner: Owner | None = None
    owner_pid = 0

    def __init__(self, process: Process) -> None:
        self.process = process

    async def step(self) -> None:
        """Do this state's work, or wait for a transition. `Process.run` calls this again and again."""
        await self.process.sleep(IDLE_POLL_S)

    def silence(self) -> str:
        """Describe the process that keeps calls from being answered, or return "". Any thread may call this."""
        return ""

    def on_report(self) -> None:
        """Called when the owner has reported, after the `ReportedNode` has been updated."""

    def on_disconnected(self) -> None:
        """Called when the connection to the owner has closed."""

    async def leave(self, deadline: Deadline) -> bool:
        """Remove the member from its cluster. Without an owner to do that, pause and return False."""
        if not deadline.left_s:
            raise Unavailable("no process ran the member", deadline.timeout_s, {})
        await self.process.launcher.loop.sleep(MIN_RETRY_S)
        return False


class Seeking(State):
    """The process knows of no owner. It tries to become the owner, or else to connect to one.

    Args:
        since_s: when it first tried; None before that.
    """

    def __init__(self, process: Process, since_s: float | None = None) -> None:
        super().__init__(process)
        self._since_s = since_s
        self._problem = ""  # why the last attempt to connect has failed
        process.editions.restart_wait()

    def silence(self) -> str:
        if self._problem:
            return self._problem
        return held_by(self.process.editions.holders) or (silent(self.owner_pid) if self.owner_pid else "")

    async def step(self) -> None:
        process = self.process
        waited_s = 0.0 if self._since_s is None else process.launcher.loop.now_s() - self._since_s
        try:
            self.join(is_takeover=True)
        except Exception as error:
            may_be_released_soon = isinstance(error, CannotListen | DirectoryInUse) and waited_s <= RELEASE_S
            if not may_be_released_soon:
                process.fail(str(error), error)
        if process.owner is None:
            # Calls wait for a takeover, so the first tries follow each other closely.
            pause_s = min(max(MIN_RETRY_S, waited_s / 8), MAX_RETRY_S)
            await process.sleep(pause_s)

    def join(self, *, is_takeover: bool) -> None:
        """Try once to run the member or to attach to it. This raises what the launch does."""
        process = self.process
        now_s = process.launcher.loop.now_s()
        if self._since_s is None:
            self._since_s = now_s
        process.update_role()
        self.owner_pid = 0
        if self._may_lock():
            has_lock = process.rendezvous.lock()
            if has_lock:
                self._launch(is_takeover=is_takeover)
                return
            self.owner_pid = self._last_pid()
        elif process.editions.holders:
            self._since_s = max(self._since_s, now_s - RELEASE_S / 2)  # the last of them may yet have to release it
        try:
            pipe = process.rendezvous.connect()
        except OSError as error:
            self._problem = unreachable(self._last_pid(), error)
            return  # it may pass, and this process can still take over
        self._problem = ""
        if pipe is None:
            return  # an owner listens only once it has launched the member
        process.state = Attaching(process, self._since_s, pipe.peer_pid or self._last_pid())
        joined_ms = process.note_joined()
        process.attachment.attach(pipe, process.edition, joined_ms)

    def _may_lock(self) -> bool:
        process = self.process
        if not process.health.may_own:
            return False
        if process.settings.is_guest:
            return (process.settings.is_dev or process.settings.is_stand_in) and process.editions.may_lock_as_guest()
        return process.editions.may_lock()

    def _last_pid(self) -> int:
        last = self.process.rendezvous.roster.last_owner()
        return 0 if last is None else last.pid

    def _launch(self, *, is_takeover: bool) -> None:
        process = self.process
        last = process.rendezvous.roster.last_owner()
        if process.has_started and last is not None and last.has_left:  # only a new start may join again
            process.rendezvous.unlock()
            process.close()
            return
        # `accept_changes` was meant for this code's own deploy, not for its return after newer code has run.
        may_accept_changes = not process.editions.was_replaced
        process.rendezvous.roster.note_owner(process.edition)
        try:
            runtime = process.launcher.launch(
                process.wake, may_accept_changes=may_accept_changes, is_takeover=is_takeover
            )
        except BaseException:
            process.rendezvous.unlock()  # another process may do better
            raise
        owner = process.own(runtime)
        process.rendezvous.listen(owner.accept)


class Attaching(State):
    """The process has connected to an owner, which has not reported yet.

    Args:
        seeking_since_s: when it began to seek. An owner that goes before it reports does not restart that wait.
    """

    def __init__(self, process: Process, seeking_since_s: float, owner_pid: int) -> None:
        super().__init__(process)
        self._seeking_since_s = seeking_since_s
        self.owner_pid = owner_pid

    def silence(self) -> str:
        return silent(self.owner_pid)

    def on_report(self) -> None:
        attached = Attached(self.process, self.owner_pid)
        self.process.state = attached
        attached.on_report()  # the first report may already call for a claim, or carry a failure

    def on_disconnected(self) -> None:
        process = self.process
        process.state = Seeking(process, self._seeking_since_s)
        process.wake()
        refusal = process.attachment.refusal
        if refusal and not process.is_over:
            error = in_use(process.settings.data_dir, refusal)
            process.fail(str(error), error)
            process.close()  # even if it is outdated, which `fail` leaves open: it would only be refused again


class Attached(State):
    """Another process runs the member, and reports to this one."""

    def __init__(self, process: Process, owner_pid: int) -> None:
        super().__init__(process)
        self.owner_pid = owner_pid
        self._parent: int | None = None  # as the owner knows it
        process.editions.restart_wait()

    def silence(self) -> str:
        process = self.process
        interval_ms = min(process.settings.heartbeat_interval_ms, 1000 * IDLE_POLL_S)
        silent_ms = process.launcher.clock.now_ms() - process.attachment.node.at_ms
        return silent(self.owner_pid) if silent_ms > 2 * interval_ms else ""

    def on_report(self) -> None:
        process = self.process
        if process.is_over:
            return
        report = process.attachment.node
        theirs = Edition(*report.edition)
        successor = Edition(*report.successor) if report.successor else None
        process.editions.note_owner(theirs, successor)
        self._follow_code(theirs)
        self._report_parent()
        if report.has_replayed:
            process.has_caught_up = True

        if report.has_left:
            process.close()
        elif report.failure:
            self._share_failure(theirs, report.failure)
        elif process.role is not None and (report.is_guest or not theirs.matches(process.edition)):
            self._await_turn(theirs, successor, process.role)
        else:
            self._stay(theirs)

    def on_disconnected(self) -> None:
        self.process.state = Seeking(self.process)
        self.process.wake()

    async def leave(self, deadline: Deadline) -> bool:
        await self.process.attachment.leave(deadline)
        return True

    def _share_failure(self, theirs: Edition, reason: str) -> None:
        """Fail too if the owner has the same edition (contract H10). With another one, this process may succeed."""
        process = self.process
        if theirs.matches(process.edition) and process.health.may_own:
            process.fail(reason, None)

    def _report_parent(self) -> None:
        process = self.process
        _, parent = process.rendezvous.roster.lineage()
        if parent != self._parent and not process.settings.is_guest:
            self._parent = parent
            process.attachment.tell("parent", parent)

    def _follow_code(self, theirs: Edition) -> None:
        process = self.process
        if theirs.code == process.edition.code:
            if not process.attachment.node.why_not_ready:
                process.delays.note_code_ready()
        elif process.role is not None and not process.editions.was_replaced:
            process.delays.expect_code()

    def _await_turn(self, theirs: Edition, successor: Edition | None, role: Role) -> None:
        """Use the owner's edition while a process holds it, and then ask for the member (contract H11)."""
        process = self.process
        editions = process.editions
        if successor is not None:
            return  # a handover is in progress, so wait for the next owner's report
        has_turn = process.attachment.node.is_guest or editions.may_claim(theirs, role)
        try:
            # Also at the start: a deploy should fail while the old processes still run.
            if has_turn or (not process.has_started and editions.is_later_than_owner()):
                self._check_schema()
        except SchemaDiffers as error:
            process.settings.add_remedy(error)
            process.fail(str(error), error)
            return
        if has_turn:
            logger.info("member {} moves to this process, with its code and settings", process.settings.name)
            process.attachment.tell("claim", process.edition)
        elif process.has_started or not editions.is_next:  # a start waits for a takeover that is imminent
            self._stay(theirs)

    def _check_schema(self) -> None:
        process = self.process
        typed = Capabilities(process.machine).typed
        schema = process.attachment.schema
        if typed is not None and schema and SCHEMA not in process.settings.accept_changes:
            typed.check_schema(schema)

    def _stay(self, theirs: Edition) -> None:
        process = self.process
        report = process.attachment.node
        is_own_edition_ready = theirs.matches(process.edition) and not report.why_not_ready
        process.set_health(process.health.after_report(is_own_edition_ready=is_own_edition_ready))
        if report.has_replayed:
            process.editions.note_working(theirs)


class Owning(State):
    """The process runs the member, until it ends, a successor claims it, or the member fails or leaves its cluster."""

    owner: Owner

    def __init__(self, process: Process, owner: Owner) -> None:
        super().__init__(process)
        self.owner = owner

    async def step(self) -> None:
        process = self.process
        try:
            await self._serve()
            await process.launcher.shut_down(self.owner.runtime, process.stop_timeout_s)
        finally:
            self._detach()
            self._release()
        if self.owner.has_left:
            process.close()

    async def leave(self, deadline: Deadline) -> bool:
        await self.owner.leave(deadline)
        return True

    async def _serve(self) -> None:
        pause_s = 0.0
        while not self._should_stop():
            pause_s = self.owner.check(waited_s=pause_s)
            self._note_replay()
            self.process.update_role()
            if not self.owner.readiness.why_not_ready:
                self.process.delays.note_code_ready()
            was_woken = await self.process.sleep(pause_s)
            if was_woken:
                pause_s = 0.0  # the pause was cut short, so it does not count as silence of the attached processes

    def _should_stop(self) -> bool:
        owner = self.owner
        is_down = owner.runtime.actor is None
        return is_down or self.process.is_over or owner.successor is not None or owner.has_left

    def _note_replay(self) -> None:
        """Once the node has replayed its log, local reads use it, and the copy from before the takeover can go."""
        process = self.process
        if self.owner.node.has_replayed:
            process.has_caught_up = True
            process.editions.note_working(process.edition)
            process.attachment.drop_copy()

    def _detach(self) -> None:
        """Stop using the node, but keep its applied index: local reads must not go back before it (contract H4)."""
        process = self.process
        node = self.owner.node
        report = process.attachment.node
        self._note_replay()
        process.attachment.on_applied(node.applied_index)
        if node.has_replayed and node.current_ms is not None:
            report.current_ms = node.current_ms
        report.has_state = node.has_state
        if self.owner.runtime.is_restarting:
            process.attachment.drop_copy()  # one from before a takeover, if the node has never caught up
        process.editions.note_owner(self.owner.edition, self.owner.successor)
        process.move(process.attachment)

    def _release(self) -> None:
        """Give up the ports and the files, and only then the lock, so that two processes never write one log."""
        process = self.process
        runtime = self.owner.runtime
        try:
            process.launcher.release(runtime)  # also after a failure: closed ports make the others fail over at once
        finally:
            if runtime.failure is not None:
                process.fail(runtime.why_failed(), runtime.failure)
            if self.owner.has_left:  # the last report misses a process that is not attached, or has a backlog
                process.rendezvous.roster.note_owner(process.edition, has_left=True)
            process.state = Seeking(process)
            process.update_role()
            # The others seek as soon as they are disconnected, and should find the lock free.
            process.rendezvous.unlock()
            self.owner.close()


class Ended(State):
    """The process no longer takes part in the member. A restart makes a new `Process`."""
