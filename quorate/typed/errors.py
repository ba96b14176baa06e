"""The errors of typed machines. Each text says what to do."""

from __future__ import annotations

from actors.errors import TookEffect
from raft.errors import NoEffect, UsageError


class InvalidMachine(UsageError, TypeError):
    """A class cannot be a machine as it is written; raised when it is defined."""


class WrongArgument(UsageError, TypeError):
    """An argument does not fit the command; nothing was sent."""


class WrongState(UsageError, TypeError):
    """A field holds a value that its annotation does not allow, so a snapshot of it could not be restored."""


class CommandFailed(TookEffect):
    """The command raised an exception. What it changed before that stays changed, on every member."""

    def __init__(self, command: str) -> None:
        super().__init__(
            f"{command} failed with an exception and may have had partial effect; the members' logs have the traceback"
        )


class Refused(NoEffect):
    """The machine has refused a command or a query, and nothing was changed.

    Raise it in a command, before that changes anything. It reaches the caller, also as a subclass of your own, with its
    text and its attributes.
    """


class NeedsVersion(Refused):
    """A command, or one of its arguments, came with a later version of the machine than the one in force.

    Attributes:
        needed: the version that it needs.
        in_force: the version that the cluster uses.
    """

    def __init__(self, command: str, needed: int, in_force: int) -> None:
        super().__init__(
            f"{command} needs version {needed} of the machine, and the cluster uses version {in_force}; the cluster "
            "switches as soon as every member runs the new version"
        )
        self.needed = needed
        self.in_force = in_force


class UnknownCommand(Refused):
    """The members do not know the command, or not as this client sends it.

    Attributes:
        argument: the argument that they do not expect, or miss; empty if it is the command.
    """

    def __init__(self, command: str, argument: str) -> None:
        what = f"the argument {argument} of {command} as it was sent" if argument else command
        super().__init__(
            f"the members do not know {what}; run the same class on members and clients, and mark what is new with "
            "since="
        )
        self.argument = argument
