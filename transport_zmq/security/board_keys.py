"""The keys that a server shares with boards, one per board.

Each line of the file has the id of a board and a key of 32 bytes, in hexadecimal:

    # board  key
    b1       93d7…

Each key is a secret between two members. It proves only that a datagram came from that board or this server.
"""

from __future__ import annotations

import re
import secrets
from collections.abc import Iterator
from pathlib import Path

from quorate.actors.text_files import NotText, decoded
from quorate.transport_zmq.errors import InvalidBoardKeys, KeyFileError, NoBoardKey

from .keys import read_secret

KEY_BYTES = 32
KEY = re.compile("[0-9A-Fa-f]{64}")
MAX_FILE_BYTES = 64 * 1024  # a cluster has at most 64 members


def new_key() -> str:
    """Return a random key in hexadecimal."""
    return secrets.token_hex(KEY_BYTES)


class BoardKeys:
    """The keys in a file, which is read immediately. The `repr` shows only the path.

    Raises:
        KeyFileExposed: other users can read the file.
        InvalidBoardKeys: a line is invalid.
        KeyFileError: the file cannot be read, or is too large.
    """

    def __init__(self, path: Path) -> None:
        self.path = path
        self._keys: dict[str, bytes] = {}
        self.reload()

    def reload(self) -> None:
        """Read the file again. On failure, keep the old keys and raise the same errors as the constructor."""
        content = read_secret(self.path, MAX_FILE_BYTES + 1)
        if len(content) > MAX_FILE_BYTES:
            raise KeyFileError(self.path, f"a board key file must have at most {MAX_FILE_BYTES:,} bytes")
        try:
            text = decoded(content)
        except NotText as error:
            raise KeyFileError(self.path, str(error)) from None
        if self._keys and not text.strip():
            raise KeyFileError(
                self.path,
                "the file is empty, possibly because of a full disk; to list no boards, leave a comment line in it",
            )
        keys: dict[str, bytes] = {}
        for number, line in enumerate(text.splitlines(), 1):
            if not line.strip() or line.lstrip().startswith("#"):
                continue
            fields = line.split()
            if len(fields) > 2 and fields[2].startswith("#"):
                del fields[2:]
            if len(fields) != 2 or not KEY.fullmatch(fields[1]):
                raise InvalidBoardKeys(self.path, number, "malformed line")
            board, key = fields[0], bytes.fromhex(fields[1])
            if board in keys:
                raise InvalidBoardKeys(self.path, number, "duplicate board id")
            if key in keys.values():
                raise InvalidBoardKeys(self.path, number, "duplicate key (each board needs its own)")
            keys[board] = key
        self._keys = keys

    def key_of(self, board: str) -> bytes:
        key = self.get(board)
        if key is None:
            raise NoBoardKey(self.path, board)
        return key

    def get(self, board: str) -> bytes | None:
        return self._keys.get(board)

    def __iter__(self) -> Iterator[str]:
        return iter(self._keys)

    def __repr__(self) -> str:
        return f"BoardKeys({str(self.path)!r})"

    def __reduce__(self) -> str:
        raise TypeError("secret keys must not be pickled or copied")
