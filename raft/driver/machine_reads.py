"""Executes reads against the state machine once the node has confirmed them.

Batches must be short, because other work shares the event loop, so each batch serves as many reads as its time budget
allows and leaves the rest for later batches. A delayed read is still linearizable, because the state machine only moves
forward.
"""

from ..errors import ReadFailed
from .requests import Read, ReadAll

TYPE_CHECKING = False
if TYPE_CHECKING:
    from ..node import Node
    from .requests import Backup

RESTORING = "this node is restoring its state machine from a snapshot"


class MachineReads:
    """Serves reads and backups from a node's state machine.

    Args:
        is_late: returns whether the rest of a batch's work should wait for the next batch.

    Attributes:
        ready: reads and backups that may be served, in order.
        add_backup: serves a backup. A server replaces it by that of its `SharedSnapshots`.
    """

    def __init__(self, node: "Node", machine, is_late) -> None:
        self.ready = []  # type: ignore[var-annotated]
        self.add_backup = self._back_up
        self._node = node
        self._machine = machine
        self._is_late = is_late

    def serve_some(self) -> None:
        """Serve at least one ready read, and more while the batch's time budget lasts."""
        ready = self.ready
        served = 0
        while served < len(ready):
            read = ready[served]
            if not isinstance(read, ReadAll):
                self.serve(read, None)
                served += 1
            else:
                self._serve(read)
                if read.served == len(read.queries):
                    served += 1
            if self._is_late():
                break
        self.ready = ready[served:]

    def _serve(self, read: ReadAll) -> None:
        """Answer at least one query of `read`, and more while the batch's time budget lasts."""
        if self._node.snapshots.restoring is not None:
            fail(read, RESTORING)
            return
        answers: "list[object]" = []
        try:
            for query in read.queries[read.served :]:
                result = self._machine.read(query)
                answers.append(result if read.encode is None else read.encode(result))
                if self._is_late():
                    break
        except Exception as error:  # see `serve`
            _answer(read, answers)
            read.served += 1
            read.reply(error, None, read.served - 1, read.served)
        else:
            _answer(read, answers)

    def serve(self, read: "Read | Backup", now: "int | None") -> None:
        """Read the state machine. `now` is the current time for a stale read, and None for any other."""
        try:
            if self._node.snapshots.restoring is not None:
                raise ReadFailed(RESTORING)
            if not isinstance(read, Read):
                if not self._node.snapshots.present().configuration.members:
                    raise ReadFailed("this node does not know the membership yet")
                self.add_backup(read, self.capture)
                return
            result = self._machine.read(read.query)
        except Exception as error:
            # The state machine is unchanged. Stopping the node would let one bad query stop one member after another.
            read.reply(error, None)
            return
        if now is not None:
            result = (result, self._node.staleness_ms(now))
        read.reply(None, result)

    def capture(self):
        """Return the content of a backup."""
        return self._machine.snapshot()

    def abandon(self, reason: str) -> None:
        """Fail all reads that are ready, because the node stops."""
        ready = self.ready
        self.ready = []
        for read in ready:
            fail(read, reason)

    def _back_up(self, backup: "Backup", capture) -> None:
        backup.reply(None, (self._node.snapshots.present(), capture()))


def _answer(read: ReadAll, answers: "list[object]") -> None:
    start = read.served
    read.served += len(answers)
    if answers:
        read.reply(None, answers, start, read.served)


def fail(read: "Read | ReadAll | Backup", reason: str) -> None:
    """Fail what is left of a read, so that its client asks another member."""
    if isinstance(read, ReadAll):
        read.reply(ReadFailed(reason), None, read.served, len(read.queries))
        read.served = len(read.queries)
    else:
        read.reply(ReadFailed(reason), None)
