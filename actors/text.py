"""Escapes untrusted text before it is printed or logged: ids, addresses, keys, values and errors (contract A4).

Terminals interpret escape sequences, and line-oriented readers such as systemd treat each line as a separate message.
Escape text only where it leaves the process: stored and compared text must stay unchanged.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager

LINE_END = "\n"
TAB = "\t"


def one_line(text: object) -> str:
    r"""Return text as one printable line, escaping unprintable characters as Python does: a newline becomes \n."""
    shown = str(text)
    if shown.isprintable():
        return shown
    return "".join(letter if letter.isprintable() else ascii(letter)[1:-1] for letter in shown)


def lines(text: str) -> str:
    """Escape unprintable characters, except newlines and tabs."""
    return LINE_END.join(TAB.join(map(one_line, line.split(TAB))) for line in text.split(LINE_END))


def text_of(error: BaseException | None, form: Callable[[object], str] = str) -> str:
    """Return the message of any exception as UTF-8-encodable text, even if its `__str__` raises."""
    try:
        return form(error).encode(errors="backslashreplace").decode()
    except Exception as failure:
        return f"{type(error).__name__}, whose message raises {type(failure).__name__}"


def without_secrets(text: str) -> str:
    """Mask generated secrets and tokens, even truncated ones (contract A7)."""
    return re.sub(r"(?i)(quorate[_-](?:secret|token)[_-])[a-z0-9]{16,}", r"\1***", text)


@contextmanager
def hiding_secrets() -> Iterator[None]:
    """Mask secrets and tokens in the message of any error that is raised, and in those of its causes."""
    try:
        yield
    except Exception as raised:
        error: BaseException | None = raised
        while error is not None:
            error.args = tuple(without_secrets(each) if type(each) is str else each for each in error.args)
            error = error.__context__
        raise
