"""This process's member."""

from __future__ import annotations

from functools import cache

from django.conf import settings
from django.utils.module_loading import import_string

from quorate.member.member import Member


@cache
def get_member() -> Member:
    """Return this process's member, which connects at its first use."""
    keywords = {key.lower(): value for key, value in getattr(settings, "QUORATE", {}).items()}
    path = keywords.pop("machine", None)
    member = Member(path and import_string(path), **(keywords or {"dev": settings.DEBUG}))
    member._defer()
    return member
