"""How the host's threads and greenlets reach an embedded member's core."""

from __future__ import annotations

import sys
from typing import Self

from quorate.actors.runtime import background
from quorate.client.core import Core
from quorate.client.dispatch.background import BackgroundDispatcher

from .lifecycle import Lifecycle
from .links import MemberLinks


class MemberDispatcher(BackgroundDispatcher[MemberLinks]):
    """Passes calls to the core of the member's latest start.

    Proxies and recipes hold on to this object, so they can be created before the member starts, and outlive a restart.
    """

    def __init__(self, lifecycle: Lifecycle) -> None:
        self._lifecycle = lifecycle
        self._core_by_pid = lifecycle.core_by_pid
        lifecycle.workforce = lambda: self.workforce

    @property
    def core(self) -> Core[MemberLinks]:  # type: ignore[override]
        return self._lifecycle.started().core

    @property
    def is_in_process(self) -> bool:
        return self._lifecycle.is_here and not sys.is_finalizing()

    def here(self) -> Self:
        self.core.check_open()
        return self

    def may_run_workers(self) -> bool:
        return self._lifecycle.is_open and not self._lifecycle.settings.is_guest

    def leaves_work_to_others(self, queue: str | None = None) -> bool:
        return self._lifecycle.leaves_work_to_others(queue)

    def has_failed(self) -> bool:
        process = self._lifecycle.process
        return process is not None and process.failure is not None

    def begin_exit(self) -> None:
        self._lifecycle.begin_exit()

    def close(self) -> None:
        """Refuse further calls, and have the core closed. This does not wait, as the thread may be blocked."""
        self.core.links.is_closing = True
        background.spawn(self.core.close)
