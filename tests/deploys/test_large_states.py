"""Deploys and heals of a state that takes longer than an election timeout to walk."""

import errno
import threading
import traceback
import weakref

import pytest

from quorate import MemberNotReady, QuorateError
from quorate.actors.runtime import slices
from quorate.actors.storage import notes_file
from quorate.raft.events.tracer import Tracer
from quorate.raft.machines.state_digest import StateDigest
from quorate.raft.membership import Configuration
from quorate.raft.snapshot import Snapshot
from quorate.typed.releases import rollout, switching
from quorate.typed.releases.entries import Seal, encode
from quorate.typed.releases.in_force import Digest, ReleaseInForce
from quorate.typed.replica import Replica
from quorate.typed.safety.in_force import SchemaInForce
from quorate.typed.safety.replica_copy import ReplicaCopy
from tests.deploys.bank import BANK, DOUBLED, HARMLESS, compiled
from tests.deploys.scripted_bank import new_bank, slow_down
from tests.support.spies import spy_on
from tests.workers.scripts import result, start

pytestmark = pytest.mark.contract("N11", "T5")

ALL = ("n1", "n2", "n3")
REST_MS = 100
MIGRATE = """
    version = 2

    def migrate(self, before):
        self.total += sum(1000 // each.size for each in self.payments)
"""


def blocking_caller(*_):
    """Return the function of a rollout that has made this call outside sliced work, if any."""
    if isinstance(slices.getcurrent(), slices._Work):
        return None
    callers = [frame.f_code for frame, _ in traceback.walk_stack(None)]
    if any(each.co_name == "restore" for each in callers):
        return None  # the simulator checks each restored state
    return next((each.co_name for each in callers if each.co_filename.endswith(("rollout.py", "migration.py"))), None)


@pytest.fixture
def bank(monkeypatch):
    """Three members, which must neither block their loops nor need an election."""
    with new_bank(3, compare_ms=5000) as bank:
        bank.start(BANK, *ALL)
        bank.call("deposit", 5)
        slow_down(monkeypatch, REST_MS)
        campaigns = spy_on(monkeypatch, Tracer, "campaign_begun", lambda tracer, term, kind: kind)
        blocking = spy_on(monkeypatch, Replica, "snapshot", blocking_caller)
        yield bank
    assert set(campaigns) <= {"transfer"}
    assert set(blocking) == {None}


def claims_of(replay):
    return {"ready": not replay.why_not_ready(), "offered": replay.rollout._report().is_offered}


def expect_total(bank, total):
    hosts = bank.service.cluster.hosts
    bank.service.expect("T5", lambda: {each.machine.inner.total for each in hosts} - {total}, 60)


@pytest.mark.parametrize(
    ("source", "total"),
    [(HARMLESS["refactoring"], 20), (DOUBLED, 30), (HARMLESS["record field"], 20), (BANK + MIGRATE, 820)],
    ids=["refactoring", "other results", "record field", "migrate"],
)
def test_rolling_deploy_needs_one_fence(bank, source, total, monkeypatch):
    fences = spy_on(monkeypatch, switching, "Fence", lambda *_: None)
    copies = spy_on(monkeypatch, ReplicaCopy, "capture", lambda copy: copy)

    for id in ALL:
        bank.stop(only=id)
        bank.start(source, id)
        bank.call("deposit", 5)

    expect_total(bank, total)
    assert len(fences) == 1
    assert len(copies) == (5 if MIGRATE in source else 0)  # on two members at the start and the seal, and as leader
    assert not [each for each in copies if hasattr(each.replica.typed._machine, "payments")]


@pytest.mark.parametrize("source", [BANK + MIGRATE, DOUBLED + MIGRATE], ids=["own state", "fetched state"])
def test_member_is_not_ready_while_its_migrate_may_yet_fail(bank, source, no_idle_snapshots, monkeypatch):
    bank.call("deposit", 0)
    bank.service.run(0.2)
    follower = next(id for id in ALL if id != bank.service.cluster.leader().id)
    bank.stop(crashes=True, only=follower)
    host = bank.service.cluster.host(follower)
    claims = spy_on(monkeypatch, ReplicaCopy, "discard", lambda _: claims_of(host.replay))

    with pytest.raises(QuorateError, match="ZeroDivisionError"):
        bank.start(source, follower)

    assert claims == [{"ready": False, "offered": False}]


@pytest.mark.contract("T4")
def test_addition_takes_effect_in_one_step_although_a_member_is_slow_to_switch(monkeypatch):
    with new_bank(3) as bank:
        bank.start(BANK, *ALL)
        bank.call("deposit", 5)
        bank.stop()
        cluster = bank.service.cluster
        switch = ReleaseInForce._switch

        def switch_slowly(release, *args):
            follower = next(host for host in cluster.hosts if host is not cluster.leader())
            if release is follower.replay.typed.release:
                until_s = bank.service.now_s() + 6 * bank.service.timeout_s
                while bank.service.now_s() < until_s:
                    slices.pause()
            switch(release, *args)

        slow_down(monkeypatch, 1)
        monkeypatch.setattr(ReleaseInForce, "_switch", switch_slowly)
        amendments = spy_on(monkeypatch, SchemaInForce, "_amended", lambda *_: None)

        bank.start(HARMLESS["command"], *ALL)

        bank.call("withdraw", 1)
        assert amendments == []


@pytest.mark.contract("M16")
def test_provisional_replica_asks_for_no_comparisons(bank, monkeypatch):
    bank.stop(only="n3")
    bank.start(DOUBLED, "n3")
    monkeypatch.setattr(rollout.Rollout, "_fetch_deadline", lambda *_: None)
    bank.call("deposit", 5)
    bank.service.cluster.host("n3").replay.sessions.state.suspect()
    comparisons = spy_on(monkeypatch, StateDigest, "command", lambda _: None)

    bank.service.run(10)

    assert len(comparisons) <= 2  # for the restart and the deposit


@pytest.mark.contract("M16")
def test_comparisons_do_not_pile_up_behind_other_work(bank, monkeypatch):
    leader = bank.service.cluster.leader().replay
    bank.service.expect("N11", lambda: leader.work.is_busy or leader.sessions.state.is_running)
    comparisons = spy_on(monkeypatch, StateDigest, "command", lambda _: None)
    leader.work.begin(lambda: [slices.pause() for _ in range(3000 // REST_MS)])
    leader.sessions.state.suspect()

    bank.service.expect("M16", lambda: leader.sessions.state.suspect_index is not None)

    assert len(comparisons) == 1


@pytest.mark.parametrize("is_large", [False, True])
def test_comparison_of_a_large_state_gives_way_to_a_stop(bank, is_large, monkeypatch):
    if is_large:
        monkeypatch.setattr(rollout, "LARGE_BYTES", 0)
    cluster = bank.service.cluster
    follower = next(each for each in cluster.hosts if each is not cluster.leader()).replay
    state = follower.sessions.state
    compared_index = state.index

    follower.rollout.leave()
    state.suspect()
    bank.service.expect("M16", lambda: state.index == compared_index or follower.work.is_busy or state.is_running)

    assert (state.value is None) == is_large


@pytest.mark.contract("M16")
@pytest.mark.parametrize("leads", [False, True], ids=["follower", "leader"])
def test_diverged_state_is_kept_before_it_is_replaced(bank, leads):
    cluster = bank.service.cluster
    host = next(each for each in cluster.hosts if (each is cluster.leader()) == leads)
    host.machine.inner.total = int.from_bytes(b"junk")
    host.machine.captures.note_corruption()
    bank.call("stamp")  # an idle state is not compared

    expect_total(bank, 5)

    assert b"junk" in host.notes.kept_state


@pytest.mark.parametrize(("max_work_s", "is_ready"), [(30, True), (0.2, False)])
def test_work_on_the_state_extends_a_start_up_to_a_limit(bank, monkeypatch, max_work_s, is_ready):
    monkeypatch.setattr("quorate.member.lifecycle.MAX_WORK_TIMEOUTS", max_work_s)  # the timeout is one second
    bank.stop(only="n3")
    worker = start(bank.service.sites["n3"], compiled(BANK + MIGRATE))
    bank.service.run(0.01)

    async def becomes_ready():
        try:
            await worker.lifecycle.until_ready(1, is_start=True)
        except MemberNotReady:
            return False
        return True

    assert result(worker, becomes_ready(), 30) == is_ready


def test_abandoned_digest_is_freed_without_a_garbage_collection():
    digest = Digest(compiled(BANK)().__quorate__, 2)
    reference = weakref.ref(digest)
    assert digest.state is None

    del digest

    assert reference() is None


@pytest.fixture
def sealing():
    """A provisional replica, and the remaining steps of a seal that matches its state."""
    typed = compiled(BANK)().__quorate__
    typed.release.ran(1)
    expected = Digest(typed, 2)
    seal = Seal(2, expected.finish(), expected.results)
    typed.release.digest = Digest(typed, 2)
    steps = slices.steps(lambda: typed.change_release((encode(seal)[1:], 3)), lambda: lambda: True)
    next(steps)
    return typed.release, steps


@pytest.mark.parametrize("is_contradicted", [False, True])
def test_seal_heeds_a_contradiction_that_arrives_between_its_slices(sealing, is_contradicted):
    release, steps = sealing
    if is_contradicted:
        release.contradict(1, "its result")

    list(steps)

    assert release.trust.is_certain != is_contradicted


def test_abandoned_seal_leaves_no_digest_that_could_never_finish(sealing):
    release, steps = sealing

    steps.close()

    assert release.digest is None


@pytest.mark.contract("M16")
def test_loop_runs_while_the_disk_holds_up_a_diverged_state(tmp_path, monkeypatch):
    has_paused = threading.Event()

    def fail_late(disk, operations):
        has_paused.wait(60)
        raise OSError(errno.ENOSPC, "the disk is full")

    monkeypatch.setattr(notes_file, "perform", fail_late)
    snapshot = Snapshot(1, 1, 0, Configuration.unknown())
    steps = slices.steps(lambda: notes_file.NotesFile(tmp_path).keep_state(snapshot, [b"state"]))

    next(steps)
    has_paused.set()

    with pytest.raises(OSError, match="the disk is full"):
        list(steps)
