"""When a schedule's ticks are due. Times are milliseconds since 1970."""

from __future__ import annotations

from datetime import UTC, tzinfo
from zoneinfo import ZoneInfo

from cronsim import CronSim, CronSimError

from quorate.raft.errors import InvalidConfig
from quorate.runtime.schedules import as_datetime

MIN_SECONDS = 0.1
MAX_SECONDS = 366 * 86_400


class Every:
    """The multiples of an interval, so that all processes agree on them, whenever they start."""

    zone: tzinfo = UTC

    def __init__(self, seconds: float) -> None:
        if type(seconds) not in (int, float) or not MIN_SECONDS <= seconds <= MAX_SECONDS:
            raise InvalidConfig("seconds", seconds, f"a number from {MIN_SECONDS} to a year, as in every(seconds=30)")
        self._interval_ms = round(1000 * seconds)
        self.text = f"every {self._interval_ms / 1000:.12g} s"

    def after(self, at_ms: int) -> int:
        """Return the first tick after this time."""
        return self.latest(at_ms) + self._interval_ms

    def latest(self, at_ms: int) -> int:
        """Return the last tick up to this time."""
        return at_ms - at_ms % self._interval_ms


class Cron:
    """The times that match a cron expression in a time zone. It has the methods of `Every`."""

    def __init__(self, expression: object, timezone: str | ZoneInfo) -> None:
        try:
            self.zone: tzinfo = UTC if str(timezone) == "UTC" else ZoneInfo(str(timezone))
        except (KeyError, ValueError, OSError):
            bound = 'a name such as "Europe/Berlin"'
            raise InvalidConfig("timezone", timezone, bound) from None
        bound = 'minute, hour, day, month and weekday, such as "0 9 * * 1-5"'
        # Libraries disagree on where a field for seconds goes.
        if not isinstance(expression, str) or len(expression.split()) != 5:
            raise InvalidConfig("cron", expression, f"five fields: {bound}")
        self._expression = " ".join(expression.split())
        self.text = f"{self._expression} {timezone}"
        try:
            self.after(0)  # parses the expression, and finds out whether it ever matches
        except (CronSimError, ValueError, StopIteration) as error:
            raise InvalidConfig("cron", expression, f"{bound} ({str(error).lower() or 'it never matches'})") from None

    def after(self, at_ms: int) -> int:
        times = CronSim(self._expression, as_datetime(at_ms, self.zone))
        while True:
            found_ms = 1000 * int(next(times).timestamp())
            if found_ms > at_ms:  # in a repeated hour, a later time of day may have passed already
                return found_ms

    def latest(self, at_ms: int) -> int:
        # Searched forwards, so that both methods agree on the days when the clocks change.
        span_ms = 60_000
        found_ms = self.after(at_ms - span_ms)
        while found_ms > at_ms:
            span_ms *= 2
            found_ms = self.after(at_ms - span_ms)
        later_ms = self.after(found_ms)
        while later_ms <= at_ms:
            found_ms = later_ms
            later_ms = self.after(found_ms)
        return found_ms
