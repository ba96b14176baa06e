"""The failures of a pipeline's writes, which it raises at the end of its block unless the caller has seen them."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from quorate.actors.errors import TookEffect
from quorate.actors.runtime.gevent_actor import GeventFuture
from quorate.actors.runtime.native_threads import NativeLock, original
from quorate.raft.errors import NoEffect, OutcomeUnknown


class PipelineFailed(OutcomeUnknown):
    """A call in a pipeline's block failed, and some of its writes took effect, or may have.

    `__cause__` is the error of a failed call. The futures say what became of each write.
    """

    def __init__(self, reason: str) -> None:
        remedy = "do not simply repeat the block, but call `get` on each future to see which writes have failed"
        Exception.__init__(self, f"{reason}; the pipeline may have taken effect in part, so {remedy}")
        self.reason = reason


@dataclass(slots=True)
class _Tally:
    """The unseen failures of one class. It keeps only the latest, since a pipeline may have millions."""

    latest: BaseException
    count: int = 0


class Failures:
    """Counts the failed writes that the caller has not seen. It holds no futures, and any thread may use it.

    Attributes:
        may_have_effect: whether any write has ended in a way that does not rule out an effect.
    """

    def __init__(self) -> None:
        self.may_have_effect = False
        self._unseen: dict[type[BaseException], _Tally] = {}
        self._lock: NativeLock = original("_thread", "RLock")()  # a signal handler may interrupt its holder

    def add(self, future: PipelineFuture, error: BaseException) -> None:
        """Count a write's failure, unless it has been counted or seen."""
        with self._lock:
            if future._tally is None and not future._is_seen:
                tally = future._tally = self._unseen.setdefault(type(error), _Tally(error))
                tally.latest = error
                tally.count += 1

    def mark_seen(self, future: PipelineFuture) -> None:
        """Record that the caller has got a write's error."""
        with self._lock:
            if future._tally is not None and not future._is_seen:
                future._tally.count -= 1
            future._is_seen = True

    def report(self, leaving: BaseException | None) -> None:
        """Raise what the end of a block must raise, and forget the failures.

        Args:
            leaving: the exception that is already leaving the block. It stays, and gets a note of the unseen failures.
                But a `NoEffect` invites a repeat of the whole block, so it is replaced if that would be unsafe.
        """
        with self._lock:
            tallies = self._unseen
            self._unseen = {}
            unseen = [tally for tally in tallies.values() if tally.count]
            counts = ", ".join(f"{tally.count} with {type(tally.latest).__name__}" for tally in unseen)
        if leaving is None and not unseen:
            return
        error = unseen[0].latest if leaving is None else leaving
        summary = f"writes of the pipeline have failed: {counts}"
        if leaving is None and self.may_have_effect:
            raise PipelineFailed(f"{summary} ({error})") from error
        if unseen:
            error.add_note(summary)
        if leaving is None:
            raise error
        if self.may_have_effect and _had_no_effect(leaving):
            raise PipelineFailed(f"the block raised {type(leaving).__name__} ({leaving})") from leaving


class PipelineFuture(GeventFuture[Any]):
    """A future that reports its outcome to its pipeline. `get` and `when_done` show the caller its error.

    Attributes:
        failures: those of its pipeline; None for a read, whose failure loses nothing.
    """

    failures: Failures | None = None
    _tally: _Tally | None = None
    _is_seen = False

    def get(self, *, timeout: float | None = None) -> Any:
        try:
            return super().get(timeout=timeout)
        except BaseException as error:
            if error is self._error:  # and not a timeout or an interrupt of the wait
                self._mark_seen()
            raise

    def when_done(self, action: Callable[[BaseException | None], object]) -> None:
        if self._error is not None:
            self._mark_seen()
        super().when_done(action)

    def _settle(self, value: Any, error: BaseException | None) -> None:
        if self.failures is not None:  # first, since setting the future may end the block
            if error is None or not _had_no_effect(error):
                self.failures.may_have_effect = True
            if error is not None and self._when_done is None:
                self.failures.add(self, error)
        super()._settle(value, error)

    def _give_up(self, error: BaseException) -> None:
        """Report a failure without setting the future, which is up to a thread that is blocked."""
        if self.failures is not None:
            if not _had_no_effect(error):
                self.failures.may_have_effect = True
            self.failures.add(self, error)

    def _mark_seen(self) -> None:
        if self.failures is not None:
            self.failures.mark_seen(self)


def _had_no_effect(error: BaseException) -> bool:
    return isinstance(error, NoEffect) and not isinstance(error, TookEffect)  # a command that failed halfway is both
