"""Decodes text files as editors and Windows save them: with a byte-order mark, in UTF-16, with any line endings."""

from __future__ import annotations

import codecs
import re

from raft.errors import PortableError

_MARK = "\ufeff"
_UTF16 = (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)  # these bytes never occur in UTF-8
_MARKS = re.compile(f"^{_MARK}", re.MULTILINE)  # concatenated files have byte-order marks in the middle


class NotText(PortableError, ValueError):
    """A file is not text; the message gives the position and a remedy, but never quotes the content."""


def decoded(content: bytes) -> str:
    r"""Decode a file, removing byte-order marks and normalizing line endings to \n.

    Raises:
        NotText: the file is neither UTF-8 nor marked as UTF-16.
    """
    try:
        text = content.decode("utf-16" if content.startswith(_UTF16) else "utf-8")
    except UnicodeDecodeError as error:
        line = content.count(b"\n", 0, error.start) + 1
        raise NotText(f"line {line} is not valid UTF-8; save the file as UTF-8") from None
    if "\0" in text:
        raise NotText("it contains NUL bytes, so it is corrupt or is UTF-16 without a BOM; save it as UTF-8")
    return _MARKS.sub("", text.replace("\r\n", "\n").replace("\r", "\n"))


def without_mark(line: bytes) -> bytes:
    """Strip the byte-order mark from a line of a file that is read as a stream.

    Raises:
        NotText: the file is in UTF-16.
    """
    if line.startswith(_UTF16):
        raise NotText("the file is in UTF-16; save it as UTF-8")
    return line.removeprefix(codecs.BOM_UTF8)
