"""Edits a `board.json` or `client.json` in place, so that its comments and its layout survive."""

from __future__ import annotations

import json
import re
from pathlib import Path
from typing import Any

from quorate.actors.text_files import decoded
from quorate.micro import settings
from quorate.transport_zmq.errors import KeyFileError

_COMMENT_OR_COMMA = re.compile(rb"(?://|#)[^\n]*|/\*.*?\*/|,", re.DOTALL)


class BoardFile:
    """The text of a file in the syntax of `micro.settings`. Edits keep standard JSON standard, and write nothing.

    Args:
        initial: the content of a new file; by default, the file is read.

    Raises:
        KeyFileError: the file cannot be read or parsed.

    Attributes:
        values: the parsed content.
    """

    def __init__(self, path: Path, initial: dict[str, Any] | None = None) -> None:
        self.path = path
        self.values: dict[str, Any] = {}
        self._spans: dict[tuple[str, ...], tuple[int, int, int]] = {}
        self._data = self._stored = b""
        try:
            if initial is None:
                self._stored = settings.read(str(path))
            text = decoded(self._stored) if initial is None else json.dumps(initial, indent=1) + "\n"
            self._splice(0, 0, text.encode())
        except ValueError as error:
            raise KeyFileError(path, str(error)) from None
        if self._stored.replace(b"\r\n", b"\n") == self._data:
            self._stored = self._data

    @property
    def text(self) -> str:
        return self._data.decode()

    @property
    def is_changed(self) -> bool:
        return self._data != self._stored

    def set(self, path: tuple[str, ...], value: object) -> None:
        """Set a value, and create the objects that lead to it."""
        parent = self._get(path[:-1])
        if not isinstance(parent, dict):
            self.set(path[:-1], {path[-1]: value})
            return
        if parent.get(path[-1]) == value:
            return
        indent = "\n" + " " * len(path)
        text = json.dumps(value, indent=1).replace("\n", indent)
        if path[-1] in parent:
            self._splice(*self._spans[path][1:], text.encode())
            return
        _, start, end = self._spans[path[:-1]]
        last = max((self._spans[*path[:-1], name][2] for name in parent), default=start + 1)
        tail = self._data[last : end - 1]  # white space, comments, and perhaps a comma
        comma = b"," if parent and _comma_in(tail) < 0 else b""
        added = f"{indent}{json.dumps(path[-1])}: {text}{indent[:-1]}"
        self._splice(last, end - 1, comma + tail.rstrip() + added.encode())

    def delete(self, path: tuple[str, ...]) -> None:
        """Delete a value, if it is there."""
        while isinstance(parent := self._get(path[:-1]), dict) and path[-1] in parent:  # it may be repeated
            start, _, end = self._spans[path]
            _, opened, closed = self._spans[path[:-1]]
            siblings = [self._spans[*path[:-1], name] for name in parent]
            previous = max((span[2] for span in siblings if span[2] <= start), default=opened + 1)
            following = min((span[0] for span in siblings if span[0] >= end), default=closed - 1)
            before, after = self._data[previous:start].rstrip(b" \t"), self._data[end:following]
            if _comma_in(after) >= 0:
                after = _without_comma(after)
            else:
                before = _without_comma(before)
            if before.endswith(b"\n"):
                after = re.sub(rb"\A[ \t]*\n", b"", after)
            self._splice(previous, following, before + after)

    def _get(self, path: tuple[str, ...]) -> Any:
        value: Any = self.values
        for name in path:
            value = value.get(name) if isinstance(value, dict) else None
        return value

    def _splice(self, start: int, end: int, data: bytes) -> None:
        self._data = self._data[:start] + data + self._data[end:]
        self._spans = {}
        self.values = settings.parse(self._data, self._spans)


def _comma_in(gap: bytes) -> int:
    """Return the offset of the first comma that is not in a comment, or -1."""
    return next((match.start() for match in _COMMENT_OR_COMMA.finditer(gap) if match[0] == b","), -1)


def _without_comma(gap: bytes) -> bytes:
    at = _comma_in(gap)
    return gap if at < 0 else gap[:at] + gap[at + 1 :]
