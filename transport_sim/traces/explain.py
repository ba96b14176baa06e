"""Draws a trace as one self-contained HTML file.

The sources are in `page/`: a template, a style sheet and JavaScript modules. The content security policy forbids
network access, and allows only the page's own script and style, whatever a trace contains.
"""

from __future__ import annotations

import base64
import hashlib
import html
import json
import re
from importlib import resources
from pathlib import Path
from typing import Any, TextIO

from quorate.system.atomic_file import replacing

from .reading import Header, opened

MAX_EVENTS_DRAWN = 300_000
"""Maximum number of events in a page; browsers can still handle this many."""


_FIRST_MODULE = "main.js"
_IMPORT = re.compile(r'^import [^;]*? from "\./(?P<module>[a-z]+\.js)";\n', re.MULTILINE)
_EXPORT = re.compile(r"^export (?=const |let |class |function |function\* )", re.MULTILINE)


class UnwritablePage(Exception):
    """The HTML page that visualizes a trace cannot be written."""


def explain(trace: Path, page: Path) -> int:
    """Write an HTML page that visualizes a trace. An existing file is replaced only on success.

    Returns:
        The number of events in the page.

    Raises:
        TraceError: the trace cannot be read, or has more than `MAX_EVENTS_DRAWN` events.
        UnwritablePage: the page cannot be written.
    """
    try:
        with replacing(page) as out:
            return _write(trace, out)
    except OSError as error:
        raise UnwritablePage(f"{page} cannot be written: {error.strerror or error}") from error


def _write(trace: Path, out: TextIO) -> int:
    before, after = _template()
    with opened(trace, MAX_EVENTS_DRAWN) as reader:
        out.write(before.replace("@TITLE@", html.escape(_title(reader.header))))
        out.write('{"header":' + _embedded(reader.header.fields) + ',"events":[')
        count = 0
        for event in reader.events():
            out.write((",\n" if count else "\n") + _embedded(event))
            count += 1
        out.write('\n],"end":' + _embedded(reader.end) + "}")
    out.write(after)
    return count


def _template() -> tuple[str, str]:
    """Return the HTML that goes before and after the embedded trace."""
    script = bundle()
    style = _part("explain.css")
    policy = f"default-src 'none'; script-src {_hash(script)}; style-src {_hash(style)}; base-uri 'none'"
    before, after = _part("explain.html").split("@TRACE@")
    before = before.replace("@POLICY@", policy).replace("@STYLE@", style)
    return before, after.replace("@SCRIPT@", script)


def bundle() -> str:
    """Concatenate the page's modules into one script, in dependency order, with imports and exports stripped.

    Top-level names must therefore be unique across all modules; a browser rejects the page otherwise.
    """
    done: dict[str, str] = {}
    _gather(_FIRST_MODULE, done)
    return "\n".join(done.values())


def _gather(module: str, done: dict[str, str]) -> None:
    source = _part(module)
    for found in _IMPORT.finditer(source):
        if found["module"] not in done:
            _gather(found["module"], done)
    done[module] = _EXPORT.sub("", _IMPORT.sub("", source))


def _part(name: str) -> str:
    return (resources.files(__package__) / "page" / name).read_text(encoding="utf-8")


def _hash(text: str) -> str:
    return f"'sha256-{base64.b64encode(hashlib.sha256(text.encode()).digest()).decode()}'"


def _embedded(value: Any) -> str:
    """Return JSON to embed in a script element; "<" is escaped so that the data cannot close the element."""
    text = json.dumps(value, separators=(",", ":"), ensure_ascii=True)
    return text.replace("<", "\\u003c").replace(">", "\\u003e").replace("&", "\\u0026")


def _title(header: Header) -> str:
    if header.kind == "explore":
        return f"Quorate: an exploration of {len(header.members)} nodes"
    return f"Quorate: seed {header.fields.get('seed')}"
