"""Blocking queries: reads that wait until the state machine has an answer.

They require a state machine with a `watcher` method. There is no polling: each node rechecks its queries after applying
entries. A waiting query fails when the node loses its leader, because the node would then learn nothing new and the
client should try another node.

To spare the node from rechecking every query, the function that `watcher` returns may have two methods. The node calls
`start_waking(wake)` first, and from then on rechecks the query only after the state machine has called `wake()`. It
calls `stop_waking()` when the query ends.
"""

from ..errors import ReadFailed, TooManyReads
from .machine_reads import RESTORING

TYPE_CHECKING = False
if TYPE_CHECKING:
    from ..node import Node


class WaitFor:
    """Submit a query that blocks until the state machine can answer it.

    The answer reflects committed state, but may be stale compared with other nodes.

    Args:
        query: passed to `StateMachine.watcher`.
        reply: called once, as reply(error, result). The error is None, a `ReadFailed`, or an exception that the state
            machine raised.
    """

    __slots__ = ("query", "reply")

    def __init__(self, query, reply) -> None:
        self.query = query
        self.reply = reply


class StopWaiting:
    """Cancel a `WaitFor`, which gets no reply after that.

    Args:
        reply: called once, as reply(None, None).
    """

    __slots__ = ("reply", "wait")

    def __init__(self, wait: WaitFor, reply) -> None:
        self.wait = wait
        self.reply = reply


class BlockingQueries:
    """The blocking queries at one node.

    Args:
        machine: the node's state machine, which must have a `watcher` method.
        is_late: returns whether the rest of a batch's work should wait for the next batch.

    Attributes:
        unchecked: numbers of the queries to check again, because the state machine has changed.
    """

    def __init__(self, node: "Node", machine, is_late) -> None:
        self.unchecked = []  # type: ignore[var-annotated]
        self._node = node
        self._is_late = is_late
        self._watcher = machine.watcher
        self._waiting = {}  # type: ignore[var-annotated]  # by number: (`WaitFor`, function that answers)
        self._numbers: "dict[WaitFor, int]" = {}
        self._always: "set[int]" = set()  # the queries that are rechecked after every change
        self._woken: "set[int]" = set()  # the queries that are rechecked after this batch's changes
        self._last = 0  # the number of the newest query

    def add(self, wait: WaitFor, now: int) -> None:
        """Answer a query now, or as soon as there is an answer."""
        if self._node.snapshots.restoring is not None:
            wait.reply(ReadFailed(RESTORING), None)
            return
        most = self._node.config.max_pending_reads
        if len(self._waiting) >= most:
            wait.reply(TooManyReads(len(self._waiting), most), None)
            return
        try:
            tell = self._watcher(wait.query)
        except Exception as error:
            wait.reply(error, None)
            return
        number = self._last = self._last + 1
        self._waiting[number] = (wait, tell)
        self._numbers[wait] = number
        if hasattr(tell, "start_waking"):
            tell.start_waking(lambda: self._woken.add(number))
        else:
            self._always.add(number)
        self._look(number)
        # A quiescent node may not have noticed yet that its leader is gone.
        self._node.role.wake(self._node.pass_time(now))

    def remove(self, stop: StopWaiting, now: int) -> None:
        """Cancel a query."""
        if stop.wait in self._numbers:
            self._end(self._numbers[stop.wait])
        stop.reply(None, None)

    def settle(self, has_changed: bool) -> None:
        """End a batch: answer the queries that now have a result, within the batch's time budget.

        Args:
            has_changed: whether the state machine may have changed.
        """
        if self._node.snapshots.restoring is not None:
            self._woken.update(self.unchecked)  # they are checked after the restore
            self.unchecked = []
        elif has_changed and (self._woken or self._always):
            self.unchecked += sorted((self._woken | self._always) - set(self.unchecked))
            self._woken.clear()
        if self.unchecked:
            self._check_some()
        if self._waiting and self._node.role.leader is None:
            self.abandon("this node knows no leader")

    def abandon(self, reason: str) -> None:
        """Fail all waiting queries."""
        self.unchecked = []
        for wait in [self._end(number) for number in sorted(self._waiting)]:
            wait.reply(ReadFailed(reason), None)

    def _end(self, number: int) -> WaitFor:
        wait: WaitFor
        wait, tell = self._waiting.pop(number)
        self._numbers.pop(wait, None)
        self._woken.discard(number)
        if number in self._always:
            self._always.remove(number)
        else:
            tell.stop_waking()
        return wait

    def _check_some(self) -> None:
        unchecked = self.unchecked
        checked = 0
        while checked < len(unchecked):
            number = unchecked[checked]
            checked += 1
            if number in self._waiting:
                self._look(number)
                if self._is_late():
                    break
        self.unchecked = unchecked[checked:]

    def _look(self, number: int) -> None:
        _, tell = self._waiting[number]
        error = None
        result = None
        try:
            result = tell()
        except Exception as problem:
            error = problem
        if error is not None or result is not None:
            self._end(number).reply(error, result)
