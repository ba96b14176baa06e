"""The global names that a function uses."""

from __future__ import annotations

import dis
from collections.abc import Iterator
from types import CodeType

_OF_GLOBALS = ("LOAD_GLOBAL", "STORE_GLOBAL", "DELETE_GLOBAL", "LOAD_NAME", "LOAD_FROM_DICT_OR_GLOBALS")


def global_names(code: CodeType) -> Iterator[str]:
    """Yield the global names used by a function and its nested functions, possibly with duplicates."""
    for instruction in dis.get_instructions(code):
        if instruction.opname in _OF_GLOBALS:
            yield str(instruction.argval)
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from global_names(constant)
