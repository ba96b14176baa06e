"""Decodes the text files that people write: settings, keys, secrets, allow-lists and imports."""

from __future__ import annotations

from quorate.raft.errors import PortableError


class NotText(PortableError, ValueError):
    """A file is not UTF-8 text. The message never quotes the content, which may be a secret."""


def decoded(content: bytes, first_line: int = 1) -> str:
    r"""Decode UTF-8, without byte-order marks and with \n as the line ending.

    Args:
        first_line: the number of the content's first line in its file.

    Raises:
        NotText: the content is in another encoding, or corrupt.
    """
    try:
        text = content.decode("utf-8-sig")
    except UnicodeDecodeError as error:
        line = first_line + error.object.count(b"\n", 0, error.start)
        raise NotText(f"line {line} is not valid UTF-8; save the file as UTF-8, not as UTF-16 or Latin-1") from None
    if "\0" in text:  # UTF-16 without a byte-order mark can be valid UTF-8
        line = first_line + text.count("\n", 0, text.index("\0"))
        raise NotText(f"line {line} has NUL bytes, so the file is corrupt or UTF-16; save the file as UTF-8")
    return text.replace("\r\n", "\n").replace("\n\ufeff", "\n")  # joined files have marks in the middle
