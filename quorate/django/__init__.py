"""Quorate as a Django app: a cache, a task back end, and the member that they share. See docs/django.md."""

from __future__ import annotations

from importlib import import_module
from typing import Any

__all__ = ["Cache", "Tasks", "member"]  # noqa: F822


def __getattr__(name: str) -> Any:
    # Django imports this package before any model, which the machine's module may import.
    if name == "member":
        return import_module(".process", __name__).get_member()
    if name in ("Cache", "Tasks"):
        return getattr(import_module(f".{name.lower()}", __name__), name)
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
