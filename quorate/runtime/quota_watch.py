"""Logs when a typed machine's state or the store nears its quota."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from quorate.actors.log import logger
from quorate.actors.sizes import quota_warnings

REPEAT_S = 600.0


class QuotaWatch:
    """Logs each kind of warning at most once per `REPEAT_S`, even if the size hovers at its threshold."""

    def __init__(self, sizes: Callable[[], dict[str, Any]], now_s: Callable[[], float]) -> None:
        self._sizes = sizes
        self._now_s = now_s
        self._due_s: dict[str, float] = {}

    def look(self) -> None:
        """Log the warnings that are due."""
        for kind, text in quota_warnings(self._sizes()):
            now_s = self._now_s()
            if now_s >= self._due_s.get(kind, now_s):
                self._due_s[kind] = now_s + REPEAT_S
                logger.warning("{}", text)
