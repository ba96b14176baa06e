"""Errors raised by typed machines."""

from __future__ import annotations

from quorate.actors.errors import TookEffect
from quorate.raft.errors import NoEffect, UsageError


class InvalidMachine(UsageError, TypeError):
    """The class is not a valid machine.

    Raised when the class is defined or, if it names a type that is not defined by then, when it is first used.
    """


class WrongArgument(UsageError, TypeError):
    """An argument does not match the signature, or fails a check that it declares; nothing was changed."""


class WrongState(UsageError, TypeError):
    """A field holds a value that its annotation does not allow, so the state cannot be saved in a snapshot.

    A command that stores such a value fails, so it comes from `__init__`, from `migrate`, or from an entry below
    feature level 8. The message names the field.

    Attributes:
        public_text: the field and the remedy, without anything from the state, for a member's status; or "".
    """

    public_text = ""


class CommandFailed(NoEffect):
    """The command has a bug, and was undone on every member.

    It raised an exception other than `Refused`, asked for the real clock or for randomness, or stored a value that its
    annotation does not allow. The members' logs have the details.
    """

    def __init__(self, command: str, reason: str = "it raised an exception") -> None:
        super().__init__(f"{command} failed, and changed nothing: {reason}")


class _FailedHalfway(CommandFailed, TookEffect):
    """Below feature level 8, the changes of a failed command stay."""

    def __init__(self, command: str) -> None:
        problem = "failed with an exception and may have had partial effect; the members' logs have the traceback"
        Exception.__init__(self, f"{command} {problem}")


FailedHalfway = _FailedHalfway  # not part of the public tree: callers know it as `CommandFailed`
FailedHalfway.__name__ = CommandFailed.__name__


class Refused(NoEffect):
    """The machine rejected a command or query; nothing was changed.

    Raise it, or your own subclass, at any point of a command: what that has changed so far is undone. The caller
    receives the error with the same class, message and attributes.
    """


class StateTooLarge(Refused):
    """The machine's state is beyond its quota, so the command was refused and changed nothing.

    Queries, and commands marked `@command(frees=True)`, still work. Delete data with such a command, or raise the quota
    with `quorate quota set --machine SIZE`.
    """


class NeedsVersion(Refused):
    """A call uses something that is not in force yet, so it was refused and changed nothing.

    A new command, argument or enum member, or a new machine version, takes effect only once every member has it, so
    that you can still roll back. Try again when the deploy has finished.

    Attributes:
        needed: the machine version that the call needs. It equals `in_force` if the call only waits for an addition.
        in_force: the machine version that the cluster is at.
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

    The client's class differs from the members'. Deploy an addition to the members before clients use it.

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
    """Return the error for an annotation that has raised one of `UNDEFINED`.

    Raise it `from cause`. `Machine` looks at the cause, and checks such a class again when it is first used.
    """
    return InvalidMachine(
        f"{place} cannot be resolved: {cause}; define or import the name in the module, outside of TYPE_CHECKING, "
        "and before the machine is first used"
    )
