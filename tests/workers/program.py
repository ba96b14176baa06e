"""What an `App` does with its member, and what it must see whatever the faults (H3 to H7, H13)."""

from contextlib import suppress
from copy import copy
from functools import partial
from types import SimpleNamespace

from quorate.member.local import local_query, local_reads
from quorate.member.ticks.runner import Ticks
from quorate.raft.errors import QuorateError, UsageError
from quorate.raft.machines.kv import KeyValue
from quorate.transport_sim.workloads.member_ports import JobFailed
from tests.workers.threads import sleep

NEWS = "news"
INTERVAL_S = 1
GRACE_S = 1.0
WARN_AFTER_S = 3.0
LATE_S = 1.1  # by which a call may outlast its timeout
MAX_READ_S = 13  # a local read may wait for a copy, and then for the owner


class Program:
    """Has a leader-only job, a schedule and two callbacks.

    Args:
        apps: the workload, which keeps what concerns all processes.

    Attributes:
        lead, tick: the arguments of the job and of the scheduled function, while they run.
        heard: what the callback has received since the member's start.
        lingers_s: how long the job and the callback take to return.
        failures_s: when the job has failed. It does so until there are `wanted_failures`.
    """

    def __init__(self, apps, app):
        self.app = app
        self.heard = []
        self.lingers_s = 0
        self.wanted_failures = 0
        self.failures_s = []
        self.is_declared = False
        self._apps = apps
        self._now_s = app.service.now_s
        self._is_closed = False
        self._commands = 0
        self.on_forked()
        app.member._ticks = Ticks(app.jobs, app.lifecycle, apps.wall_ms, self._new_id)

    @property
    def has_tenure(self):
        return self.lead is not None and not self.lead.lost

    def declare(self):
        """Programs do this before or after their member's start."""
        if self.is_declared:
            return
        self.is_declared = True
        member = self.app.member
        member.while_leader(self.job)
        member.every(INTERVAL_S, grace=GRACE_S, warn_after=WARN_AFTER_S)(self.report)
        member.on_change(member.local_store.get, NEWS)(self.on_news)
        if hasattr(self.app.release, "share"):
            member.on_change(self.app.release.share, 0)(self.on_impossible)

    def on_forked(self):
        self.lead = None
        self.tick = None
        self.is_in_callback = False

    def on_started(self):
        self.heard = []
        self._is_closed = False
        self._apps.starts += 1

    def on_closed(self):
        self._is_closed = True
        self.app.require("H7", self.lead is None or self.lead.lost, "has closed, but its job has its tenure")

    def _new_id(self):
        return f"{self.app}-{self.app.started_s}"

    # Calls

    def work(self):
        self.declare()
        app = self.app
        while not app.service.is_ending:
            sleep(app.rng.unit())
            if not self._apps.is_drilling and app.rng.acts("command"):
                with suppress(QuorateError):
                    self.publish(app.rng.pick((0.1, 2, 5)))

    def publish(self, timeout=5):
        """Write, and read that write in every local way."""
        app = self.app
        member = app.member
        news = 0
        with app.within("H3", timeout + LATE_S, f"a call with a timeout of {timeout} s"), suppress(QuorateError):
            news = member.incr(NEWS, timeout=timeout)
        with app.within("H4", MAX_READ_S, "a local read"):
            read = int(member.local_store.get(NEWS) or 0)
        app.require("H4", read >= news, f"reads {read} after writing {news}")
        least = self._commands
        self._commands = member.commands.read(None)
        app.require("H4", self._commands >= least, f"reads {self._commands} commands after {least}")
        return news

    def compare_local_reads(self):
        """Check `member.local` as each kind of machine would have it. No time may pass, so this needs a copy."""
        app = self.app
        member = app.member
        for machine in (None, KeyValue):
            news = local_reads(member._state, machine).get(NEWS)
            app.require("H4", news == member.local_store.get(NEWS), f"reads {news} with the machine {machine}")
        share = app.release._typed.calls["share"]
        untyped = local_reads(member._state, partial(app.release))
        total = share.answer(untyped.read(share.encode((1,), {})))
        app.require("H4", total == copy(member.local).share(1), f"reads {total} with an encoded query")
        for reads, query in ((untyped, app.release.share), (member.local, SimpleNamespace(__name__="share"))):
            with app.raising("H5", UsageError, "not one of this member's queries"):
                local_query(reads, member._state, query)

    # What the member calls

    def on_news(self, value):
        app = self.app
        news = int(value or 0)
        app.require("H5", not self.is_in_callback, "has two calls of one callback at once")
        app.require("H5", news > max(self.heard, default=-1), f"hears of {news} after {self.heard}")
        self.heard.append(news)
        self.is_in_callback = True
        sleep(self.lingers_s or app.rng.pick((0, 0.02)))
        self.is_in_callback = False
        if app.rng.happens(0.1):
            self._fail("on_news")

    def on_impossible(self, answer):
        self.app.require("H5", False, f"gets {answer!r} from a query that raises")

    def job(self, lead):
        app = self.app
        app.require("H6", self.lead is None, "starts a job while its last one runs")
        app.require("H6", not (lead.lost or self._is_closed or app.is_guest), "starts a job without a tenure")
        if len(self.failures_s) < self.wanted_failures:
            self.failures_s.append(self._now_s())
            self._fail("job")
        app.require("H8", lead.token not in self._apps.tokens, f"gets the token {lead.token}, which a job has had")
        self._apps.tokens.add(lead.token)
        app.service.log(f"{app} runs a job with {lead}")
        self.lead = lead
        app.site.look()
        tenure = app.site.tenures[lead.token]
        timeout = app.rng.pick((None, 0.7))
        while True:
            began_s = self._now_s()
            if lead.lost.wait(timeout):
                break
            app.require("H7", timeout and abs(self._now_s() - began_s - timeout) < 0.01, "misses a wait's timeout")
            app.require("H7", app.clock.now_ms() <= tenure.expires_ms, "has a job that outlasts its tenure")
        app.require("H7", app.clock.now_ms() <= tenure.expires_ms + 10, "wakes its job long after the tenure's end")
        sleep(self.lingers_s or 0.05)
        app.require("H7", lead.lost, "has a tenure that resumes")
        self.lead = None

    def report(self, tick):
        app = self.app
        app.require("H13", self.tick is None, "runs two ticks of a schedule at once")
        app.require("H13", not (self._is_closed or app.is_guest), "runs a tick without a member")
        self.tick = tick
        try:
            self._apps.on_tick(app, tick)
        finally:
            self.tick = None

    def _fail(self, name):
        self._apps.raised[name] += 1
        raise JobFailed
