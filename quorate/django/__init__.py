"""Quorate as a Django app: a cache, a task back end, and the member that they share. See docs/django.md.

Start reading at `process.py`. Every management command imports this package, so the rest of Quorate loads on demand.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, cast

from django.utils.functional import SimpleLazyObject

from quorate.lazy import load

from .process import get_member

if TYPE_CHECKING:
    from quorate.member.member import Member

    from .cache import Cache
    from .middleware import ErrorMiddleware
    from .tasks import Tasks

__all__ = ["Cache", "ErrorMiddleware", "Tasks", "member"]

member = cast("Member", SimpleLazyObject(get_member))
"""This process's `Member`. The app starts and closes it, so a project only makes calls and declares work on it."""


def __getattr__(name: str) -> Any:
    if name in ("Cache", "Tasks"):
        return load(f"{__name__}.{name.lower()}", name)
    if name == "ErrorMiddleware":
        return load(f"{__name__}.middleware", name)
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
