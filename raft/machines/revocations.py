"""The names of the revoked client tokens: replicated state beside the sessions, for any state machine (ADR 0012).

A `TOKENS` command (see `session_commands.py`) has one byte for the operation, and then the name in ASCII. Every
operation is idempotent, so it needs no session.
"""

from ..errors import InvalidConfig
from .session_commands import TOKENS
from .session_table import APPLIED, INVALID, Reply
from .snapshot_reader import MalformedSnapshot

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

REVOCATION_LEVEL = 5
REVOCATIONS_SECTION = "revocations"
PREFIX = bytes([TOKENS])
MAX_REVOKED = 4096
MAX_NAME_LENGTH = 64
NAME_RULE = f"1 to {MAX_NAME_LENGTH} letters, digits and the characters . _ - @, starting with a letter or digit"

LIST = b"l"  # takes no name
REVOKE = b"r"
REINSTATE = b"i"

_ALPHANUMERIC = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789"


def is_token_name(name: str) -> bool:
    """Whether a string follows `NAME_RULE`."""
    return 1 <= len(name) <= MAX_NAME_LENGTH and name[0] in _ALPHANUMERIC and not name.strip(_ALPHANUMERIC + "._-@")


def check_name(name: object) -> None:
    """Raise `InvalidConfig` unless a value can be the name of a token."""
    if not isinstance(name, str):
        raise InvalidConfig("name", type(name), NAME_RULE)
    if not is_token_name(name):
        # A long value is probably a token or a secret, given by mistake.
        raise InvalidConfig("name", name if len(name) <= MAX_NAME_LENGTH else "***", NAME_RULE)


def token_command(operation: bytes, name: str = "") -> bytes:
    """Encode a `TOKENS` command."""
    return PREFIX + operation + name.encode()


def names_in(encoded: bytes) -> "list[str]":
    """Decode the reply to `LIST`, or the output of `Revocations.encode`."""
    return encoded.decode().split()


class Revocations:
    """A set of at most `MAX_REVOKED` token names.

    Attributes:
        on_revoked: called when names may have been added, before any later entry is applied; must not raise.
    """

    def __init__(self) -> None:
        self.on_revoked: Callable[[], None] = lambda: None
        self._names: set[str] = set()

    def __contains__(self, name: object) -> bool:
        return name in self._names

    def apply(self, payload: bytes) -> Reply:
        """Apply the payload of a `TOKENS` command."""
        if payload == LIST:
            return Reply(APPLIED, self.encode())
        operation, name = payload[:1], "".join([chr(byte) for byte in payload[1 : MAX_NAME_LENGTH + 2]])
        if operation not in (REVOKE, REINSTATE) or not is_token_name(name):
            return Reply(INVALID, "the token command is malformed")
        if operation == REINSTATE:
            self._names.discard(name)
        elif name not in self._names:
            if len(self._names) >= MAX_REVOKED:
                return Reply(
                    INVALID,
                    f"{MAX_REVOKED} tokens are revoked, which is the limit; rotate the secret, which invalidates all "
                    "of them, and then reinstate their names",
                )
            self._names.add(name)
            self.on_revoked()
        return Reply(APPLIED, b"")

    def encode(self) -> bytes:
        """Return the sorted names, separated by spaces."""
        return " ".join(sorted(self._names)).encode()

    def snapshot(self) -> "list[bytes] | None":
        """Return the content of the snapshot's section; None if no token is revoked."""
        return [self.encode()] if self._names else None

    def restore(self, chunks: "Iterable[bytes] | None") -> None:
        """Replace the names with the output of `snapshot`; raise `MalformedSnapshot` if it is invalid."""
        encoded = b""
        for chunk in chunks or ():
            encoded += chunk
            if len(encoded) > MAX_REVOKED * (MAX_NAME_LENGTH + 1):
                raise MalformedSnapshot("it has too many revoked tokens")
        if encoded and max(encoded) > 127:
            raise MalformedSnapshot("the name of a revoked token is not ASCII")
        self._names = set(names_in(encoded))
        if self._names:
            self.on_revoked()
