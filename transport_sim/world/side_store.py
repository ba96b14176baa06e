"""The store beside a simulated node's state machine."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from raft.machines import result_codec

from .machine import Answer, Machine, Watcher, sender_and_payload


class RecordingStore:
    """Wraps the store, and records its commands among those of the machine, so that the same checks cover both.

    Args:
        store: a fresh `KeyValue` or `CheckedStore`, see `raft.machines.side_store.new_store`.
    """

    def __init__(self, machine: Machine, store: Any) -> None:
        self.inner = store
        self.due_ms = store.due_ms
        self._machine = machine

    def apply(self, command: bytes) -> Answer:
        """Apply a command that `addressed` has wrapped."""
        machine, found = self._machine, sender_and_payload(command)
        assert found is not None, command
        machine.check_is_whole("gets a command for its store")
        machine.commands.append(command)
        machine.is_changed = True
        result = self.inner.apply(found[1])
        return Answer(len(machine.commands), result, self.inner.encode_result(result))

    def pass_time(self, now_ms: int) -> None:
        due_ms = self.due_ms()
        if due_ms is not None and due_ms <= now_ms:
            self._machine.is_changed = True
        self.inner.pass_time(now_ms)

    def encode_result(self, result: Any) -> bytes:
        """Encode the result of a query, or that of a command together with the command's position."""
        if isinstance(result, Answer):
            return result_codec.encode((result.position, result.encoded))
        encoded: bytes = self.inner.encode_result(result)
        return encoded

    def read(self, query: bytes) -> Any:
        self._machine.check_is_whole("is read")
        return self.inner.read(query)

    def watcher(self, query: bytes) -> Watcher:
        self._machine.check_is_whole("is watched")
        return Watcher(self._machine, self.inner.watcher(query))

    def snapshot(self) -> Iterable[bytes]:
        content: Iterable[bytes] = self.inner.snapshot()
        return content

    def restore(self, chunks: Iterable[bytes]) -> None:
        self.inner.restore(chunks)
