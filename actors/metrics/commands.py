"""Times the commands of a user's state machine, by name.

Only machines with a `command_name` method are timed, and only if metrics are enabled.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from typing import Any

from actors.text import one_line
from raft.machines.protocols import StateMachine

from .registry import Histogram, Sample

DURATION = "machine_command_duration_seconds"
MAX_NAMES = 100  # each name is a label value, which costs one time series per bucket
MAX_NAME_LENGTH = 100  # a name is repeated in every line of its histogram
OTHER = "other"  # the label for all further names


class CommandTimes:
    """Measures how long the state machine takes to apply commands, across restarts of a node."""

    def __init__(self) -> None:
        self._by_name: dict[str, Histogram] = {}

    def measured(self, machine: StateMachine) -> StateMachine:
        """Wrap a state machine so that its commands are timed."""
        return _Measured(machine, self._observe) if callable(getattr(machine, "command_name", None)) else machine

    def samples(self) -> Iterator[Sample]:
        for name, durations in self._by_name.items():
            yield Sample(DURATION, durations, (name,))

    def _observe(self, name: str, took_s: float) -> None:
        durations = self._by_name.get(name)
        if durations is None:
            if len(self._by_name) >= MAX_NAMES:
                name = OTHER
            durations = self._by_name.setdefault(name, Histogram(DURATION))
        durations.observe(took_s)


class _Measured:
    """Times `apply`, and delegates everything else to the machine."""

    def __init__(self, machine: Any, observe: Callable[[str, float], None]) -> None:
        self._machine = machine
        apply, now_s = machine.apply, time.perf_counter

        def measured(command: bytes) -> Any:
            began_s = now_s()
            result = apply(command)
            took_s = now_s() - began_s
            observe(self._name(command), took_s)
            return result

        self.apply = measured

    def __getattr__(self, name: str) -> Any:
        return getattr(self._machine, name)

    def __quorate_setup__(self, level: int, is_first: bool) -> bytes | None:
        setup = getattr(type(self._machine), "__quorate_setup__", None)
        return None if setup is None else setup(self._machine, level, is_first)

    def _name(self, command: bytes) -> str:
        try:
            return one_line(str(self._machine.command_name(command))[:MAX_NAME_LENGTH])
        except Exception:
            return OTHER  # must not raise: members without metrics would apply the command
