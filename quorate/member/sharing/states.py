"""What a `Process` does at the moment. It replaces its `State` at each transition, as a node replaces its role.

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

from typing import TYPE_CHECKING

from quorate.actors.accepted_changes import SCHEMA
from quorate.actors.client.deadline import Deadline
from quorate.actors.errors import SchemaDiffers, Unavailable
from quorate.actors.log import logger
from quorate.actors.storage.real_disk import DirectoryInUse
from quorate.member.errors import in_use
from quorate.raft.machines.capabilities import Capabilities
from quorate.transport_zmq.errors import CannotListen

from .delays import held_by, silent, unreachable
from .owner import IDLE_POLL_S, Owner
from .protocol import Edition, Role

if TYPE_CHECKING:
    from .process import Process

MIN_RETRY_S = 0.005
MAX_RETRY_S = 0.2
RELEASE_S = 5.0  # how long a dying owner may keep its port or its files after it has lost the lock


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
            return process.settings.is_dev and process.editions.may_lock_as_guest()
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
