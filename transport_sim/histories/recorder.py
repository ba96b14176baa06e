"""Records the operations of clients while they are executed."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

from quorate.raft.driver.requests import LINEARIZABLE
from quorate.raft.errors import PortableError

from .operation import Operation
from .validation import check_model, validate_operation


class AlreadyOver(PortableError, RuntimeError):
    """An operation was ended or discarded twice; the history keeps the first result."""

    def __init__(self, operation: Operation) -> None:
        super().__init__(
            f"the {operation.op} of {operation.key!r} by process {operation.process} that began at {operation.start} "
            "has already ended; end or discard each operation only once"
        )


class Pending:
    """An operation in progress, created by `Recorder.begin`. Its outcome is unknown until it is ended or discarded."""

    def __init__(self, recorder: Recorder, operation: Operation) -> None:
        self._recorder = recorder
        self._operation = operation
        self._ended = False

    def end(self, result: Any = None, *, age: float | None = None) -> None:
        """Record the operation's response, using the current time as its end.

        Args:
            result: the result; see `validation` for each model.
            age: maximum age of the result of a stale get, in seconds; None if unknown.

        Raises:
            InvalidHistory: the result is not valid in the model.
            AlreadyOver: the operation has already ended.
        """
        self._check()
        self._recorder.note(replace(self._operation, result=result, end=self._recorder.clock(), age=age))
        self._ended = True

    def discard(self) -> None:
        """Remove an operation that certainly had no effect, because it was refused.

        Raises:
            AlreadyOver: the operation has already ended.
        """
        self._check()
        self._recorder.remove(self._operation)
        self._ended = True

    def _check(self) -> None:
        if self._ended:
            raise AlreadyOver(self._operation)


class Recorder:
    """Records a history of client operations, to check for linearizability or write to a file.

    Args:
        clock: returns the time in seconds.
        model: the model of the operations, one of `MODELS`.

    Raises:
        UnknownModel: there is no such model.
    """

    def __init__(self, clock: Callable[[], float], model: str) -> None:
        check_model(model)
        self.clock = clock
        self._model = model
        self._record: dict[int, Operation] = {}  # by number, sorted by start time
        self._begun = 0

    @property
    def operations(self) -> list[Operation]:
        """All operations so far, sorted by start time; those without a response have an unknown outcome."""
        return [replace(operation, line=line) for line, operation in enumerate(self._record.values(), 1)]

    def begin(
        self,
        process: int,
        op: str,
        key: str,
        value: Any = None,
        expected: Any = None,
        consistency: str = LINEARIZABLE,
    ) -> Pending:
        """Record the start of an operation, and return the object on which to record its response.

        Raises:
            InvalidHistory: the operation is not valid in the model.
        """
        number = self._begun + 1
        operation = Operation(process, op, key, value, expected, None, self.clock(), None, consistency, None, number)
        self.note(operation)
        self._begun = number
        return Pending(self, operation)

    def note(self, operation: Operation) -> None:
        """Add an operation to the history, or replace its earlier version."""
        validate_operation(operation, self._model)
        self._record[operation.line] = operation

    def remove(self, operation: Operation) -> None:
        """Remove an operation from the history."""
        del self._record[operation.line]
