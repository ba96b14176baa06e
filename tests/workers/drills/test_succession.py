"""Drills in which the member passes to another process, or must not (H10, H11)."""

from functools import partial
from unittest.mock import Mock, patch

import pytest

from quorate.actors.client.deadline import Deadline
from quorate.actors.errors import SchemaDiffers
from quorate.member.errors import MemberClosed, MemberFailed
from quorate.member.sharing import delays
from quorate.raft.driver.idle_snapshots import IdleSnapshots
from quorate.raft.errors import UsageError
from quorate.runtime.options import AUTO
from quorate.transport_zmq.errors import CannotListen
from quorate.typed.errors import NeedsVersion, UnknownCommand
from tests.support.drills import SEEDS
from tests.workers.drills.stage import PIPE_S, REPORT_S, worker_stage
from tests.workers.drills.steps import HELD_UP, stalled
from tests.workers.releases import First, Retyped, Second, Third

pytestmark = [pytest.mark.contract("H10", "H11", "T4"), pytest.mark.parametrize("seed", SEEDS)]

RELEASES = {"A": First, "B": Second, "C": Third}
NEW_QUERY = Third._typed.calls["is_even"]
HEAD_START_S = 1
HANDOVER_S = 0.35  # two reports and a shutdown

# Processes in the order of their starts, each with its release. Some then `exit` or are `paused`. The member passes to
# the `heir`, which may have to wait for another's head start, or else stays where it is. A `child` has the process
# before it as its reloader, and a `tuned` one has other settings.
SUCCESSIONS = (
    "A exits, A tuned heir",
    "A exits, A tuned heir waits, B",
    "A exits, A guest, B master heir",
    "A exits, B, C heir",
    "A exits, B heir waits, C paused",
    "A master, A exits, B master",
    "A master, A exits, B master heir waits, B paused",
    "A exits, A master paused, B heir waits",
    "A exits, A child paused, B child",
    "A heir waits, B child exits",
    "A exits, A guest dev heir waits",
    "A exits, A paused, A guest dev",
    "A exits, A guest",
    "A guest dev heir waits, A exits",
)


@pytest.mark.parametrize("lineup", SUCCESSIONS)
def test_member_passes_to_the_heir_on_time(seed, lineup):
    with worker_stage(seed, "H11") as stage:
        site = stage.site
        site.accept_changes = ("results",)
        traits = {}
        for release, *words in map(str.split, lineup.split(", ")):
            worker = stage.start(
                RELEASES[release],
                options=int("tuned" in words),
                is_guest="guest" in words,
                is_dev="dev" in words,
                reloader=site.started[-1] if "child" in words else None,
            )
            worker.is_master = "master" in words
            traits[worker] = words
            stage.ready(worker)
        stage.run(2 * REPORT_S)
        stage.audit()
        launches = site.launches
        is_vacant = "exits" in traits[site.holder]
        for worker, words in traits.items():
            worker.is_frozen = "paused" in words
            if "exits" in words:
                worker.kill()
        heirs = [each for each in traits if "heir" in traits[each]]
        for heir in heirs:
            wait_s = HEAD_START_S if "waits" in traits[heir] else 0
            slack_s = PIPE_S if is_vacant and not wait_s else HANDOVER_S
            stage.until("the takeover", lambda: site.launches > launches, wait_s + slack_s, wait_s)
            stage.require(site.holder is heir, f"{site.holder} takes over instead of {heir}")
            is_returning = any(each.reloader is heir for each in traits)
            stage.require(not (is_returning and site.runtime.settings.accept_changes), "replaced code accepts changes")
        if not heirs:
            stage.never("a process takes over", lambda: site.launches > launches, HEAD_START_S + HANDOVER_S)
        stage.warnings.discard(HELD_UP)


def _ask(stage, worker, timeout_s):
    """Begin a local read that needs the third release."""
    return stage.begin(worker, worker.process.read_at_owner, NEW_QUERY.encode((), {}), Deadline(timeout_s))


def test_process_names_those_that_hold_its_deploy_up(seed):
    """A process names those that hold it up, and its new query waits for them, but for nothing else."""
    with worker_stage(seed, "H11") as stage:
        ask = partial(_ask, stage)
        stage.change(delays, MAX_NAMED=1)
        owner, old = stage.ready(stage.start(), stage.start())
        new = stage.start(Third)
        stage.until("the warning", lambda: stage.warnings.lines, 3.1, 2)
        stage.logged(f"(pid {owner.pid} and 1 more)")
        stage.read(new, PIPE_S)
        stage.require(not new.process.has_code_in_force, "a process assumes that its new code is in force")
        with stage.raising(NeedsVersion, "and 1 more"):
            stage.result(ask(new, 0.3), 0.31, 0.29)
        stage.exchanged(new, calls=2, follow=0)

        closing, guest, second = stage.ready(stage.start(Third), stage.start(Third, is_guest=True), stage.start(Third))
        with stage.raising(UnknownCommand, "is_even"):
            NEW_QUERY.answer(stage.result(ask(guest, 5), PIPE_S))
        outcome = ask(closing, 5)
        stage.run(PIPE_S)
        closing.close()
        with stage.raising(MemberClosed):
            stage.result(outcome, 0.06)

        with stalled(old):
            owner.kill()
            stage.run(PIPE_S)
            stage.says(new.process.why_not_ready(), f"(pid {old.pid})")
        stage.run(HANDOVER_S)
        outcomes = [ask(new, 5), ask(second, 5)]
        stage.run(PIPE_S)
        old.kill()
        for outcome in outcomes:
            NEW_QUERY.answer(stage.result(outcome, 0.5))
        stage.run(1.2)
        waiting = [each for each in (new, second) if each.process.delays.was_early(stage.now_s())]
        stage.require(not waiting, f"the calls of {waiting} would wait for code that is in force")


def test_master_gets_one_second_to_replace_its_last_worker(seed):
    """A master gets one second whenever it loses its last worker. A start waits for a takeover that is imminent."""
    with worker_stage(seed, "H11") as stage:
        master = stage.start()
        worker = stage.start()
        new = stage.start(Second)
        master.is_master = True
        stage.ready(master, worker, new)
        for _ in range(2):
            worker.kill()
            stage.never("a master loses the member", lambda: stage.site.holder is not master, 0.7)
            worker = stage.start()
            stage.run(REPORT_S)
        worker.kill()
        new.kill()
        new = stage.start(Third)
        stage.run(PIPE_S)
        with stage.raising(NeedsVersion, "try again"):
            stage.result(_ask(stage, new, 0.2), 0.21)
        stage.until("a start", lambda: new.process.has_started, HEAD_START_S + HANDOVER_S, HEAD_START_S - 0.21)
        process = master.process
        stage.require(process.staleness_s is not None, "an owner forgets its staleness in a handover")
        stage.ready(new, master)
        stage.write(master, at_most=REPORT_S)
        stage.require(
            not (process.obstacle() or process.delays.was_early(stage.now_s())), "replaced code awaits a deploy"
        )
        stage.warnings.discard(HELD_UP)


def test_class_that_does_not_fit_never_disturbs_the_member(seed):
    """A class that does not fit fails at its start, or else at its takeover, and never disturbs the member."""
    with worker_stage(seed, "T4") as stage:
        owner = stage.start()
        stage.ready(owner)
        stage.write(owner)
        refused = stage.start(Retyped, is_dev=True).process
        stage.until("the refusal", lambda: refused.is_over, PIPE_S)
        stage.require(isinstance(refused.failure.__cause__, SchemaDiffers), f"a start fails with {refused.failure}")
        stage.says(refused.failure, "In dev mode")
        with patch.object(stage.site, "accept_changes", ("schema",)):
            (accepted,) = stage.ready(stage.start(Retyped))
        accepted.kill()

        shell = stage.start(Retyped)
        with stalled(shell):
            heir = stage.start()
            owner.kill()
            stage.run(HANDOVER_S)
        stage.ready(shell)  # it is older than this owner, and so no deploy
        heir.is_master = True
        stage.until("the refusal", lambda: shell.process.failure, HEAD_START_S + HANDOVER_S)
        stage.run(2 * REPORT_S)
        stage.require(
            shell.is_open and stage.site.launches == 2, "a class that does not fit ends a process or the member"
        )
        stage.logged("count")
        stage.warnings.discard(HELD_UP)


def test_failure_reaches_all_processes_with_the_owners_edition(seed):
    """It fails at once in all processes with the owner's edition. Another edition gets one try."""
    with worker_stage(seed, "H10") as stage:
        owner, same, other = stage.ready(stage.start(), stage.start(), stage.start(Second))
        stage.change(other.process.launcher, launch=Mock(side_effect=UsageError("refused")))
        stage.site.host.disk.fails = True
        outcome = stage.begin(same, same.calls.propose, b"lost")
        stage.until("the failure", lambda: stage.site.runtime is None or stage.site.runtime.failure, 1)
        cause = str(owner.process.failure)
        stage.until("the end", lambda: outcome and owner.process.is_over and same.process.is_over, PIPE_S)
        stage.run(HANDOVER_S)
        for worker, words in ((owner, cause), (same, cause), (other, "refused")):
            with stage.raising(MemberFailed, words):
                stage.write(worker, at_most=0)
        stage.logged(cause, 2)
        stage.logged("refused")
        stage.require(not stage.site.roster, "a process that has failed holds its edition")

        (heir,) = stage.ready(stage.start())
        stage.until("the recovery", lambda: other.is_open, HANDOVER_S)
        heir.kill()
        heir = stage.start(Second)
        stage.until("the return to the roster", lambda: other in stage.site.roster, 2)
        stage.require(not heir.process.why_not_ready(), "a process would take over with code that has never worked")


def test_successor_gives_up_on_a_port_that_is_never_released(seed):
    """A successor tries for some seconds, however long it has been held up before."""
    with worker_stage(seed, "H10") as stage:
        owner, old, new = stage.ready(stage.start(), stage.start(), stage.start(Second))
        stage.change(new.process.launcher, launch=Mock(side_effect=CannotListen("n1", "in use", "wait")))
        old.is_frozen = True
        owner.kill()
        stage.run(6)
        stage.warnings.discard(HELD_UP)
        old.kill()
        stage.until("the failure", lambda: new.process.failure, 5.5, 2)
        stage.logged("in use")


def test_no_process_outlives_the_data_of_its_cluster(seed):
    with worker_stage(seed, "H10", join=AUTO, may_split=True) as stage:
        owner, heir, other = stage.ready(stage.start(), stage.start(), stage.start(Second))
        stage.write(owner)
        stage.site.loses_disk = True
        with stalled(other):
            owner.kill()
            stage.until("the failure", lambda: heir.process.is_over, 3)
            stage.require(stage.site.holder in (None, *stage.site.roster), "an owner holds its edition no longer")
            stage.ready(stage.start())
        stage.until("the failure", lambda: other.process.is_over, HANDOVER_S)
        for worker in (heir, other):
            stage.says(worker.process.failure, "another cluster")
        stage.logged("another cluster", 2)
        stage.warnings.discard(HELD_UP)


def test_release_in_force_starts_under_a_lower_entry_limit(seed):
    """The release in force needs no further entry, although its replay begins under the previous one."""
    with worker_stage(seed, "T4") as stage:
        stage.change(IdleSnapshots, is_enabled=False)
        (old,) = stage.ready(stage.start())
        stage.write(old)
        old.kill()
        (new,) = stage.ready(stage.start(Second))
        stage.write(new)
        config = stage.site.host.node.config.replaced(max_entry_bytes=128)
        stage.change(stage.cluster.world.programs, config=lambda _: config)
        new.kill()
        (restarted,) = stage.ready(stage.start(Second))
        stage.write(restarted)
