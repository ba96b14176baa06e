"""Loads the state machine named in a member's settings."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from quorate.actors.machine import import_machine, make_machine, resolve_types
from quorate.actors.machine_trial import try_snapshots
from quorate.raft.errors import InvalidConfig
from quorate.raft.machines.kv import KeyValue
from quorate.raft.machines.protocols import StateMachine

from .errors import InvalidSetting
from .options import BY_NAME


class MachineFactory:
    """Creates state machines from a class name.

    Args:
        name: MODULE:NAME, see `actors.machine.import_machine`.
        source: where the name was given, for the error.
        given: the class itself, in which case `name` is ignored.

    Raises:
        InvalidSetting: the class cannot be imported, or does not produce a state machine.
    """

    def __init__(self, name: str, source: str, given: Callable[[], Any] | None = None) -> None:
        if given is not None:
            name, source = getattr(given, "__name__", repr(given)), "argument"
            resolve_types(given)
        try:
            self._class = given or _imported(name)
            try_snapshots(self._class)
            self.make()
        except InvalidConfig as error:
            raise InvalidSetting("machine", name, error.bound, source) from error
        except Exception as error:
            bound = f"a class that needs no arguments; instantiating it failed: {type(error).__name__}: {error}"
            raise InvalidSetting("machine", name, bound, source) from error

    def make(self) -> StateMachine:
        return make_machine(self._class)


def _imported(name: str) -> Callable[[], Any]:
    # `import_machine` extends `sys.path`, which an embedded member must leave alone.
    return KeyValue if name == BY_NAME["machine"].default else import_machine(name)
