"""Edits of bodies and constants, without a new `version`, deployed in every way and under faults (contract T5, M16)."""

from functools import partial

from quorate import MemberFailed, QuorateError, UnknownCommand
from quorate.actors.client.deadline import Deadline
from quorate.actors.errors import ReplayDiffers
from quorate.raft.changes import LEARNER, VOTER, Change
from quorate.raft.driver.requests import LINEARIZABLE
from quorate.raft.errors import StorageFailed
from quorate.runtime.options import AUTO
from quorate.transport_sim.workloads.ledger import Ledger
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.exemptions import Exemption
from quorate.transport_sim.world.host import REAL
from quorate.typed.safety.notebook import OUTCOME, Notebook
from tests.deploys.deploys import CLEAN, CONTRADICTED, KILLED, POWER_LOSS, RELOADED
from tests.deploys.history import History, Report
from tests.deploys.onlooker import Onlooker
from tests.deploys.replica_rules import enforce_rules
from tests.deploys.shop import EDITS, Release
from tests.deploys.signals import Signals
from tests.deploys.troubles import Troubles
from tests.service.worker import STOP_TIMEOUT_MS
from tests.service.workload import Step, Workload
from tests.workers.rentals import call_vault

STOPS = (CLEAN, KILLED, POWER_LOSS, RELOADED)
MIXES = (("pay", "tip", "remind", "audit"), ("pay", "tip", "remind"), ("tip", "remind"), ("pay",), ("tip",))
AT_BIRTH_SHARE = 0.15  # of the runs
CALL_S = 10
VAULT_SHARE = 0.3  # of the calls
TAKEOVER_TIMEOUTS = 60  # for which a leader may keep a code that it had to put in force itself
THINK_US = 200_000  # between two calls, in the whole service


class Releases(Workload):
    """Each step is a rollout, which ends with one release on all hosts. Callers write and read all the time."""

    has_harsh_steps = True

    @classmethod
    def prepare(cls, plan, rng):
        first = Release()
        spare_role = rng.pick(("voter", "voter", "witness", "learner"))
        last = plan.ids[plan.members - 1]
        is_alone = len(plan.workloads) == 1  # the others expect only voters with a state
        learners = [last] if is_alone and plan.members > 1 and (spare_role == "learner" or plan.members == 4) else []
        plan.witnesses = [last] if is_alone and plan.members in (3, 5) and spare_role == "witness" else []
        plan.drawn[cls] = first, learners, rng.pick(MIXES)
        plan.machine = first.machine
        plan.max_workers = max(plan.max_workers, rng.pick((1, 1, 2)))
        plan.pauses = (0, 0.02, 0.3, 1)
        plan.storage = REAL if rng.happens(0.1) else plan.storage
        plan.compare_ms = rng.pick((2000, 60_000))
        plan.config |= {
            "snapshot_entries": rng.pick((10, 10_000, 10_000)),
            "snapshot_tail_entries": rng.pick((0, 1000)),
            "snapshot_chunk_bytes": rng.pick((1000, 1 << 18)),
        }
        if "busy" in plan.kinds:
            plan.busy = rng.pick((0, 0, 0.3))
            plan.slow_restores = rng.pick((0, 0, 0.5))

    def __init__(self, service):
        super().__init__(service)
        first, self._learners, self._methods = service.plan.drawn[type(self)]
        self._current = first  # what the last rollout has left on all hosts
        self._releases = {first.machine: first}
        self._replicas = [site for site in service.deployed_sites if site.host.id not in service.plan.witnesses]
        self._calls = {}
        self._callers = []
        self._pending = []  # the worker of each call in flight
        self._history = History(first)
        self._onlooker = Onlooker(service, self._history, self._replicas, self._releases, self._calls)
        self._troubles = Troubles(service, self._onlooker.note_jump)
        self._signals = Signals(service, self._history, self._replicas)
        self._trouble_share = 0.0
        self._is_gentle = len(service.plan.workloads) == 1  # until the first fault or outage, no call may fail
        self._restarts_s = {}  # by site without a worker: when its supervisor starts one
        self._absent = set()  # sites that are down on purpose
        self._is_refused = False  # whether a sole replica has stopped with `ReplayDiffers`
        self._contradicted_s = None
        self._has_corrupted = False
        self._on_answer = None
        self._ledger = Ledger("shop")
        self._load_rng = service.rng.fork("load")
        service.ledgers.append(self._ledger)
        enforce_rules(service)

    @property
    def _rng(self):
        return self.service.step_rng

    def start(self):
        service = self.service
        self._keep_calling()
        if len(service.plan.workloads) == 1 and self._rng.happens(AT_BIRTH_SHARE):
            self._deploy_at_birth()
        self._wait()
        service.expect("T5", lambda: len(self._history.switches) == 1 and "no code is in force")
        for id in self._learners:
            service.expect("M2", partial(self._demote, id))
        service.seen[f"{len(self._replicas)} replicas"] += 1
        service.seen.update(["a witness"] * len(service.plan.witnesses) + ["a learner"] * len(self._learners))

    def _deploy_at_birth(self):
        """Replace every member as soon as the first call has returned."""
        service = self.service
        service.log("rollout: at birth")
        service.seen["a rollout at birth"] += 1
        self._on_answer = self._kill_all
        service.expect("T5", lambda: not self._history.results and "no call has returned")
        self._complete(self._all_at_once(service.deployed_sites, KILLED))

    def _kill_all(self):
        self._on_answer = None
        self._is_gentle = False
        for site in self.service.deployed_sites:
            for worker in site.workers:
                self.service.scheduler.next(worker.kill)

    def _demote(self, id):
        cluster = self.service.cluster
        if id in cluster.host(id).node.configuration.learners:
            return None
        if leader := cluster.leader():
            leader.change([Change(id, LEARNER)], lambda *_: None)
        return f"{id} is no learner"

    def after_batch(self, site):
        steps = self._onlooker.steps
        self._onlooker.after_batch(site)
        if self._onlooker.steps > steps and not self.service.is_ending:
            self.service.scheduler.next(self._start_calls)  # a fence is too brief to meet a call by chance
        self._signals.after_batch(site)
        self._troubles.after_batch(site)

    # Callers

    def begin(self, worker):
        self._callers.append(worker)

    def _keep_calling(self):
        if not self.service.is_ending:
            self._start_calls()
            self.service.scheduler.after(self._load_rng.long_tailed(0, THINK_US), self._keep_calling)

    def _start_calls(self):
        rng = self._load_rng
        workers = [each for each in self._callers if each.is_open and self._pending.count(each) < 2]
        for worker in rng.shuffle(workers)[: rng.pick((1, 1, 2))]:
            if rng.happens(VAULT_SHARE):
                call = partial(call_vault, worker, self._ledger)
            elif rng.happens(0.35):
                call = partial(self._read, worker, rng.pick(self._releases[worker.release].queries))
            else:
                call = partial(self._write, worker, rng.pick(self._methods))
            if rng.acts("command"):
                self._pending.append(worker)
                worker.loop.spawn(partial(self._attempt, worker, call))

    async def _attempt(self, worker, call):
        try:
            await call()
        except UnknownCommand:
            self.service.seen["queries that reach a member without them"] += 1
        except QuorateError as error:
            if worker.is_open and not Exemption.CALL_IN_OUTAGE.covers(self._troubles.count or not self._is_gentle):
                raise InvariantError("T5", f"without any fault, a call of {worker} raises {error!r}") from error
        self._pending.remove(worker)

    async def _write(self, worker, method):
        number = len(self._calls) + 1
        declared = worker.release._typed.calls[method]
        command = self._ledger.new_command(declared.encode((number,), {}))
        self._calls[command] = method, number
        position, answer = await worker.process.core.propose(command, Deadline(CALL_S))
        self._ledger._acknowledge(command, position)
        self._onlooker.acknowledge(number)
        try:
            self._history.results[number] = declared.answer(answer)
        except QuorateError as error:
            raise InvariantError("T5", f"{method}, which every release has, raises {error!r}") from error
        self.service.seen["writes"] += 1
        if self._on_answer is not None:
            self._on_answer()

    async def _read(self, worker, name):
        history = self._history
        declared = worker.release._typed.calls[name]
        reported_length = max((each.length for each in history.reports), default=0)
        before = frozenset(history.results), reported_length, history.commit_index
        _, answer = await worker.process.core.read(declared.encode((), {}), Deadline(CALL_S), LINEARIZABLE)
        view, *shown = declared.answer(answer)
        history.reports.append(Report(*shown, *before))
        self.service.seen["queries"] += 1
        return view

    def _try_newest_query(self, site):
        """A new or changed query must work as soon as its member is ready."""
        worker = site.holder
        release = self._releases[worker.release]
        views = []

        async def read():
            await self._write(worker, "tip")  # with other code, the state is now provisional
            try:
                views.append(await self._read(worker, release.queries[-1]))
            except UnknownCommand as error:
                raise InvariantError("T5", f"{worker} is ready, and yet: {error}") from error

        worker.loop.spawn(read)
        self.service.expect("T5", lambda: not views and f"a query of {worker} has not returned")
        if views[0] != release.view:
            raise InvariantError("T5", f"{worker} has {release}, but gets the query of release {views[0]}")

    # Rollouts

    def steps(self):
        ways = [self._all_at_once, self._rolled_back]
        if len(self._replicas) > 1:
            ways += [self._rolling, self._all_but_one, self._canary, self._skipped_release, self._three_releases]
        if len(self._replicas) > 2 and not (self._learners or self.service.plan.witnesses):
            ways.append(self._on_new_disks)
        steps = [Step("rolling-restart", self._as_step(way)) for way in ways]
        may_heal = len(self._replicas) - len(self._learners) > 2 and self.service.plan.compare_ms < 10_000
        has_majority = len(self._replicas) - len(self._learners) > 2
        steps += [Step("bit-rot", self._misrecord)] * has_majority
        return steps + [Step("bit-rot", self._corrupt)] * (may_heal and not self._has_corrupted)

    def _as_step(self, way):
        def roll_out():
            service = self.service
            service.settle()
            stop = self._rng.pick((CLEAN, KILLED, *STOPS))
            self._trouble_share = self._rng.pick((0, 0.4, 0.8))
            name = f"{way.__name__.strip('_').replace('_', ' ')}, {stop}"
            service.log(f"rollout: {name}")
            service.seen[name] += 1
            self._complete(way(self._rng.shuffle(service.deployed_sites), stop))

        return roll_out

    def _rolling(self, sites, stop):
        return self._roll(sites, self._edit(self._current), stop)

    def _on_new_disks(self, sites, stop):
        """Each host comes back empty, and joins again."""
        release = self._edit(self._current)
        self._is_gentle = False
        for site in sites:
            self.service.expect("M20", self._why_not_seated)
            self._stop(site.workers, CLEAN if stop == RELOADED else stop)
            self._troubles.demoted.discard(site.host.id)
            site.lose_disk()
            site.join = AUTO
            self._onlooker.note_lost_disk(site)
            self._replace({site: release}, stop)
        self.service.expect("M20", self._why_not_seated)
        return release

    def _why_not_seated(self):
        if reasons := self.why_unsettled():
            return reasons
        self._promote_demoted()
        disks = {site.host.id: site.host.disk.incarnation for site in self._replicas}
        logs = [site.host.node.log for site in self._replicas]
        committed = [log.configurations.at(log.commit_index) for log in logs]
        return [each for each in committed if each.outgoing or each.learners or each.incarnations != disks]

    def _promote_demoted(self):
        """A member that joins becomes a voter by itself, but one that an operator has demoted does not."""
        leader = self.service.cluster.leader()
        if leader is not None:
            for id in sorted(self._troubles.demoted.intersection(leader.node.configuration.learners)):
                leader.change([Change(id, VOTER)], lambda *_: None)

    def _all_at_once(self, sites, stop):
        release = self._edit(self._current)
        self._replace(dict.fromkeys(sites, release), stop)
        return release

    def _all_but_one(self, sites, stop):
        """All hosts restart together, and one comes back with the previous release."""
        release = self._edit(self._current)
        self._replace(dict.fromkeys(sites, release) | {sites[0]: self._current}, stop)
        return self._roll(sites[:1], release, stop)

    def _canary(self, sites, stop):
        release = self._roll(sites[:1], self._edit(self._current), stop)
        self.service.run(2 * self.service.timeout_s)
        is_minority = len(self._replicas) - len(self._learners) > 1
        if is_minority and self._is_calm and self._history.in_force.code != self._current.code:
            raise InvariantError("T5", f"a canary has put {release} in force")
        if self._rng.happens(0.5):
            return self._roll(sites[1:], release, stop)
        return self._roll(sites[:1], self._current, stop)

    def _rolled_back(self, sites, stop):
        reached = sites[: self._rng.between(1, len(sites))]
        # Once every replica has had a field, its data stands in the way of a rollback.
        may_add_field = not set(self._replicas) <= set(reached)
        self._roll(reached, self._edit(self._current, may_add_field), stop)
        if self._rng.happens(0.5):
            return self._roll(self._rng.shuffle(reached), self._current, stop)
        self._replace(dict.fromkeys(reached, self._current), stop)
        return self._current

    def _skipped_release(self, sites, stop):
        """One host never gets a release. If the others have a quorum, it may be down meanwhile."""
        late, *others = sites
        if len(self._replicas) - len(self._learners) > 2 and self._rng.happens(0.6):
            self._is_gentle = False
            self._absent.add(late)
            self._stop(late.workers, CLEAN if stop == RELOADED else stop)
        skipped = self._roll(others, self._edit(self._current), stop)
        return self._roll(sites, self._edit(skipped), stop)

    def _three_releases(self, sites, stop):
        second = self._edit(self._current)
        third = self._edit(second)
        mixed = dict(zip(sites, (second, third, self._current, second, third), strict=False))
        if self._rng.happens(0.5):
            self._replace(mixed | {sites[-1]: self._edit(self._current, may_add_field=False)}, stop)
        else:
            for site, release in mixed.items():
                self._replace({site: release}, stop)
        return self._roll([site for site in sites if site.release is not third.machine], third, stop)

    def _edit(self, release, may_add_field=True):
        rng = self._rng
        edits = [each for each in rng.shuffle(EDITS) if may_add_field or each != "field"]
        for edit in edits[: rng.pick((1, 1, 2, 4))]:
            release = release.edited(edit, len(self._releases) + 1)
            self.service.seen[f"edit: {edit}"] += 1
        self._releases[release.machine] = release
        self.service.log(repr(release))
        return release

    def _roll(self, sites, release, stop):
        for site in sites:
            self._replace({site: release}, stop)
        return release

    def _replace(self, releases, stop):
        """Give these sites their releases at the same time, and wait until all members are ready."""
        service = self.service
        rng = self._rng
        if len(releases) > 1 or stop in (KILLED, POWER_LOSS):
            self._is_gentle = False
        for _ in range(2):
            if rng.happens(self._trouble_share):
                self._troubles.cause(rng)
        self._start_calls()
        service.run(rng.pick((0.001, 0.005, 0.05)) * rng.unit())
        self._restart(releases, stop)
        self._wait()
        for site in releases:
            if self._is_calm and site in self._replicas:
                self._try_newest_query(site)
        service.pause()

    def _restart(self, releases, stop):
        service = self.service
        old = [worker for site in releases for worker in site.workers]
        if stop != RELOADED:
            self._stop(old, stop)
            service.run(self._rng.pick((0, 0, 0.1, 2)) * service.timeout_s)
        for site, release in releases.items():
            service.log(f"{site.host.id} gets {release}")
            self._absent.discard(site)
            site.release = release.machine
            site.keywords["release"] = release.label
            self._boot(site, site.deploy)
        if stop == RELOADED:
            service.run(self._rng.pick((0.1, 1, 2)) * service.timeout_s)
            self._stop(old, CLEAN)

    def _boot(self, site, start_server):
        """Do what a host does at each start."""
        start_server()

    def _stop(self, workers, how):
        for worker in workers:
            if worker.is_alive:
                {CLEAN: worker.close, KILLED: worker.kill, POWER_LOSS: worker.site.lose_power}[how]()
        self.service.run(0)
        # No step of a calm stop runs into its timeout, unless it waits for a slow restore.
        share = 0.9 if self.service.plan.slow_restores else 0.4
        if self.service.plan.long_work:
            share = 1.1  # its last capture may outlast the timeout, which must then end the stop
        seconds = share * STOP_TIMEOUT_MS / 1000 if self._is_calm else 30
        self.service.expect("H2", lambda: [f"{each} has not stopped" for each in workers if each.is_alive], seconds)

    def _complete(self, release):
        """Let the faults pass. Then deploy the release cleanly wherever a remedy has put the previous one back."""
        service = self.service
        self._trouble_share = 0.0
        self._troubles.disarm()
        service.expect("T5", lambda: service.now_s() <= self._troubles.until_s)
        self._wait()
        while outdated := [site for site in service.deployed_sites if site.release is not release.machine]:
            self._roll(outdated, release, CLEAN)
        if self._history.in_force.code != release.code:
            raise InvariantError(
                "T5", f"all members are ready with {release}, but {self._history.in_force} is in force"
            )
        self._current = release
        service.release = release.machine

    def _corrupt(self, host=None):
        """Change one replica's state behind its back. It must return to that of the majority, without stopping."""
        self.service.settle()
        self._has_corrupted = True
        host = host or self._rng.pick(self._replicas).host
        self.service.log(f"the state of {host.id} is corrupted")
        host.machine.inner.junk = 1
        host.machine.captures.note_corruption()
        self.service.expect("M16", lambda: host.machine.inner.junk and f"{host.id} has not healed")
        self.service.seen["replicas that heal"] += 1

    def _misrecord(self):
        """Restart one holder with a record that its replay contradicts, as if a file that it reads had changed."""
        service = self.service
        service.settle()
        site = self._rng.pick(self._replicas)
        log = site.host.node.log
        commands = self._history.commands.values()
        index = max(
            (index for _, index in commands if site.host.snapshot_index < index <= log.applied_index), default=0
        )
        if not index or index <= log.base_index:
            return
        record = OUTCOME.pack(index, log.term_at(index), 1 << 32)
        service.log(f"the record of entry {index} on {site.host.id} is wrong")
        self._is_gentle = False
        self._stop(site.workers, KILLED)
        Notebook(site.host.notes).add_outcomes(record, index)
        self._wait()
        service.seen["holders whose replay differs"] += 1

    # Recovery

    @property
    def _is_calm(self):
        """Whether no fault is planned, and none has had time to disturb the members."""
        return self._is_gentle and not (self._trouble_share or self._troubles.count)

    def excuses(self, worker, error):
        if isinstance(error, MemberFailed):  # it has heard of its owner's failure, which is judged by itself
            return True
        if isinstance(error, ReplayDiffers) and len(self._replicas) == 1 and self._onlooker.may_contradict():
            self._is_refused = True
            return True
        return isinstance(error, StorageFailed)  # the host checks that its disk has failed

    def _wait(self):
        service = self.service
        takeovers = self._onlooker.takeovers
        service.expect("T5", lambda: self._onlooker.takeovers == takeovers and self.why_unsettled())
        service.expect("T5", self.why_unsettled, 30 + TAKEOVER_TIMEOUTS * service.timeout_s)

    def why_unsettled(self):
        sites = [site for site in self.service.deployed_sites if site not in self._absent]
        reasons = [reason for site in sites if (reason := self._why_not_ready(site))]
        if not any(CONTRADICTED in reason for reason in reasons):
            self._contradicted_s = None
        elif self._contradicted_s is None:
            self._contradicted_s = self.service.now_s()
        elif self._absent:
            self._absent.clear()  # it may hold the state that the others lack
        elif self._onlooker.may_contradict():
            self._is_refused = True
        if self._is_refused:
            self._follow_remedy()
            return "the previous release is starting"
        return reasons

    def _why_not_ready(self, site):
        """Also restart a site whose workers have died, as its supervisor would."""
        service = self.service
        for worker in site.workers:
            worker.check_liveness()
        if not any(worker.release is site.release for worker in site.workers):
            delay_s = self._rng.pick((0, 0.5, 5)) * service.timeout_s
            if service.now_s() >= self._restarts_s.setdefault(site, service.now_s() + delay_s):
                del self._restarts_s[site]
                self._boot(site, site.start)
            return f"{site.host.id} is down"
        if site.runtime is None or site.holder.is_frozen:
            return f"{site.host.id} has no member"
        for worker in site.workers:
            if reason := site.runtime.state.why_not_ready() or worker.lifecycle.why_not_ready():
                return f"{worker}: {reason}"
        return None

    def _follow_remedy(self):
        """Start the previous release, as the error says: on one replica, or everywhere."""
        service = self.service
        service.log("the replay is refused")
        service.seen[f"refused replays of {'several replicas' if len(self._replicas) > 1 else 'one replica'}"] += 1
        sites = self._rng.pick(([self._rng.pick(self._replicas)], self._replicas))
        if self._history.in_force.fields != self._current.fields:
            sites = sites[:1]  # otherwise all replicas would have had its fields, which rules out a rollback
        self._restart(dict.fromkeys(sites, self._history.in_force), self._rng.pick((CLEAN, KILLED)))
        self._is_refused = False
        self._contradicted_s = None

    # The end

    def why_not_done(self):
        if waiting := [each for each in self._pending if each.is_alive]:
            return f"calls of {waiting} have not returned"
        machines = [site.host.machine for site in self._replicas]
        committed = self.service.releases.model.commands
        is_behind = any(each.inner.due_ms() is not None or each.commands != committed for each in machines)
        if reasons := self.why_unsettled() or (is_behind and "a command or an alarm is pending"):
            return reasons
        return [f"{site.host.id} is provisional" for site in self._replicas if site.host.machine.is_provisional]

    def check(self):
        self._signals.check()
        states = []
        for site in self._replicas:
            shop = site.host.machine.inner
            if shop.junk or shop.paid != sum(value for method, _, value, _ in shop.trail if method == "pay"):
                raise InvariantError("M16", f"the state of {site.host.id} is corrupt")
            states.append((shop.trail, {name: getattr(shop, name) for name in self._current.fields}))
        if any(state != states[0] for state in states):
            raise InvariantError("T5", "the replicas differ after the same entries")
        self.service.seen["effects that a window has changed"] += self._history.check(*states[0])
