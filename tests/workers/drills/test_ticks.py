"""Drills for schedules in threads (H13). See `tests/crons` for those that need no threads."""

from unittest.mock import patch

import pytest

from quorate.member.ticks.board import OFFERS, TOKEN
from quorate.queues import hooks
from quorate.runtime.schedules import PREFIX, Progress
from quorate.transport_sim.workloads.member_ports import JobFailed
from tests.support.drills import SEEDS
from tests.workers.drills.steps import calm_service, pick, stalled
from tests.workers.program import GRACE_S, INTERVAL_S, WARN_AFTER_S
from tests.workers.threads import sleep
from tests.workers.user_log import WAITING

pytestmark = [pytest.mark.contract("H13"), pytest.mark.long, pytest.mark.parametrize("seed", SEEDS)]


def next_run(apps, behaviour=lambda app, tick: None, seconds=8):
    """Have the next call of the scheduled function behave in this way; return its app and its tick as it begins."""
    position = len(apps.runs)
    apps.next_ticks.append(behaviour)
    apps.service.expect("H13", lambda: apps.next_ticks and "no tick begins", seconds)
    app, tick, _ = apps.runs[position]
    return app, tick


def check_attempts(apps, app, tick, *allowed):
    """Wait for a later tick, and check the `attempt` of each run of this one."""
    apps.service.expect("H13", lambda: apps.runs[-1].tick.at <= tick.at and f"nothing follows {tick}", 15)
    attempts = [run.tick.attempt for run in apps.runs if run.tick.at == tick.at]
    app.require("H13", attempts in allowed, f"has begun {tick}, whose attempts are {attempts} instead of {allowed}")


def stored(app):
    return Progress.decode(app.call(app.member.get, PREFIX + b"report"))


def _raise(*_):
    raise JobFailed


def _poll(app, tick):
    while not tick.lost.wait(0.05):
        pass


def test_close_waits_for_a_tick_or_gives_it_back(seed):
    with calm_service(seed) as (apps, site):
        behaviours = [
            (lambda app, tick: sleep(GRACE_S / 2), GRACE_S / 3, GRACE_S / 2, [1]),
            (_poll, GRACE_S - 0.1, GRACE_S, [1, 1]),
            (lambda app, tick: tick.lost.wait(), 0, 0.3, [1, 1]),
            (lambda app, tick: _raise(sleep(0.3)), 0.2, 0.3, [1, 1]),
            (lambda app, tick: sleep(GRACE_S + 2), GRACE_S, GRACE_S + 1.3, [1, 1]),
        ]
        for behaviour, least_s, most_s, attempts in site.service.step_rng.shuffle(behaviours)[:3]:
            app, tick = next_run(apps, behaviour)
            handover_s = 2.5 if app is app.site.holder else 0.5
            exits = pick(site, (False, False, True))
            with app.within("H13", most_s + handover_s, "a stop during a tick", at_least=least_s):
                app.call(app.run_exit_handlers if exits else app.close_member)
            if exits:
                app.vanish()
                app.site.start()
            else:
                app.call(app.reopen)
            check_attempts(apps, app, tick, attempts)
            apps.recover(4)
        apps.log.discard("the job report raised JobFailed")


def test_tick_that_closes_its_own_member_is_cut_off(seed):
    with calm_service(seed) as (apps, site):

        def close(app, tick):
            with app.within("H13", 4, "a close from a tick"):
                app.host_loop.call_now(app.close_member)
            app.spawn(app.reopen)

        with apps.log.expecting("H13", "has been cut off 2 times", 1, 2):
            app, tick = next_run(apps, close)
            next_run(apps, close)
            check_attempts(apps, app, tick, [1, 1, 1])


def test_exception_uses_an_attempt_but_a_lack_of_threads_does_not(seed):
    with calm_service(seed) as (apps, site):
        with apps.log.expecting("H13", "the job report raised JobFailed"):
            app, tick = next_run(apps, _raise)
            check_attempts(apps, app, tick, [1, 2])
        tick = apps.runs[-1].tick
        site.service.run(0.1)
        cleaned = []
        with (
            apps.log.expecting("H13", "the job report raised JobFailed", 3, 3),
            apps.log.expecting("H13", "giving up"),
            patch.multiple(hooks, _before=[_raise], _after=[cleaned.append]),
        ):
            site.service.expect("H13", lambda: not stored(app).has_failed and "no tick is given up", 3 * INTERVAL_S)
        app.require("H13", cleaned and apps.runs[-1].tick is tick, "skips a hook, or runs a tick whose hook has failed")
        with apps.log.expecting("H13", "will be tried again"):
            app.refused_threads.append("report")
            app, tick = next_run(apps)
        check_attempts(apps, app, tick, [1])
        app.require("H13", not stored(app).has_failed, "does not record a successful tick")


def test_long_tick_keeps_its_lease(seed):
    """A tick outlasts its lease's time to live. Meanwhile, another schedule is due that nobody declares."""
    with calm_service(seed) as (apps, site):
        app = site.holder
        orphan = Progress("every 5 s", apps.wall_ms())
        app.call(app.member.put, PREFIX + b"orphan", orphan.encode())
        app.call(app.member.put, PREFIX + b"later", orphan._replace(next_ms=orphan.next_ms + 10**6).encode())
        with (
            apps.log.expecting("H13", "the schedule 'orphan' was due"),
            apps.log.expecting("H13", f"of the schedule report is still running after {WARN_AFTER_S:g} s"),
        ):
            app, tick = next_run(apps, lambda app, tick: tick.lost.wait(10))
            site.service.run(WARN_AFTER_S - 0.1)
            app.require("H13", not (apps.log.count("still running") or apps.log.count("was due")), "warns too early")
            progress = stored(app)
            app.require("H13", progress.is_running and progress.attempts == 1, f"runs {tick}, but stores {progress}")
            check_attempts(apps, app, tick, [1])
        app.call(app.member.delete, PREFIX + b"orphan")


def test_tick_of_a_stalled_process_is_taken_over_and_fenced_off(seed):
    """Another process takes a tick from one that is stalled, and fences it off."""
    with calm_service(seed) as (apps, site):
        tokens = []

        def hold(app, tick):
            tokens.append(tick.token)
            tick.lost.wait()

        site.start()
        apps.recover(3)
        app, tick = next_run(apps, hold)
        with stalled(app):
            next_run(apps, lambda app, tick: tokens.append(tick.token), 10)
            app.require("H13", app.program.tick is None, "has not seen the loss of a tick that another process runs")
        app.require("H13", tokens[0] < tokens[1], f"is not fenced off: the tokens are {tokens}")
        apps.recover(6)
        app.close()
        for words in ("does not answer", "is still running"):
            apps.log.discard(words)


def test_tick_survives_a_silent_member(seed):
    """The member is silent for longer than a request waits, as a tick is claimed or recorded."""
    with calm_service(seed) as (apps, site):
        service = site.service
        behaviours = [lambda app, tick: None, lambda app, tick: sleep(1.2), lambda app, tick: sleep(tick.token and 1.2)]
        app, tick = next_run(apps, pick(site, behaviours))
        service.run((-apps.wall_ms() % (1000 * INTERVAL_S) - 10) / 1000)
        with apps.log.expecting("H13", WAITING, 1, 2 * len(service.workers)):
            site.host.pause(7_000_000)
            service.run(7)
        check_attempts(apps, app, tick, [1], [1, 1], [1, 2])
        apps.recover(10)
        apps.log.discard("was due at")


def test_schedule_recovers_from_overwritten_keys(seed):
    with calm_service(seed) as (apps, site):
        app = site.holder
        for key in (TOKEN, OFFERS + b"stray", PREFIX + b"stray", PREFIX + b"report"):
            app.call(app.member.put, key, pick(site, (b"", b"\xff", b"[]", b"-5 1", b"%d 1" % 2**60)))
        next_run(apps, lambda app, tick: sleep(0.3))
        app.call(app.member.delete, PREFIX + b"report")
        tokens = []
        site.service.run(1)
        app, _ = next_run(apps, lambda app, tick: tokens.append(tick.token))
        app.require(
            "H13", tokens == [max(apps.tokens)], f"has a tick with {tokens}, which is not the token of the jobs"
        )


def test_service_writes_nothing_between_ticks(seed):
    with calm_service(seed) as (apps, site):
        service = site.service
        service.run(2)
        app, tick = next_run(apps)
        service.run(
            tick.at.timestamp() + 0.55 - apps.wall_ms() / 1000
        )  # by the clock, since the tick may have begun late
        store = site.host.machine.store
        revision = store.revision
        events = service.scheduler.events
        service.run(0.4)
        events = service.scheduler.events - events
        app.require("H13", store.revision == revision, "writes between two ticks")
        app.require(
            "H2", events < 100 * len(service.workers), f"is in an idle service that has {events} events in 0.4 s"
        )
        other = next(each for each in site.workers if each is not app)
        offers = other.call(lambda: [each.key for each in other.member.scan(OFFERS + site.host.id.encode())])
        app.require("H13", len(offers) == 1, f"has offered to run a schedule, which has the offers {offers}")
        app.call(app.close_member)
        app.require("H13", not any(other.call(other.member.get, key) for key in offers), "leaves its offer behind")
        app.call(app.reopen)
