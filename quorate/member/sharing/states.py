"""The states of a `Process`. It replaces its state object at each transition, as a node replaces its role.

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

from typing import TYPE_CHECKING

from quorate.actors.accepted_changes import SCHEMA
from quorate.actors.client.deadline import Deadline
from quorate.actors.errors import SchemaDiffers, Unavailable
from quorate.actors.log import logger
from quorate.actors.storage.real_disk import DirectoryInUse
from quorate.member.errors import in_use
from quorate.raft.machines.capabilities import Capabilities
from quorate.transport_zmq.errors import CannotListen

from .owner import Owner
from .protocol import Edition

if TYPE_CHECKING:
    from .process import Process

MIN_RETRY_S = 0.005
MAX_RETRY_S = 0.2
HEAD_START_S = 1.0  # that processes with the current edition get, when the owner is gone
RELEASE_S = 5.0  # how long a dying owner may keep its port or its files after it has lost the lock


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
        if self._may_lock(now_s, self._since_s) and process.rendezvous.lock():
            self._launch(is_takeover=is_takeover)
            return
        pipe = process.rendezvous.connect()
        if pipe is not None:
            process.state = Attaching(process, self._since_s)
            process.attachment.attach(pipe, process.edition, process.note_joined())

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
            process.rendezvous.unlock()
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
        attached.on_report()

    def on_disconnected(self) -> None:
        process = self.process
        process.state = Seeking(process, self._seeking_since_s)
        process.wake()
        refusal = process.attachment.refusal
        if refusal and not process.is_over:
            error = in_use(process.settings.data_dir, refusal)
            process.fail(str(error), error)
            process.close()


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
            process.rendezvous.unlock()
            self.owner.close()


class Ended(State):
    """The process no longer takes part in the member. A restart makes a new `Process`."""
