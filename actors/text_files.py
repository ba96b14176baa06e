"""Decodes text files as editors and Windows save them: with a byte-order mark, in UTF-16, with any line endings."""

from __future__ import annotations

import codecs
import io
import re
from collections.abc import Iterator
from itertools import count
from typing import Any

from quorate.raft.errors import PortableError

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


def numbered_lines(stream: Any, max_length: int) -> Iterator[tuple[int, str]]:
    """Like `decoded` for a binary stream, which it closes: yield each line's number and text, without its ending.

    Raises:
        NotText: a line cannot be decoded, or has more than `max_length` characters.
    """
    buffered = io.BufferedReader(stream)
    is_utf16 = buffered.peek(2).startswith(_UTF16)
    encoding, errors = ("UTF-16", "surrogatepass") if is_utf16 else ("UTF-8", "surrogateescape")
    with io.TextIOWrapper(buffered, encoding, errors) as text:
        for number in count(1):
            try:
                line = text.readline(max_length + 1)
                line.encode()  # a strict decoder would fail while reading ahead, at an earlier line
            except UnicodeError:
                raise NotText(f"line {number} is not valid {encoding}; save the file as UTF-8") from None
            if not line:
                return
            line = line.removesuffix("\n")
            if "\0" in line:
                raise NotText(f"line {number} has NUL bytes, as in UTF-16 without a BOM; save the file as UTF-8")
            if len(line) > max_length:
                raise NotText(f"line {number} has more than {max_length:,} characters")
            yield number, line.lstrip(_MARK)


def without_mark(line: bytes) -> bytes:
    """Strip the byte-order mark from a line of a file that is read as a stream.

    Raises:
        NotText: the file is in UTF-16.
    """
    if line.startswith(_UTF16):
        raise NotText("the file is in UTF-16; save it as UTF-8")
    return line.removeprefix(codecs.BOM_UTF8)
