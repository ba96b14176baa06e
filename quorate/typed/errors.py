"""Errors raised by typed machines."""

from __future__ import annotations

from quorate.actors.errors import TookEffect
from quorate.raft.errors import NoEffect, UsageError


class InvalidMachine(UsageError, TypeError):
    """The class is not a valid machine.

    Raised when the class is defined or, if it names a type that is not defined by then, when it is first used.
    """


class WrongArgument(UsageError, TypeError):
    """An argument does not match the command's signature; nothing was sent."""


class WrongState(UsageError, TypeError):
    """A field holds a value that its annotation does not allow, so a snapshot could not be restored."""


class CommandFailed(TookEffect):
    """The command raised an exception. Changes made before the exception are not rolled back on any member."""

    def __init__(self, command: str) -> None:
        super().__init__(
            f"{command} failed with an exception and may have had partial effect; the members' logs have the traceback"
        )


class Refused(NoEffect):
    """The machine rejected a command or query; nothing was changed.

    Raise it, or your own subclass, before the command changes anything. The caller receives the error with the same
    class, message and attributes.
    """


class StateTooLarge(Refused):
    """The machine's state is beyond its quota. Queries, and commands marked `frees=True`, still work."""


class NeedsVersion(Refused):
    """A call uses an addition, or a machine version, that is not in force yet.

    Attributes:
        needed: the required version.
        in_force: the cluster's active version.
    """

    def __init__(self, command: str, needed: int, in_force: int) -> None:
        super().__init__(
            f"{command} needs version {needed} of the machine, and the cluster uses version {in_force}; the cluster "
            "switches as soon as every member runs the new version"
            if needed != in_force
            else f"{command} uses an addition that takes effect as soon as every member has it; try again then"
        )
        self.needed = needed
        self.in_force = in_force


class UnknownCommand(Refused):
    """The members do not know the command, or do not accept the arguments that this client sent.

    Attributes:
        argument: the unexpected or missing argument; empty if the command itself is unknown.
    """

    def __init__(self, command: str, argument: str) -> None:
        what = f"the argument {argument} of {command} as it was sent" if argument else command
        super().__init__(f"the members do not know {what}; deploy the class that has it to the members first")
        self.argument = argument


# What evaluating an annotation raises if a name is not defined yet, also in a module that is still being imported.
UNDEFINED = (NameError, AttributeError)


def undefined_name_error(place: str, cause: Exception) -> InvalidMachine:
    """Return the error for one of `UNDEFINED`. Raise it from that cause, by which `Machine` knows to try again."""
    return InvalidMachine(
        f"{place} cannot be resolved: {cause}; define or import the name in the module, outside of TYPE_CHECKING, "
        "and before the machine is first used"
    )
