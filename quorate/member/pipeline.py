"""The pipeline of a blocking embedded member."""

from __future__ import annotations

from collections import deque
from contextlib import suppress
from typing import Any

from actors.client.deadline import Deadline
from actors.client.in_time import LATE_S
from actors.runtime.gevent_actor import GeventFuture
from quorate.client.kv_calls import KeyValueCalls
from quorate.client.pipeline import MAX_IN_FLIGHT, Convert, Pipeline, _Batch, _failed
from raft.errors import RaftError

from .dispatch import BlockingCall, MemberDispatcher
from .handoff import Handoff


class MemberPipeline(Pipeline):
    """A `Pipeline` whose requests cross to the background thread in batches, from any thread."""

    def __init__(self, member: KeyValueCalls, dispatcher: MemberDispatcher) -> None:
        super().__init__(member, dispatcher)
        self._handoff = dispatcher.handoff
        self._calls: deque[_PipelinedCall] = deque()  # oldest first; some may have finished

    def wait(self) -> None:
        """Wait for all requests."""
        super().wait()
        while self._calls:
            self._wait_for_oldest()

    def _start(self, batch: _Batch, request: bytes, timeout: float, convert: Convert) -> GeventFuture[Any]:
        self._is_direct()  # raises in a forked child
        while len(self._calls) >= MAX_IN_FLIGHT:
            self._wait_for_oldest()
        handoff = self._handoff
        try:
            is_read, is_for_store = batch is self._queries, batch is not self._commands
            call = _PipelinedCall(handoff.core, request, Deadline(timeout), is_read, is_for_store)
            call.convert, call.handoff = convert, handoff
            handoff.submit(call)
        except RaftError as error:
            return _failed(error)
        self._calls.append(call)
        return call

    def _wait_for_oldest(self) -> None:
        with suppress(IndexError, ValueError):  # another thread has removed it
            oldest = self._calls[0]
            oldest.settle()
            self._calls.remove(oldest)


class _PipelinedCall(BlockingCall):
    convert: Convert
    handoff: Handoff
    _given_up: RaftError | None = None  # set if the background thread was blocked until after the deadline

    def finish(self, error: Exception | None, result: Any) -> None:
        if error is None:
            try:
                result = self.convert(result)
            except Exception as refusal:
                error = refusal
        super().finish(error, result)

    def settle(self) -> None:
        """Wait until the call has an outcome, or give it up."""
        if not (self._is_set or self._given_up or self.wait(self.deadline.overdue_in_s(LATE_S))):
            self._given_up = self.handoff.abandon(self)

    def get(self, *, timeout: float | None = None) -> Any:
        if timeout is not None and timeout < self.deadline.overdue_in_s(LATE_S) and not self.wait(max(0.0, timeout)):
            return super().get(timeout=0)  # raises the usual error for a timeout
        self.settle()
        if self._given_up is not None:
            raise self._given_up
        return super().get()
