"""Storages for the `limits` package. Importing this registers `quorate://` and `async+quorate://`."""

from importlib.util import find_spec

if find_spec("limits") is None:
    raise ModuleNotFoundError("quorate.limits needs its extra: pip install 'quorate-raft[limits]'", name="limits")

from .storages import AsyncStorage, Storage

__all__ = ["AsyncStorage", "Storage"]
