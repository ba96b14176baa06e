"""The key file for boards: its format, its permissions, and that keys are never printed."""

import pickle

import pytest

from quorate.transport_zmq.errors import InvalidBoardKeys, KeyFileError, KeyFileExposed, NoBoardKey
from quorate.transport_zmq.security.board_keys import BoardKeys, new_key

KEY = "0f" * 32


@pytest.fixture
def file(tmp_path):
    """Writes the file, for its owner only."""
    path = tmp_path / "board-keys"

    def write(text):
        path.write_text(text, encoding="utf-8")
        path.chmod(0o600)
        return path

    return write


def test_each_board_has_its_own_key(file):
    other = new_key()

    keys = BoardKeys(file(f"# board  key\nb1 {KEY}\n\nb2   {other.upper()}\n"))

    assert keys.key_of("b1") == bytes.fromhex(KEY)
    assert keys.key_of("b2") == bytes.fromhex(other)
    assert (list(keys), keys.get("b3")) == (["b1", "b2"], None)
    with pytest.raises(NoBoardKey, match="no key for the board b3; add the line that quorate boards create"):
        keys.key_of("b3")


@pytest.mark.parametrize(
    ("text", "why"),
    [
        (f"b1 {KEY}0", "line 1: malformed line"),
        (f"\n{KEY}", "line 2: malformed line"),
        (f"b1 {KEY} more", "line 1: malformed line"),
        (f"b1 {KEY}\nb1 {'1f' * 32}", "line 2: duplicate board id"),
        (f"b1 {KEY}\nb2 {KEY}", "line 2: duplicate key"),
        ("#" * 65_537, "at most 65,536 bytes"),
    ],
)
def test_invalid_line_is_reported_without_its_key(file, text, why):
    with pytest.raises(KeyFileError, match=why) as caught:
        BoardKeys(file(text))

    assert KEY not in str(caught.value)


def test_key_file_readable_by_other_users_is_rejected(file):
    path = file(f"b1 {KEY}")
    path.chmod(0o644)

    with pytest.raises(KeyFileExposed, match="chmod 600"):
        BoardKeys(path)


def test_failed_reload_keeps_the_old_keys(file):
    keys = BoardKeys(file(f"b1 {KEY}"))
    file("b1 lost")

    with pytest.raises(InvalidBoardKeys):
        keys.reload()

    assert keys.key_of("b1") == bytes.fromhex(KEY)


def test_keys_are_hidden_from_repr_and_cannot_be_pickled(file):
    keys = BoardKeys(file(f"b1 {KEY}"))

    assert KEY not in repr(keys)
    with pytest.raises(TypeError, match="must not be pickled"):
        pickle.dumps(keys)
