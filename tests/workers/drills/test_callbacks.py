"""When a member calls its program's queries, callbacks and jobs (H2, H4 to H7)."""

import math
import weakref
from functools import partial
from unittest.mock import patch

import pytest

from quorate.actors.runtime import background
from quorate.member import leadership, local
from quorate.member.errors import MemberFailed
from quorate.raft.errors import ReadFailed
from quorate.raft.machines.kv_cache import PREFIXES
from quorate.transport_sim.workloads.member_ports import JobFailed
from tests.support.drills import SEEDS
from tests.workers.drills.stage import KEY, PROMPT_S, app_stage
from tests.workers.drills.steps import stalled
from tests.workers.threads import sleep

pytestmark = [pytest.mark.contract("H2", "H5", "H6"), pytest.mark.parametrize("seed", SEEDS)]


def test_query_of_a_subscription_runs_only_with_a_cause(seed):
    """A subscription's query runs only with a cause, leaves the node most of the time, and logs each error once."""
    with app_stage(seed) as stage:
        app = stage.start_app()
        now_s = stage.now_s
        query = app.member.local.share
        answer = query.answer
        script = []  # for each of the next runs, its error or its duration
        runs_s = []
        heard = []

        def scripted(node, request):
            runs_s.append(now_s())
            step = script.pop(0) if script else 0
            if isinstance(step, Exception):
                raise step
            encoded = answer(node, request).encoded
            sleep(step)
            return encoded

        def change(*steps):
            """Cause a run for each step; return the time between the last two."""
            for step in steps:
                script.append(step)
                stage.add(app)
                stage.within("H5", 3, lambda: not script, "a change has not run the query")
            return runs_s[-1] - runs_s[-2]

        def check_heard(seconds):
            total = stage.site.host.machine.inner.count
            stage.within("H5", seconds, lambda: heard[-1:] == [total], f"the callback has not heard of {total}")

        stage.add(app)
        stage.run(0.5)
        query.answer = scripted
        app.call(app.member.on_change(query, 1), heard.append)
        check_heard(0.001)
        stage.run(0.5)
        app.require("H5", len(runs_s) == 1, "runs a query without a change")
        app.require("H5", change(0, 0) < PROMPT_S, "pauses after a quick query")
        app.require("H5", change(0.2, 0) > 0.8, "keeps the state busy with a slow query")
        with stage.warnings.expecting("H5", "KeyError", 2, 2):
            change(KeyError(), KeyError(), 0, KeyError())
        for error, lines in ((ReadFailed("busy"), 1), (MemberFailed("n1", "busy"), 0)):
            with stage.warnings.expecting("H5", "busy", lines, lines):
                change(error)
            with app.within("H5", 1.5, "a retry of its query", at_least=0.5):
                check_heard(1.5)
        change(0.4)
        check_heard(0.5)
        runs = len(runs_s)
        with app.within("H1", 1, "a close during the pause of a query"):
            app.call(app.close_member)
        app.require("H5", len(runs_s) == runs, "runs a query during its close")


def test_waiting_for_the_owner_does_not_make_a_query_expensive(seed):
    """A query that has waited for the owner is not expensive, so the next change arrives soon."""
    with app_stage(seed) as stage:
        owner = stage.start_app()
        app = stage.start_app()
        app.call(app.member.incr, KEY)
        query = app.member.local_store.get
        heard = []
        with patch.object(query.state, "node", partial(local.OwnersState, app.process)):
            with stalled(owner):
                app.call(app.member.on_change(query, KEY), heard.append)
                stage.run(0.8)
            stage.within("H5", 1.5, lambda: heard, "the callback has not heard of the first value")
        app.call(app.member.incr, KEY)
        stage.within("H5", 1.5, lambda: heard[-1] == b"2", "the callback has not heard of the next change")


def _reads_cache(app):
    try:
        app.member._state.cache().read(PREFIXES[0], max_staleness_s=5)
    except ReadFailed:
        return False
    return True


def test_read_without_a_copy_fetches_one_except_in_a_guest(seed):
    """A read of the cache fetches a copy for the next one, except in a guest. A read that waits has a limit."""
    with app_stage(seed) as stage:
        stage.start_app()
        for app in (stage.start_app(), stage.start_app(is_guest=True)):
            app.call(app.member.incr, KEY)
            app.require("H9", not app.call(_reads_cache, app), "has a copy before it has read locally")
            stage.run(1.5)
            app.require("H9", app.call(_reads_cache, app) != app.is_guest, "is wrong about fetching a copy")
            app.require("H9", not app.states(), "fetches the whole state to read the cache")
        app.is_frozen = True
        with patch.object(local, "READER_WAIT_S", 0.1), app.raising("H4", ReadFailed, "thread is blocked"):
            app.call(app.member.local_store.get, KEY)


def test_job_that_is_added_during_a_tenure_starts_at_once(seed):
    """A job that is added during a tenure starts at once. It may return, fail, or close its own member."""
    with app_stage(seed) as stage:
        app = stage.start_app()
        declare = partial(app.call, app.member.while_leader)
        leads = []
        declare(leads.append)
        stage.within("H6", 2, lambda: leads, "the first job has not started")
        lead = leads[0]
        with app.within("H7", 0, "a wait with a timeout of NaN"):
            app.require("H7", not app.call(lead.lost.wait, math.nan), "has lost its tenure")

        durations_s = [0, 0, 0, 1.1]
        variables = weakref.WeakSet()

        def fail(lead):
            variable = partial(print)
            variables.add(variable)
            if durations_s:
                sleep(durations_s.pop(0))
                raise JobFailed

        with (
            patch.object(leadership, "MAX_BACKOFF_S", 1),
            stage.warnings.expecting("H6", "the job functools.partial", 4, 4),
        ):
            declare(partial(fail))
            stage.run(0.001)
            app.require("H6", stage.warnings.lines, "has not started a job that was added during the tenure")
            app.require("H2", not variables, "keeps the variables of a job that has failed")
            stage.run(2)
            app.require(
                "H6", stage.warnings.count("in 0.1 s") == 2, "backs off from a job that has run for a long time"
            )
        app.require("H6", leads == [lead], "restarts a job that has returned")
        app.require("H2", len(app.jobs._watch._waiters) <= len(app.threads), "keeps waiters that have timed out")

        waiter = app.spawn(lead.lost.wait)
        declare(lambda _: app.close_member())
        stage.join("H7", 0.001, waiter)
        stage.within("H1", 1, lambda: not app.threads, "a job that closes its member waits for itself")


def test_exit_waits_briefly_for_jobs_and_claims_no_ticks(seed):
    """A close warns of a job that ignores it. An exit claims no ticks once it has begun, and waits briefly for jobs."""
    with app_stage(seed) as stage:
        app = stage.start_app()
        calls = []

        def linger(lead):
            calls.append(lead)
            lead.lost.wait()
            sleep(2.5)

        app.call(app.member.while_leader, linger)
        stage.within("H6", 2, lambda: calls, "the job has not started")
        with stage.warnings.expecting("H6", "is still running"):
            app.call(app.close_member)
        app.call(app.member.every(1), calls.append)
        app.require("H13", len(app.threads) <= 1, "runs its schedules after its close")
        app.call(app.reopen)
        stage.within("H13", 5, lambda: len(set(map(type, calls[1:]))) == 2, "the job and a tick have not started")
        app.call(app.lifecycle.begin_exit)
        calls.clear()
        stage.run(1.2)
        app.require("H13", not calls, "claims a tick during its exit")
        with app.within("H2", 2, "an exit during a job", at_least=0.5):
            app.call(app.run_exit_handlers)


def test_greenlets_in_a_forked_child_have_no_tenure(seed):
    """Greenlets live on in a forked child. They have no tenure there, and `threading` complains if one of them ends."""
    with app_stage(seed) as stage:
        app = stage.start_app()
        leads = []

        def job(lead):
            leads.append(lead)
            lead.lost.wait()

        app.call(app.member.while_leader, job)
        stage.within("H6", 2, lambda: leads, "the job has not started")

        async def task():
            sleep(0.1)

        for is_child, has_gevent in ((False, True), (True, False), (True, True)):
            before = len(app.threads)
            app.call(app.jobs.start_task, "task", task)
            app.is_frozen = is_child  # which has no background thread
            with (
                patch.object(leadership, "this_process", object if is_child else leadership.this_process),
                patch.object(background, "waits_by_gevent", return_value=has_gevent),
            ):
                app.require("H7", bool(leads[0].lost) == is_child, "is wrong about whose tenure it has")
                stage.run(0.3)
            kept = len(app.threads) - before
            app.require(
                "H2", kept == (is_child and has_gevent), f"keeps {kept} threads with {is_child=}, {has_gevent=}"
            )
