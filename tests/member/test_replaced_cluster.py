"""The processes of a replica carry on when a command replaces their cluster."""

import secrets
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from importlib import import_module

import pytest

from quorate import Compacted, Lock, Member, OutcomeUnknown, Queue, QuorateError
from quorate.actors.runtime.default_loop import GEVENT
from quorate.actors.runtime.loop import run
from quorate.cli.replica_requests import ReplicaRequests
from quorate.raft.leader import Leader
from quorate.raft.members.recovery import SKIPPED
from quorate.runtime.membership.founding import ClusterExists, Founding, FoundingFailed, Goal
from quorate.runtime.this_host import SystemResolver
from quorate.transport_zmq.security.secret import Secrets, generate
from tests.member.members import QUICK, T, bound, free_peers, ready, runtime_of
from tests.member.roles import FOREVER_MS
from tests.member.workers import ADD, TALLY, Worker
from tests.support.daemons import Daemon, free_ports
from tests.support.waiting import until

pytestmark = pytest.mark.contract("M25")

SECRET = generate()
RARE = pytest.mark.extended


class Replicas:
    """The members of a cluster with three seats."""

    def __init__(self, folder, machine, stack):
        self.peers = free_peers(3)
        self.machine = machine
        self._folder = folder
        self._stack = stack

    def _settings(self, name):
        own = {"name": name, "data_dir": str(self._folder / name), "wait_ready": False}
        return {**QUICK, "peers": self.peers, "replicas": 3, "secret": SECRET, **own}

    def start(self, name, *, is_typed=True, **settings):
        member = Member(self.machine if is_typed else None, **self._settings(name) | settings)
        self._stack.callback(lose, member)
        member.start()
        return member

    def start_sibling(self, name):
        """Start another process on a replica's host."""
        log = self._folder / "sibling.log"
        sibling = Worker(
            log, f"sys.path.append({str(self._folder / 'app')!r})\nfrom counting import Tally", self._settings(name)
        )
        self._stack.callback(sibling.close)
        assert sibling("member.start()") is None
        return sibling

    def start_all(self, *, is_owner):
        """Return this process's member n1, its sibling, and the other two members."""
        sibling = None if is_owner else self.start_sibling("n1")
        first, *others = [self.start(name) for name in self.peers]
        ready(first, *others)
        bound(others[0], *self.peers)
        sibling = sibling or self.start_sibling("n1")
        assert sibling.is_owner != is_owner
        return first, sibling, others

    def replace_disks(self, *members, **settings):
        """Lose members with their data, and start empty ones that wait for a cluster."""
        lose(*members)
        return [self.start(each.name, data_dir=self._folder / f"new-{each.name}", **settings) for each in members]

    def command(self, goal, backup=None):
        """Run a command, once the last leader has noticed that its majority is gone."""
        peers = list(self.peers.values())
        with closing(ReplicaRequests(Secrets(SECRET))) as requests:
            founding = Founding(
                GEVENT, SystemResolver(), requests.ask, None, random_bits=secrets.randbits, peers=peers, settle_s=0.2
            )

            def plan():
                with suppress(ClusterExists):
                    return run(founding.plan(goal))

            run(founding.carry_out(until(plan), lambda: [backup.read_bytes()]))


def lose(*members):
    """Close members without a handover."""
    for member in members:
        if runtime := runtime_of(member):
            runtime.keeps_seat = True
    for member in members:
        member.close()


@pytest.fixture
def replicas(tmp_path, monkeypatch, no_errors_in_the_background):
    (tmp_path / "app").mkdir()
    (tmp_path / "app" / "counting.py").write_text(f"from quorate import Machine, command, query\n{TALLY}")
    monkeypatch.syspath_prepend(tmp_path / "app")
    with ExitStack() as stack:
        machine = import_module("counting").Tally
        stack.callback(sys.modules.pop, "counting")
        yield Replicas(tmp_path, machine, stack)
    assert not [log for log in tmp_path.glob("*.log") if "Traceback" in log.read_text()]


def has_taken_lead(member):
    """Return whether a member leads, or else ask for that."""
    if member._lifecycle.process.node.leader == member.name:
        return True
    with suppress(QuorateError):
        member.cluster.transfer_leadership(member.name)
    return False


def has_copy(member):
    process = member._lifecycle.process
    return member.local.total() is not None and (process.owner or process.attachment.readable) is not None


@pytest.mark.parametrize(
    ("goal", "total", "is_owner"),
    [
        (Goal.START_OVER, 0, False),
        pytest.param(Goal.START_OVER, 0, True, marks=RARE),
        pytest.param(Goal.RECOVER, 4, False, marks=RARE),
        pytest.param(Goal.RECOVER, 4, True, marks=RARE),
        pytest.param(Goal.RESTORE, 1, False, marks=RARE),
        pytest.param(Goal.RESTORE, 1, True, marks=RARE),
    ],
)
def test_every_process_carries_on_and_keeps_nothing_of_the_old_cluster(replicas, tmp_path, goal, total, is_owner):
    member, sibling, others = replicas.start_all(is_owner=is_owner)
    guest = replicas.start("n4", guest=True)
    processes = [member, guest]
    member.calls.add(timeout=T)
    others[0].cluster.backup(tmp_path / "backup", T)
    assert [sibling(ADD), member.calls.add(timeout=T), guest.calls.add(timeout=T)] == [2, 3, 4]
    until(lambda: all(has_copy(each) and each.local.total() == 4 for each in processes))
    sibling.until("member.local.total() == 4")

    counts, leads, ticks, jobs, finished = [], [], [], [], []
    member.on_change(replicas.machine.total)(counts.append)
    mail = Queue(member, "mail", ttl=600)

    @member.while_leader
    def lead(tenure):
        leads.append(tenure)
        tenure.lost.wait()

    @member.every(1)
    def tick(tick):
        ticks.append(tick)

    @mail.worker()
    def send(job):
        jobs.append(job)
        if len(jobs) == 1:
            until(lambda: job.lost)
        finished.append(job)

    mail.put("endless")
    until(lambda: has_taken_lead(member) and jobs and leads and ticks and counts == [4])
    locks = [Lock(each, f"lock {number}", ttl=600) for number, each in enumerate(processes)]
    assert all(lock.acquire(timeout=T) for lock in locks)
    member.put("key", "old", timeout=T)
    watch = member.watch("key")
    mirror = member.mirror("key")
    assert mirror.next(T).value == b"old"

    others = replicas.replace_disks(*others)
    with ThreadPoolExecutor() as pool:
        losses = [pool.submit(lock.wait_lost, T) for lock in locks]
        replicas.command(goal, tmp_path / "backup")
        assert [loss.result() for loss in losses] == [True, True]
    assert member.local.total() == sibling("member.local.total()") == total
    ready(*processes, *others)
    assert guest.local.total() == total

    for number, each in enumerate([*others, *processes], total + 1):
        assert each.calls.add(timeout=T) == each.local.total() == number
    assert sibling(ADD) == total + 5
    until(lambda: all(map(has_copy, processes)) and counts[-1] == total + 5)

    with Lock(others[0], "taken", ttl=600) as taken:  # its lease may have the id of a lost one
        for lock in locks:
            lock.release()
        assert taken.txn().commit(T).succeeded

    with pytest.raises(Compacted):
        watch.next(T)
    guest.put("key", "new", timeout=T)
    until(lambda: mirror.next(0.1) is None and mirror.get("key") == b"new")

    Queue(guest, "mail").put("later")
    until(lambda: jobs[0] in finished and "later" in [job.value for job in finished])

    until(lambda: has_taken_lead(member) and leads[0].lost.is_set() and not leads[-1].lost.is_set())
    if goal is not Goal.START_OVER:
        assert leads[-1].token > leads[0].token + SKIPPED
    ticks.clear()
    until(lambda: ticks)
    assert [member.failure, guest.failure, sibling("member.failure")] == [None, None, None]


@pytest.mark.parametrize(("goal", "total"), [(Goal.RECOVER, 2), pytest.param(Goal.START_OVER, 0, marks=RARE)])
def test_call_in_flight_is_not_sent_to_the_new_cluster(replicas, goal, total):
    member, *others = [replicas.start(name) for name in replicas.peers]
    bound(ready(member, *others), *replicas.peers)
    until(lambda: has_taken_lead(member))
    member.calls.add(timeout=T)
    log = runtime_of(member).node.log
    with ThreadPoolExecutor() as pool:
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(Leader, "grace_ms", FOREVER_MS)  # so that it accepts the call without its majority
            lose(*others)
            last_index = log.last_index
            call = pool.submit(member.calls.add, timeout=T)
            until(lambda: log.last_index > last_index)
        replicas.replace_disks(*others)
        replicas.command(goal)
        with pytest.raises(OutcomeUnknown):
            call.result()
    assert ready(member).calls.add(timeout=T) == total + 1


@RARE
def test_refused_backup_leaves_the_processes_with_their_cluster(replicas, tmp_path):
    member, sibling, others = replicas.start_all(is_owner=False)
    member.calls.add(timeout=T)
    with Lock(member, "lock", ttl=600) as lock:
        empty = replicas.replace_disks(*others)
        (tmp_path / "backup").write_text("no backup")

        with pytest.raises(FoundingFailed, match="nothing was changed: n1 cannot start the cluster"):
            replicas.command(Goal.RESTORE, tmp_path / "backup")

        lose(*empty)
        ready(*[replicas.start(each.name) for each in others], member)
        assert not lock.lost
    assert member.calls.add(timeout=T) == member.local.total() == 2
    assert sibling(ADD) == 3


def test_daemon_that_returns_joins_the_new_cluster_in_the_same_process(replicas, tmp_path):
    options = ("--replicas", "3", "--election-timeout-ms", "400", "--heartbeat-interval-ms", "40")
    ports = [replicas.peers["n3"].rpartition(":")[2], *free_ports(2)]
    daemon = Daemon("n3", tmp_path, ports, ",".join(map("=".join, replicas.peers.items())), options)
    with closing(daemon.start(environment={"QUORATE_SECRET": SECRET})):
        first, second = [replicas.start(name, is_typed=False) for name in ("n1", "n2")]
        bound(ready(first, second), *replicas.peers)
        first.put("key", "value", timeout=T)
        until(lambda: daemon.is_ready)
        daemon.kill()
        replicas.replace_disks(second, is_typed=False)
        replicas.command(Goal.RECOVER)

        daemon.start(environment={"QUORATE_SECRET": SECRET})
        codes = set()

        def has_joined():
            codes.add(daemon.ask("/livez")[0])
            return list(daemon.data.glob("replaced-*")) and daemon.is_ready

        until(has_joined, lambda: daemon.logged)
        assert codes <= {0, 200}
        bound(first, *replicas.peers)
        assert first.get("key", T) == b"value"
        assert daemon.stop() == 0
