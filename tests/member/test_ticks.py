"""Ticks in real threads, tasks and processes. `tests/workers/test_schedules.py` has them under faults."""

import asyncio
import json
import subprocess
import sys
import time
from contextvars import ContextVar

import pytest

from quorate import AsyncMember, LastVoter
from quorate.member.ticks import board, steward
from quorate.queues import hooks
from quorate.runtime.schedules import PREFIX, Progress
from tests.member.members import T, async_running, create, leader_of, line_with, running
from tests.support.daemons import CHECKOUT
from tests.support.threads import started_threads
from tests.support.waiting import async_until, until

pytestmark = pytest.mark.contract("H13")

KEY = "quorate/schedules/job"
USER = ContextVar("user", default=None)


def printed(tmp_path, program, prelude=""):
    header = (
        f"{prelude}\nimport quorate, threading, time\nmember = quorate.Member(dev=True, data_dir={str(tmp_path)!r})"
    )
    command = [sys.executable, "-c", header + program]
    ran = subprocess.run(command, cwd=CHECKOUT, capture_output=True, text=True, timeout=T)
    assert (ran.returncode, "Traceback" in ran.stderr) == (0, False), ran.stderr
    return ran.stdout.split()


@pytest.mark.parametrize("stop", ["close", "leave"])
def test_stop_waits_for_the_tick_and_records_it(start, stop):
    member, other, _ = start(3)
    ticks = []

    @member.every(0.1)
    def job(tick):
        ticks.append(tick.at)
        until(lambda: Progress.decode(member.get(KEY, T)).cut_offs, "has the stop begun", sleep=tick.lost.wait)

    until(lambda: ticks)
    getattr(member, stop)()

    progress = Progress.decode(other.get(KEY, T))
    assert [progress.last_ms] == [round(1000 * at.timestamp()) for at in ticks]
    assert progress.succeeded_ms >= progress.last_ms


def test_ticks_continue_if_leaving_fails(start):
    (member,) = start(1)
    ticks = []
    member.every(0.1, name="job")(ticks.append)
    with pytest.raises(LastVoter):
        member.leave()
    ticks.clear()

    until(lambda: ticks)


def test_cut_offs_use_no_attempts_and_are_warned_of(tmp_path, logged):
    (member,) = create(tmp_path, 1)
    runs = []

    @member.every(0.1, grace=3600, warn_after=0.01)
    def job(tick):
        runs.append((tick.at, tick.attempt))
        tick.lost.wait()

    for count in range(3):
        with running([member]):
            until(lambda count=count: len(runs) > count)
            line_with(logged, "of the schedule job is still running after 0.01 s")

    assert runs == [(runs[0][0], 1)] * 3
    line_with(logged, "of the schedule job has been cut off 2 times")


def test_tick_may_close_its_member(start):
    (member,) = start(1)
    closed = []

    member.every(0.1, name="job", grace=3600)(lambda tick: closed.append(member.close()))

    until(lambda: closed)


def test_exit_waits_for_the_tick_under_gevent(tmp_path):
    program = """
begun = threading.Event()
@member.every(0.1)
def job(tick):
    begun.set()
    print(tick.lost.wait(1.5), flush=True)
member.start()
begun.wait()
"""
    assert printed(tmp_path, program, "from gevent import monkey; monkey.patch_all()") == ["False"]


def test_tick_whose_pool_the_exit_shuts_down_is_not_lost(tmp_path):
    program = """
from concurrent.futures import ThreadPoolExecutor
pool, begun = ThreadPoolExecutor(), threading.Event()
@member.every(0.1)
def job(tick):
    print(tick.at.timestamp(), tick.attempt, flush=True)
    pool.submit(time.sleep, 0.5)  # delays the exit handlers
    begun.set()
    while True:
        pool.submit(time.sleep, 0.01).result()
import logging; logging.disable()
member.start()
begun.wait()
"""
    assert printed(tmp_path, program) == printed(tmp_path, program)


def test_tick_that_is_cut_off_runs_again_with_a_greater_token(start):
    members = start(3)
    leader = leader_of(members)
    follower = next(each for each in members if each is not leader)
    tokens = []
    follower.every(0.1, name="job")(lambda tick: (tokens.append(tick.token), tick.lost.wait()))
    until(lambda: tokens)
    follower.close()
    last = tokens[-1]
    tokens.clear()

    leader.every(0.1, name="job")(lambda tick: tokens.append(tick.token))

    assert until(lambda: tokens)[0] > last


def test_forked_helper_takes_ticks_only_once_it_starts_the_member(tmp_path):
    program = """
import multiprocessing, os
@member.every(0.1)
def job(tick):
    member.put("pid", str(os.getpid()))
def helper():
    with member.watch("pid") as watch:
        print(any(int(next(watch).value) == os.getpid() for _ in range(5)), member._dispatcher.leaves_work_to_others())
        member.start()
        print(any(int(event.value) == os.getpid() for event in watch), member._dispatcher.leaves_work_to_others())
with member:
    child = multiprocessing.get_context("fork").Process(target=helper)
    child.start()
    child.join()
"""
    assert printed(tmp_path, program) == ["False", "True", "True", "False"]


def test_async_tick_starts_clean_between_the_hooks(tmp_path, monkeypatch, logged):
    (member,) = create(tmp_path, 1, kind=AsyncMember)
    seen = []
    monkeypatch.setattr(hooks, "_before", [lambda tick: seen.append(USER.get())])
    monkeypatch.setattr(hooks, "_after", [lambda tick: seen.append(USER.get())])

    @member.every(0.1)
    async def job(tick):
        USER.set("tick")
        seen.append(await tick.lost.wait(0.01))
        raise ValueError("one\n\x1b[2Jtwo")

    async def main():
        USER.set("main")
        async with async_running([member]):
            await async_until(lambda: len(seen) >= 6)

    asyncio.run(main())
    assert seen[:6] == [None, False, "tick"] * 2
    assert "two" in line_with(logged, "the job job raised").splitlines()[0]
    assert "\x1b" not in "".join(logged)


def test_loop_that_ends_gives_its_tick_back(tmp_path):
    program = f"""
import asyncio, json
member = quorate.AsyncMember(dev=True, data_dir={str(tmp_path)!r})
begun = asyncio.Event()
@member.every(0.1)
async def job(tick):
    begun.set()
    await asyncio.Event().wait()
async def main():
    await member.start()
    await begun.wait()
asyncio.run(main())
while (progress := json.loads(member.local_store.get({KEY!r})))["is_running"]:
    time.sleep(0.01)
print(progress["has_begun"], progress.get("attempts", 0))
"""
    assert printed(tmp_path, program) == ["True", "0"]


def test_tick_on_a_follower_shares_the_token_of_the_leaders_job(start):
    members = start(3)
    follower, successor = (each for each in members if each is not leader_of(members))
    leads = []
    ticks = []
    for member in members:
        member.while_leader(leads.append)

    @follower.every(0.1)
    def job(tick):
        ticks.append((tick.at, tick.token))
        tick.lost.wait()

    until(lambda: ticks and leads and ticks[-1][1] == leads[-1].token)
    at, token = ticks[-1]
    follower.cluster.transfer_leadership(successor.name, timeout=T)

    until(lambda: leads[-1].token > token and ticks[-1] == (at, leads[-1].token))


def test_due_schedule_that_nobody_declares_is_warned_of(start, logged, monkeypatch):
    monkeypatch.setattr(steward, "SURVEY_S", 0)
    (member,) = start(1)
    member.put(PREFIX + b"future", Progress("every 1 s", 10**13).encode(), timeout=T)
    member.put(KEY, Progress("every 1 s", 1000).encode(), timeout=T)

    assert "no process that declares it" in line_with(logged, "the schedule 'job' was due")
    assert "'future'" not in "".join(logged)


def test_tick_without_attempts_is_given_up_loudly(start, logged):
    (member,) = start(1)
    ticks = []
    member.put(KEY, Progress("every 1 s", 1000, 1, True, True, holder="dead/1", attempts=3).encode(), timeout=T)

    member.every(1, name="job")(ticks.append)

    assert until(lambda: ticks)[0].at.year > 1970
    line_with(logged, "giving up the tick 1970-01-01T00:00:01+00:00 of the schedule job after 3 attempts")


def test_idle_schedules_share_a_thread_and_write_nothing(start):
    (member,) = start(1)
    threads = started_threads()
    for number in range(500):
        member.cron(f"0 {(time.gmtime().tm_hour + 12) % 24} * * *", name=f"job {number}")(print)
    until(lambda: len(member.prefix(PREFIX, limit=1000).items) == 500 and member.get(board.TOKEN))
    until(lambda: any(b"job 499" in offer.value for offer in member.scan(board.OFFERS)))

    with member.watch(prefix="quorate/") as watch:
        assert watch.next(1.2) is None
    assert member.leases() == []
    assert [thread.name for thread in started_threads() - threads] == ["quorate schedules"]


def test_golden_keys_resume_with_their_attempts(start):
    (member,) = start(1)
    ticks = []
    golden = json.loads((CHECKOUT / "tests/golden/schedule_2.json").read_bytes())
    _, claim_key, offer_key, token_key = (key.encode() for key in golden)
    progress, _, offer, token = (value.encode() for value in golden.values())
    assert (claim_key, token_key) == (board.CLAIMS + b"job", board.TOKEN)
    assert Progress.decode(progress).encode() == progress
    assert board.Offer.decode(offer_key, offer).encode() == offer
    assert board.SharedToken.decode(token).encode() == token
    for key, value in golden.items():
        member.put(key, value, timeout=T, ttl=0.2 if "claims" in key else None)

    member.cron("0 9 * * *", name="job")(ticks.append)

    tick = until(lambda: ticks)[0]
    assert (tick.at.isoformat(), tick.attempt) == ("2026-12-29T09:00:00+00:00", 2)
