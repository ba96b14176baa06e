"""Modules built from source text, whose syntax may be newer than the oldest Python that Quorate supports."""

import sys
from textwrap import dedent
from types import ModuleType

import pytest

IMPORTS = """
import functools
from dataclasses import dataclass
from datetime import date
from enum import Enum
from typing import *
from quorate import Machine, Refused, Since, Was, command, query
"""


def source_of(*parts):
    return "\n".join([IMPORTS, *map(dedent, parts)])


@pytest.fixture
def load(monkeypatch):
    def load(*parts):
        module = ModuleType("shop")
        monkeypatch.setitem(sys.modules, "shop", module)
        exec(source_of(*parts), vars(module))
        return module

    return load
