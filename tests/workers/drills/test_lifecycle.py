"""Drills for starts, forks and closes, and for calls, jobs and callbacks (H1 to H7, H12, H14)."""

from contextlib import contextmanager, nullcontext
from functools import partial
from itertools import pairwise
from unittest.mock import patch

import pytest

from quorate.actors.errors import AlreadyRunning
from quorate.actors.storage.real_disk import DirectoryInUse
from quorate.member import launcher, lifecycle
from quorate.member.errors import MemberClosed, MemberNotReady, MemberNotStarted
from quorate.raft.errors import ReadFailed, UsageError
from quorate.transport_zmq.errors import CannotListen
from tests.support.drills import SEEDS
from tests.workers.drills.steps import (
    attached,
    calm_service,
    job_holder,
    kill_others,
    outsider,
    paused,
    pick,
    stalled,
)
from tests.workers.program import NEWS
from tests.workers.releases import First

pytestmark = [pytest.mark.contract("H1", "H2", "H5", "H12"), pytest.mark.long, pytest.mark.parametrize("seed", SEEDS)]


@contextmanager
def releasing_everything(app):
    """Require that a block leaves nothing of an app's member behind."""
    site = app.site
    app.call(app.member.incr, NEWS)
    session = app.process.core.session._session.id
    yield
    app.check_released()
    app.require("H7", app.program.lead is None, "has not waited for its job")
    site.service.run(0.3)
    app.require("H11", app not in site.roster, "is still in the roster")
    site.service.expect("H1", lambda: session in site.host.sessions._table._sessions and f"{app} has a session", 2)


def test_closed_member_leaves_nothing_behind_and_starts_again(seed):
    with calm_service(seed) as (apps, site):
        service = site.service
        for app in (attached(site), site.holder):
            with releasing_everything(app), app.within("H1", 2.5, "its close"):
                app.call(app.close_member)
            app.require("H2", len(app.threads) <= 1, f"keeps the threads {[each.name for each in app.threads]}")
            with outsider(site, app.fork()) as child:
                child.process = child.lifecycle.process  # for its exit
                child.call(child.check_is_down, MemberNotStarted)
            service.run(1)
            with patch.object(app.loop, "call_after", wraps=app.loop.call_after) as timers:
                service.run(1.1)
            app.require("H2", not timers.called, "sets timers after its close")
            app.call(app.reopen)
            apps.recover(3)


def test_exit_of_the_interpreter_releases_everything(seed):
    with calm_service(seed) as (apps, site):
        site.start()
        for app in (attached(site), site.holder):
            apps.recover(2.5)
            with releasing_everything(app), app.within("H2", 3, "its exit"):
                app.call(app.run_exit_handlers)
            app.vanish()


def test_forked_child_is_ready_at_its_first_use(seed):
    with calm_service(seed) as (apps, site):
        parent = pick(site, site.workers)
        unused = parent.fork()
        unused.call(unused.member.close)
        unused.call(unused.check_is_down, MemberNotStarted)

        child = parent.fork()
        site.started.append(child)
        child.spawn(partial(child.member.local_store.get, NEWS))  # two threads race for the first use
        with child.within("H9", 1, "its first use"):
            child.require("H9", child.call(lambda: child.member.ready), "is not ready at its first use")
        child.require("H9", child.call(child.program.publish), "cannot write")
        site.service.run(2)
        apps.recover(1)
        if pick(site, (True, False)):
            child.call(child.open)
            child.forked_from = None  # it is no longer just a helper
            apps.recover(3)
        parent.close()


def test_guest_connects_at_its_first_use_and_cannot_leave(seed):
    with calm_service(seed) as (apps, site):
        with outsider(site, is_guest=True) as guest:
            member = guest.member
            guest.require("H14", guest.call(lambda: member.failure) is None, "fails before its first use")
            guest.require("H14", not guest.pipes, "connects before its first use")
            guest.require("H14", guest.call(lambda: member.ready), "is not ready at its first use")
            for _ in range(2):
                guest.require("H14", guest.call(guest.program.publish), "cannot write")
                with guest.raising("H14", UsageError, "guest"):
                    guest.call(member.leave)
                apps.recover(2)
                guest.call(guest.close_member)
                guest.call(guest.reopen)
        with outsider(site, is_guest=True, is_bare=True) as guest:
            guest.call(guest.open)
            guest.call(guest.close_member)
            guest.call(guest.program.declare)
            guest.require("H14", not guest.pipes, "connects without a use")


def test_misuse_raises_an_error_that_names_the_remedy(seed):
    with calm_service(seed) as (apps, site):
        app = pick(site, site.workers)
        member = app.member
        other = next(each for each in site.workers if each is not app).member

        async def on_loop(_):
            pass

        mistakes = {
            "use member.calls.add": lambda: member.local.add,
            "use member.local_store.get": lambda: member.local.get,
            "no query 'shar'": lambda: member.local.shar,
            "add is not one of": lambda: member.on_change(First.add),
            "this member's queries": lambda: member.on_change(other.local_store.get, NEWS),
            "decorates a function": lambda: member.on_change(First.share, 1)(None),
            "has no event loop": lambda: member.on_change(First.share, 1)(on_loop),
            "while_leader": lambda: member.while_leader(on_loop),
            "no other schedule": lambda: member.every(1)(app.program.report),
        }
        for words, mistake in mistakes.items():
            with app.raising("H2", UsageError | AttributeError, words):
                app.call(mistake)


def test_wait_for_a_name_ends_when_it_resolves_times_out_or_is_cancelled(seed):
    with calm_service(seed) as (apps, site):
        service = site.service
        for ending in ("resolves", "times out", "is cancelled"):
            resolves_s = service.now_s() + (0.3 if ending == "resolves" else 9)
            with (
                patch.object(lifecycle, "resolve", lambda _, at_s=resolves_s: service.now_s() > at_s),
                apps.log.expecting("H1", "waits for its name"),
                outsider(site) as app,
                app.within("H1", 0.8, f"a name that {ending}", at_least=0.2),
            ):
                wait = partial(app.call, app.lifecycle.wait_for_name)
                if ending == "resolves":
                    wait(None)
                    wait(0)
                    continue
                if ending == "is cancelled":
                    app.host_loop.call_after(0.2, partial(app.spawn, app.member.close))
                with app.raising("H1", CannotListen if ending == "times out" else MemberClosed):
                    wait(0.8)


def test_close_warns_of_a_job_and_a_callback_that_ignore_it(seed):
    """A job and a callback ignore a close, and still run when the member starts again."""
    with calm_service(seed) as (apps, site):
        app = job_holder(site.service)
        kill_others(app)
        apps.recover(2)
        app.program.lingers_s = 8.5
        app.call(app.member.incr, NEWS)
        site.service.expect("H5", lambda: not app.program.is_in_callback and "the callback is not called", 1)
        site.service.run(0.1)
        with (
            apps.log.expecting("H6", "Program.job is still running", 1, 2),
            apps.log.expecting("H5", "Program.on_news is still running"),
            app.within("H1", 10, "its close", at_least=6),
        ):
            app.call(app.close_member)
        app.program.lingers_s = 0
        app.call(app.reopen)
        apps.log.discard("no process that declares it has claimed it")


def test_failing_job_restarts_with_a_backoff(seed):
    with calm_service(seed) as (apps, site):
        service = site.service
        for app in service.workers:
            app.program.failures_s = []
            app.program.wanted_failures = 4
        old = job_holder(service)
        old.call(old.close_member)
        old.call(old.reopen)
        apps.recover(4)
        for app in service.workers:
            app.program.wanted_failures = 0
            pauses = [later - earlier for earlier, later in pairwise(app.program.failures_s)]
            is_backing_off = all(later > 1.5 * earlier > 0.05 for earlier, later in pairwise(pauses))
            app.require("H6", is_backing_off, f"restarts its job after {pauses} s")


def test_job_moves_only_after_it_has_ended_or_its_process_is_silent(seed):
    """A reloader's child gets the job, and gives it back. Each waits for the other's, unless that one is silent."""
    with calm_service(seed) as (apps, site):
        service = site.service
        parent = job_holder(service)

        def wait_for_job(app, at_least):
            with app.within("H12", at_least + 2, "the start of its job", at_least=at_least):
                service.expect("H12", lambda: not app.program.has_tenure and f"no job starts in {app}", 6)

        parent.program.lingers_s = 2.3
        with apps.log.expecting("H6", "Program.job is still running"):
            child = parent.site.start(reloader=parent)
            wait_for_job(child, 2.3)
        parent.program.lingers_s = 0
        with stalled(child):
            wait_for_job(parent, service.timeout_s / 2)
        wait_for_job(child, 0)
        child.program.lingers_s = 0.8
        child.close()
        wait_for_job(parent, 0.8)


def test_local_reads_fail_at_once_until_a_restarted_member_has_caught_up(seed):
    with calm_service(seed) as (apps, site):
        for old in site.workers:
            old.kill()
        site.service.run(0)
        with outsider(site, start_timeout=10) as app:
            with (
                patch.object(launcher, "assemble", side_effect=DirectoryInUse(site.host.id)),
                app.raising("H1", DirectoryInUse),
            ):
                app.call(app.open)
            app.require(
                "H11", app not in site.roster and site.holder is None, "keeps the directory after a failed start"
            )
        app = site.start()
        with paused(site, 1):
            must_replay = site.host.snapshot_index < site.host.node.log.last_index
            refusal = app.raising("H4", ReadFailed, "has not caught up") if must_replay else nullcontext()
            with app.within("H4", 0, "a local read"), refusal:
                app.call(app.member.local_store.get, NEWS)
            with app.within("H1", 0.7, "a timeout of 0.5 s", at_least=0.5), app.raising("H1", MemberNotReady):
                app.call(app.member.wait_until_ready, 0.5)
            app.require("H9", app.member.staleness_s is None, "has a staleness before it has caught up")


def test_member_stops_after_a_close_has_given_up_on_its_blocked_thread(seed):
    """A close gives up on a blocked thread. The member still stops once that thread runs again."""
    with calm_service(seed) as (apps, site):
        app = attached(site)
        with stalled(app):
            with apps.log.expecting("H1", "did not stop within"):
                app.call(app.close_member)
            with app.raising("H1", AlreadyRunning):
                app.call(app.member.start)
        site.service.run(0.5)
        app.call(app.reopen)
        for words in ("is still running", "does not answer"):
            apps.log.discard(words)
