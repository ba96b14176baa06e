"""Escapes text from others before it is printed or logged: ids, addresses, keys, values and errors (contract A4).

A terminal obeys escape sequences, and readers of lines, such as a log or systemd, take each line for a separate
message. Escape text only where it leaves the process, never before: stored and compared text must stay unchanged.
"""

from __future__ import annotations

from collections.abc import Callable

LINE_END = "\n"
TAB = "\t"


def one_line(text: object) -> str:
    r"""Return a text as one printable line; other characters are escaped as in Python, a line end as \n."""
    shown = str(text)
    if shown.isprintable():
        return shown
    return "".join(letter if letter.isprintable() else ascii(letter)[1:-1] for letter in shown)


def lines(text: str) -> str:
    """Return a printable text that keeps its lines and tabs."""
    return LINE_END.join(TAB.join(map(one_line, line.split(TAB))) for line in text.split(LINE_END))


def text_of(error: BaseException | None, form: Callable[[object], str] = str) -> str:
    """Return the text of an error of any origin, in a form that UTF-8 can encode. Its own methods may raise."""
    try:
        return form(error).encode(errors="backslashreplace").decode()
    except Exception as failure:
        return f"{type(error).__name__}, whose message raises {type(failure).__name__}"
