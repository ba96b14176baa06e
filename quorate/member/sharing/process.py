"""One process's part in a member, from `start` to `close`.

`Process` holds what outlives a takeover. What it does at the moment is up to its `State`, which it replaces at each
transition, as a node replaces its role. Whether it may run the member depends on its health, in `health.py`, and on its
edition, in `editions.py`.

| from      | when                                       | to        |
|-----------|--------------------------------------------|-----------|
| Seeking   | it gets the lock, and launches the member  | Owning    |
| Seeking   | it connects to an owner                    | Attaching |
| Attaching | the owner's first report arrives           | Attached  |
| Attaching | the owner is gone, or refuses it           | Seeking   |
| Attached  | the owner is gone                          | Seeking   |
| Owning    | it has released the member                 | Seeking   |
| any other | the process `is_over`                      | Ended     |

An owner that `is_over` first shuts the member down and releases it, so it ends by way of `Seeking`.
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
from quorate.member.errors import MemberFailed, in_use
from quorate.member.leadership import BaseJobs
from quorate.member.links import MemberLinks
from quorate.raft.driver.requests import STALE
from quorate.raft.errors import MemberRemoved, ReadFailed, UsageError
from quorate.raft.machines.capabilities import Capabilities
from quorate.runtime.forwarding import MemberConnections, MemberNode
from quorate.runtime.settings import Settings
from quorate.transport_zmq.errors import CannotListen

from .attachment import Attachment
from .editions import Editions
from .health import Failed, Health, Starting, Working
from .owner import IDLE_POLL_S, Owner
from .protocol import Edition, Launcher, Rendezvous

if TYPE_CHECKING:
    from quorate.actors.supervision.node import NodeActor
    from quorate.runtime.member import MemberRuntime

    from .copies import Copy

MIN_RETRY_S = 0.005
MAX_RETRY_S = 0.2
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

    It lives on the launcher's loop. Other threads may read the attributes and properties, and call `replica` and
    `why_not_ready`.

    Args:
        machine: an instance of the state machine, which only decodes results and checks schemas.
        has_caught_up: whether local reads have worked before, so that they wait for a takeover instead of failing.
        is_preferred: whether it gets the jobs before processes that have run for longer.

    Attributes:
        node: the owner's `NodeActor`, or else the `ReportedNode`.
        moved: fires when `node` is replaced, and when the process `is_over`.
        is_over: whether it has been asked to `end`. An owner then still has to shut the member down.
        stop_timeout_s: the time limit for that; None stands for `stop_timeout_ms`.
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
        self.settings = settings
        self.machine = machine
        self.launcher = launcher
        self.rendezvous = rendezvous
        self._jobs = jobs

        self.state: State = Seeking(self)
        self.health: Health = Starting()
        self.editions = Editions(edition)
        self.is_over = False
        self.stop_timeout_s: float | None = None
        self._woken = launcher.loop.event()

        self.attachment = Attachment(settings, launcher, edition.code, jobs, self._follow_owner)
        self.node: MemberNode = self.attachment.node
        self.moved = Signal()
        self._links = MemberLinks(self.attachment, machine, lambda: self.failure)
        self.core = Core(self._links)
        self._cluster = 0  # the first cluster id that it has seen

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

    def why_not_ready(self) -> str:
        """Return why the member is not ready, or "". This uses the owner's last check, so it never waits."""
        owner = self.state.owner
        node = self.node
        if owner is None:
            checker = "the process that runs it"
            checked_ms = self.attachment.node.at_ms
            reason = self.attachment.node.why_not_ready
        else:
            checker = "its thread"
            checked_ms, reason = owner.readiness
        # A checker that is blocked or stopped cannot say so, and its last result would stand for ever.
        limit_ms = 1000 * IDLE_POLL_S + 2 * self.settings.election_timeout_ms
        if checked_ms and self.launcher.clock.now_ms() - checked_ms > limit_ms:
            return f"{checker} has not run for two election timeouts"
        if not self.health.has_started:
            return "it waits for the process that runs the member; check that none is stopped"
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
        owner = Owner(runtime, self.edition, self._jobs, joined_ms, is_takeover=is_takeover, wake=self.wake)
        self.state = Owning(self, owner)
        self.health = Working()
        self.editions.note_launch()
        self.move(runtime.forwarding)
        self.node.signals.role.add(self.check_cluster)
        return owner

    async def run(self) -> None:
        """Stay connected until `end`, or until the member has failed or left its cluster."""
        # An owner takes its step even if it is over already: only that step releases the ports and the lock.
        while isinstance(self.state, Owning) or not self.is_over:
            await self.state.step()
        self.state = Ended(self)
        self.attachment.closed()
        self.attachment.drop_copy()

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

    def check_cluster(self) -> None:
        """Fail in another cluster, where this process's copy, indexes and leases would mean something else."""
        if not self._cluster:
            self._cluster = self.node.cluster
        if self.node.cluster not in (0, self._cluster) and not self.is_over:
            self.fail(OTHER_CLUSTER, None)
            self.close()

    def set_health(self, health: Health) -> None:
        self.health = health
        self._links.has_failed = isinstance(health, Failed)  # every call checks it, and a flag is cheaper to ask

    def fail(self, reason: str, cause: BaseException | None) -> None:
        """Record a failure, and end. Only an outdated process carries on, to attach when newer code turns up."""
        self.set_health(Failed(reason, cause, has_started=self.has_started))
        if not self.has_started:
            self.close()  # `start` raises the failure, so it is not logged
        elif self.editions.is_outdated:
            logger.warning("member {} waits for a process with its latest code: {}", self.settings.name, reason)
        else:
            logger.error("{}", self.failure)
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

        Every local read begins here, and each further call shows in its time. So this does not delegate to the state.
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
                    raise ReadFailed(NO_ANSWER)
                if not self._expects_copy():
                    return None
            elif not deadline.left_s:
                self.has_caught_up = False  # later reads fail at once, so that they do not tie up the host
                continue  # `replica` now raises
            await self.launcher.loop.sleep(pause_s)
            pause_s = min(1.5 * pause_s, 20 * READ_POLL_S)

    async def read_at_owner(self, query: Any, deadline: Deadline) -> Any:
        """Run a query on the owner's state, which is at least as new as any that this process has seen."""
        while deadline.left_s:
            await self.find_replica(deadline)  # only to wait out a takeover, or to raise why nothing may be read
            asked = self.state
            had_replayed = self.node.has_replayed
            try:
                answer = await self.core.read(query, deadline, STALE, self.settings.name)
            except Unavailable:
                break
            if had_replayed and self.state is asked:  # a new owner may still have been replaying
                return answer.value
        self.has_caught_up = False  # until the next report
        raise ReadFailed(NO_ANSWER)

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
    """

    owner: Owner | None = None

    def __init__(self, process: Process) -> None:
        self.process = process

    async def step(self) -> None:
        """Do this state's work, or wait for a transition. `Process.run` calls this again and again."""
        await self.process.sleep(None)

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
        if self._may_lock(now_s, self._since_s):
            has_lock = process.rendezvous.lock()
            if has_lock:
                self._launch(is_takeover=is_takeover)
                return
        pipe = process.rendezvous.connect()
        if pipe is None:
            return  # an owner listens only once it has launched the member
        process.state = Attaching(process, self._since_s)
        joined_ms = process.note_joined()
        process.attachment.attach(pipe, process.edition, joined_ms)

    def _may_lock(self, now_s: float, since_s: float) -> bool:
        """Whether to compete for the member. An outdated process would undo a deploy, so it waits (contract H11)."""
        has_turn = not self.process.editions.is_superseded or now_s > since_s + HEAD_START_S
        return self.process.health.may_own and has_turn

    def _launch(self, *, is_takeover: bool) -> None:
        process = self.process
        # Changes were accepted for the deploy that brought this class, not for its return.
        may_accept_changes = not process.editions.was_superseded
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

    def __init__(self, process: Process, seeking_since_s: float) -> None:
        super().__init__(process)
        self._seeking_since_s = seeking_since_s

    def on_report(self) -> None:
        attached = Attached(self.process)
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

    def on_report(self) -> None:
        process = self.process
        process.check_cluster()
        if process.is_over:
            return
        report = process.attachment.node
        theirs = Edition(*report.edition)
        successor = Edition(*report.successor) if report.successor else None
        process.editions.note_owner(theirs, successor)
        if report.has_replayed:
            process.has_caught_up = True

        if report.has_left:
            process.close()
        elif report.failure:
            self._share_failure(theirs, report.failure)
        elif self._should_replace(theirs):
            self._claim()
        else:
            self._stay(theirs)

    def on_disconnected(self) -> None:
        self.process.state = Seeking(self.process)
        self.process.wake()

    async def leave(self, deadline: Deadline) -> bool:
        await self.process.attachment.leave(deadline)
        return True

    def _share_failure(self, theirs: Edition, reason: str) -> None:
        """Fail with an owner of the same edition (contract H10). With another edition, this process may do better."""
        process = self.process
        if theirs.matches(process.edition) and process.health.may_own:
            process.fail(reason, None)

    def _should_replace(self, theirs: Edition) -> bool:
        """Whether this process is a deploy: it is later than the owner, and no successor is later still (H11)."""
        process = self.process
        return process.health.may_own and process.edition.supersedes(theirs) and not process.editions.is_superseded

    def _claim(self) -> None:
        """Ask for the member, unless the class would be refused: the running processes are then not disturbed."""
        process = self.process
        current = process.editions.current
        if not process.edition.supersedes(current):
            return  # the owner is already handing over to this edition
        try:
            self._check_schema()
        except SchemaDiffers as error:
            process.settings.add_remedy(error)
            process.fail(str(error), error)
            return
        what = "settings" if process.edition.code == current.code else "code"
        logger.info("member {} moves to this process, which has other {}", process.settings.name, what)
        process.attachment.tell("claim", process.edition)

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
        """Stop using the node. What it has shown stays the least that local reads may show (contract H4)."""
        process = self.process
        node = self.owner.node
        report = process.attachment.node
        self._note_replay()
        process.attachment.on_applied(node.applied_index)
        if node.has_replayed and node.current_ms is not None:
            report.current_ms = node.current_ms
        report.has_state = node.has_state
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
            process.state = Seeking(process)
            # The others seek as soon as they are disconnected, and should find the lock free.
            process.rendezvous.unlock()
            self.owner.close()


class Ended(State):
    """The process no longer takes part in the member. A restart makes a new `Process`."""
