"""What the workers' programs do, and what they must see. Each workload stands alone."""

from collections import Counter
from contextlib import suppress
from functools import partial

from quorate.actors.client.deadline import Deadline
from quorate.actors.errors import TookEffect
from quorate.client.core import Call
from quorate.member.sharing.copies import Copy
from quorate.raft.errors import OutcomeUnknown, QuorateError
from quorate.raft.machines import kv_commands
from quorate.transport_sim.histories import ADD, COUNTER, GET, Recorder
from quorate.transport_sim.workloads.member_ports import JobFailed
from quorate.transport_sim.workloads.workload import judge
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.exemptions import Exemption
from tests.service.workload import Workload

PATIENT_S = 10.0
LATE_S = 1.0  # by which a call may outlast its timeout
TTL_S = 4.0


class Calls(Workload):
    """Writes, linearizable reads and local reads (H3, H4, H9 to H11)."""

    def __init__(self, service):
        super().__init__(service)
        self._log = []
        self._refused = set()
        self._readers = set()
        self._equal_copies = set()
        self._sent = self._returned = 0  # the latter is the greatest position that any call has returned
        # By worker:
        self._pending = {}
        self._least = Counter()
        self._last_read = {}

    def begin(self, worker):
        self._pending[worker] = set()
        worker.loop.spawn(partial(self._call, worker))
        if worker.rng.happens(0.7):
            self._readers.add(worker)
            worker.loop.spawn(partial(self._poll, worker))

    def before_step(self):
        for worker in self._pending:
            worker.loop.call_later(worker.rng.unit() * 0.005, partial(self._start_calls, worker))

    def after_batch(self, site):
        commands = site.host.machine.commands
        self._log += commands[len(self._log) :]
        if commands != self._log[: len(commands)]:
            raise InvariantError("S5", f"{site.host.id} has applied other commands than the rest")
        if site.holder in self._readers:
            site.holder.loop.call_next(partial(self._read_at_once, site.holder))

    def why_not_done(self):
        for worker in self.service.workers:
            if self._pending.get(worker):
                return f"a call of {worker} has not returned"
            if worker in self._readers and self._last_read.get(worker) != len(self._log):
                return f"the local reads of {worker} lag"
            owner = worker.site.holder
            copy = worker.process.attachment.copy
            needs_copy = worker in self._readers and worker is not owner and worker.release == owner.release
            if (copy is not None) != needs_copy:
                return f"the copy of {worker} is {copy}"
            if copy and copy not in self._equal_copies:  # once is enough, since other workloads may never stop writing
                if worker.site.host.machine.is_restoring:
                    return f"the owner's state for {worker} is being restored"
                if b"".join(copy._sessions.snapshot()) != b"".join(worker.site.host.sessions.snapshot()):
                    return f"the copy of {worker} differs from the owner's state"
                self._equal_copies.add(copy)
        return None

    def check(self):
        if wrong := [each for each, times in Counter(self._log).items() if times > (each not in self._refused)]:
            raise InvariantError("H3", f"{wrong} were applied twice, or although they were refused")

    async def _call(self, worker):
        while not self.service.is_ending:
            self._start_calls(worker)
            await worker.loop.sleep(worker.rng.long_tailed(0, 200_000 * len(self.service.workers)) / 1e6)

    def _start_calls(self, worker):
        if worker.is_open and len(self._pending[worker]) < 4 and worker.rng.acts("command"):
            worker.process.core.start([self._new_call(worker) for _ in range(worker.rng.pick((1, 1, 3)))])

    def _new_call(self, worker):
        self._sent += 1
        timeout = worker.rng.pick((0.1, 1, PATIENT_S, PATIENT_S))
        is_read = worker.rng.happens(0.25)
        call = Call(worker.process.core, None if is_read else b"%d" % self._sent, timeout, is_read)
        self._pending[worker].add(call)
        # Deferred, because a core turns an exception of its caller into an outcome.
        finish = partial(self._finish, worker, call, self._returned)
        call.finish = lambda *outcome: worker.loop.call_next(partial(finish, *outcome))
        return call

    def _finish(self, worker, call, returned, error, position):
        self._check_answer(worker, call)
        if error is not None:
            may_fail = Exemption.CALL_IN_OUTAGE.covers(not self.service.plan.is_gentle)
            must_succeed = not may_fail and worker.is_open and call.timeout == PATIENT_S
            if must_succeed or not isinstance(error, QuorateError):
                raise InvariantError("H10", f"a call of {worker} raises {error!r}") from error
            if not (call.is_read or isinstance(error, OutcomeUnknown | TookEffect)):
                self._refused.add(call.request)
            return
        if not returned <= position <= len(self._log):
            raise InvariantError("L1", f"{worker} gets {position} after {returned} has returned")
        self._returned = max(self._returned, position)
        if not call.is_read:
            if self._log[position - 1] != call.request:
                raise InvariantError("H3", f"{worker} gets the result of another command")
            self.service.seen["writes"] += 1
            self._least[worker] = max(self._least[worker], position)
            if worker in self._readers:
                worker.loop.spawn(partial(self._read_locally, worker))

    def _check_answer(self, worker, call):
        if call not in self._pending[worker]:
            raise InvariantError("H3", f"a call of {worker} is answered twice")
        self._pending[worker].remove(call)
        took_s = self.service.now_s() - call.begun_s
        if took_s > call.timeout + LATE_S and not Exemption.FROZEN_PROCESS.covers(worker.thaws_s >= call.begun_s):
            raise InvariantError("H3", f"a call of {worker} with a timeout of {call.timeout} s takes {took_s:.1f} s")

    async def _poll(self, worker):
        while True:
            await self._read_locally(worker)
            await worker.loop.sleep(worker.rng.long_tailed(1000, 100_000) / 1e6)

    async def _read_locally(self, worker):
        process = worker.process
        with suppress(QuorateError):
            process.core.check_open()
            if process.replica() or await process.find_replica(Deadline(2)):
                self._read_at_once(worker)
            else:
                bounds = self._bounds(worker)
                self._check_read(worker, "at the owner", await process.read_at_owner(None, Deadline(2)), bounds)

    def _read_at_once(self, worker):
        with suppress(QuorateError):
            replica = worker.is_open and worker.process.replica()
            if replica and not replica.machine.is_restoring:  # a thread would wait for the lock
                commands = replica.machine.commands
                if commands != self._log[: len(commands)]:
                    raise InvariantError("H9", f"{worker} reads a state that the cluster never had")
                where = "of a copy" if type(replica) is Copy else "of the node"
                self._check_read(worker, where, len(commands), self._bounds(worker))

    def _bounds(self, worker):
        """Return the least that a local read may show: by what the worker has seen, and by its `staleness_s`."""
        worker.site.look()
        staleness_s = worker.process.staleness_s
        claimed = (
            0 if staleness_s is None else worker.site.claims.get(worker.clock.now_ms() - round(1000 * staleness_s))
        )
        if claimed is None:
            raise InvariantError("H9", f"{worker} reports a staleness that no node has vouched for")
        return {"H4": self._least[worker], "H9": claimed}

    def _check_read(self, worker, where, count, bounds):
        for promise, least in bounds.items():
            if count < least and worker.is_alive:
                raise InvariantError(promise, f"a local read {where} in {worker} has {count} of {least} commands")
        self.service.seen[f"local reads {where}"] += 1
        self._least[worker] = max(self._least[worker], count)
        self._last_read[worker] = count


class Jobs(Workload):
    """Leader-only jobs, of which some fail, and some are slow to return (H6 to H8, H12)."""

    def __init__(self, service):
        super().__init__(service)
        self._willing = set()
        self._running = {}
        self._users = {}

    def begin(self, worker):
        if worker.rng.happens(0.75):
            self._willing.add(worker)
            worker.jobs.add(partial(self._job, worker))

    def after_batch(self, site):
        for worker, (lead, *_) in self._running.items():
            is_expired = worker.clock.now_ms() >= worker.site.tenures[lead.token].expires_ms
            if is_expired and worker.is_alive and not lead.lost:
                raise InvariantError("H7", f"the job of {worker} outlasts its member's tenure")

    def why_not_done(self):
        if (leader := self.service.cluster.leader()) is None:
            return "there is no leader"
        site = self.service.sites[leader.id]
        able = [each for each in site.workers if each.jobs.is_willing and each.release == site.holder.release]
        able = [each for each in able if not each.is_guest]
        oldest = [each for each in able if each.joined_ms == min(other.joined_ms for other in able)]
        first = [[each] if each in self._willing else [] for each in oldest]  # it may have only other workloads' jobs
        running = [each for each in self._running if each.is_alive]
        return None if running in (first or [[]]) else f"jobs run in {running} instead of {first}"

    async def _job(self, worker, lead):
        self._check_start(worker, lead.token)
        worker.log(f"runs a job as {'the owner' if worker.site.holder is worker else 'an attached process'}")
        worker.reach("job")
        if not self.service.is_ending and worker.rng.happens(0.1):
            raise JobFailed
        self._running[worker] = lead, self.service.now_s(), worker.site.launches
        await worker.jobs.wait(lead.lost.is_set)
        await worker.loop.sleep(worker.rng.pick((0, 0.5, 3)) * self.service.timeout_s)
        del self._running[worker]

    def _check_start(self, worker, token):
        site = worker.site
        site.look()
        if worker.is_guest:
            raise InvariantError("H12", f"the guest {worker} runs a job")
        if token not in site.tenures or self._users.setdefault(token, worker) is not worker:
            raise InvariantError("H8", f"{worker} gets the token {token}, which is another's")
        for used, user in self._users.items():
            if used > token and user.site is site:
                raise InvariantError("H8", f"{worker} gets the token {token} after {user} had {used}")
        with suppress(QuorateError):
            replica = worker.process.replica()
            # The owner's view shows 0 during a transfer of the state, which leaves the state in memory as it is.
            node = site.host.node.log if site.holder is worker else worker.process.node
            if node.applied_index < token or (type(replica) is Copy and replica.index < token):
                raise InvariantError("H6", f"{worker} starts a job on a state from before its tenure")
        for other, (_, began_s, launches) in self._running.items():
            # The limits of H12: the other was silent, or a frozen owner has kept it from attaching.
            suspects = [other] if launches == site.launches else site.started
            is_excused = other is not worker and any(each.thaws_s >= began_s for each in suspects)
            if other.is_alive and other.site is site and not Exemption.FROZEN_PROCESS.covers(is_excused):
                raise InvariantError("H12", f"{worker} starts a job while that of {other} runs")


class Leases(Workload):
    """Workers that keep a key alive with a lease, and watch another key, across takeovers (H10)."""

    def __init__(self, service):
        super().__init__(service)
        self._leases = {}
        self._watching = set()
        self._granted = []  # a lease that is dropped causes a warning

    def begin(self, worker):
        if worker.rng.happens(0.4):
            worker.loop.spawn(partial(self._hold, worker))

    def why_not_done(self):
        return [f"the watch of {each} is silent" for each in self.service.workers if each in self._watching]

    def check(self):
        for worker, (lease, launches) in self._leases.items():
            if not worker.is_alive or Exemption.CALL_IN_OUTAGE.covers(lease.lost and not self.service.plan.is_gentle):
                continue
            store = self.service.cluster.leader().machine.store
            if lease.lost or store.read(kv_commands.get(worker.name.encode())).value is None:
                raise InvariantError("H10", f"{worker} has lost its lease")
            self.service.seen["leases that survive a takeover"] += worker.site.launches > launches

    async def _hold(self, worker):
        calls = worker.calls
        key = f"end/{worker}"
        try:
            lease = await calls.grant(TTL_S, PATIENT_S, keep_alive=True)
            self._granted.append(lease)
            await calls.put(worker.name, b"alive", timeout=PATIENT_S, lease=lease)
            self._leases[worker] = lease, worker.site.launches
            watch = await calls.watch(key)
            self._watching.add(worker)
            worker.loop.spawn(partial(self._put_at_end, worker, key))
            await anext(watch)
            self.service.seen["watches that fire"] += 1
        except QuorateError as error:
            if self.service.plan.is_gentle and worker.is_open:
                raise InvariantError("H10", f"the lease or the watch of {worker} raises {error!r}") from error
        self._watching.discard(worker)

    async def _put_at_end(self, worker, key):
        while not self.service.is_ending:
            await worker.loop.sleep(0.2)
        try:
            await worker.calls.put(key, b"", timeout=PATIENT_S)
        except QuorateError as error:
            raise InvariantError("H10", f"after the last fault, a call of {worker} raises {error!r}") from error


class Increments(Workload):
    """Workers that add to one counter, whose history must be linearizable across takeovers (C6)."""

    def __init__(self, service):
        super().__init__(service)
        self._history = Recorder(service.now_s, COUNTER)
        self._processes = 0

    def begin(self, worker):
        self._processes += 1
        worker.loop.spawn(partial(self._add, worker, self._processes))

    def check(self):
        total = self.service.cluster.leader().machine.store.read(kv_commands.get(b"sum")).value
        self._history.begin(0, GET, "sum").end(int(total or 0))
        self.service.seen["undecided counters"] += judge(self._history.operations, COUNTER, 0)

    async def _add(self, worker, process):
        while worker.is_open and not self.service.is_ending:
            amount = worker.rng.between(1, 9)
            operation = self._history.begin(process, ADD, "sum", amount)
            try:
                total = await worker.calls.incr("sum", amount, timeout=worker.rng.pick((0.1, 1, PATIENT_S)))
            except OutcomeUnknown:
                self.service.seen["increments in doubt"] += 1
            except QuorateError:
                operation.discard()
            else:
                operation.end(total)
                self.service.seen["increments"] += 1
            await worker.loop.sleep(worker.rng.long_tailed(1000, 400_000 * len(self.service.workers)) / 1e6)
