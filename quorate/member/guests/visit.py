"""Both ends of a pipe between hosts. To the rest of the guest, they make a remote member look like a local owner.

    guest                                     member
    visit(cluster, index, now_ms)   ------>
                                    <------   admitted(), or turned_away(reason)
    enter()                         ------>   only the one that the guest has chosen
                  ... the messages of `sharing.protocol` ...
    clock(now_ms)                   ------>   every second

As in that protocol, unknown kinds of message are ignored. So are extra arguments of the messages above.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from quorate.actors.ports import Clock
from quorate.actors.runtime.alarm import Alarm
from quorate.actors.runtime.loop import Loop
from quorate.member.sharing.owner import Owner
from quorate.member.sharing.protocol import Message, Pipe, Receiver

TICK_S = 1.0
MAX_SILENT_TICKS = 3  # an owner reports at least once a second, and its host may hold the GIL for 1.5 s

# A guest can neither claim the member, nor run its jobs, nor remove it.
_FOR_OWNER = ("hello", "calls", "follow", "restored", "throttle")
_ENDINGS = ("failure", "has_left", "is_removed", "yield_reason")
_TIMES = ("at_ms", "current_ms")


class NotReached(Exception):
    """No member has answered at an address. The message says why."""


class TurnedAway(NotReached):
    """A member has answered that it cannot serve the guest, which may change soon."""


class _End(Receiver):
    """A `Pipe` on top of another."""

    peer_pid = 0

    def __init__(self, pipe: Pipe) -> None:
        self.is_closed = False
        self._pipe = pipe
        self._receiver = Receiver()

    @property
    def backlog_bytes(self) -> int:
        return self._pipe.backlog_bytes

    def open(self, receiver: Receiver) -> None:
        self._receiver = receiver

    def close(self) -> None:
        self.is_closed = True
        self._receiver = Receiver()
        self._pipe.close()

    def drained(self) -> None:
        self._receiver.drained()

    def closed(self) -> None:
        receiver = self._receiver
        self.close()
        receiver.closed()


class GuestEnd(_End):
    """The guest's end. It hangs up on a member that has fallen silent, since another may do better."""

    def __init__(self, pipe: Pipe, loop: Loop, clock: Clock) -> None:
        super().__init__(pipe)
        self._loop = loop
        self._clock = clock
        self._answered = loop.event()
        self._refusal = ""
        self._silent_ticks = 0  # counted in ticks, so that a pause of the guest is not blamed on the member
        self._ticks = Alarm(TICK_S, self._tick, loop)
        pipe.open(self)

    async def ask(self, cluster: int, index: int, timeout_s: float) -> None:
        """Ask for admission, with the cluster and the index that the guest has seen, or 0; raise `NotReached`."""
        self.send(("visit", cluster, index, self._clock.now_ms()))
        has_answered = await self._loop.wait(self._answered, timeout_s)
        if self._refusal:
            raise TurnedAway(self._refusal)
        if self.is_closed or not has_answered:
            raise NotReached("its guest port does not answer; a daemon serves no guests")

    def open(self, receiver: Receiver) -> None:
        super().open(receiver)
        self.send(("enter",))
        self._ticks.set()

    def send(self, *messages: Message) -> None:
        self._pipe.send(*messages)

    def close(self) -> None:
        super().close()
        self._ticks.cancel()
        self._answered.set()

    def receive_all(self, messages: Sequence[Message]) -> None:
        self._silent_ticks = 0
        if self._answered.is_set():
            self._receiver.receive_all(messages)
        else:
            super().receive_all(messages)

    def on_admitted(self, *_: object) -> None:
        self._answered.set()

    def on_turned_away(self, reason: str, *_: object) -> None:
        self._refusal = reason
        self._answered.set()

    def _tick(self) -> None:
        self._silent_ticks += 1
        if self._silent_ticks > MAX_SILENT_TICKS:
            self.closed()
        else:
            self.send(("clock", self._clock.now_ms()))
            self._ticks.set()


class MemberEnd(_End):
    """The member's end. It hangs up if the member fails or stays unready, so that the guest can try another."""

    def __init__(self, owner: Owner, pipe: Pipe) -> None:
        super().__init__(pipe)
        self._owner = owner
        self._runtime = owner.runtime
        self._offset_ms = 0  # of the guest's clock from this host's
        self._ready_ms = 0  # when the member was last found ready
        pipe.open(self)

    def receive_all(self, messages: Sequence[Message]) -> None:
        super().receive_all(messages)
        self._receiver.receive_all([message for message in messages if message[0] in _FOR_OWNER])

    def on_visit(self, cluster: int, index: int, now_ms: int, *_: object) -> None:
        self.on_clock(now_ms)
        self._ready_ms = self._runtime.clock.now_ms()
        reason = self._why_unfit(cluster, index)
        if reason:
            self._pipe.send(("turned_away", f"member {self._runtime.settings.name} {reason}"))
        else:
            self._pipe.send(("admitted",))

    def on_enter(self, *_: object) -> None:
        self._owner.accept(self)

    def on_clock(self, now_ms: int, *_: object) -> None:
        # The message's delay makes times seem earlier to the guest, so it never understates its staleness.
        self._offset_ms = now_ms - self._runtime.clock.now_ms()

    def send(self, *messages: Message) -> None:
        if not self._owner.readiness.why_not_ready:
            self._ready_ms = self._runtime.clock.now_ms()
        if any(map(self._ends_visit, messages)):
            self._pipe.close()
            self._runtime.loop.call_soon(self.closed)
        else:
            self._pipe.send(*map(self._translated, messages))

    def _why_unfit(self, cluster: int, index: int) -> str:
        node = self._owner.node
        if not node.has_state:
            return "is a witness"
        if reason := self._runtime.state.why_not_ready():
            return f"is not ready: {reason}"
        if cluster in self._runtime.membership.replaces:
            return ""
        if cluster not in (0, node.root):
            return "belongs to another cluster than before; if that is right, restart this guest"
        if node.applied_index < index:
            return "lags behind what this guest has seen"  # its local reads would go backwards (contract H4)
        return ""

    def _ends_visit(self, message: Message) -> bool:
        if message[0] != "view":
            return bool(message[0] == "refused")
        # The grace period outlasts a transfer of the leadership, for whose answer the guest may be waiting.
        unready_ms = self._runtime.clock.now_ms() - self._ready_ms
        return unready_ms > self._runtime.settings.election_timeout_ms / 2 or any(map(message[1].get, _ENDINGS))

    def _translated(self, message: Message) -> Message:
        """Return a report with its times by the guest's clock, and without the tenure, which is this host's."""
        if message[0] != "view":
            return message
        changes: dict[str, Any] = dict(message[1])
        changes.pop("tenure", None)
        for name in _TIMES:
            if changes.get(name) is not None:
                changes[name] += self._offset_ms
        return "view", changes
