"""The client core of an embedded member, which adds one guarantee: a write returns once this replica has applied it."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

from actors.client.deadline import Deadline
from actors.errors import NotAppliedHere, TookEffect
from quorate.client.client_core import LinkedCore
from raft.driver.requests import LINEARIZABLE, Read
from raft.machines.kv import KeyValue
from raft.machines.session_commands import StoreBytes

from .errors import MemberClosed, MemberFailed
from .links import MemberLinks

if TYPE_CHECKING:
    from quorate.daemon.member import MemberRuntime

    from .handoff import Call


class MemberCore(LinkedCore[MemberLinks]):
    """Implements `dispatch.Core` for a running member. Create and use it on the background thread."""

    def __init__(self, runtime: MemberRuntime, machine: Callable[[], Any] | None) -> None:
        super().__init__((machine or KeyValue)(), runtime.loop, MemberLinks(runtime.forwarding))
        self._runtime = runtime
        runtime.after_turn.append(self.links.after_turn)

    async def propose(self, command: bytes, deadline: Deadline, session: bool, store: bool = False) -> Any:
        """Commit a command, wait until this replica has applied it, and return its result."""
        try:
            result = await super().propose(command, deadline, session, store)
        except TookEffect:
            await self._catch_up(deadline)
            raise
        await self._catch_up(deadline)
        return result

    def when_applied(self, deadline: Deadline, done: Callable[[Exception | None], object]) -> None:
        """Call back once this replica has applied every command answered so far, or with the error that it has not."""
        self.links.when_applied(
            deadline.left_s, lambda is_applied: done(None if is_applied else self._behind(deadline))
        )

    def why_closed(self) -> MemberClosed | MemberFailed:
        """Return the error for a call that was waiting when the member stopped."""
        runtime = self._runtime
        return MemberClosed(runtime.settings.name) if runtime.failure is None else MemberFailed.of(runtime)

    def route(self, call: Call) -> bool:
        """Prepare a call for `start_commands` or `start_queries`; return False if it must check the cluster first."""
        if not call.is_for_store:
            return self._is_checked
        if self._is_beside:
            call.command = StoreBytes(call.command)
        return self._is_beside is not None

    def start_commands(self, calls: Sequence[Call]) -> int:
        """Send as many commands as the session takes at once, and return their number."""
        return 0 if self._session is None else self._session.start_all(calls)

    def start_queries(self, calls: Sequence[Call], retry: Callable[[Call], None]) -> int:
        """Send all linearizable reads or none, and return their number. `retry` gets those that are not served."""

        def answered(call: Call, error: Exception | None, encoded: Any) -> None:
            if error is None:
                call.done(None, encoded)
            else:
                retry(call)

        messages = [Read(call.command, LINEARIZABLE, partial(answered, call)) for call in calls]
        return len(calls) if self.links.start(messages) else 0

    async def _catch_up(self, deadline: Deadline) -> None:
        if not self.links.is_caught_up:
            outcome = self._loop.future()
            self.when_applied(deadline, lambda error: outcome.answer(error, None))
            await self._loop.outcome(outcome, None)

    def _behind(self, deadline: Deadline) -> NotAppliedHere:
        when = "before it was closed" if self.closed else f"within {deadline.timeout_s:g} s"
        return NotAppliedHere(self._runtime.settings.name, when)
