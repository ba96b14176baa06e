"""The workload `bucket`: all replicas stop or are killed at any moment, and old and new ones start in any mix."""

from functools import partial

from quorate.runtime.bucket.head import Copy
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.typed import START_MS
from tests.service.object_store import TIMEOUT_S, Fate, Outage
from tests.service.workload import Step
from tests.workers.releases import First, Retyped, Second, Third

from .bucket_platform import (
    BEGUN,
    CHECK,
    CLAIM,
    DOWNLOAD,
    HEIR,
    LOOK,
    MARK,
    NAMING,
    RESUME_APPENDED,
    RESUME_COMMITTED,
    RESUMPTION,
    STOP_APPENDED,
    STOP_COMMITTED,
    TAKEOVER,
    UPLOAD,
    BucketPlatform,
    steps_of,
)
from .commands import INIT
from .operators import Operator
from .strikes import Strikes
from .succession import URL

MOMENTS = {
    "an upload": steps_of(UPLOAD, LOOK, NAMING),
    "a stop": (STOP_APPENDED, STOP_COMMITTED, *steps_of(UPLOAD, LOOK, MARK, MARK)),
    "a start": (BEGUN, RESUME_APPENDED, RESUME_COMMITTED, *steps_of(CHECK, LOOK, HEIR, DOWNLOAD, TAKEOVER, RESUMPTION)),
    "a restart": (RESUME_APPENDED, RESUME_COMMITTED, *steps_of(LOOK, RESUMPTION)),
    "a restore": (BEGUN, *steps_of(LOOK, UPLOAD, CLAIM)),
}

MINUTE_S = 60
ABSENT_TIMEOUTS = 15  # for which an operator may let replicas wait, so that they could act by themselves
HARMLESS_TIMEOUTS = 5  # for which the bucket may delay a stop that must succeed


class Bucket(BucketPlatform):
    """Draws a platform's steps. Each ends once the replicas serve again.

    While `is_calm`, nothing but graceful stops has happened, so nothing may be lost, and the operator does nothing.
    """

    @classmethod
    def prepare(cls, plan, rng):
        super().prepare(plan, rng)
        plan.drawn[cls] = lasts_minutes = rng.happens(0.1)
        if lasts_minutes:
            cls.set_timeout(plan, 5000)  # with which they cost little
        plan.machine = rng.pick((None, None, None, None, First))
        plan.max_workers = rng.pick((1, 1, 1, 1, 2))
        plan.storage = rng.pick(("model",) * 11 + ("real",))
        plan.config |= {"snapshot_entries": rng.pick((8, 20, 10_000)), "snapshot_tail_entries": 2}
        plan.pauses = (0, 0.02, 0.3)

    def __init__(self, service):
        super().__init__(service)
        self._chance = chance = service.rng.fork("bucket")
        self._strikes = Strikes(self, service.rng.fork("faults"))
        self._operator = Operator(self, service.rng.fork("operator"))
        self._gone = []  # the replicas that have stopped, whose disks may return
        self._fates = {}  # by purpose, that of the next such request
        self._late_share = chance.pick((0, 0.1))  # of the moments, at which a late write arrives
        self._absent_s = chance.pick((0,) * 7 + (ABSENT_TIMEOUTS,)) * service.timeout_s
        self._unneeded_s = 0.0  # when the operator last had no reason to act
        self._undisturbed_s = 0.0  # since when nothing has kept the cluster from taking a backup
        self.settings["bucket_accept_loss"] = chance.happens(0.25)
        self.store.latency_us = chance.pick((2_000, 20_000, 20_000, 200_000))
        self.store.choose = lambda request: self._fates.pop(self.purpose_of(request), None)
        if chance.happens(0.15):
            self.use_peers()
        # What makes a run long is left mostly to the workload `replicas`.
        self._dns_faults = (self.dns.missing, self.dns.lag_s) if chance.happens(0.3) else (0, 0)
        self.dns.missing = self.dns.lag_s = 0
        self.commands.settle_timeouts = 0.5
        self._operator.losses = (0,) * 9 + (0.1,)

    @property
    def rng(self):
        return self.service.step_rng

    def start(self):
        is_added = self.rng.happens(0.04) and bool(self._rollouts)
        fault_share = self.rng.pick((0, 0, 0, 0.03, 0.1))
        settings = self.settings
        if is_added:
            self.settings = {"stop_timeout_ms": settings["stop_timeout_ms"]}
        self._tick()
        self._create_empty(self.seats)
        if self.rng.happens(0.05):
            self.store.fault_share = fault_share
        elif not (is_added and self.peers):
            self.command(INIT)
        self._settle()
        self.store.fault_share = fault_share
        if is_added:
            self.settings = settings
            self.rng.pick(self._rollouts)()
            self.wait(lambda: not self.accounts.head and "the cluster has not claimed the prefix")
            self.service.seen["clusters that add a bucket"] += 1
        if self.rng.happens(0.3):
            self._add_history()
        self.dns.missing, self.dns.lag_s = self._dns_faults

    def _add_history(self):
        """Leave more backups than are kept, of this line and of an earlier one."""
        objects = self.store.objects(URL)
        for root in (self.accounts.head["root"], 1):
            for number in range(13):
                objects[Copy(root, START_MS - 100_000 + number, 1, 0).name] = b""

    # The step loop

    def steps(self):
        if not self._has_bucket:
            return []
        if self.service.plan.drawn[Bucket]:
            return [Step("membership", take) for take in (self._suffer_outage, self._disturb_upload, self._stay)]
        takes = (self._recreate,) * 12 + (self._restart_all,) * 3
        if self.seats > 1:
            takes += (self._stop_majority,)
        if self.peers and self.seats > 1:
            takes += (self._drop_bucket,) * 4
        if not self.peers:
            takes += (self._run_beside_hidden,)
        if self.service.plan.machine is First:
            takes += (self._deploy_refused_release,) * 2
        return [Step("membership", take) for take in takes]

    def before_step(self):
        self._use_session()

    def check(self):
        self.programs.check_eras()
        hosts = [site.host for site in self.service.deployed_sites]
        self.service.expect("S5", lambda: [lost for host in hosts if (lost := self.accounts.why_incomplete(host))])

    def finish(self):
        self._use_session()
        self.programs.await_write()

    def epilogue(self):
        """Stop all once more, which the cluster that the steps have left must be able to do."""
        if self._has_bucket:
            self.store.fault_share = 0
            self.may_need_operator = True
            self._stop_all()
            self._wait_for_mark()

    @property
    def _has_bucket(self):
        return self.settings.get("bucket") == URL

    def reconcile(self):
        service = self.service
        self._strikes.look()
        if self.store.delayed_s > HARMLESS_TIMEOUTS * service.timeout_s:
            self.is_calm = False
        alive = list(self.alive)
        super().reconcile()
        self._gone += [id for id in alive if id not in self.alive]
        self._check_is_saved()
        if (self.is_calm or self.accounts.is_complete) and self.accounts.clusters:
            self._unneeded_s = service.now_s()
        elif service.now_s() >= self._unneeded_s + self._absent_s:
            self._operator.backup = self.accounts.backup
            is_quiet = self._strikes.are_over and not self._stopping and not self.store.fault_share
            self._operator.look(is_quiet=is_quiet)

    def why_unsettled(self):
        return super().why_unsettled() or (not self._strikes.are_over and "faults go on")

    def _await(self, why_not):
        """Like `wait`, but the bucket's random faults pause if that takes long."""
        service = self.service
        share = self.store.fault_share
        until_s = service.now_s() + 8 * service.timeout_s
        self.wait(lambda: service.now_s() < until_s and why_not())
        self.store.fault_share = 0
        self.wait(why_not)
        self.store.fault_share = share

    def _settle(self):
        self._await(self.why_unsettled)
        self.store.delayed_s = 0
        self._fates.clear()
        self.is_calm = True
        self.may_need_operator = False

    def _check_is_saved(self):
        now_s = self.service.now_s()
        if self.may_need_operator or self.store.delayed_s or not (self.is_calm and self.accounts.head):
            self._undisturbed_s = now_s
        since_s = self.accounts.unsaved_since_s
        if since_s is not None and self._has_bucket and now_s > max(since_s, self._undisturbed_s) + MINUTE_S:
            raise InvariantError("M26", f"the bucket still lacks a write that was committed at {since_s:.1f} s")

    # What happens all the time

    def _tick(self):
        self.programs.probe()
        self.service.scheduler.after(int(4e6 * self.service.timeout_s * self._chance.unit()), self._tick)

    def reach(self, moment, site):
        """Any moment may meet a request, or a write that has long timed out."""
        super().reach(moment, site)
        scheduler = self.service.scheduler
        if not moment.startswith((CHECK, LOOK)) and self._chance.happens(0.25):
            scheduler.next(self.programs.probe)
        for request in self.store.late:
            is_given_up = not request.worker.is_alive or self.service.now_s() > request.sent_s + TIMEOUT_S
            share = 0.7 if moment == RESUME_COMMITTED else self._late_share
            if is_given_up and not moment.startswith(CHECK) and self._chance.happens(share):
                scheduler.next(partial(self.store.land_late, request))

    # Steps

    def _recreate(self):
        """Stop or kill all replicas, and start others."""
        rng = self.rng
        self.may_need_operator = True
        if rng.happens(0.15):
            self._kill_all()
        else:
            self._stop_all()
            if rng.happens(0.65) and self._run_to_any("a stop", lambda: not self.alive):
                self._disturb("a stop", *[self._overlap, self._overlap, self._overlap_unseen] * (not self.peers))
        self._start_again()
        if rng.happens(0.2) and not self.peers:
            self._bring_back_late()

    def _start_again(self):
        rng = self.rng
        if rng.strikes("bucket", 0.4):
            self._fates[TAKEOVER] = Fate.SLOW  # so that the others join an heir that does not hold the bucket yet
        for _ in range(rng.pick((0, 0, 1, 1, 1, 2))):
            what = self._scale_up()
            if not self._run_to_any(what, lambda: not self.why_unsettled()):
                break
            self._disturb(what, self._stop_all, self._stop_all)
        self._scale_up()
        self._settle()

    def _restart_all(self):
        """Stop or kill all replicas, and start them with their disks, which needs no command, but the bucket."""
        service = self.service
        rng = self.rng
        ids = list(service.deployed)
        self.may_need_operator = True
        self._stop_all()
        if rng.happens(0.3) and rng.strikes("bucket"):
            self._fates[MARK] = Fate.LATE
            self.run_to(f"{MARK} sent", lambda: not self.alive)
            self._kill_all()
        elif rng.happens(0.6) and self._run_to_any("a stop", lambda: not self.alive):
            self._kill_all()
        self.wait_stopped()
        if rng.happens(0.3):
            self._cut_bucket()
        for id in rng.shuffle(ids):
            self._bring_back(id)
        self._settle()
        service.seen["restarts of all replicas"] += 1

    def _stop_majority(self):
        """Replace all replicas but one, which cannot keep the cluster running, and whose programs live on."""
        service = self.service
        last, *others = self.rng.shuffle(service.deployed)
        self.may_need_operator = True
        if not self.peers:  # or it would get the only seat
            service.network.partition([last], others)
            self._linger(3)
        self._stop_all(others)
        self.wait_stopped()
        service.heal()
        self._start_again()

    def _disturb_upload(self):
        self.programs.probe()
        if self._run_to_any("an upload"):
            self.may_need_operator = True
            self._disturb("an upload", self._stop_all, self._stop_all)
            self._start_again()

    def _run_beside_hidden(self):
        """Start new replicas that do not find the running ones. A command or the setting may displace those."""
        service = self.service
        rng = self.rng
        old = list(service.deployed)
        self.may_need_operator = True
        self.hide(old)
        is_displaced = rng.happens(0.6)
        self.is_calm = not (is_displaced or self.settings["bucket_accept_loss"])
        self._create_empty(self.seats)
        if is_displaced:
            self._await(lambda: self.unready(service.deployed))
            service.seen["clusters that are displaced while they run"] += 1
        self._linger(0, 1, 3)
        if is_displaced and rng.happens(0.5):
            self._kill_all(old)
            self.wait_stopped()
            for id in old:
                self._bring_back(id, is_hidden=True)
            self._linger(3, 5)
        if rng.happens(0.5):
            self.reveal()
            self._settle()
        self._stop_all(old)
        self._settle()

    def _bring_back_late(self):
        """Start old disks beside the cluster that has replaced theirs."""
        rng = self.rng
        ids = rng.shuffle(self._disks()[-self.seats :])[: rng.pick((1, self.seats, self.seats))]
        self.may_need_operator = True
        if rng.happens(0.3):
            self._cut_bucket()
        is_hidden = rng.happens(0.7)
        for id in ids:
            self._bring_back(id, is_hidden=is_hidden)
        if is_hidden:
            self._linger(3, 5)
            self.reveal()
        self._settle()
        self.service.seen["old disks that return later"] += len(ids)

    def _suffer_outage(self):
        """The cluster serves without its bucket, also through a rollout, or after the loss of its leader."""
        service = self.service
        rng = self.rng
        outage = self.store.outage = rng.pick([*Outage])
        service.log(f"the bucket is {outage}")
        self.may_need_operator = True
        changes = [partial(self._linger, 3, MINUTE_S / service.timeout_s)]
        if outage is not Outage.DENYING:  # which a member that starts is meant to report
            changes += self._rollouts + [self._crash_leader] * (self.seats > 1)
        rng.pick(changes)()
        self.programs.await_write()
        self.store.outage = None
        service.seen["outages that a cluster serves through"] += 1
        self._settle()

    def _stay(self):
        """Leave the cluster alone, busy and then idle."""
        service = self.service
        store = self.store
        store.fault_share = 0
        for request in list(store.late):
            store.land_late(request)
        self._settle()
        self.programs.probe()
        if self._rollouts and self.rng.happens(0.3):
            self.rng.pick(self._rollouts)()
        self.programs.are_idle = True
        self._linger(1)
        self.wait(lambda: self.accounts.unsaved_since_s is not None and "the bucket lacks a write")
        self._linger(TIMEOUT_S / service.timeout_s)
        before = store.requests
        self._linger(MINUTE_S / service.timeout_s)
        if store.requests != before:
            raise InvariantError("M26", f"an idle cluster has made {store.requests - before} requests in a minute")
        self.programs.are_idle = False
        service.seen["idle minutes"] += 1

    def _drop_bucket(self):
        self.settings = self.settings | {"bucket": "off", "bucket_accept_loss": None}
        self._restart_each()
        self._settle()
        self.service.seen["clusters that drop their bucket"] += 1

    def _deploy_refused_release(self):
        """Start a release that cannot take the state over, and roll it back."""
        service = self.service
        self.may_need_operator = True
        self._stop_all()
        self._wait_for_mark()
        if self.accounts.is_complete:
            service.release = Retyped
            self._create_empty(self.seats)
            self._linger(3, 6)
            self.rng.pick((self._stop_all, partial(self._kill_all, is_harmless=True)))()
            self.wait_stopped()
            if not self.accounts.is_complete:
                raise InvariantError("M27", "a release that is refused has withdrawn the mark")
            service.seen["refused releases"] += 1
        self._start_again()

    # Moments, and what may happen at one

    def _run_to_any(self, what, is_too_late=lambda: False):
        rng = self.rng
        moment = rng.pick(MOMENTS[what])
        purpose = moment.rpartition(" ")[0]
        fate = rng.pick((None, None, None, Fate.LATE, Fate.LATE, Fate.UNANSWERED))
        if fate and purpose in (UPLOAD, CLAIM, NAMING, MARK, HEIR, TAKEOVER, RESUMPTION) and rng.strikes("bucket"):
            self._fates[purpose] = fate
        if not self.run_to(moment, is_too_late):
            return False
        self.service.log(f"{self.mover.host.id} is at: {moment}")
        self._moment = f"{what}, at: {moment}"
        return True

    def _disturb(self, what, *others):
        mover = self.mover
        blows = [partial(self._strikes.strike, mover, kind) for kind in ("crash", "pause", "partition")]
        blow = self.rng.pick((self._kill_all, self._kill_all, self._kill_all, self._cut_bucket, *blows, *others))
        if blow == self._kill_all:
            self.service.seen[f"kills of all in {self._moment}"] += 1
        elif blow == self._stop_all:
            self.service.seen[f"stops of all in {what}"] += 1
        blow()

    def _kill_all(self, ids=None, *, is_harmless=False):
        self.is_calm &= is_harmless
        loses_power = self.rng.happens(0.3)
        for id in list(self.alive if ids is None else ids):
            self.kill(id, loses_power=loses_power)
        self.service.run(0)  # for the processes to vanish

    def _stop_all(self, ids=None):
        """Ask replicas to stop: at once, or one by one, so that the last may have been the only voter."""
        service = self.service
        rng = self.rng
        ids = rng.shuffle([id for id in ids or service.deployed if id in self.alive and not self.is_stopping(id)])
        if rng.happens(0.2):
            must_drain = self.is_calm and {*ids} == {*self.alive} and not super().why_unsettled()
            for id in ids:
                self.terminate(id, rng.pick((0.1, 2)), must_drain)
            return
        leader = service.cluster.leader()
        if leader and leader.id in ids and len(ids) > 1 and rng.happens(0.5):  # the others are told while it hands over
            ids.remove(leader.id)
            self.delete(leader.id)
            service.run(rng.pick((0.002, 0.01, 0.05)) * rng.unit())
            pauses = (0,)
        else:
            pauses = rng.pick(((0,), (0,), (0, 0.003, 0.03), (0.03, 0.3), (0, 1.5)))
        for id in ids[:-1]:
            self.delete(id)
            service.run(rng.pick(pauses) * service.timeout_s)
        service.seen["stops through a single voter"] += len(ids) > len(self.committed.voters) == 1
        for id in ids[-1:]:
            self.delete(id)

    def _cut_bucket(self):
        outage = self.store.outage = self.rng.pick([*Outage])
        self.service.log(f"the bucket is {outage}")
        self.is_calm = False
        self.changes += 1
        self._strikes.after(self.rng.pick((1, 4, 8)) * self.service.timeout_s, self._restore_bucket)

    def _restore_bucket(self):
        self.service.log("the bucket is back")
        self.store.outage = None
        self.changes += 1

    def _overlap(self):
        self.service.release = self._any_release()
        self._create_empty(self.seats)
        self.service.seen["new replicas beside stopping ones"] += 1

    def _overlap_unseen(self):
        self.hide(list(self.alive))
        self._overlap()

    # Parts of steps

    def _scale_up(self):
        """Replace the replicas that have stopped, with old disks or empty ones; return what kind of start that is."""
        service = self.service
        rng = self.rng
        if not service.deployed:
            self._wait_for_mark()
            service.release = self._any_release()
            disks = rng.shuffle(self._disks()[-self.seats :])
            is_hidden = rng.happens(0.3) and not self.peers
            for id in disks[: rng.pick((0, 0, 0, 0, 1, self.seats - 1, self.seats))]:
                self._bring_back(id, is_hidden=is_hidden)
            if self.hidden:
                self._strikes.after(rng.pick((2, 5)) * service.timeout_s, self.reveal)
                service.seen["old and new replicas that start unseen by each other"] += 1
        is_restart = 2 * sum(map(self.has_data, service.deployed)) > self.seats
        self._create_empty(self.seats - len(service.deployed))
        return "a restart" if is_restart else "a start" if self.accounts.is_complete else "a restore"

    def _wait_for_mark(self):
        self.wait_stopped()
        must_be_complete = self.is_calm and not self.alive
        if must_be_complete and not self.accounts.is_complete:
            raise InvariantError("M27", "all replicas have stopped gracefully, but no backup is complete")
        self.service.seen["graceful stops that must leave a mark"] += must_be_complete

    def _create_empty(self, number):
        """Start replicas with empty disks, under new names, or under those of replicas that are gone."""
        ids = []
        for _ in range(number):
            if self._gone and (not self.unused or self.rng.happens(0.1)):
                self.unused.append(self._gone.pop(0))
                self.service.sites[self.unused[-1]].lose_disk()
            ids.append(self.create())
        return ids

    def _disks(self):
        return [id for id in self._gone if self.has_data(id)]

    def _bring_back(self, id, is_hidden=False):
        self._gone.remove(id)
        self.create(id, is_hidden=is_hidden)

    @property
    def _rollouts(self):
        """The ways to deploy that keep the cluster running."""
        return [self._restart_each] * (self.seats > 1) + [self._replace_each] * (not self.peers)

    def _replace_each(self):
        for id in list(self.service.deployed):
            self.wait_ready(*self._create_empty(1))
            self.delete(id)
        self.wait_stopped()

    def _restart_each(self):
        for id in self.rng.shuffle(self.service.deployed):
            self.delete(id)
            self.wait_stopped()
            self._bring_back(id)
            self.wait_ready(id)

    def _crash_leader(self):
        if leader := self.service.cluster.leader():
            self._strikes.strike(self.service.sites[leader.id], "crash")
            self.wait(self.why_unsettled)

    def _use_session(self):
        if leader := self.service.cluster.leader():
            self.programs.use_session(leader)

    def _linger(self, *timeouts):
        until_s = self.service.now_s() + self.rng.pick(timeouts) * self.service.timeout_s
        self.wait(lambda: self.service.now_s() < until_s)

    def _any_release(self):
        return self.service.plan.machine and self.rng.pick((First, Second, Third))
