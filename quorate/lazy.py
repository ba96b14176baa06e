"""Imports for a module's `__getattr__`."""

from importlib import import_module


def load(module: str, name: str | None = None) -> object:
    """Import a module, and return it or one of its attributes.

    Raises:
        ImportError: also in place of an `AttributeError`, which Python would report as a name that does not exist.
    """
    try:
        loaded = import_module(module)
        return loaded if name is None else getattr(loaded, name)
    except AttributeError as error:
        raise ImportError(f"cannot import {module}: {error}", name=module) from error
