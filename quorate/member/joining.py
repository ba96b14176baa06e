"""`join=True`: a new member adds itself to a running cluster, through the peer ports of the existing members.

It takes two membership changes. The first adds the member as a learner, and names its incarnation. The second promotes
it once it has caught up, and names none, so the leader refuses it if the member has been removed in between. A file in
the data directory records the step, so that a restart resumes an unfinished join, and undoes no later change.
"""

from __future__ import annotations

from contextlib import closing, suppress
from itertools import cycle
from pathlib import Path
from typing import TYPE_CHECKING

from gevent import get_hub

from actors.log import logger
from actors.runtime.loop import TimedOut
from actors.storage.ownership import JOINING
from actors.storage.real_disk import WritableDirectory
from raft.changes import LEARNER, REMOVED, VOTER, Change
from raft.driver.requests import ChangeMembership
from raft.errors import ChangeInProgress, ChangeRefused, InvalidChange, NotLeader, QuorateError
from raft.storage.disk import perform, replacement
from transport_zmq.sockets.address import is_board

if TYPE_CHECKING:
    from quorate.daemon.member import MemberRuntime

ANSWER_S = 1.0  # the changes are idempotent, so asking again is harmless
RETRY_S = 0.05
REFUSED_RETRY_S = 2.0

_ADD, _PROMOTE = "add", "promote"


class Joining:
    """Adds one member to its cluster. Create it on the member's loop, once the node has started.

    Attributes:
        problem: why the member has not joined yet; empty once it has, or if it is not joining.
    """

    def __init__(self, runtime: MemberRuntime, file: ProgressFile) -> None:
        assert runtime.actor is not None
        self._runtime = runtime
        self._loop = runtime.loop
        self._actor = runtime.actor
        self._settings = settings = runtime.settings
        self._transport = runtime.forwarding.transport
        self._file = file
        self._peers = {id: at for id, at in settings.peers.items() if id != settings.name and not is_board(at)}
        self._step = self._unfinished_step() if settings.join and self._peers else None
        self._answers: dict[str, str] = {}  # each member's last answer
        self._refusal = ""  # as last logged
        self.problem = "" if self._step is None else "it is joining the cluster"
        if self._step == _ADD:
            # Before the node runs: once it has stored entries meant for its predecessor, it no longer looks new.
            with suppress(OSError):  # `run` tries again, and reports the error
                file.write_now(f"{_ADD} {self._actor.incarnation:x}")

    def _unfinished_step(self) -> str | None:
        step, _, incarnation = self._file.read().partition(" ")
        if step in (_ADD, _PROMOTE) and incarnation == f"{self._actor.incarnation:x}":
            return step
        return None if self._actor.configuration.members else _ADD

    async def run(self) -> None:
        """Join, if there is a need. If this is cancelled, the leader may still complete a change that it has begun."""
        if self._step is None:
            return
        try:
            if self._step == _ADD:
                await self._record(_ADD)
                await self._add()
                await self._record(_PROMOTE)
                logger.info("{} has been added to the cluster, and is catching up", self._settings.name)
            await self._promote()
            await self._record(None)
        except OSError as error:
            self.problem = f"it cannot record its progress in joining the cluster: {error}; fix that, then restart it"
            logger.error("{}: {}", self._settings.name, self.problem)
        else:
            self.problem = ""
            logger.info("{} has joined the cluster as a voter", self._settings.name)

    async def _add(self) -> None:
        actor, name = self._actor, self._settings.name
        add = Change(name, LEARNER, self._transport.book.own, actor.incarnation, actor.machine is None)
        others = cycle(self._peers)
        target = next(others)
        while actor.committed[1].incarnations.get(name) != actor.incarnation:
            self._transport.introduce({target: "", **self._peers})
            error = await self._ask(target, add)
            if error is None:
                return
            refused = self._runtime.supervisor.status().refused
            if isinstance(error, InvalidChange) and refused is not None and refused.bound:
                # The leader sends answers to the address that it has for this id. This one has arrived here, so the
                # member that used to have the id is not running.
                logger.warning("{} replaces the member with the same name and address, whose disk is gone", name)
                error = await self._ask(target, Change(name, REMOVED))
            elif isinstance(error, NotLeader) and error.leader not in (None, name, target):
                target = str(error.leader)
            else:
                target = next(others)
            await self._pause(error)

    async def _promote(self) -> None:
        actor, name = self._actor, self._settings.name
        self._answers.clear()
        self.problem = "it has been added to the cluster, and is catching up"
        while True:
            committed = actor.committed[1]
            if name in committed.voters and committed.incarnations.get(name) == actor.incarnation:
                return
            if actor.leader is None:
                await self._loop.sleep(REFUSED_RETRY_S if actor.is_removed else RETRY_S)
            else:
                await self._pause(await self._ask(actor.leader, Change(name, VOTER)))

    async def _ask(self, member: str, change: Change) -> Exception | None:
        """Request a change from a member, and return its error, if any."""
        future = self._loop.future()
        self._runtime.forwarding.connection(member).ask(ChangeMembership([change], future.answer))
        try:
            await self._loop.outcome(future, ANSWER_S)
        except (QuorateError, TimedOut) as error:
            self._answers[member] = "no answer" if isinstance(error, TimedOut) else str(error)
            answers = "; ".join(f"{id}: {answer}" for id, answer in sorted(self._answers.items()))
            self.problem = f"it has not joined the cluster yet ({answers})"
            if self._step == _ADD and not isinstance(error, ChangeRefused):
                self.problem += (
                    "; check that a majority of the members is running, that they and this member can reach each "
                    f"other, and that no member at another address is named {change.member}"
                )
            return error
        return None

    async def _pause(self, error: Exception | None) -> None:
        is_refused = isinstance(error, ChangeRefused) and not isinstance(error, ChangeInProgress)
        if is_refused and str(error) != self._refusal:
            self._refusal = str(error)
            logger.warning("{} cannot join the cluster yet: {}", self._settings.name, error)
        await self._loop.sleep(REFUSED_RETRY_S if is_refused else RETRY_S)

    async def _record(self, step: str | None) -> None:
        """Durably record the next step, or with None that the member has joined."""
        await self._file.write("joined" if step is None else f"{step} {self._actor.incarnation:x}")
        self._step = step


class ProgressFile:
    """The file in which a member records how far it has joined."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory

    def read(self) -> str:
        """Return the content; empty if there is none."""
        try:
            return (self._directory / JOINING).read_text(encoding="ascii")
        except (OSError, ValueError):
            return ""

    def write_now(self, content: str) -> None:
        """Replace the content durably, or raise `OSError`. This blocks the event loop."""
        with closing(WritableDirectory(self._directory)) as disk:
            perform(disk, replacement(JOINING, content.encode()))

    async def write(self, content: str) -> None:
        """Like `write_now`, but in a thread."""

        def write() -> OSError | None:
            try:
                self.write_now(content)
            except OSError as error:
                return error  # the thread pool would print it
            return None

        writing = get_hub().threadpool.spawn(write)
        try:
            error = writing.get()
        finally:
            writing.wait()  # even when killed: the directory is about to be released
        if error is not None:
            raise error
