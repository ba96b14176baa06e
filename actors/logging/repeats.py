"""Summarizes repeated lines, so that one problem cannot flood the log."""

from __future__ import annotations

from dataclasses import dataclass
from itertools import takewhile

from .line import Line

SHOWN = 3  # the number of identical lines written before summarizing starts
PROBLEM_LEVELS = ("WARNING", "ERROR", "CRITICAL")  # at these levels only the first line is written
AFTER_S = (10.0, 60.0, 600.0, 3600.0)  # intervals between summaries while a line keeps repeating
FORGET_AFTER_S = 60.0  # a line that has not recurred for this long is written immediately again
MAX_KNOWN = 1000  # distinct lines tracked


@dataclass
class _Known:
    since_s: float  # time of the last summary, or of the first line
    last_s: float
    shown: int
    newest: Line
    more: int = 0  # repeats since the last summary


class Repeats:
    """Suppresses repeated log lines: those with the same level, message and exception."""

    def __init__(self) -> None:
        # One dict per interval in `AFTER_S`, each ordered by due time.
        self._known: tuple[dict[tuple[str, str, str], _Known], ...] = tuple({} for _ in AFTER_S)

    def admit(self, line: Line, now_s: float) -> bool:
        """Return whether to write a line now; a suppressed line is later summarized by `sums`."""
        key = (line.level, line.message, line.exception)
        known = next((part[key] for part in self._known if key in part), None)
        if known is None:
            if sum(map(len, self._known)) < MAX_KNOWN:
                self._known[0][key] = _Known(now_s, now_s, 1, line)
            return True
        silent_s = now_s - known.last_s
        known.last_s = now_s
        if silent_s >= FORGET_AFTER_S or known.shown < (1 if line.level in PROBLEM_LEVELS else SHOWN):
            known.shown += 1
            return True
        known.more += 1
        known.newest = line
        return False

    def sums(self, now_s: float, all: bool = False) -> list[Line]:
        """Return summaries of the suppressed log lines: those that are due, or all pending ones."""
        told = []
        for stage in reversed(range(len(AFTER_S))):  # in reverse, so that no line is visited twice
            part = self._known[stage]
            later = self._known[min(stage + 1, len(AFTER_S) - 1)]
            due = takewhile(lambda each: all or now_s - each[1].since_s >= AFTER_S[stage], part.items())  # noqa: B023
            for key, known in list(due):
                del part[key]
                if known.more:
                    told.append(_sum(known, now_s))
                if known.more or (stage == 0 and known.newest.level in PROBLEM_LEVELS):
                    later[key] = _Known(now_s, known.last_s, known.shown, known.newest)
        return told

    @property
    def due_s(self) -> float | None:
        """The time, on the caller's clock, when the next summary may be due; None if no lines are tracked."""
        parts = zip(self._known, AFTER_S, strict=True)
        return min((next(iter(part.values())).since_s + after_s for part, after_s in parts if part), default=None)


def _sum(known: _Known, now_s: float) -> Line:
    newest = known.newest
    times = "once more" if known.more == 1 else f"{known.more:,} more times"
    text = f"{newest.message} [{times} in {max(1, round(now_s - known.since_s))} s]"
    return newest._replace(message=text, fields={**newest.fields, "repeated": known.more})
