"""The interface that this module had up to 0.3.0, on top of `quorate.runtime`. Quorate does not use it."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any

from quorate.actors.runtime.loop import run
from quorate.runtime import member
from quorate.runtime.assembly import SEED_BITS as SEED_BITS
from quorate.runtime.assembly import assemble
from quorate.runtime.http_port.server import names_of as names_of
from quorate.runtime.member import READY_POLL_S as READY_POLL_S
from quorate.runtime.settings import Settings
from quorate.runtime.system import ANSWER_TIMEOUTS as ANSWER_TIMEOUTS
from quorate.runtime.system import LIMITS as LIMITS
from quorate.runtime.system import system_ports

if TYPE_CHECKING:
    from quorate.actors.logging.process_log import ProcessLog


class MemberRuntime:
    """A member on the caller's gevent loop, with blocking methods. Its parts are those of the assembled member."""

    def __init__(
        self,
        settings: Settings,
        on_down: Callable[[BaseException | None], object],
        log: ProcessLog | None = None,
        has_metrics: bool = False,
    ) -> None:
        self.settings = settings
        self._assemble = partial(assemble, settings, system_ports(settings), on_down, log, has_metrics)
        self._member: member.MemberRuntime | None = None

    @classmethod
    def launch(
        cls,
        settings: Settings,
        on_down: Callable[[BaseException | None], object],
        log: ProcessLog | None = None,
        has_metrics: bool = False,
    ) -> MemberRuntime:
        runtime = cls(settings, on_down, log, has_metrics)
        runtime.start()
        return runtime

    def __getattr__(self, name: str) -> Any:
        return getattr(self._started(), name)

    def listen(self) -> None:
        """Open the ports. That now starts the node too."""
        self._started()

    def start(self) -> None:
        self._started()

    def watch_loop(self) -> None:
        self._started().diagnostics.watch_loop()

    def reload_keys(self) -> None:
        self._started().keys.reload()

    def set_log_level(self, level: str | None) -> str:
        return self._started().diagnostics.set_log_level(level)

    def dump(self) -> bytes:
        return self._started().diagnostics.dump()

    def shut_down(self) -> None:
        run(self._started().shut_down())

    def end(self, timeout_s: float) -> bool:
        return run(self._started().end(timeout_s))

    def close(self) -> None:
        if self._member is not None:
            self._member.close()

    release = close

    def _started(self) -> member.MemberRuntime:
        if self._member is None:
            self._member = self._assemble()
        return self._member
