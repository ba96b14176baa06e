"""Logs commands that this class does not know, even though they claim to need only the active version.

Another member may know such a command if someone changed its class without bumping the version. The replicas then
diverge with no other sign. A member must not stop because of this, because any client could send such a command.
"""

from __future__ import annotations

from actors.log import logger

MAX_NAMES = 100  # limits logging, since clients can invent names
MAX_NAME_LENGTH = 100


class UnknownCommandLog:
    """Logs each unknown command once."""

    def __init__(self, machine: str) -> None:
        self._machine = machine
        self._names: set[str] = set()

    def met(self, request: bytes, version: int) -> None:
        """Log the name of the command in an untrusted request, but not its arguments."""
        call, bracket, _ = request.partition(b"(")
        number, _, written = call.partition(b" ")
        name = written[: MAX_NAME_LENGTH + 1].decode(errors="replace")
        if not (bracket and number.isdigit() and name.isidentifier()) or len(name) > MAX_NAME_LENGTH:
            return  # not a valid command for any class
        if name in self._names or len(self._names) == MAX_NAMES:
            return
        self._names.add(name)
        logger.error(
            "{} does not know the command {} as it was sent for version {}, which is in force; if the class of another "
            "member does, their states differ: run the same class on all members until the feature level is 6",
            self._machine,
            name,
            version,
        )
