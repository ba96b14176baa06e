"""State machines whose commands are typed methods, with automatic snapshots.

Start reading at `machine.py`. `safety/` guards a machine across edits and deploys. docs/typed-commands.md shows how to
use them.
"""

from .calls import AsyncCalls
from .declarations import Since, Was, command, query
from .errors import CommandFailed, InvalidMachine, NeedsVersion, Refused, UnknownCommand, WrongArgument, WrongState
from .machine import Machine

__all__ = [
    "AsyncCalls",
    "CommandFailed",
    "InvalidMachine",
    "Machine",
    "NeedsVersion",
    "Refused",
    "Since",
    "UnknownCommand",
    "Was",
    "WrongArgument",
    "WrongState",
    "command",
    "query",
]
