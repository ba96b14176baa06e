"""Time that waits for nobody: in one process all takes as long as it would on a machine that is quick and idle.

While a test has the fixture `time_lapse`, time is the processor time of its thread, and nothing else makes it pass: not
what other programs do to the machine, and not the disk. When all greenlets wait, and a timer is next, its moment comes
at once. So clusters in this process elect, time out and expire by the same clock however slow the machine is, and a
test that waits for seconds takes none.

Time passes as always while the loop waits for something outside of the process: a socket, a pipe or a child. A timer's
moment comes no earlier for that, and no later.
"""

import sys
import time
from heapq import heappop, heappush
from itertools import count
from threading import get_ident

import gevent

from quorate.actors.runtime.timers import MonotonicClock
from quorate.system import clocks
from quorate.system.loops import prefer_libev

TIMEOUT_S = 10.0  # how long a thread of this process may work before time continues without it
LATE_S = 0.0001  # a timer never rings early, and hardly ever at its very moment
QUICKNESS = 4  # how much quicker than this machine the one is that is imagined, so that a slow one does too

prefer_libev()
_Loop = gevent.config.loop
_real_monotonic, _real_clock_ns, _thread_time = time.monotonic, clocks.read_ns, time.thread_time


class Timer:
    """A timer of `Loop`, used like any other."""

    def __init__(self, loop, after, repeat, priority):
        self.loop = loop
        self.after = after
        self.repeat = repeat
        self.ref = True
        self.priority = priority
        self.callback = None
        self.args = ()
        self.at = None  # when it is due, while it is active

    @property
    def active(self):
        return self.at is not None

    pending = False

    def start(self, callback, *args, update=None):
        self.callback, self.args = callback, args
        if self.at is None:
            self._set(self.after)

    def again(self, callback, *args, update=None):
        self.callback, self.args = callback, args
        self._set(self.repeat)

    def _set(self, delay):
        self.at = self.loop.lapse.now() + max(0.0, delay)
        self.loop.lapse.add(self)

    def stop(self):
        self.at = self.callback = None
        self.args = ()

    close = stop

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.stop()

    def ring(self):
        """Its moment has come."""
        callback, args = self.callback, self.args
        if self.repeat:
            self._set(self.repeat)
        else:
            self.at = None
        try:
            callback(*args)
        except BaseException:
            self.loop.handle_error(self, *sys.exc_info())


class Lapse:
    """The time while it is not that of the machine, and the timers that go by it.

    Args:
        loop: whose.
        quickness: as `QUICKNESS`; if it is infinite, only waiting takes time.
    """

    def __init__(self, loop, quickness):
        self._quickness = quickness
        self._began = _real_monotonic(), _thread_time()
        self._skipped = 0.0
        self._timers = []  # a heap of (when, tie-breaker, timer); a timer that was stopped or set again stays in it
        self._numbers = count()
        self._loop = loop
        self._outside = None  # since when the loop waits for something outside, and how much of that counts
        # The last thing before the loop waits for events, and the first thing after: see `ClusterClock`.
        self._before = _Loop.prepare(loop, ref=False, priority=loop.MINPRI)
        self._before.start(self._before_waiting)
        self._after = _Loop.check(loop, ref=False, priority=loop.MAXPRI)
        self._after.start(self._after_waiting)
        self._ring = _Loop.check(loop, ref=False, priority=loop.MINPRI)
        self._ring.start(self._ring_due)
        self._hurry = _Loop.idle(loop)  # while it is active the loop does not wait
        self._hurry.start(int)  # a loop that is about to wait calls `_before_waiting` only the next time
        self._wakeup = _Loop.timer(loop, 0)
        self._keeper = _Loop.async_(loop)  # while it is active the loop does not end

    def now(self):
        """Seconds, by the monotonic clock at the beginning."""
        monotonic, thread = self._began
        return monotonic + self._skipped + (_thread_time() - thread) / self._quickness

    def add(self, timer):
        """Lets a timer ring at its time."""
        heappush(self._timers, (timer.at, next(self._numbers), timer))
        self._keeper.start(int)

    def _next(self):
        while self._timers and self._timers[0][2].at != self._timers[0][0]:
            heappop(self._timers)
        return self._timers[0][0] if self._timers else None

    def _before_waiting(self):
        self._hurry.stop()
        self._wakeup.stop()
        at = self._next()
        if at is None:
            self._keeper.stop()
            return
        delay = at - self.now()
        if delay <= 0 or self._loop._callbacks:
            self._hurry.start(int)
        elif self._loop.works_apart():
            self._wait(TIMEOUT_S, delay)
        elif self._loop.waits_for_others():
            self._wait(delay, delay)
        else:
            self._skipped += delay + LATE_S
            self._hurry.start(int)

    def _wait(self, max_s, delay):
        """Lets the loop wait for events, but no longer than so many seconds; then the delay is over."""
        self._outside = _real_monotonic(), max_s, delay
        self._wakeup = _Loop.timer(self._loop, max_s)
        self._wakeup.start(int, update=True)

    def _after_waiting(self):
        if self._outside is not None:
            since, max_s, delay = self._outside
            self._outside = None
            waited_s = _real_monotonic() - since
            if waited_s >= max_s:
                self._skipped += delay
            elif max_s == delay:
                self._skipped += waited_s

    def _ring_due(self):
        while (at := self._next()) is not None and at <= self.now():
            heappop(self._timers)[2].ring()

    def close(self):
        """Leaves the loop alone."""
        for watcher in (self._before, self._after, self._ring, self._hurry, self._wakeup, self._keeper):
            watcher.stop()
            watcher.close()


class Loop(_Loop):
    """gevent's loop, whose timers may go by a `Lapse`."""

    lapse = None

    def __init__(self, *args, **kwargs):
        super().__init__(*args, **kwargs)
        self._workers = []
        self._others = []

    def timer(self, after, repeat=0.0, ref=True, priority=None):
        # What does not keep the loop going is a time limit for tests themselves.
        if self.lapse is None or not ref:
            return super().timer(after, repeat, ref, priority)
        return Timer(self, after, repeat, priority)

    def async_(self, *args, **kwargs):
        return self._kept(self._workers, super().async_(*args, **kwargs))

    def io(self, *args, **kwargs):
        return self._kept(self._others, super().io(*args, **kwargs))

    def child(self, *args, **kwargs):
        return self._kept(self._others, super().child(*args, **kwargs))

    def _kept(self, watchers, watcher):
        if self.lapse is not None:
            watchers.append(watcher)
        return watcher

    def works_apart(self):
        """Whether a thread of this process works, and will ring."""
        return any(watcher.active and watcher.ref for watcher in self._workers)

    def waits_for_others(self):
        """Whether greenlets wait for something outside of the process."""
        return any(watcher.active and watcher.ref for watcher in self._others)

    def begin(self, quickness):
        """Lets time go by a new `Lapse`."""
        self._workers.clear()
        self._others.clear()
        self.lapse = Lapse(self, quickness)
        return self.lapse

    def end(self):
        """Lets time go as always."""
        self.lapse.close()
        self.lapse = None


def install():
    """Makes gevent use this loop; there must be none yet."""
    gevent.config.loop = Loop


def lapse(monkeypatch, quickness=QUICKNESS):
    """Lets time go by a `Lapse` in this thread while a test runs; the generator of a fixture."""
    loop = gevent.get_hub().loop
    passing = loop.begin(quickness)
    here = get_ident()

    def monotonic():
        return passing.now() if get_ident() == here else _real_monotonic()

    def clock_ns(*clock):
        return int(passing.now() * 1e9) if get_ident() == here else _real_clock_ns(*clock)

    monkeypatch.setattr(time, "monotonic", monotonic)
    monkeypatch.setattr(clocks, "monotonic_s", monotonic)
    monkeypatch.setattr(clocks, "read_ns", clock_ns)
    epoch_ms = int(1000 * time.time()) - clocks.now_ms()
    monkeypatch.setattr(MonotonicClock, "wall_ms", lambda _: epoch_ms + clocks.now_ms(), raising=False)  # for TTLs
    yield
    loop.end()
