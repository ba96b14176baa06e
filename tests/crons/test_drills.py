"""Every call, request and log line of a schedule has a cause and is on time (contract H13)."""

from contextlib import suppress
from itertools import repeat
from types import SimpleNamespace
from unittest.mock import patch

import pytest

from quorate.member.ticks import runner
from quorate.member.ticks.board import CLAIMS, TOKEN, SharedToken
from quorate.queues import hooks
from quorate.raft.errors import InvalidConfig
from quorate.runtime.schedules import PREFIX
from quorate.transport_sim.world.checker_state import InvariantError
from tests.crons.crons import GRACE_S, INTERVAL_S, KEY, PROMPT_S, require, scheduling
from tests.crons.ports import delayed, overflowing, refused, unanswered
from tests.support.drills import SEEDS
from tests.workers.user_log import WAITING

NEVER_S = 10_000_000  # an interval that no run reaches
LEASE_S = 10

pytestmark = [pytest.mark.contract("H13"), pytest.mark.long, pytest.mark.parametrize("seed", SEEDS)]


def _add_job(program):
    leads = []

    async def job(lead):
        leads.append(lead)

    program.jobs.add(job)
    return leads


def _raise_token(crons):
    """Do what the takeover of another schedule's tick does."""
    token = crons.shared.token + 1
    crons.write(TOKEN, SharedToken(token))
    return token


def _resume(crons, program, attempt=1):
    program.jobs.start_ticks()
    crons.finish_tick(crons.expect_call(program, slack_s=0.2, attempt=attempt))


# Who runs a tick, and when


def test_undisturbed_tick_costs_two_writes(seed):
    with scheduling(seed) as (crons, program):
        program.jobs.use_asyncio()
        with crons.sending(progress=2, offer=0, token=0, lease=0, get=0):
            call = crons.begin_tick(program)
            crons.stay_quiet(1.1, readings=4)
            crons.finish_tick(call)
        require(call.tick.lost, "a tick that is over is not lost")
        crons.stay_quiet(4, readings=4)


def test_tick_that_raises_runs_again_after_a_pause_until_it_is_given_up(seed):
    with scheduling(seed) as (crons, program):
        program.jobs.use_asyncio()
        with crons.sending(progress=7, offer=0, token=0, get=0):
            call = crons.begin_tick(program)
            for attempt, pause_s in ((2, 2), (3, 4)):
                call.end(RuntimeError())
                call = crons.expect_call(program, pause_s, attempt=attempt)
            call.end(RuntimeError())
            crons.expect("a failure", lambda: crons.progress.has_failed, 1)
        crons.stay_quiet(4, readings=6)
        crons.expect_lines("raised RuntimeError", 3)
        crons.expect_lines("giving up")


def test_schedule_may_be_declared_late_but_not_twice_or_beyond_the_limit(seed):
    with scheduling(seed) as (crons, program):
        with patch.object(program.lifecycle, "is_helper", lambda: True):  # a forked child runs what it declares itself
            crons.declare(program, "late", NEVER_S)
            crons.expect("a new schedule", lambda: crons.stored(PREFIX + b"late"))
        for name, limit in (("late", 3), ("third", 2)):
            with patch.object(runner, "MAX_SCHEDULES", limit), suppress(InvalidConfig):
                crons.declare(program, name)
                raise InvariantError("H13", f"{name} is accepted, although it is a duplicate or one too many")


def test_latest_live_process_that_declares_a_schedule_runs_it(seed):
    with scheduling(seed) as (crons, oldest):
        crons.declare(oldest, "old", NEVER_S)
        closing = crons.launch("job")
        dying = crons.launch("job")
        crons.launch("new", seconds=NEVER_S)
        require(len(crons.offers) == 3, f"three schedules have {crons.offers}")
        with crons.sending(offer=0, progress=2):
            crons.finish_tick(crons.begin_tick(dying))
        dying.kill()
        with crons.sending(offer=4, progress=2):
            crons.make_due()
            crons.finish_tick(crons.expect_call(closing, 2, 0.3))
        latest = crons.launch("job")
        with crons.sending(offer=0):
            crons.stop(closing)
        crons.stop(latest)
        crons.finish_tick(crons.begin_tick(oldest))
        crons.write(PREFIX + b"old", None)
        crons.expect("a deleted schedule", lambda: crons.stored(PREFIX + b"old"))


def test_shell_is_not_preferred_for_ticks(seed):
    with scheduling(seed) as (crons, program):
        for interactive, prompt in ((True, {}), (False, {"ps1": ">>> "})):
            with patch.object(runner, "sys", SimpleNamespace(flags=SimpleNamespace(interactive=interactive), **prompt)):
                crons.finish_tick(crons.begin_tick(program))
                require(not crons.offers[0].is_eager, "a shell is preferred")


def test_latest_timetable_holds_until_its_process_stops(seed):
    """The latest timetable holds, and the other process asks ever more rarely whether it still does."""
    with scheduling(seed) as (crons, old):
        crons.inject("offer", [delayed(0.15)])
        with crons.sending(progress=1, offer=13):  # four for each of three challenges
            new = crons.launch("job", seconds=NEVER_S)
            crons.run(12)
        crons.stop(new)
        crons.expect("the old timetable", lambda: crons.progress.next_ms <= crons.wall_ms() + 1000 * INTERVAL_S, 1, 0.2)


def test_missed_ticks_are_skipped_if_the_policy_says_so(seed):
    with scheduling(seed) as (crons, program):
        crons.stop(program)
        program = crons.launch("job", missed="none")
        crons.finish_tick(crons.begin_tick(program))
        crons.offset_ms += 1000 * INTERVAL_S
        crons.stay_quiet(1.2, progress=1)
        unready = patch.object(program.process, "why_not_ready", lambda: "it has lost touch")
        for outage in (patch.object(program.jobs, "can_start_tasks", False), unready):
            crons.make_due()
            with outage:
                crons.stay_quiet(0.5)
            crons.stay_quiet(0.2, progress=1)
            require(crons.progress.next_ms > crons.wall_ms(), "a missed tick stays due")
        crons.offset_ms -= 4 * 3_600_000
        crons.stay_quiet(1.2, progress=1)
        crons.expect_lines("the clock has gone back")
        with unready, crons.sending(offer=0):
            crons.stop(program)


def test_unclaimed_tick_causes_one_warning(seed):
    """A member warns once, when it has been ready for longer than a takeover takes."""
    with scheduling(seed) as (crons, program):
        crons.stop(program)
        crons.write(PREFIX + b"invalid", "[]")
        crons.write(PREFIX + b"later", crons.progress._replace(next_ms=10**13))
        crons.write(KEY, crons.progress._replace(is_running=True))
        crons.make_due()
        crons.run(4)
        with patch.object(program.site.runtime.state, "why_not_ready", lambda: "it has lost touch"):
            crons.run(5)
        crons.expect("a warning", lambda: crons.log.lines, 6, 0.1)
        crons.run(4)
        crons.expect_lines("'job' was due")


# Requests that fail


def test_failed_request_costs_a_pause_but_no_attempt(seed):
    with scheduling(seed) as (crons, program):
        for fates in ([refused, refused], [unanswered], [unanswered, refused]):
            crons.inject("progress", fates)
            crons.make_due()
            call = crons.expect_call(program, len(fates) / 2, 0.1)
            crons.expect_lines(WAITING, len(set(fates)))
            require(call.tick.token == crons.shared.token, "a tick lacks the shared token")
            crons.inject("get", [refused])
            crons.inject("progress", [overflowing])
            crons.finish_tick(call, after_s=1)
            crons.expect_lines(
                WAITING, 1 if fates == [unanswered, refused] else 2
            )  # once per kind, until a key changes
        crons.inject("offer", repeat(refused))
        crons.write(crons.offers[0].key, None)
        crons.finish_tick(crons.begin_tick(program))
        crons.inject("progress", repeat(refused))
        crons.make_due()
        crons.run(0.1)
        crons.stop(program, slack_s=0.3)  # a refused claim leaves nothing to wait for
        crons.log.discard(WAITING)


def test_process_without_its_watch_neither_repeats_writes_nor_acts_on_old_keys(seed):
    """A process does not repeat a write that it has yet to see, nor act on keys that it no longer follows."""
    with scheduling(seed) as (crons, program):
        crons.stop(program)
        crons.write(KEY, None)
        crons.write(CLAIMS + b"other", "rival")
        crons.inject("watch", [delayed(0.4, refused)])
        crons.declare(program, "other", NEVER_S)
        program.jobs.start_ticks()
        crons.expect("a new schedule", lambda: crons.progress)
        crons.stay_quiet(0.2)
        crons.inject("scan", [refused])
        crons.write(CLAIMS + b"other", None)
        crons.stay_quiet(1, scan=1)
        crons.expect("a schedule whose claim is gone", lambda: crons.stored(PREFIX + b"other"), slack_s=0.3)
        crons.expect_lines(WAITING)


def test_late_write_never_replaces_a_newer_one(seed):
    with scheduling(seed) as (crons, program):
        for key in (KEY, CLAIMS + b"job"):
            crons.inject("progress", [delayed(0.2)])
            crons.make_due()
            crons.run(0.1)
            later = crons.progress._replace(next_ms=crons.progress.next_ms + 1000 * INTERVAL_S)
            crons.write(key, later)
            crons.stay_quiet(1)
        crons.write(CLAIMS + b"job", None)
        call = crons.expect_call(program)
        crons.write(KEY, later)
        call.end()
        crons.expect("the release of a claim", lambda: not crons.stored(CLAIMS))
        require(crons.progress == later, "a late record replaces a newer one")
        for progress in (None, later._replace(next_ms=10**13)):
            crons.inject("progress", [delayed(0.2)])
            crons.write(KEY, progress)
            crons.run(0.1)
            crons.write(KEY, later._replace(last_ms=1))
            crons.stay_quiet(0.3, offer=1)
            require(crons.progress.last_ms == 1, "a late plan replaces a newer one")


def test_stuck_function_is_fenced_off_and_its_process_steps_back(seed):
    """A process whose function is stuck steps back by itself, and never learns its successor's token."""
    with scheduling(seed) as (crons, other):
        program = crons.launch("job")
        stuck = crons.begin_tick(program)
        token = crons.shared.token
        crons.inject("lease", [refused])
        call = crons.expect_call(other, LEASE_S - 0.3, 1.7, attempt=2)
        require(stuck.tick.token == token < call.tick.token, "a stuck function is not fenced off")
        crons.finish_tick(call)
        crons.finish_tick(crons.begin_tick(other))
        stuck.end()
        crons.finish_tick(crons.begin_tick(program))


def test_lost_lease_costs_an_attempt_unless_the_function_just_returns(seed):
    """A function that sees the loss, or raises, has used an attempt. One that just returns has finished."""
    with scheduling(seed) as (crons, program):
        call = crons.begin_tick(program)
        crons.inject("lease", repeat(refused))
        answers = []

        async def wait():
            answers.append(await call.tick.lost.wait(0.4))
            answers.append(await call.tick.lost.wait())

        call.end(after=wait)
        crons.expect("the timeout of a wait", lambda: answers, 0.4)
        call = crons.expect_call(program, 2, LEASE_S / 3, attempt=2)
        require(answers == [False, True], f"waits for the loss return {answers}")
        crons.run(LEASE_S / 2)
        call.end(ValueError())
        call = crons.expect_call(program, attempt=3)
        crons.run(LEASE_S / 2)
        crons.finish_tick(call)
        crons.expect_lines("raised ValueError")


def test_tick_is_retried_if_its_thread_starts_late_or_not_at_all(seed):
    with scheduling(seed) as (crons, program):
        crons.make_due()
        with patch.object(program.jobs, "start_task", side_effect=RuntimeError):
            crons.run(0.5)
        crons.finish_tick(crons.expect_call(program, 0.5))
        crons.expect_lines("will be tried again")
        crons.inject("lease", [refused])
        crons.make_due()
        with patch.object(program.jobs, "start_s", 4):  # by when its claim is lost
            crons.run(1)
        call = crons.expect_call(program, 3)
        require(not call.tick.lost, "a tick begins although it is lost")
        crons.finish_tick(call)


# Tokens


def test_outdated_token_cuts_off_only_a_function_that_has_read_it(seed):
    """That concerns only a function that has read it, and is free three times."""
    with scheduling(seed) as (crons, program):
        call = crons.begin_tick(program)
        token = _raise_token(crons)
        for number, attempt in enumerate((1, 1, 1, 2)):
            crons.run(PROMPT_S)
            require(call.tick.token == token and not call.tick.lost, f"{call.tick} does not hold the token {token}")
            token = _raise_token(crons)
            if number % 2:
                crons.expect("the loss of a tick", call.tick.lost.is_set)
            require(call.tick.token == token - 1, f"the token of {call.tick} has changed")
            call.end(ValueError() if number == 2 else None)
            call = crons.expect_call(program, slack_s=0.1, attempt=attempt)
        crons.finish_tick(call)
        crons.expect_lines("has been cut off", 3)
        crons.expect_lines("raised ValueError")


def test_ticks_and_jobs_share_one_token(seed):
    with scheduling(seed) as (crons, program):
        leads = _add_job(program)
        crons.expect("a job", lambda: leads, slack_s=2)
        for fates in ([], [refused]):
            crons.inject("token", fates)
            leads.clear()
            with crons.sending(token=1 + len(fates)):
                token = _raise_token(crons)
                crons.expect("a job with a greater token", lambda: leads, len(fates) / 2)
            require(token <= leads[0].token == crons.shared.token, f"{leads} follows the token {token}")
        call = crons.begin_tick(program)
        crons.write(TOKEN, SharedToken(leads[0].token - 1))
        crons.stay_quiet(PROMPT_S, token=1)
        require(call.tick.token == leads[0].token, "a tick lacks the token of the job")
        crons.finish_tick(call)
        crons.inject("token", repeat(overflowing))
        leads.clear()
        _raise_token(crons)
        crons.expect("a job despite a full store", lambda: leads, slack_s=0.5)


def test_leader_raises_an_inherited_token_only_between_ticks(seed):
    """Without jobs, a leader raises the token of an earlier term only if that interrupts no tick."""
    with scheduling(seed) as (crons, program):
        former = crons.launch()
        _add_job(former)  # so that the leader's token is not the cluster's first
        crons.run(2)
        _raise_token(crons)
        crons.run(PROMPT_S)
        former.kill()
        call = crons.begin_tick(program)
        crons.write(TOKEN, None)
        crons.expect("the leader's token", lambda: crons.shared.term)
        own = crons.shared
        earlier = SharedToken(own.token - 1)
        crons.write(TOKEN, earlier)
        crons.expect("the confirmation of a token", lambda: crons.shared == (earlier.token, own.term))
        crons.finish_tick(call)
        crons.write(TOKEN, earlier)
        crons.expect("the leader's token", lambda: crons.shared == own)


def test_ticks_continue_with_the_last_token_if_no_leader_confirms_one(seed):
    """As under a daemon, ticks continue after a while, with the last token that one has had."""
    with scheduling(seed) as (crons, program):
        crons.finish_tick(crons.begin_tick(program))
        token = crons.shared.token
        crons.inject("token", repeat(refused))
        crons.write(TOKEN, None)
        crons.make_due()
        call = crons.expect_call(program, 3, 0.1)
        require(call.tick.token == token, f"the token goes from {token} to {call.tick.token}")
        crons.finish_tick(call)
        crons.inject("token", [])
        crons.expect("a token", lambda: crons.shared.term, slack_s=0.5)
        for foreign in (0, 2**52):
            call = crons.begin_tick(program)
            crons.write(TOKEN, SharedToken(foreign))
            crons.expect("a token of this cluster", lambda: 0 < crons.shared.token < 2**52)
            crons.finish_tick(call)


def test_attempts_of_other_processes_count(seed):
    """The last attempt has ended in another process, or may still run there. Release 0.3 stored no holder."""
    with scheduling(seed) as (crons, program):
        crons.finish_tick(crons.begin_tick(program))
        for is_running in (False, True):
            token = crons.shared.token
            crons.write(KEY, crons.progress._replace(has_begun=True, is_running=is_running, holder="gone", attempts=3))
            crons.stay_quiet(0.2, progress=1, token=1)
            crons.expect_lines("giving up")
            require(crons.progress.has_failed, "a tick that is given up has not failed")
            require(
                (crons.shared.token > token) == is_running, "the token must grow exactly when a function may still run"
            )
        crons.write(KEY, crons.progress._replace(has_begun=True, is_running=True))
        crons.finish_tick(crons.expect_call(program, slack_s=0.2))


# Stops


def test_stop_before_the_call_refunds_the_attempt(seed):
    """The function is not called, and its attempt comes back."""
    with scheduling(seed) as (crons, program):
        for claim_s, start_s in ((0.3, 0), (0, 0.3)):
            crons.inject("progress", [delayed(claim_s)])
            with patch.object(program.jobs, "start_s", start_s):
                crons.make_due()
                crons.run(0.1)
                crons.stop(program, 0.2)
            crons.stay_quiet(1.1)
            require(not (crons.progress.is_running or crons.progress.cut_offs), f"a stop leaves {crons.progress}")
            program.jobs.start_ticks()
            program.jobs.begin_stop()
            crons.stay_quiet(0.2)
            _resume(crons, program)
        program.jobs.begin_stop()  # as in a `leave` that is cancelled at once
        program.jobs.start_ticks()
        crons.finish_tick(crons.begin_tick(program))


def test_stop_ends_on_time_although_the_store_does_not_answer(seed):
    with scheduling(seed) as (crons, program):
        crons.inject("offer", [delayed(1)])
        crons.stop(program, 0.25, 0.1)
        crons.run(1)
        require(crons.offers, "a request is sent after the stop")
        for is_claimed in (False, True):
            program.jobs.start_ticks()
            crons.inject("progress", [] if is_claimed else repeat(delayed(3)))
            if is_claimed:
                call = crons.expect_call(program, slack_s=0.2)
                crons.inject("progress", repeat(delayed(3)))
                call.end()
            else:
                crons.make_due()
            crons.run(0.1)
            crons.stop(program, 2, 0.1)
            crons.stay_quiet(1.5)
        crons.write(CLAIMS + b"job", None)


def test_function_that_ignores_its_cut_off_is_fenced_off_and_not_run_twice_at_once(seed):
    """The attempt comes back at once. The tick runs again with a greater token, but not beside itself."""
    with scheduling(seed) as (crons, program):
        call = crons.begin_tick(program)
        token = crons.shared.token
        with crons.sending(progress=3):
            program.jobs.begin_stop()
            crons.expect("a refund", lambda: not crons.progress.attempts)
            crons.stop(program, GRACE_S + 1, 0.25)
        program.jobs.start_ticks()
        crons.stay_quiet(1.5, scan=1, watch=1)
        call.end()
        call = crons.expect_call(program, slack_s=0.2)
        require(call.tick.token > token, "a function that ignores its cut-off is not fenced off")
        crons.inject("progress", [delayed(1, refused)])  # the record must not wait for this refund, nor leave it behind
        program.jobs.begin_stop()
        crons.run(0.1)
        crons.finish_tick(call)


def test_cancelled_tick_runs_again(seed):
    """A cancelled tick runs again. Its token is fenced off if it has read that, since a request may outlive it."""
    with scheduling(seed) as (crons, program):
        program.jobs.use_asyncio()
        for reads_token in (False, True):
            call = crons.begin_tick(program)
            token = call.tick.token if reads_token else crons.shared.token
            if reads_token:
                crons.stop(program, GRACE_S, 0.25)
            else:
                call.swallows = ()
                for task in program.jobs.tasks[::-1]:  # the end of `asyncio.run`
                    task.cancel()
            crons.run(1.2)
            require(call.has_returned and crons.progress.cut_offs == 1, f"a cancellation leaves {crons.progress}")
            _resume(crons, program)
            require((crons.shared.token > token) == reads_token, "the token must grow exactly when it was read")


def test_cut_off_cancels_only_the_function(seed):
    """A cut-off spares a function's cleanup, its hooks, and a close that it has called itself."""
    with scheduling(seed) as (crons, program):
        program.jobs.use_asyncio()
        completed = []

        async def linger(*_):
            await program.loop.sleep(0.6)
            completed.append(linger)

        async def clean_up():
            with suppress(*program.jobs.cancellation):
                await call.tick.lost.wait(2 * GRACE_S)
                await program.loop.sleep(1)
            await linger()

        async def close():
            await program.jobs.drain_ticks()
            completed.append(close)

        call = crons.begin_tick(program)
        call.end(after=clean_up)
        crons.stop(program, GRACE_S + 0.6, 0.25)
        crons.run(1)
        _resume(crons, program)
        crons.begin_tick(program).end(after=close)
        crons.expect("a close from a tick", lambda: close in completed, 1, 0.25)
        _resume(crons, program)
        call = crons.begin_tick(program)
        program.jobs.begin_stop()
        crons.run(GRACE_S - 0.1)
        with patch.object(hooks, "_after", [linger]):
            crons.finish_tick(call, after_s=0.6)
        require(completed.count(linger) == 2, "a cleanup or a hook is cancelled")


def test_member_that_ends_without_a_stop_cancels_its_tick_at_once(seed):
    with scheduling(seed) as (crons, program):
        program.jobs.use_asyncio()
        call = crons.begin_tick(program)
        program.is_closing = True
        program.loop.spawn(program.lifecycle.end)
        crons.expect("a cancellation", lambda: call.has_returned)
        crons.write(CLAIMS + b"job", None)


def test_thread_pool_that_refuses_work_at_exit_costs_no_attempt(seed):
    """Thread pools refuse work before the stop begins, which costs no attempt. Other errors do."""
    with scheduling(seed) as (crons, program):
        with patch.object(runner, "threading", SimpleNamespace(_SHUTTING_DOWN=True)):
            crons.begin_tick(program).end(ValueError())
            crons.expect_call(program, 2, attempt=2).end(RuntimeError())
            crons.run(4.5)  # longer than the pause before the next attempt
            crons.stop(program)
        crons.run(1)
        _resume(crons, program, attempt=2)
        crons.expect_lines("the job job raised", 2)
