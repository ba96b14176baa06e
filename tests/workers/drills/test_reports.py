"""Drills in which an attached process must promptly see what its owner sees (H4, H9, H10, H12)."""

from functools import partial
from unittest.mock import Mock

import pytest

from quorate.actors.client.deadline import Deadline
from quorate.member.errors import MemberClosed
from quorate.member.sharing import attachment
from quorate.raft.changes import REMOVED, Change
from quorate.raft.errors import LastVoter, MemberRemoved, OutcomeUnknown, ReadFailed, UsageError
from tests.support.drills import SEEDS
from tests.workers.drills.stage import PIPE_S, REPORT_S, WRITE_S, flow_of, worker_stage
from tests.workers.drills.steps import stalled
from tests.workers.releases import Second

pytestmark = [pytest.mark.contract("H9", "H10", "H11", "H12"), pytest.mark.parametrize("seed", SEEDS)]
SILENT = "does not answer"


def _refuse_reads(stage, workers, kind, words=""):
    for worker in workers:
        with stage.raising(kind, words):
            stage.read(worker)


def _leaving(stage, worker, timeout_s):
    return stage.begin(worker, worker.process.leave, Deadline(timeout_s))


def test_idle_owner_does_no_needless_work(seed):
    """An owner does no needless work, and serves an attached process at once."""
    with worker_stage(seed, "H9") as stage:
        (owner,) = stage.ready(stage.start())
        state = stage.site.runtime.state
        stage.change(state, why_not_ready=Mock(wraps=state.why_not_ready))
        stage.run(1.2)
        stage.require(state.why_not_ready.call_count <= 2, "a lone owner polls")
        worker = stage.start()
        stage.until("a start", lambda: not worker.process.why_not_ready(), PIPE_S)
        counts = flow_of(worker).counts
        began_s = stage.now_s()
        stage.write(worker, 5)
        stage.write(owner, 10)
        stage.run(began_s + 0.55 - stage.now_s())
        stage.require(6 <= counts["view"] <= 7 and counts["applied"] <= 11, f"an owner sends {counts} in 0.55 s")
        stage.exchanged(worker, follow=0, jobs=0, parent=1)
        stage.require(not owner.process.node.signals.batch, "every batch costs an idle owner a call")
        metrics = stage.result(stage.begin(worker, worker.process.attachment.scrape, 1), PIPE_S)
        stage.require(metrics == "", f"a member without metrics reports {metrics!r}")

        with stalled(worker):
            stage.buffer_bytes = 100
            stage.run(0.5)
            stage.write(owner)
            stage.buffer_bytes = 1 << 17
        stage.until(
            "a current report", lambda: worker.process.node.applied_index == owner.process.node.applied_index, PIPE_S
        )

        stage.change(attachment, MAX_BACKLOG_BYTES=500)
        with stalled(owner):
            stage.buffer_bytes = 100
            for _ in range(8):
                stage.begin(worker, worker.calls.propose, bytes(400))
                stage.run(PIPE_S)
            stage.require(worker.pipes[0].backlog_bytes < 1500, "a process queues calls without a limit")


def test_jobs_start_and_lose_their_tenure_without_delay(seed):
    """Jobs start as soon as they may, and lose their tenure as soon as they must."""
    with worker_stage(seed, "H12") as stage:
        leads = {}

        async def job(worker, lead):
            leads[worker] = lead
            await worker.jobs.wait(lead.lost.is_set)

        def await_job(worker, at_most, at_least=0):
            stage.until(f"the job of {worker}", lambda: worker in leads and not leads[worker].lost, at_most, at_least)

        owner, guest, *others = stage.ready(
            stage.start(), stage.start(is_guest=True), *[stage.start() for _ in range(3)]
        )
        others.sort(key=lambda each: each.joined_ms)
        first, second, third = others
        for worker in (guest, *others):
            worker.jobs.add(partial(job, worker))
        await_job(first, 3 * REPORT_S)
        lead = leads[first]
        stage.never("a job loses its tenure without a cause", lead.lost.is_set, 0.6)
        stage.exchanged(guest, jobs=0, parent=0)

        with stalled(owner):  # its node extends the tenure, but no report says so
            stage.until("the end of the tenure", lead.lost.is_set, 0.6)
        await_job(first, REPORT_S + WRITE_S)
        stage.require(leads[first].token > lead.token, "a tenure resumes")
        with stalled(second):
            first.kill()
            stage.run(WRITE_S)
            owner.jobs.add(partial(job, owner))
            stage.never("a job starts while another may be about to", lambda: owner in leads, 1.5 * REPORT_S)
        await_job(owner, REPORT_S + WRITE_S)
        stage.until("the report of a tenure", lambda: third.jobs.is_leader, PIPE_S)

        with stalled(second):
            owner.kill()
            stage.until("the end of the tenure", lambda: not third.jobs.is_leader, PIPE_S)
        await_job(second, 0.5 + 2 * REPORT_S, 0.49)

        second.kill()
        await_job(third, REPORT_S + WRITE_S)  # the node begins the next tenure with its next batch
        stage.start(Second, reloader=third)
        stage.until("the claim", lambda: third.process.owner.successor, 2 * REPORT_S)
        stage.require(not third.jobs.is_leader, "a tenure outlasts the claim of a successor")


def test_calls_pass_through_the_owner_whoever_leads(seed):
    with worker_stage(seed, "H9", members=3, witnesses=["n3"]) as stage:
        stage.pairs()
        witness = stage.sites["n3"].workers
        stage.expect("H9", lambda: witness[0].jobs.is_leader and "a witness leads")
        stage.audit()
        leader, follower = sorted(
            (stage.sites[id].workers for id in ("n1", "n2")), key=lambda p: not p[0].jobs.is_leader
        )
        for _, worker in (leader, follower, witness):
            stage.write(worker, at_most=2 * WRITE_S)
            stage.write(worker, 3)
            attached = worker.process.attachment
            routes = {id: (attached.is_connected(id), attached.address(id)) for id in stage.sites}
            stage.require(routes == {id: (True, site.host.address) for id, site in stage.sites.items()}, f"{routes=}")
        witness[1].process.attachment.ask_for_copy()
        _refuse_reads(stage, witness, UsageError, "n3 is a witness")

        leader[0].site.host.transfer(follower[0].site.host.id, lambda *_: None)
        stage.until("the end of the tenure", lambda: not any(each.jobs.is_leader for each in leader), PIPE_S)
        owner, worker = (each.process for each in witness)
        stage.until("the transfer", lambda: owner.node.leader == follower[0].site.host.id, 1)
        stage.until("its report", lambda: worker.node.leader == owner.node.leader, PIPE_S)
        stage.write(witness[1], at_most=REPORT_S)

        stage.run(2 * REPORT_S)  # a new leader begins in degraded mode, in which the cluster would wait for it (M8)
        follower[0].site.host.pause(3_000_000)
        stage.write(witness[1], at_most=3)
        witness[1].kill()
        stage.run(PIPE_S)
        stage.require(not witness[0].site.runtime.forwarding.relayed, "an owner relays for a process that is gone")
        stage.start(Second, witness[0].site, reloader=witness[0])
        stage.until("the handover", lambda: owner.owner is None, 1)
        _refuse_reads(stage, witness[:1], UsageError, "witness")


def test_copy_serves_while_the_new_owner_cannot_replay(seed):
    """A copy serves while the new owner cannot replay its log. Without one, only the first read waits."""
    with worker_stage(seed, "H4", members=3) as stage:
        (owner, heir), *_ = stage.pairs()
        site = owner.site
        (other,) = stage.ready(stage.start(Second, site))
        stage.write(owner, at_most=2 * WRITE_S)
        stage.copied(heir)
        stage.network.partition([site.host.id], stage.sites.keys() - {site.host.id})
        stage.begin(owner, owner.calls.propose, b"never committed")
        stage.until("the loss of the leader", lambda: owner.process.node.leader is None, 2)
        stage.run(PIPE_S)
        for worker in site.workers:
            stage.says(worker.process.why_not_ready(), "no leader is known")

        owner.is_frozen = True
        outcome = stage.reading(other, 0.5)
        stage.run(PIPE_S)
        owner.kill()
        with stage.raising(ReadFailed, "has not caught up"):
            stage.result(outcome, 0.53, 0.49)
        _refuse_reads(stage, [other], ReadFailed, "has not caught up")
        stage.read(heir)
        stage.require(
            all((each.process.staleness_s or 0) > 0.7 for each in site.workers), "a takeover resets the staleness"
        )
        stage.network.heal()
        stage.ready(other)
        stage.read(other, PIPE_S)


def test_all_processes_report_why_the_member_does_not_serve(seed):
    """All processes give the member's reason for not serving, even those with a copy."""
    with worker_stage(seed, "H1", members=2) as stage:
        (leader, _), workers = stage.pairs()
        owner, reader = workers
        runtime = owner.site.runtime
        stage.copied(reader)
        runtime.state.ending = "it is busy"
        stage.run(REPORT_S)
        for worker in workers:
            stage.says(worker.process.why_not_ready(), "it is busy")
        runtime.state.ending = ""
        stage.until("readiness", lambda: not reader.process.why_not_ready(), 0.05 + PIPE_S)

        set_yield_reason = runtime.node.set_yield_reason
        stage.change(runtime.node, set_yield_reason=lambda _: None)  # the member would see that there is no cause
        set_yield_reason("it yields")
        stage.says(owner.process.why_not_ready(), "it yields")
        stage.run(REPORT_S)
        _refuse_reads(stage, workers, ReadFailed, "it yields")
        set_yield_reason("")

        leader.site.host.change([Change(owner.site.host.id, REMOVED)], lambda *_: None)
        stage.until("the removal", lambda: runtime.node.is_removed, 1)
        stage.run(PIPE_S)
        _refuse_reads(stage, workers, MemberRemoved)


def test_leave_closes_the_member_in_all_processes(seed):
    with worker_stage(seed, "H10", members=3) as stage:
        (owner, worker), *followers = stage.pairs()
        for caller, pair in enumerate(followers):
            stage.result(_leaving(stage, pair[caller], 5), 1)
            stage.until("the shutdown", lambda runtime=pair[0].lifecycle.runtime: runtime.state.ending, PIPE_S)
            stage.run(REPORT_S)  # for its last snapshot
            for each in pair:
                with stage.raising(MemberClosed):
                    stage.write(each, at_most=0)
            stage.require(pair[0].site.launches == 1, "a member that has left starts again")
        with stage.raising(LastVoter):
            stage.result(_leaving(stage, worker, 5), WRITE_S)

        owner.is_frozen = True
        with stage.raising(OutcomeUnknown, "in time"):
            stage.result(_leaving(stage, worker, 0.1), 6, 0.1)
        outcome = _leaving(stage, worker, 5)
        stage.run(PIPE_S)
        owner.kill()
        with stage.raising(OutcomeUnknown, "ended"):
            stage.result(outcome, PIPE_S)
        stage.warnings.discard(SILENT)


def test_process_names_a_silent_owner_and_takes_over_once_it_is_gone(seed):
    """A process names an owner that does not answer. It takes over as soon as that one is gone."""
    with worker_stage(seed, "H11") as stage:
        owner = stage.start()
        with stalled(owner):
            seeking = stage.start()
            stage.run(PIPE_S)
            stage.says(seeking.process.why_not_ready(), f"(pid {owner.pid}) {SILENT}")
        stage.ready(seeking)
        seeking.kill()
        owner.is_frozen = True
        attaching = stage.start()
        stage.says(attaching.process.why_not_ready(), f"(pid {owner.pid}) {SILENT}")
        stage.require(
            not attaching.process.has_code_in_force, "a process assumes that its code is in force without a report"
        )
        owner.kill()
        stage.until("the takeover", lambda: stage.site.holder is attaching, PIPE_S)
