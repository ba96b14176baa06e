"""Hosts that run a management command before their server, as in `migrate && gunicorn` (contract J1)."""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

import msgpack

from quorate import QuorateError
from quorate.actors.errors import ReplayDiffers, SchemaDiffers, TookEffect
from quorate.raft.errors import OutcomeUnknown
from quorate.raft.machines import kv_commands
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.typed.releases.entries import decode
from tests.deploys.deploys import CLEAN, KILLED, POWER_LOSS, RELOADED
from tests.deploys.onlooker import step_of
from tests.deploys.rollouts import CALL_S, Releases
from tests.service.command import Command, allow_commands
from tests.service.workload import Step

COMMAND_SHARE = 0.7  # of the starts of a host
STRAY_SHARE = 0.3  # of the commands, whose release no server ever gets
FAULTS_S = 10  # how long faults continue while some hosts have only a command
STAYS = "stays"  # a shell that remains open beside the server
ENDINGS = (CLEAN, CLEAN, CLEAN, KILLED, POWER_LOSS, STAYS)
TTLS = {b"lasting": None, b"expiring": 10**6}  # of the counters in the store


@dataclass
class Prelude:
    """The time between the start of a host and that of its server."""

    start_server: Callable[[], object]
    until_s: float
    ending: str


class Counter:
    """An integer in the store. A lost or repeated write shows in the next result."""

    def __init__(self, key):
        self.key = key
        self._sums = set()
        self._seen = 0  # the highest value that a call has returned
        self._possible = 0  # how many increments may have taken effect

    async def add(self, worker):
        before = self._seen
        self._possible += 1
        try:
            total = await worker.calls.incr(self.key, ttl=TTLS[self.key], timeout=CALL_S)
        except QuorateError as error:
            self._possible -= not isinstance(error, OutcomeUnknown | TookEffect)
            raise
        if total in self._sums:
            raise InvariantError("J1", f"two increments of {self.key} have returned {total}")
        self._sums.add(total)
        self._check(total, before + 1)

    async def read(self, worker):
        before = self._seen
        self._check(int(await worker.calls.get(self.key, CALL_S) or 0), before)

    def check_stored(self, store):
        self._check(int(store.read(kv_commands.get(self.key)).value or 0), self._seen)

    def _check(self, value, least):
        if not least <= value <= self._possible:
            raise InvariantError("J1", f"{self.key} is {value}, and should be from {least} to {self._possible}")
        self._seen = max(self._seen, value)


class StandIns(Releases):
    """The rollouts and faults of `Releases`, and full stops. A command has any release, and uses the store."""

    def __init__(self, service):
        super().__init__(service)
        self._is_gentle = False
        self._counters = [Counter(key) for key in TTLS]
        self._preludes = {}  # by site
        self._store_writes = 0  # that commands have had acknowledged
        self._is_store_only = False  # whether new commands leave the machine alone
        self._keeps_shells = False  # whether the hosts without a server always run a command
        self._served = {}  # by code: the last index that a server with it has applied
        self._checked_index = 0
        self._mark_index = 0
        allow_commands(service)
        service.callback(self._vanish)

    @property
    def _commands(self):
        return [site.command for site in self.service.sites.values() if site.command and site.command.is_alive]

    # Steps

    def steps(self):
        ways = [self._all_at_once, self._rolled_back, self._full_stop, self._full_stop, self._full_stop]
        if len(self._replicas) > 1:
            ways += [self._rolling, self._all_but_one, self._skipped_release, self._three_releases]
        return [Step("rolling-restart", self._as_step(way)) for way in ways]

    def _full_stop(self, sites, stop):
        """No server starts until the commands have written to the store, which they must manage by themselves."""
        service = self.service
        rng = self._rng
        release = self._edit(self._current) if rng.happens(0.5) else self._current
        self._start_calls()
        service.run(rng.pick((0.001, 0.05)) * rng.unit())
        self._stop([*service.workers, *self._commands], CLEAN if stop == RELOADED else stop)
        service.run(rng.pick((0, 0.1, 2)) * service.timeout_s)
        for site in sites:
            site.release = release.machine
            site.keywords["release"] = release.label
        self._is_store_only = True
        if rng.happens(self._trouble_share):
            self._troubles.cause(rng)
        wanted = self._store_writes + rng.pick((1, 5, 20))
        service.expect("J1", partial(self._why_not_written, wanted), 60)
        self._is_store_only = False
        service.seen["full stops that commands have ended"] += 1
        if rng.happens(0.4):
            self._serve_beside_shells([site for site in sites if site in self._replicas])
        for site in self._replicas:
            if not site.workers:
                self._begin_prelude(site, site.deploy)
        self._wait()
        return release

    def _serve_beside_shells(self, sites):
        """Only some hosts start their servers. One of those must lead, with the votes of the others' commands."""
        service = self.service
        first = next(site for site in sites if site.host.id not in self._learners)
        self._absent = {site for site in sites if site is not first and self._rng.happens(0.7)}
        self._keeps_shells = True
        self._wait()
        service.expect("J1", lambda: self.why_unsettled() or self._why_no_server_leads())
        service.seen["servers that lead beside stand-ins"] += any(site.holder in self._commands for site in sites)
        self._keeps_shells = False
        self._absent.clear()

    def _why_no_server_leads(self):
        leader = self.service.cluster.leader()
        return (leader is None or isinstance(self.service.sites[leader.id].holder, Command)) and "no server leads"

    def _wait(self):
        """Beside a stand-in, new fields need a leader that lasts for `REPLAYING_GRACE`, so the faults must end."""
        service = self.service
        if any(site.command in self._commands for site in self._absent):
            until_s = service.now_s() + FAULTS_S
            service.expect("J1", lambda: service.now_s() < until_s and self.why_unsettled())
            self._troubles.disarm()
        super()._wait()

    def why_unsettled(self):
        for site in self._replicas:
            if self._keeps_shells and site in self._absent and site.command not in self._commands:
                self._run_command(site)
        return super().why_unsettled()

    def _why_not_written(self, wanted):
        """Also start what is missing. A witness has no commands, so its server starts."""
        for site in self.service.deployed_sites:
            if site not in self._replicas:
                self._why_not_ready(site)
            elif site.command not in self._commands:
                self._run_command(site)
        return self._store_writes < wanted and "the commands cannot write to the store"

    def _boot(self, site, start_server):
        if self._rng.happens(COMMAND_SHARE) and not self.service.is_ending and site in self._replicas:
            if site.command not in self._commands:
                self._run_command(site)
            self._begin_prelude(site, start_server)
        else:
            self._preludes.pop(site, None)
            start_server()

    def _begin_prelude(self, site, start_server):
        seconds = self._rng.pick((0.5, 3, 8, 20)) * self._rng.unit() * self.service.timeout_s
        self._preludes[site] = Prelude(start_server, self.service.now_s() + seconds, self._rng.pick(ENDINGS))

    def _run_command(self, site):
        rng = self._rng
        release = rng.pick((self._releases[site.release],) * 2 + (self._history.in_force,))
        if rng.happens(STRAY_SHARE):
            release = self._edit(release)
        self.service.run(0.001)  # so that the last one has vanished
        self.service.log(f"a command on {site.host.id} has {release}")
        command = Command(site, release.machine, release.label)
        command.start()
        command.loop.spawn(partial(self._use_store, command, is_idle_at_times=not self._is_store_only))
        if not self._is_store_only and rng.happens(0.5):
            self._callers.append(command)

    def _why_not_ready(self, site):
        """Also end a command whose time is up, and then start the server."""
        prelude = self._preludes.get(site)
        if prelude is None:
            return super()._why_not_ready(site)
        command = site.command
        is_due = self.service.now_s() >= prelude.until_s
        if command not in self._commands or (is_due and prelude.ending == STAYS):
            self.service.seen["servers that claim the member"] += site.holder in self._commands
            del self._preludes[site]
            prelude.start_server()
        elif is_due and not command.is_closing:
            {CLEAN: command.close, KILLED: command.kill, POWER_LOSS: site.lose_power}[prelude.ending]()
        return f"{site.host.id} runs a command"

    def excuses(self, worker, error):
        if isinstance(worker, Command) and isinstance(error, ReplayDiffers):
            return len(self._replicas) == 1 and self._onlooker.may_contradict([worker.release])
        if isinstance(worker, Command) and isinstance(error, SchemaDiffers):
            added = {field for release in self._history.switches.values() for field in release.fields}
            return not added.issubset(self._releases[worker.release].fields)
        return super().excuses(worker, error)

    # Callers

    def begin(self, worker):
        if not isinstance(worker, Command):
            super().begin(worker)
            worker.loop.spawn(partial(self._use_store, worker, is_idle_at_times=True))

    async def _use_store(self, worker, *, is_idle_at_times):
        rng = worker.rng
        while worker.is_open and not self.service.is_ending:
            counter = rng.pick(self._counters)
            call = rng.pick((counter.add, counter.add, counter.read))
            try:
                await call(worker)
            except QuorateError:
                self.service.seen["calls of the store that fail"] += 1
            else:
                self._note_answer(worker, call.__name__)
            await worker.loop.sleep(rng.pick((0.02, 0.3, 3 if is_idle_at_times else 0.3)) * rng.unit())

    def _note_answer(self, worker, name):
        if not isinstance(worker, Command):
            return
        self._store_writes += name == "add"
        if worker.process.owner is not None and worker.site.host.node.leading is not None:
            has_code = self._releases[worker.release].code == self._history.in_force.code
            self.service.seen[f"{name}s of a stand-in that leads {'with' if has_code else 'without'} the code"] += 1

    # Checks

    def after_batch(self, site):
        log = site.host.node.log
        if site in self._replicas and not isinstance(site.holder, Command):
            code = site.host.machine.typed.release.own_code
            self._served[code] = max(self._served.get(code, 0), log.applied_index)
        while self._checked_index < log.commit_index:
            self._checked_index += 1
            self._check_entry(log.entry(self._checked_index))
        super().after_batch(site)

    def _check_entry(self, entry):
        step = step_of(entry)
        if step == "mark":
            self._mark_index = entry.index
        elif step == "seal":
            *_, replayed_by, _ = msgpack.unpackb(entry.data[1:])
            if replayed_by and replayed_by not in self._served:
                raise InvariantError("J1", f"entry {entry.index} adopts a replay by code that no server has had")
        elif step == "switch":
            code = decode(entry.data[1:]).code
            if self._served.get(code, -1) < self._mark_index:
                raise InvariantError("J1", f"entry {entry.index} puts code in force that no server has")

    def finish(self):
        self._stop(self._commands, CLEAN)

    def why_not_done(self):
        index = self._history.commit_index
        return super().why_not_done() or [
            f"{site.host.id} lags" for site in self._replicas if site.host.node.log.applied_index < index
        ]

    def check(self):
        for site in self._replicas:
            for counter in self._counters:
                counter.check_stored(site.host.machine.store)
        super().check()

    def _vanish(self):
        for command in self._commands:
            command.vanish()
