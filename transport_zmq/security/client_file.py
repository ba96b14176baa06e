"""The file with which a computer reaches a mesh of boards, as `quorate boards create --client` writes it.

    {"id": "laptop", "boards": {"a": {"address": "udp://192.168.1.11:7400", "key": "93d7…"}, …}}

Each key is a secret between this client and one board. Witnesses are not listed, because they hold no data.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from pathlib import Path

from quorate.actors.text_files import decoded
from quorate.micro.settings import parse
from quorate.raft.membership import is_id
from quorate.transport_zmq.errors import KeyFileError

from .board_address import address_problem
from .board_keys import KEY, MAX_FILE_BYTES
from .keys import read_secret

CLIENT_FILE = "client.json"
_REMEDY = "use the client.json that `quorate boards create --client NAME` writes"


@dataclass(frozen=True)
class BoardAccess:
    """A board's address, `udp://host:port`, and the key that the client shares with it."""

    address: str
    key: bytes = field(repr=False)


@dataclass(frozen=True)
class ClientFile:
    """A client's id, and the boards that it may talk to, by id."""

    id: str
    boards: dict[str, BoardAccess]

    @classmethod
    def read(cls, path: Path) -> ClientFile:
        """Read a client's file, which has the syntax of `board.json`.

        Raises:
            KeyFileExposed: other users can read the file.
            KeyFileError: the file cannot be read, or is invalid.
        """
        content = read_secret(path, MAX_FILE_BYTES + 1)
        try:
            if len(content) > MAX_FILE_BYTES:
                raise ValueError(f"the file is too large; {_REMEDY}")
            values = parse(decoded(content).encode())
            id, boards = values.get("id"), values.get("boards")
            if not is_id(id) or not isinstance(boards, dict) or not boards:
                raise ValueError(f'a client\'s file needs "id" and "boards"; {_REMEDY}')
            return cls(id, {board: _access(board, entry) for board, entry in boards.items()})
        except ValueError as error:
            raise KeyFileError(path, str(error)) from None


def _access(board: object, entry: object) -> BoardAccess:
    if not is_id(board) or KEY.search(str(board)) or not isinstance(entry, dict):
        raise ValueError(f'"boards" must have an address and a key for each id; {_REMEDY}')
    address, key = entry.get("address"), entry.get("key")
    is_udp = isinstance(address, str) and address.startswith("udp://")
    problem = address_problem(str(address)) if is_udp else "write it like udp://192.168.1.11:7400"
    if problem:
        raise ValueError(f"boards.{board}.address cannot be used: {problem}")
    if not isinstance(key, str) or not KEY.fullmatch(key):
        raise ValueError(f"boards.{board}.key must be 64 hexadecimal digits in quotes; {_REMEDY}")
    return BoardAccess(str(address), bytes.fromhex(key))
