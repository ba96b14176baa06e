"""The file with the keys of boards."""

from quorate.transport_zmq.errors import KeyFileError
from quorate.transport_zmq.security.board_keys import BoardKeys
from tests.fuzz.strange_file import file_of

FILE = file_of("board-keys")


def samples():
    return [f"# board  key\nb1 {'0f' * 32}\n\n  b2   {'A1' * 32}\r\n".encode()]


def parse(data):
    FILE.write_bytes(data)
    FILE.chmod(0o600)
    try:
        BoardKeys(FILE)
    except KeyFileError:
        return False
    return True
