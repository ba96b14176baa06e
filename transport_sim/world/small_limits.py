"""Imports product code a second time with lower limits, so that a short run reaches what takes megabytes of data."""

from __future__ import annotations

import sys
from collections.abc import Mapping
from importlib import import_module
from types import ModuleType


def with_limits(module: ModuleType, limits: Mapping[str, Mapping[str, object]]) -> ModuleType:
    """Import a copy of a module and its siblings, leaving the originals unaffected.

    `limits` holds the constants of each sibling. List a sibling before those that import its constants.
    """
    original, _, leaf = module.__name__.rpartition(".")
    package = ModuleType(f"{original}_with_limits")  # a sibling of the original, for its relative imports
    package.__path__ = list(import_module(original).__path__)
    sys.modules[package.__name__] = package
    sys.modules[f"{package.__name__}.errors"] = import_module(f"{original}.errors")  # one exception tree for both
    for name, lowered in limits.items():
        constants = vars(import_module(f"{package.__name__}.{name}"))
        if not lowered.keys() <= constants.keys():
            raise KeyError(f"{name} has renamed one of {list(lowered)}; update SMALL_LIMITS")
        constants.update(lowered)
    return import_module(f"{package.__name__}.{leaf}")
