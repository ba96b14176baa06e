"""When a schedule's ticks are due. Times are milliseconds since 1970."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import UTC, datetime, timedelta, tzinfo
from zoneinfo import ZoneInfo

from cronsim import CronSim, CronSimError

from quorate.actors.log import logger
from quorate.raft.errors import InvalidConfig
from quorate.runtime.schedules import as_datetime

from . import cron_syntax

MIN_SECONDS = 0.1
MAX_SECONDS = 366 * 86_400
SEARCH_YEARS = 50  # as in cronsim; 29 February may take 40 years to fall on the same weekday again
_YEAR_2100_MS = 4_102_444_800_000  # by then, each zone follows its latest rules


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

    def moment(self, at_ms: int) -> datetime:
        """Return a tick's time in the timetable's zone. Two different ticks never get equal datetimes."""
        return as_datetime(at_ms)


class Cron:
    """The times that match a cron expression in a time zone. It has the methods of `Every`."""

    def __init__(self, expression: object, timezone: str | ZoneInfo) -> None:
        try:
            self.zone: tzinfo = UTC if str(timezone) == "UTC" else ZoneInfo(str(timezone))
        except KeyError, ValueError, OSError:
            bound = 'a name such as "Europe/Berlin"'
            raise InvalidConfig("timezone", timezone, bound) from None
        bound = 'minute, hour, day, month and weekday, such as "0 9 * * 1-5"'
        fields = cron_syntax.fields_of(expression) if isinstance(expression, str) else []
        if len(fields) != 5:  # libraries disagree on where a field for seconds goes
            nicknames = ", ".join(cron_syntax.NICKNAMES)
            raise InvalidConfig("cron", expression, f"five fields: {bound}; or one of {nicknames}")
        self.text = " ".join([*str(expression).split(), str(timezone)])
        # As in Debian's cron, such an expression follows the clock across a daylight saving change: it has no tick in a
        # skipped hour, and ticks again in a repeated one.
        self._keeps_rhythm = fields[0].startswith("*") or fields[1].startswith("*")
        try:
            self._expression = cron_syntax.for_cronsim(fields)
            self.after(_YEAR_2100_MS)  # parses the expression, and finds out whether it ever matches
        except (CronSimError, ValueError) as error:
            raise InvalidConfig("cron", expression, f"{bound} ({str(error).lower()})") from None
        for problem in cron_syntax.misleading_steps(fields):
            logger.warning("in the cron expression {!r}, {}; use every(), or list the values", expression, problem)

    def after(self, at_ms: int) -> int:
        # cronsim gets local times without a zone, because it mishandles a daylight saving change at midnight or by half
        # an hour. `_ticks_at` applies the zone.
        now = as_datetime(at_ms, self.zone)
        setback = timedelta(milliseconds=_in_ms(now.replace(fold=1)) - at_ms)
        start = now.replace(tzinfo=None, fold=0) - setback  # earlier readings may be about to come again
        later_ms: list[int] = []
        for reading in CronSim(self._expression, start):
            ticks_ms = list(self._ticks_at(reading))
            later_ms.extend(tick_ms for tick_ms in ticks_ms if tick_ms > at_ms)
            if ticks_ms and ticks_ms[0] > at_ms:  # no later reading comes sooner than this one's first time
                return min(later_ms)
            if reading.year > start.year + SEARCH_YEARS:
                break
        raise ValueError("it never matches")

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

    def moment(self, at_ms: int) -> datetime:
        at = as_datetime(at_ms, self.zone)
        return at.replace(tzinfo=SecondPass(str(self.zone))) if at.fold else at

    def _ticks_at(self, reading: datetime) -> Iterator[int]:
        """Yield the ticks for a local time that matches, in order. Daylight saving may skip that time, or repeat it."""
        while True:
            first_ms = _in_ms(reading.replace(tzinfo=self.zone, fold=0))
            second_ms = _in_ms(reading.replace(tzinfo=self.zone, fold=1))
            is_skipped = second_ms < first_ms  # see PEP 495
            if not is_skipped:
                break
            if self._keeps_rhythm:
                return
            reading += timedelta(minutes=1)
        yield first_ms
        if second_ms > first_ms and self._keeps_rhythm:
            yield second_ms


class SecondPass(ZoneInfo):
    """A time zone in which a repeated time of day always means the later one.

    Python ignores `fold` when it compares or hashes datetimes of one zone, so both passes through a repeated hour would
    be equal. A fixed offset would tell them apart too, but break `at.replace(hour=0)` and `at.tzinfo.key` once a year.
    """

    def utcoffset(self, at: datetime | None, /) -> timedelta | None:
        return super().utcoffset(at and at.replace(fold=1))

    def dst(self, at: datetime | None, /) -> timedelta | None:
        return super().dst(at and at.replace(fold=1))

    def tzname(self, at: datetime | None, /) -> str | None:
        return super().tzname(at and at.replace(fold=1))

    def fromutc(self, at: datetime, /) -> datetime:
        local = super().fromutc(at)
        return local if local.fold else local.replace(tzinfo=ZoneInfo(self.key))  # it may be in the first pass


def _in_ms(at: datetime) -> int:
    return round(1000 * at.timestamp())
