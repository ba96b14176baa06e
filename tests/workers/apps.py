"""Makes each worker an `App`, and holds a calm service against a model of what its users expect (H1 to H13).

Under random faults almost any delay or warning has an excuse. So the tests in `drills/` cause one disturbance at a
time, with a limit on the time to recover, and with no line in the log that it does not explain.
"""

from collections import Counter
from contextlib import contextmanager
from functools import partial
from types import SimpleNamespace
from typing import NamedTuple
from unittest.mock import patch

from quorate.member.errors import MemberClosed
from quorate.member.ticks import claim, steward
from quorate.raft.errors import LastVoter, QuorateError
from quorate.raft.machines import kv_commands
from quorate.transport_sim.world.agreement import Answer
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.typed.requests import Declared
from tests.service.workload import Workload
from tests.workers.app import App
from tests.workers.audit import why_untrue
from tests.workers.program import INTERVAL_S, NEWS, Program
from tests.workers.schedules import START_MS, TTL_S
from tests.workers.threads import simulated_threads
from tests.workers.user_log import WAITING, UserLog

WRITE_S = 0.04
MAX_SLOW_WRITES = 8  # in a row, since one may meet a snapshot
PROMPT_S = 0.3  # for a few writes


class Run(NamedTuple):
    app: App
    tick: object
    late_s: float


class Apps(Workload):
    """Goes with `Workers`, and with no workload that declares jobs or brings a machine.

    Attributes:
        runs: the calls of the scheduled function.
        next_ticks: what its next calls do, with their app and their tick.
        tokens, raised, starts: the tokens of the jobs, how often each function has raised, and how many members began.
    """

    @classmethod
    def prepare(cls, plan, rng):
        plan.busy = 0
        plan.slow_restores = 0  # a simulated restore does not hold the lock for which a thread would wait
        plan.max_workers = 2

    def __init__(self, service):
        super().__init__(service)
        self.is_drilling = False
        self.runs = []
        self.next_ticks = []
        self.tokens = set()
        self.raised = Counter()
        self.starts = 0
        self.log = UserLog(service)
        wall = SimpleNamespace(wall_ms=self.wall_ms)
        service.enter_context(simulated_threads(service.now_s, self.log.write))
        service.enter_context(patch.object(steward, "SystemWall", lambda: wall))
        service.enter_context(patch.object(claim, "TTL_S", TTL_S))
        service.enter_context(unwrapped_answers())
        for site in service.sites.values():
            site.worker_type = partial(App, partial(Program, self))

    def wall_ms(self):
        return START_MS + int(1000 * self.service.now_s())

    def begin(self, worker):
        worker.spawn(worker.program.work)

    def on_tick(self, app, tick):
        late_s = self.wall_ms() / 1000 - tick.at.timestamp()
        app.require("H13", late_s >= 0, f"runs {tick} early")
        self.runs.append(Run(app, tick, late_s))
        if self.next_ticks:
            self.next_ticks.pop(0)(app, tick)

    def start(self):
        with self.drilling():
            self.recover(30)
            for app in self.service.workers:
                self._use(app)

    @contextmanager
    def drilling(self):
        """Speed up the pipes and the work on the state, and suspend the programs' own calls."""
        self.is_drilling = True
        with (
            patch.multiple(self.service, buffer_bytes=1 << 17, pipe_us=100),
            patch.object(self.service.cluster.setting, "long_work", 0),
        ):
            yield
        self.is_drilling = False

    @contextmanager
    def disturbing(self, site):
        """Begin a block with a calm site and at least two apps. Afterwards they must recover, with a clean log."""
        service = self.service
        with self.drilling():
            while len(site.workers) < 2:
                site.start()
            service.expect("H9", self.why_not_calm)
            service.expect("H13", self._why_not_between_ticks)  # a copy may lag while their writes are in flight
            service.run(WRITE_S)
            yield
            self.recover(6)
            self._use(service.step_rng.pick(site.workers))
            service.run(0)  # for the checks that have just failed
        self._check_log()
        self.log.require_empty("H2")

    def _why_not_between_ticks(self):
        return not 100 < self.wall_ms() % (1000 * INTERVAL_S) < 600 or self.why_not_calm()

    def recover(self, seconds):
        """Require that the service is calm within this time, except that ticks may have to pass a process over."""
        self.service.expect("H10", self._why_not_serving, seconds)
        self.service.expect("H13", self.why_not_calm, TTL_S + 5 * INTERVAL_S)

    def _use(self, app):
        member = app.member
        for _ in range(MAX_SLOW_WRITES):
            began_s = self.service.now_s()
            app.call(member.incr, NEWS)
            if self.service.now_s() - began_s < WRITE_S:
                break
        else:
            raise InvariantError("H3", f"the writes of {app} wait for a heartbeat or a timer")
        app.call(app.program.publish)
        self.service.expect("H5", self._why_unheard, 1.5)
        self.service.expect("H9", lambda: app.process.replica() is None and f"{app} has no copy", 2)
        with app.within("H4", 0, "local reads"):
            total = app.call(member.local.share, 1)
        app.require("H4", total == app.site.host.machine.inner.count, f"reads a total of {total}")
        app.require("H2", app.process.replica().machine in app.states(), "leaves its state to the garbage collector")
        app.call(app.program.compare_local_reads)
        reached = [each.node and each.node["id"] for each in app.call(partial(member.status, cluster=True))]
        app.require("H9", sorted(reached, key=str) == self.service.deployed, f"gets the status of {reached}")

    # The model

    def why_not_calm(self):
        return self._why_not_serving() or self._why_no_tick()

    def _why_not_serving(self):
        for app in self.service.workers:
            if app.is_starting or not (app.is_open and app.member.ready):
                return f"{app} is not ready: {app.member.why_not_ready}"
        return why_untrue(self.service) or self._why_unheard() or self._why_no_job()

    def _why_unheard(self):
        news = max(
            int(site.host.machine.store.read(kv_commands.get(NEWS.encode())).value or 0)
            for site in self.service.deployed_sites
        )
        deaf = [each for each in self.service.workers if each.program.heard[-1:] != [news]]
        return deaf and f"the callbacks of {deaf} have not heard of {news}"

    def _able(self, site):
        code = site.holder.process.edition.code
        return [each for each in site.workers if each.process.edition.code == code and not each.is_guest]

    def _why_no_job(self):
        able = self._able(self.service.sites[self.service.cluster.leader().id])
        ranks = {each: (each.reloader is None, each.joined_ms) for each in able}
        first = [[each] for each in able if ranks[each] == min(ranks.values())]
        running = [each for each in self.service.workers if each.program.lead is not None]
        if running not in first or running[0].program.lead.lost:
            return f"jobs run in {running} instead of {first}"
        return None

    def _why_no_tick(self):
        workers = self.service.workers
        able = [each for site in self.service.deployed_sites for each in self._able(site)]
        parents = {(each.site, each.rendezvous.roster.lineage()[1]) for each in workers}
        eager = [each for each in able if (each.site, each.pid) not in parents and each.forked_from not in workers]
        latest = [each for each in eager if each.started_s > max(other.started_s for other in eager) - 0.003]
        if not self.runs:
            return "no tick has run"
        app, tick, late_s = self.runs[-1]
        if app not in (latest or workers):
            return f"ticks run in {app} instead of {latest}"
        is_late = late_s > PROMPT_S and self.is_drilling
        if is_late or not 0 <= self.wall_ms() / 1000 - tick.at.timestamp() < INTERVAL_S or app.program.tick:
            return f"{tick} is the latest, and began {late_s:.3f} s late"
        return None

    def _check_log(self):
        """Check the lines that the programs cause in any run."""
        log = self.log
        reports = {
            "on_news": ("H5", "callback Program.on_news has failed: JobFailed"),
            "job": ("H6", "the job Program.job raised JobFailed"),
        }
        for name, (promise, words) in reports.items():
            times = self.raised.pop(name, 0)
            log.take(promise, words, times, times)
        # Once after each start, and again if the wording changes, since the owner answers in place of a copy.
        log.take("H5", "ZeroDivisionError", 1, 3 * self.starts)
        log.discard(WAITING)  # any drill that interrupts the member may make a request fail

    def why_not_done(self):
        return self.why_not_calm()

    def check(self):
        for line in self.log.lines:
            if " the job " in line and " raised " in line and "JobFailed" not in line:
                raise InvariantError("H6", line)

    def epilogue(self):
        if "membership" in self.service.plan.kinds:
            self._leave(self.service.step_rng.pick(self.service.deployed_sites))

    def _leave(self, site):
        """The member leaves its cluster, and closes in all processes, unless it is the last one."""
        service = site.service
        service.buffer_bytes = 1 << 17
        service.run(0.1)  # for the pipes to drain
        service.expect("H9", self.why_not_calm)
        app = service.step_rng.pick(site.workers)
        if service.plan.members == 1:
            with app.raising("H10", LastVoter):
                app.call(app.member.leave)
            runs = len(self.runs)
            service.expect("H13", lambda: len(self.runs) == runs and "no tick runs after a refused leave", 6)
            return
        for each in site.workers:
            each.is_closing = True
        try:
            app.call(app.member.leave)
        except QuorateError as error:
            raise InvariantError("H10", f"{app} cannot leave a calm cluster: {error}") from error
        service.expect("H10", lambda: [f"{each} is open" for each in site.workers if not each.process.is_over], 5)
        for each in site.workers:
            each.call(each.check_is_down, MemberClosed)
        service.run(0)


def unwrapped_answers():
    """Let a typed query decode an answer to which the recorder around its machine has added a position."""
    decode = Declared.answer

    def unwrap(declared, answer):
        if isinstance(answer, Answer):
            return decode(declared, answer.encoded)
        return decode(declared, answer if isinstance(answer, bytes) else answer[1])

    return patch.object(Declared, "answer", unwrap)
