"""Type names, which tag the values of unions."""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import lru_cache
from typing import Any, get_args

# Type names are untrusted input, because clients send them too.
_MAX_LENGTH = 2000
_MAX_BRACKETS = 32

_BUILTIN = {name: name.lower() for name in ("List", "Dict", "Set", "FrozenSet", "Tuple", "Deque", "DefaultDict")}
_TOKEN = re.compile(r"""'(?:[^'\\]|\\.)*+'|"(?:[^"\\]|\\.)*+"|[][(){},|]""")


def written(annotation: Any) -> str:
    """Return an annotation as this Python prints it, without module names."""
    if annotation is type(None):
        return "None"
    if isinstance(annotation, type) and not get_args(annotation):
        return annotation.__name__
    return re.sub(r"(?:[\w<>]+\.)+", "", str(annotation)).replace("NoneType", "None")


def canonical(text: str) -> str:
    """Return the canonical spelling of a type: `List[Optional[int]]` becomes `list[int | None]`."""
    return text if len(text) > _MAX_LENGTH or text.count("[") > _MAX_BRACKETS else _union(text)


@lru_cache(maxsize=1024)
def _union(text: str) -> str:
    return " | ".join(sorted(set(_alternatives(text)), key=lambda name: (name == "None", name)))


def _alternatives(text: str) -> Iterator[str]:
    for part in split(text, "|"):
        head, _, rest = part.partition("[")
        arguments = split(rest[:-1], ",")
        if not rest.endswith("]"):
            yield part
        elif head == "Annotated":
            yield from _alternatives(arguments[0])
        elif head in ("Union", "Optional"):
            for argument in arguments + ["None"] * (head == "Optional"):
                yield from _alternatives(argument)
        elif head == "Literal":
            yield f"Literal[{', '.join(sorted(arguments))}]"
        else:
            yield f"{_BUILTIN.get(head, head)}[{', '.join(map(_union, arguments))}]"


def split(text: str, separator: str) -> list[str]:
    """Split at the separators that are outside of brackets and quotes."""
    parts, depth, start = [], 0, 0
    for token in _TOKEN.finditer(text):
        depth += (token[0] in "[({") - (token[0] in "])}")
        if token[0] == separator and not depth:
            parts.append(text[start : token.start()].strip())
            start = token.end()
    return [*parts, text[start:].strip()]


def is_url(cls: Any) -> bool:
    """Whether a class is one of pydantic's URL or DSN classes, in any version of pydantic."""
    return any(base.__module__.startswith("pydantic") and base.__name__.endswith("Url") for base in cls.__mro__)
