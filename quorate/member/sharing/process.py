"""One process's part in a member, from `start` to `close`.

`Process` holds what outlives a takeover. What it does at the moment is up to its `State`, in `states.py`. Whether it
may run the member depends on its health, in `health.py`, and on its edition, in `editions.py`. A guest only attaches,
unless it is alone in dev mode.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from quorate.actors.client.deadline import Deadline
from quorate.actors.errors import Unavailable
from quorate.actors.log import logger
from quorate.actors.supervision.signals import Signal
from quorate.client.core import Core
from quorate.member.errors import MemberFailed
from quorate.member.leadership import BaseJobs
from quorate.member.links import MemberLinks
from quorate.raft.driver.requests import STALE
from quorate.raft.errors import MemberRemoved, NoEffect, ReadFailed, UsageError
from quorate.runtime.forwarding import MemberConnections, MemberNode
from quorate.runtime.settings import Settings

from .attachment import Attachment
from .delays import Delays, held_by
from .editions import Editions
from .health import Failed, Health, Starting, Working
from .owner import IDLE_POLL_S, Owner
from .protocol import Edition, Launcher, Rendezvous, Role
from .states import Ended, Owning, Seeking, State

if TYPE_CHECKING:
    from quorate.actors.supervision.node import NodeActor
    from quorate.runtime.member import MemberRuntime

    from .copies import Copy

COPY_WAIT_S = 0.5  # how long local reads wait for their copy, before they ask the owner
READ_POLL_S = 0.001
PREFERENCE_MS = 1 << 40  # a preferred process counts as this much older, which exceeds any uptime

NO_ANSWER = "this process has no copy of the state, and the one that runs the member does not answer (pid {})"
OTHER_CLUSTER = (
    "its data was lost when it moved between processes, and it now belongs to another cluster; restart this process"
)
NOT_REPLAYED = (
    "member {} has not caught up since it started, so its state may be older than before; it needs a majority of the "
    "members to catch up, so wait until it is ready"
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

        self.attachment = self.attachment_type(
            settings, launcher, edition.code, jobs, self._check_cluster, self._follow_owner
        )
        self.node: MemberNode = self.attachment.node
        self.moved = Signal()
        self._links = self.links_type(self.attachment, machine, lambda: self.failure)
        self.core = Core(self._links)
        self.delays = Delays(settings.name, launcher.loop, self.obstacle, self.core.check_open)
        self._links.delays = self.delays
        self._links.silence = lambda: self.state.silence()
        self._cluster = 0  # the first cluster id that it has seen in its core's `era`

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
            wake=self.wake,
        )
        self.state = Owning(self, owner)
        self.health = Working()
        self.editions.note_owner(self.edition)

        def check_cluster() -> None:
            self._check_cluster(runtime.node.cluster, runtime.membership.replaces)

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

    def _check_cluster(self, cluster: int, replaces: Sequence[int]) -> None:
        """Pass to a cluster that a command has put in the place of this process's; fail if it has changed otherwise."""
        if self._cluster in replaces and cluster != self._cluster:
            self._cluster = 0
            self.core.forget_cluster()
            self._links.forget_cluster()
            self.attachment.forget_cluster()
        if not self._cluster:
            self._cluster = cluster
        if cluster not in (0, self._cluster) and not self.is_over:
            self.fail(OTHER_CLUSTER, None)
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
