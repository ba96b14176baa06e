"""Drills in which a copy of the state falls behind, diverges or is replaced (H9, N12)."""

import weakref
from functools import partial
from unittest.mock import Mock, patch

import pytest

from quorate import command
from quorate.member.sharing import attachment, copies
from quorate.raft.driver.idle_snapshots import IdleSnapshots
from quorate.raft.errors import ReadFailed
from quorate.raft.machines import state_digest
from quorate.raft.machines.state_digest import StateDigest
from tests.service.environment import Plan
from tests.support.drills import SEEDS
from tests.workers.drills.stage import PIPE_S, REPORT_S, flow_of, worker_stage
from tests.workers.drills.steps import stalled
from tests.workers.releases import First

pytestmark = [pytest.mark.contract("H9", "N12"), pytest.mark.parametrize("seed", SEEDS)]
COMPACTING = Plan(1).config | {"snapshot_entries": 5, "snapshot_tail_entries": 2}
REST_S = 0.02
SNAPSHOT_S = 0.08  # to store and send one


class Incomparable(First):
    comparable = False


class Doubling(First):
    @command
    def add(self) -> int:
        self.count += 2
        return self.count


class Untyped:
    count = 0

    def apply(self, command):
        self.count += 1


class Saved(Untyped):
    def snapshot(self):
        return [b"%d" % self.count]

    def restore(self, chunks):
        self.count = int(b"".join(chunks))


def _reader(stage, thread_s=0, **how):
    """Start an attached process, whose work in a thread takes this long."""

    async def in_thread(function):
        await reader.loop.sleep(thread_s)
        return function()

    (reader,) = stage.ready(stage.start(**how))
    reader.loop.in_thread = in_thread
    return reader


def _slowly(worker):
    """Return a context in which the work on a copy rests at every opportunity."""
    return patch.multiple(worker.process.launcher.slicer, _is_late=lambda _: True, rest_ms=lambda: 1000 * REST_S)


def _await_digest(stage):
    digest = stage.site.host.sessions.state
    index = stage.site.holder.process.node.applied_index
    stage.until("a comparison", lambda: stage.warnings.lines or (digest.index >= index and digest.value), 1)


def test_copy_works_off_a_backlog_without_starving_its_readers(seed):
    """A copy yields to its loop and its readers, queues little, and needs no snapshot after a takeover."""
    with worker_stage(seed, "H9") as stage:
        owner, heir = stage.ready(stage.start(), stage.start())
        reader = _reader(stage)
        stage.write(owner)
        stage.read(reader, SNAPSHOT_S)
        copy = stage.copied(reader, 0)
        stage.write(owner)
        stage.copied(reader, PIPE_S)
        stage.exchanged(reader, calls=0, follow=1, throttle=0)

        stage.change(attachment, MAX_QUEUED_BYTES=1000)
        for is_taken_over in (False, True):
            with _slowly(reader):
                with patch.object(copy.state_lock, "begin_change", lambda: False):  # a query has the state
                    index = copy.index
                    for _ in range(10):
                        stage.write(owner)
                        stage.run(PIPE_S)
                    stage.require(copy.index == index, "a copy changes during a query")
                    stage.require(len(copy.unapplied) <= 5, f"a copy queues {len(copy.unapplied)} entries")
                    if is_taken_over:
                        with stalled(reader):
                            owner.kill()
                            stage.run(REPORT_S)
                        stage.run(REPORT_S)
                stage.until("the next slice", lambda index=index: copy.index > index, REST_S + PIPE_S)
                stage.require(copy.index == index + 1, "a copy applies its backlog without a rest")
                stage.require(stage.copied(reader, 15 * REST_S) is copy, "a copy that lags is replaced")

        store = copy.store.inner  # without its recorder
        copy.store = store
        heir.kill()
        read = partial(copy.state_lock.read, getattr, copy, "machine")
        stage.run(0.5)
        read()  # by a thread that has found the copy just before it was dropped
        stage.until("freeing the copy", lambda: not vars(store) and "count" not in vars(copy.machine.inner), 1)
        with stage.raising(ReadFailed):
            read()


@pytest.mark.parametrize("machine", [First, Saved, Untyped])
def test_owner_holds_entries_for_a_slow_copy_up_to_a_limit(seed, machine):
    with worker_stage(seed, "H9", machine=machine, config=COMPACTING) as stage:
        stage.change(copies, MESSAGE_BYTES=200, MAX_HELD_BYTES=28 * copies.ROW_BYTES)
        stage.change(attachment, MAX_QUEUED_BYTES=400)
        (owner,) = stage.ready(stage.start())
        stage.write(owner, command=bytes(2000))
        stage.run(SNAPSHOT_S)
        stage.write(owner, 6)  # so that the stored snapshot has the large command
        reader = _reader(stage, 0.7)
        stage.read(reader, 0.53, 0.5)
        stage.read(reader, PIPE_S)
        is_sliced = stage.plan.machine is First
        stage.write(owner, 12)
        stage.require(flow_of(reader).counts["chunk"] < 8, "a process queues a whole snapshot that it cannot use yet")
        stage.copied(reader, 0.25 if is_sliced else 0.95)
        stage.exchanged(reader, begin=1)

        feed = weakref.ref(owner.process.owner.attached[0]._feed)
        reader.kill()
        stage.until("the release of its entries", lambda: feed() is None, PIPE_S)
        stage.read(_reader(stage), SNAPSHOT_S)  # this restore is faster than its download
        reader = _reader(stage, 0.3)
        stage.reading(reader)
        stage.write(owner, 45)
        stage.copied(reader)
        stage.exchanged(reader, begin=1 if stage.plan.machine is Untyped else 2)
        stage.audit()


def test_digest_reveals_a_copy_that_has_diverged_silently(seed):
    """No result shows the difference, but the next digest does, even if it takes several steps."""
    with worker_stage(seed, "H9", compare_ms=300) as stage:
        (owner,) = stage.ready(stage.start())
        sound = _reader(stage)
        corrupt = _reader(stage)
        stage.change(state_digest, PIECE_BYTES=1)
        stage.copied(sound)
        stage.copied(corrupt).machine.inner.count += 1
        with _slowly(sound):
            stage.write(owner, command=b"has no result")
            _await_digest(stage)
            stage.until("the report of a divergence", lambda: stage.warnings.lines, REPORT_S + REST_S)
            stage.run(REPORT_S)
        stage.logged("has diverged")
        stage.read(corrupt, PIPE_S)
        stage.exchanged(corrupt, follow=2, begin=1)
        stage.copied(sound)


def test_class_that_is_not_comparable_may_diverge_without_a_warning(seed):
    with worker_stage(seed, "H9", machine=Incomparable) as stage:
        (owner,) = stage.ready(stage.start())
        stage.copied(_reader(stage)).machine.inner.count += 1
        stage.write(owner)
        stage.run(2 * REPORT_S)


def test_copy_that_diverges_in_its_replay_restarts_from_a_newer_snapshot(seed):
    """A copy that goes wrong in its replay starts again from a newer snapshot. One that lags is compared too."""
    with worker_stage(seed, "N12") as stage:
        restore = copies.Copy.restore

        def restore_wrongly(copy, chunks):
            restore(copy, chunks)
            if copy.is_replaying:
                copy.machine.inner.count += 1

        (owner,) = stage.ready(stage.start())
        lagging = _reader(stage)
        late = _reader(stage)
        stage.write(owner)
        copy = stage.copied(lagging)
        stage.write(owner, 3)
        with patch.object(copies.Copy, "restore", restore_wrongly):
            stage.copied(late, SNAPSHOT_S)
        stage.exchanged(late, begin=2, follow=2)

        copy.machine.inner.count += 1
        with patch.object(copy.state_lock, "begin_change", lambda: False):
            for _ in range(2):
                stage.write(owner)
                stage.run(REPORT_S)
        index = copy.index
        stage.until("the report of a divergence", lambda: stage.warnings.lines, PIPE_S)
        stage.require(copy.index == index + 1, "a copy that lags is compared only with the latest report")
        stage.logged("the results of add")
        with stage.raising(ReadFailed):
            copy.state_lock.read(getattr, copy, "machine")


def test_restore_of_a_copy_yields_to_the_owners_work_on_its_state(seed):
    """While commands wait for the owner's work on its state, only a copy that has been current may use the CPU."""
    with worker_stage(seed, "N12") as stage:
        (owner,) = stage.ready(stage.start())
        current = _reader(stage)
        replaying = _reader(stage)
        restoring = _reader(stage, 3 * REPORT_S)
        stage.copied(current)
        with _slowly(replaying):
            with patch.object(current.process.replica().state_lock, "begin_change", lambda: False):
                stage.write(owner, 12)
                replaying.process.attachment.ask_for_copy()
                stage.until("a restore", lambda: replaying.process.attachment.copy, 2)
                restoring.process.attachment.ask_for_copy()
                stage.run(PIPE_S)
                stage.site.runtime.node.parts.behaviour.work.begin(partial(stage.site.host.slicer.linger, 700))
                stage.run(REPORT_S)
            stage.copied(current, PIPE_S)
            stage.never("a copy catches up during a capture", replaying.process.replica, 0.4)
        stage.exchanged(restoring, restored=1, entries=0)
        stage.copied(replaying)
        stage.copied(restoring)


def test_owner_asks_once_for_each_snapshot_and_reports_lasting_failures(seed):
    """The owner asks its node once for each copy, and passes a failure on unless it is transient."""
    with worker_stage(seed, "N12") as stage:
        stage.ready(stage.start())
        node = stage.site.runtime.node
        stage.change(node, request_snapshot=Mock(), withdraw_snapshot_request=Mock())
        reader = _reader(stage)
        dying = _reader(stage)
        outcome = stage.reading(reader)
        for count, error in enumerate((ReadFailed("later"), MemoryError()), 1):
            stage.run(2 * REPORT_S)
            stage.require(node.request_snapshot.call_count == count, "an owner asks for a snapshot twice, or never")
            _, reply = node.request_snapshot.call_args.args
            reply(error, None)
        stage.result(outcome, REST_S + PIPE_S)
        stage.logged("cannot be saved")

        stage.reading(dying)
        stage.run(PIPE_S)
        node.withdraw_snapshot_request.reset_mock()
        dying.kill()
        stage.until("the withdrawal of a request", lambda: node.withdraw_snapshot_request.called, PIPE_S)


def test_copies_follow_a_provisional_state_and_its_replacement(seed):
    """The copies at a member with other code follow its state, and then the one that replaces it."""
    with worker_stage(seed, "T5", members=3) as stage:
        stage.ready(*[stage.start(site=site) for site in stage.deployed_sites])
        stage.audit()
        canary, second, leader = sorted(stage.deployed_sites, key=lambda site: site.holder.jobs.is_leader)
        stage.write(leader.holder, at_most=1)
        canary.holder.kill()
        stage.ready(stage.start(Doubling, canary))
        readers = [_reader(stage, release=Doubling, site=canary) for _ in range(2)]
        for reader in readers:
            stage.copied(reader)
            stage.write(reader, at_most=1)
        second.holder.kill()
        stage.ready(stage.start(Doubling, second))
        stage.until("the switch", lambda: canary.host.machine.typed.release.trust.is_authoritative, 10)
        stage.run(2 * REPORT_S)
        for reader in readers:
            stage.copied(reader)


def test_slow_copy_is_compared_with_the_digest_of_the_previous_owner(seed):
    """A slow copy is compared with the digest of the previous owner, although the next one fails to compute any."""
    with worker_stage(seed, "H9", compare_ms=800) as stage:
        owner, heir = stage.ready(stage.start(), stage.start())
        corrupt = _reader(stage)
        copy = stage.copied(corrupt)
        copy.machine.inner.count += 1
        stage.change(IdleSnapshots, is_enabled=False)  # so that the heir replays the comparison
        with _slowly(corrupt), patch.object(copy._sessions.state, "advance", lambda: False):
            stage.write(owner, command=b"has no result")
            _await_digest(stage)
            stage.run(REPORT_S + 2 * REST_S)
            with patch.multiple(StateDigest, advance=StateDigest.cancel, suspect=Mock()):
                with stalled(corrupt):
                    owner.kill()
                    stage.run(REPORT_S)
                stage.ready(heir, corrupt)
                stage.run(REPORT_S)
        stage.until("the report of a divergence", lambda: stage.warnings.lines, REST_S + PIPE_S)
        stage.logged("has diverged")
