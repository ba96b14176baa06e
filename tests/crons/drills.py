"""The drills of `crons.py`. Each gets a new program that has declared the schedule "job"."""

from contextlib import suppress
from itertools import repeat
from types import SimpleNamespace
from unittest.mock import patch

from quorate.member.sharing import owner
from quorate.member.ticks import runner
from quorate.member.ticks.board import CLAIMS, TOKEN, SharedToken
from quorate.queues import hooks
from quorate.raft.errors import InvalidConfig
from quorate.runtime.schedules import PREFIX, Progress
from quorate.transport_sim.world.checker_state import InvariantError
from tests.crons.ports import delayed, overflowing, refused, unanswered
from tests.workers.drills.steps import WAITING

KEY = PREFIX + b"job"
INTERVAL_S = 1000
NEVER_S = 10_000_000  # an interval that no run reaches
GRACE_S = 3
LEASE_S = 10
PROMPT_S = 0.08  # for a few writes

DRILLS = []
drill = DRILLS.append


def require(condition, otherwise):
    if not condition:
        raise InvariantError("H13", otherwise)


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


@drill
def run_undisturbed(crons, program):
    program.jobs.use_asyncio()
    for error in (None, RuntimeError()):
        with crons.sending(progress=2, offer=0, token=0, lease=0, get=0):
            call = crons.begin_tick(program)
            crons.stay_quiet(1.1, readings=4)
            crons.finish_tick(call, error)
        require(call.tick.lost, "a tick that is over is not lost")
        crons.stay_quiet(4, readings=4)
    crons.expect_lines("raised RuntimeError")


@drill
def declare_late(crons, program):
    with patch.object(program.lifecycle, "is_helper", lambda: True):  # a forked child runs what it declares itself
        crons.declare(program, "late", NEVER_S)
        crons.expect("a new schedule", lambda: crons.stored(PREFIX + b"late"))
    for name, limit in (("late", 3), ("third", 2)):
        with patch.object(runner, "MAX_SCHEDULES", limit), suppress(InvalidConfig):
            crons.declare(program, name)
            raise InvariantError("H13", f"{name} is accepted, although it is a duplicate or one too many")


@drill
def share_schedules(crons, oldest):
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


@drill
def open_a_shell(crons, program):
    for interactive, prompt in ((True, {}), (False, {"ps1": ">>> "})):
        with patch.object(runner, "sys", SimpleNamespace(flags=SimpleNamespace(interactive=interactive), **prompt)):
            crons.finish_tick(crons.begin_tick(program))
            require(not crons.offers[0].is_eager, "a shell is preferred")


@drill
def change_the_timetable(crons, old):
    """The latest timetable holds, and the other process asks ever more rarely whether it still does."""
    crons.inject("offer", [delayed(0.15)])
    with crons.sending(progress=1, offer=13):  # four for each of three challenges
        new = crons.launch("job", seconds=NEVER_S)
        crons.run(12)
    crons.stop(new)
    crons.expect("the old timetable", lambda: crons.progress.next_ms <= crons.wall_ms() + 1000 * INTERVAL_S, 1, 0.2)


@drill
def miss_ticks(crons, program):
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


@drill
def leave_a_tick_unclaimed(crons, program):
    """A member warns once, when it has been ready for longer than a takeover takes."""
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


@drill
def fail_requests(crons, program):
    """Each failure costs a pause, but no attempt."""
    for fates in ([refused, refused], [unanswered], [unanswered, refused]):
        crons.inject("progress", fates)
        crons.make_due()
        call = crons.expect_call(program, len(fates) / 2, 0.1)
        crons.expect_lines(WAITING, len(set(fates)))
        require(call.tick.token == crons.shared.token, "a tick lacks the shared token")
        crons.inject("get", [refused])
        crons.inject("progress", [overflowing])
        crons.finish_tick(call, after_s=1)
        crons.expect_lines(WAITING, 1 if fates == [unanswered, refused] else 2)  # once per kind, until a key changes
    crons.inject("offer", repeat(refused))
    crons.write(crons.offers[0].key, None)
    crons.finish_tick(crons.begin_tick(program))
    crons.inject("progress", repeat(refused))
    crons.make_due()
    crons.run(0.1)
    crons.stop(program, slack_s=0.3)  # a refused claim leaves nothing to wait for
    crons.log.discard(WAITING)


@drill
def lose_the_watch(crons, program):
    """A process does not repeat a write that it has yet to see, nor act on keys that it no longer follows."""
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


@drill
def lose_races(crons, program):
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


@drill
def outlast_the_lease(crons, other):
    """A process whose function is stuck steps back by itself, and never learns its successor's token."""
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


@drill
def lose_the_lease(crons, program):
    """A function that sees the loss, or raises, has used an attempt. One that just returns has finished."""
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


@drill
def start_threads_badly(crons, program):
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


@drill
def outdate_the_token(crons, program):
    """That concerns only a function that has read it, and is free three times."""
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


@drill
def share_the_token_with_a_job(crons, program):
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


@drill
def inherit_a_token(crons, program):
    """Without jobs, a leader raises the token of an earlier term only if that interrupts no tick."""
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


@drill
def confirm_no_token(crons, program):
    """As under a daemon, ticks continue after a while, with the last token that one has had."""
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


@drill
def inherit_attempts(crons, program):
    """The last attempt has ended in another process, or may still run there, or in release 0.3."""
    crons.finish_tick(crons.begin_tick(program))
    for is_running in (False, True):
        token = crons.shared.token
        crons.write(KEY, crons.progress._replace(has_begun=True, is_running=is_running, holder="gone", attempts=3))
        crons.stay_quiet(0.2, progress=1, token=1)
        crons.expect_lines("giving up")
        require(crons.progress.has_failed, "a tick that is given up has not failed")
        require((crons.shared.token > token) == is_running, "the token must grow exactly when a function may still run")
    crons.write(KEY, crons.progress._replace(has_begun=True, is_running=True))
    crons.finish_tick(crons.expect_call(program, 5, 0.2))


@drill
def run_beside_an_old_release(crons, first):
    """Ticks need the tenure, which moves on only once they are over."""
    second = crons.launch("job")
    with patch.object(owner, "TICK_LEASE_LEVEL", 1000), crons.sending(token=0):
        crons.run(3)
        crons.write(PREFIX + b"old", Progress("every 5 s", 0, is_running=True))
        crons.write(PREFIX + b"orphan", Progress("every 5 s", 0, is_running=True, holder="gone"))
        with crons.sending(progress=1, offer=0):
            call = crons.begin_tick(first)
            crons.run(10)
        crons.expect_lines("'orphan' was due")
        crons.write(PREFIX + b"old", None)
        crons.write(TOKEN, SharedToken(2**52))
        first.jobs.begin_stop()
        crons.run(2)
        require(not call.tick.lost, "a stop takes the tenure from a tick")
        require(call.tick.token == first.jobs.current_lead().token, "a tick lacks the token of its tenure")
        crons.write(TOKEN, None)
        successor = crons.expect_call(second, 2, 2.5)
        crons.owner.process.owner.tenure.end()
        crons.expect("the loss of a tick with its tenure", successor.tick.lost.is_set, slack_s=1)
        successor.end()
        crons.finish_tick(crons.expect_call(second, slack_s=2.5))
        crons.expect_lines("has been cut off 2 times")
        require(not crons.shared.token, "a token is stored below feature level 7")
        call.end()
    crons.run(3)


# Stops


@drill
def stop_before_the_call(crons, program):
    """The function is not called, and its attempt comes back."""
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


@drill
def stop_without_a_store(crons, program):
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


@drill
def ignore_the_cut_off(crons, program):
    """The attempt comes back at once. The tick runs again with a greater token, but not beside itself."""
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


@drill
def cancel_tasks(crons, program):
    """A cancelled tick runs again. Its token is fenced off if it has read that, since a request may outlive it."""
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


@drill
def cancel_only_the_function(crons, program):
    """A cut-off spares a function's cleanup, its hooks, and a close that it has called itself."""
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


@drill
def end_the_member(crons, program):
    """A member that is over without a stop, as after a failure, cancels its tick at once."""
    program.jobs.use_asyncio()
    call = crons.begin_tick(program)
    program.is_closing = True
    program.loop.spawn(program.lifecycle.end)
    crons.expect("a cancellation", lambda: call.has_returned)
    crons.write(CLAIMS + b"job", None)


@drill
def exit_the_interpreter(crons, program):
    """Thread pools refuse work before the stop begins, which does not finish a tick. Other errors do."""
    with patch.object(runner, "threading", SimpleNamespace(_SHUTTING_DOWN=True)):
        crons.finish_tick(crons.begin_tick(program), ValueError())
        crons.begin_tick(program).end(RuntimeError())
        crons.run(0.5)
        crons.stop(program)
    crons.run(1)
    _resume(crons, program)
    crons.expect_lines("the job job raised", 2)
