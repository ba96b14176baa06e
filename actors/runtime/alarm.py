"""A one-shot timer on an event loop."""

from __future__ import annotations

from collections.abc import Callable

from quorate.actors.runtime.default_loop import GEVENT
from quorate.actors.runtime.loop import Loop, Stop


class Alarm:
    """Calls `on_alarm` `delay_s` seconds after `set`. The callback must not block or raise; it may call `set`."""

    def __init__(self, delay_s: float, on_alarm: Callable[[], None], loop: Loop = GEVENT) -> None:
        self._delay_s = delay_s
        self._on_alarm = on_alarm
        self._loop = loop
        self._stop: Stop | None = None

    def set(self, delay_s: float | None = None) -> None:
        """Start the timer unless it is running. `delay_s` overrides the delay this once."""
        if self._stop is None:
            self._stop = self._loop.call_later(self._delay_s if delay_s is None else delay_s, self._ring)

    def cancel(self) -> None:
        """Stop the timer if it is running."""
        if self._stop is not None:
            self._stop()
            self._stop = None

    def _ring(self) -> None:
        self.cancel()
        self._on_alarm()
